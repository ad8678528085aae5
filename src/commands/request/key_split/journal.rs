//! The files of a split: `customer.toml`, `customer.toml.old`, and the journal `customer.toml.split`.
//!
//! The journal is JSON and holds nothing secret. It stays after the split, because a member that is restored from a
//! backup may have to finish again.

use std::fs::File;
use std::path::{Path, PathBuf};

use base::Result;
use base::error::{conflict, failed, usage};
use base::files::{self, FileVisibility};
use base::text::{self, MAX_FILE_LEN};
use cli_support::fingerprint;
use client::Config;
use client::config::ConfigError;
use quorum::FormatVersion1;
use serde::{Deserialize, Serialize};
use split::{DealingMessage, OpeningMessage, ShareReadyMessage, SignedSplitMessage, SplitOrder};
use toml_edit::{DocumentMut, Table, value};

use crate::commands::request::failure;

/// A split, as far as it has come. The openings are saved with the dealings, and the readies once all have come.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SplitJournal {
    pub(super) v: FormatVersion1,
    pub(super) order: SplitOrder,
    /// The name of each of the order's members.
    pub(super) names: Vec<String>,
    /// The configuration that the split began with.
    pub(super) before: String,
    /// The same with the new members, and without keys, numbers or group.
    pub(super) members: String,
    pub(super) openings: Vec<SignedSplitMessage<OpeningMessage>>,
    pub(super) dealings: Vec<SignedSplitMessage<DealingMessage>>,
    pub(super) readies: Vec<SignedSplitMessage<ShareReadyMessage>>,
    /// Whether the configuration has been replaced.
    pub(super) is_written: bool,
    /// Whether every member has wiped its old keys.
    pub(super) is_finished: bool,
    /// Until the configuration is replaced, the split whose parts it pins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) last: Option<Box<SplitJournal>>,
}

impl SplitJournal {
    /// The last split that replaced the configuration.
    pub(super) fn last_written(&mut self) -> Option<&mut SplitJournal> {
        match self.is_written {
            true => Some(self),
            false => self.last.as_deref_mut(),
        }
    }

    /// The new group, and the fingerprint to read out.
    pub(super) fn describe(&self) -> Vec<String> {
        let order = &self.order;
        let hash = self.order.hash();
        let mut lines = vec![format!(
            "the new group: any {} of these {} parties",
            order.threshold,
            order.parties()
        )];
        for (member, name) in order.members.iter().zip(&self.names) {
            let deals = if order.dealer(member.authority).is_some() {
                ", with its holders"
            } else {
                ""
            };
            lines.push(format!("  {}  {name}{deals}", member.number));
        }

        lines.push(format!("split  {hash}"));
        lines.extend(
            fingerprint::lines_from_hash(&hash.0)
                .iter()
                .map(|line| format!("       {line}")),
        );
        lines.push(
            "Read this fingerprint to each operator, who runs `dta customer join`.".to_owned(),
        );
        lines
    }

    /// The configuration that pins the threshold shares.
    fn new_config(&self) -> Result<String> {
        let mut document: DocumentMut = self.members.parse().map_err(failed)?;
        let order = &self.order;
        let sections = document["dta"]
            .as_array_of_tables_mut()
            .into_iter()
            .flat_map(|all| all.iter_mut());

        for ((section, member), ready) in sections.zip(&order.members).zip(&self.readies) {
            let mut keys = Table::new();
            let mut pin = Table::new();
            pin["suite"] = value(order.suite.as_str());
            pin["commitment"] = value(ready.says.commitment.to_string());
            keys.set_implicit(true);
            keys.insert(&ready.says.key.to_string(), pin.into());
            section["number"] = value(i64::from(member.number));
            section["keys"] = keys.into();
        }

        let threshold = order.threshold;
        let commitment = order.commitment;
        Ok(format!(
            "{}\n\n[group]\nthreshold = {threshold}\ncommitment = \"{commitment}\"\n",
            document.to_string().trim_end()
        ))
    }
}

/// The configuration and the files beside it, which no other split uses meanwhile.
pub(super) struct SplitFiles {
    config: PathBuf,
    _lock: File,
}

impl SplitFiles {
    /// The client for a text that stands in for the configuration.
    pub(super) fn connect(&self, text: &str) -> Result<client::Client> {
        install::customer_client::connect(self.parse(text)?, &self.config)
    }

    /// Locks the directory, because both files are replaced while the lock is held.
    pub(super) fn lock(config: &Path) -> Result<Self> {
        Config::load(config).map_err(failure::from_config_error)?;
        login_server::http_client::use_proxy_beside(config);

        let lock = File::open(directory_of(config).join(".")).map_err(failed)?;
        lock.try_lock().map_err(|_| {
            conflict(format!(
                "another `dta request split` is running in the directory of {}",
                config.display()
            ))
            .remedy_is("wait for it, or stop it")
        })?;

        Ok(Self {
            config: config.to_owned(),
            _lock: lock,
        })
    }

    pub(super) fn directory(&self) -> &Path {
        directory_of(&self.config)
    }

    pub(super) fn old_config_path(&self) -> PathBuf {
        self.config.with_added_extension("old")
    }

    fn journal_path(&self) -> PathBuf {
        self.config.with_added_extension("split")
    }

    /// The text of the configuration.
    pub(super) fn read(&self) -> Result<String> {
        read_toml(&self.config).map(|document| document.to_string())
    }

    /// Reads a text as if it were the configuration.
    pub(super) fn parse(&self, text: &str) -> Result<Config> {
        Config::parse(text, directory_of(&self.config)).map_err(failure::from_config_error)
    }

    pub(super) fn load_journal(&self) -> Result<Option<SplitJournal>> {
        let path = self.journal_path();
        if matches!(path.try_exists(), Ok(false)) {
            return Ok(None);
        }

        let journal = serde_json::from_str::<SplitJournal>(&files::read_json(&path, MAX_FILE_LEN)?);
        let journal = journal
            .map_err(|error| error.to_string())
            .and_then(
                |journal| match journal.names.len() == journal.order.members.len() {
                    true => Ok(journal),
                    false => Err("it does not have exactly one name for each member".to_owned()),
                },
            );

        journal.map(Some).map_err(|cause| {
            failed(format!("{} is damaged", path.display()))
                .because(cause)
                .remedy_is("begin a new split with --restart; finishing the new split also wipes the keys that the damaged \
                    split would have replaced")
        })
    }

    pub(super) fn save(&self, journal: &SplitJournal) -> Result {
        Ok(files::replace(
            &self.journal_path(),
            &base::json::canonical(journal),
            FileVisibility::Public,
        )?)
    }

    /// Records that the configuration is replaced, if a split was killed just before it could.
    pub(super) fn complete_journal(&self) -> Result {
        if let Some(mut journal) = self.load_journal()?
            && !journal.is_written
            && !journal.readies.is_empty()
            && journal.new_config()? == self.read()?
        {
            self.replace_config(&mut journal)?;
        }
        Ok(())
    }

    /// Replaces the configuration, and keeps the old one. May be repeated after a crash at any point.
    pub(super) fn replace_config(&self, journal: &mut SplitJournal) -> Result {
        let now = self.read()?;
        let after = journal.new_config()?;
        self.parse(&after)?;

        if now != after {
            // The file may have been edited while the split waited. That version is the one to keep.
            if now != journal.before {
                let old = self.old_config_path();
                let note = format!(
                    "the configuration changed during the split; copy the changes over from {}",
                    old.display()
                );
                cli_support::terminal_io::print_diagnostic("note: ", &note);
            }
            files::replace_like(&self.old_config_path(), now.as_bytes(), &self.config)?;
            files::replace_like(&self.config, after.as_bytes(), &self.config)?;
        }

        (journal.is_written, journal.last) = (true, None);
        self.save(journal)
    }
}

fn directory_of(config: &Path) -> &Path {
    config.parent().unwrap_or(Path::new(""))
}

/// Reads a TOML file as people save it, and keeps its comments.
pub(super) fn read_toml(path: &Path) -> Result<DocumentMut> {
    let path = path.to_owned();
    let read = text::read(&path).map_err(|source| ConfigError::Read {
        path: path.clone(),
        source,
    });
    text::parse_or_tidy(&read.map_err(failure::from_config_error)?, text::parse_toml).map_err(|error| {
        usage(format!("{} is not TOML", path.display()))
            .because(error)
            .remedy_is("save what `dta customer accept` or `dta customer add` printed at that D-TA, unchanged")
    })
}
