//! The restore of a D-TA: its machine, then `dta ceremony restore`, then its holders.

use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use audit::{Checkpoint, Event, VerifierKey};
use auditor::{Filter, VerifyOptions, anchored_checkpoint};
use base::error::{causes, conflict, failed, refused};
use base::{Error, Result};
use ceremony::cli::SERVICE_USER;
use ceremony::cli::backup::read_backup;
use control::logbook::{AUDIT_DIR, verifier_of_all};
use hsm::PinSource;
use serde_json::json;
use site::Kind;
use site::console::{self, print_wrapped};
use site::files::{at, entries};
use site::output::is_json;
use site::settings::expect_copy;
use site::socket::SocketArgs;
use site::words::print_hash;
use state::backup::Backup;

use super::{Restore, has_file, say_lost};
use crate::backup::{COPY_COMMAND, OLD_LOGS, log_in};
use crate::questions::read_pin;
use crate::steps::{self, Dta, heading};
use crate::unlock::{Unlock, pair_up};

const STATE: &str = "state.db";

impl Restore<'_> {
    pub(super) fn dta(&self) -> Result {
        let (site, flags) = (&self.site, &self.args.dta);
        let keys = pair_up(
            flags.holder_keys.clone(),
            &flags.passphrase_files,
            "pass one for each --holder-key",
        )?;
        let backup = read_backup(&self.set.state())?;
        let key = verifier_of_all(backup.chain(), backup.node_key());
        let authority = backup.chain().authority_id();
        if self.args.check {
            self.describe(&backup);
            let (_, entries) = self.verify_copy(&backup, &key, None)?;
            console::say(&format!(
                "The copy of its audit log verifies, and has {entries} entries."
            ));
            self.say_lost_with(None);
            return self.checked(json!({ "authority_id": authority, "log_entries": entries }));
        }
        let (state_dir, anchor) = (
            self.path("authority", "state_dir")?,
            self.path("authority", "anchor_dir")?,
        );
        let has_state = has_file(&state_dir, STATE);
        let otherwise = "`dta unlock` opens it, and `dta doctor` says what else it lacks";
        let is_under_way = self.is_under_way(has_state, otherwise)?;
        let log = (!has_state)
            .then(|| self.surviving_log(&backup, &key, &anchor))
            .flatten();
        if !is_under_way {
            if !entries(&state_dir).is_empty() {
                return Err(conflict(format!(
                    "{} has no {STATE}, but is not empty",
                    state_dir.display()
                ))
                .remedy_is(
                    "move its files away. If its audit log is among them, name that with --audit",
                ));
            }
            console::before_a_question(!self.args.yes);
            heading(1, 5, "the backup");
            self.describe(&backup);
            self.show_configuration();
            if let Err(error) = self.verify_copy(&backup, &key, None) {
                print_wrapped(
                    "warning: ",
                    &format!("{}. The restore does not need it.", causes(&error)),
                );
            }
            self.say_lost_with(log.as_deref());
            self.consent()?;
        }
        heading(2, 5, "this machine");
        let _lock = self.lay_out(has_state)?;
        let anchor_flag = flags.anchor_dir.as_ref().map(|it| it.display());
        site.expect_setting("--anchor-dir", anchor_flag, ("authority", "anchor_dir"))?;
        crate::setup::socket_directory(site)?;
        // The anchor's disk may be the old machine's, whose users had other ids.
        if anchored_checkpoint(&anchor, &key).is_ok_and(|found| found.is_some()) {
            site.give_all(&anchor, Kind::Dta.user())?;
        }
        for directory in [&state_dir, &anchor] {
            site.private_directory(directory, Kind::Dta.user())?;
        }
        self.certify("proxy")?;
        self.reach_the_hsm(has_state)?;
        if !has_state {
            heading(3, 5, "the state");
            self.write_state(&state_dir, &anchor, log.as_deref())?;
        }
        let is_new_log = has_begun_anew(&state_dir, &backup);
        if has_state && (flags.audit.is_some() && is_new_log || flags.log_is_lost && !is_new_log) {
            return Err(conflict(
                "the state is restored already, so --audit and --log-is-lost cannot take effect",
            )
            .remedy_is("leave the flag out"));
        }

        heading(4, 5, "the services");
        let socket = SocketArgs::at(self.path("authority", "operator_socket")?);
        let roles = ["hsm", "authority", "proxy"].into_iter();
        let roles = Vec::from_iter(roles.filter(|role| site.etc(&format!("{role}.toml")).exists()));
        self.start(&roles, || socket.status().is_ok())?;
        heading(5, 5, "the unlock");
        let shares = flags
            .shares
            .iter()
            .flat_map(|path| [vec![path.clone()], entries(path)].concat());
        let unlock = Unlock {
            socket: &socket,
            keys: &keys,
            shares: shares.collect(),
            new_log: is_new_log.then_some(authority),
        };
        unlock.run()?;
        self.finish()?;
        if is_json() {
            return self.report(json!({ "authority_id": authority, "new_log": is_new_log }));
        }
        console::say(&format!("\nThe D-TA {} is back, and unlocked.", site.name));
        steps::say_what_is_open(site);
        if is_new_log {
            let next = format!(
                "tell the customers and auditors that there is a new log, from the backup with the SHA-256 {}. Customers \
                 refuse this D-TA until they run `dta login accept-log` or `dta request accept-log`. Each holder who was \
                 not here runs `dta holder forget-log --holder-key FILE --authority {authority}`.",
                self.configuration.backup
            );
            print_wrapped("Next: ", &next);
        }
        Ok(())
    }

    fn describe(&self, backup: &Backup) {
        let manifest = backup.chain().current();
        let what = format!(
            "This is the D-TA {}, as it was at {}. It needs its HSM, and {} holders.",
            manifest.authority,
            self.made(),
            manifest.unlock.threshold()
        );
        print_wrapped("", &what);
        print_hash("authority id", backup.chain().authority_id().as_bytes());
        let left_out = self.configuration.left_out.iter();
        let left_out = Vec::from_iter(left_out.map(|one| format!("{:?}", one.path)));
        if !left_out.is_empty() {
            print_wrapped(
                "",
                &format!(
                    "No backup holds these secret files: {}.",
                    left_out.join(", ")
                ),
            );
        }
    }

    /// Nobody has signed the configuration, and it decides what code runs beside the HSM and as root.
    fn show_configuration(&self) {
        print_wrapped(
            "",
            "\nWhoever could write to this copy could have changed its settings. Check that they are yours:",
        );
        for entry in &self.configuration.files {
            let ending = entry.path.extension().and_then(|it| it.to_str());
            let is_inert = entry.mode & 0o111 == 0
                && !entry.path.ends_with(COPY_COMMAND)
                && matches!(ending, Some("pem" | "request" | "vkey" | "old"));
            let Some(bytes) = entry.bytes(&self.moves).filter(|_| !is_inert) else {
                continue;
            };
            console::say(&format!("  {}", self.site.root.join(&entry.path).display()));
            for line in String::from_utf8_lossy(&bytes).lines().map(str::trim) {
                let is_remark = line.starts_with('#') && !line.starts_with("#!");
                // Some readers take a carriage return for the end of a remark.
                if !line.is_empty() && (!is_remark || line.contains(char::is_control)) {
                    let plain = line.chars().map(|it| match it.is_control() {
                        true => it.escape_debug().to_string(),
                        false => it.to_string(),
                    });
                    console::say(&format!("      {}", String::from_iter(plain)));
                }
            }
        }
    }

    /// Verifies the folder's log against the backup, and against a later checkpoint. Returns that log, and its number of
    /// entries. A backup from before an earlier restore belongs to one of the old logs.
    fn verify_copy(
        &self,
        backup: &Backup,
        key: &VerifierKey,
        later: Option<Checkpoint>,
    ) -> Result<(PathBuf, u64)> {
        let own = Checkpoint::open(backup.checkpoint(), key).map_err(refused)?;
        let known = [own].into_iter().chain(later);
        let known = Vec::from_iter(known.map(|one| (self.set.state(), one)));
        let verify = |folder: &Path| {
            let mut shards = entries(&folder.join(AUDIT_DIR));
            // A restore needs no archived shard, and reading them all can take long.
            shards.retain(|shard| self.args.check && has_file(shard, "checkpoint"));
            let options = VerifyOptions {
                known: known.clone(),
                shards,
                ..VerifyOptions::default()
            };
            auditor::verify(&log_in(folder), key, options)
                .map(|report| (log_in(folder), report.size))
        };
        verify(&self.args.folder).or_else(|error| {
            let old = entries(&self.args.folder.join(OLD_LOGS));
            old.iter()
                .find_map(|folder| verify(folder).ok())
                .ok_or_else(|| {
                    refused("the folder's copy of the audit log does not verify")
                        .because(error)
                        .remedy_is("copy the folder again")
                })
        })
    }

    /// The log that can go on. The folder's copy can only if the anchor shows that nothing was signed after it: otherwise
    /// the D-TA would sign other entries in the place of lost ones.
    fn surviving_log(&self, backup: &Backup, key: &VerifierKey, anchor: &Path) -> Option<PathBuf> {
        let flags = &self.args.dta;
        if flags.audit.is_some() || flags.log_is_lost {
            return flags.audit.clone();
        }
        let last = anchored_checkpoint(anchor, key).ok()??;
        Some(self.verify_copy(backup, key, Some(last)).ok()?.0)
    }

    fn say_lost_with(&self, log: Option<&Path>) {
        let changes = "every change since the backup: new customers and keys, suspensions, and revoked signing keys";
        say_lost(&match log {
            Some(log) => vec![format!("{changes}. The log in {} goes on, and shows whether there were any", log.display())],
            None => vec![
                changes.to_owned(),
                "the revocations since the backup, until the customers repeat them. A login does that by itself".to_owned(),
                "the audit log's entries since the backup. A new log begins, which each holder and each customer must \
                 accept. The old one stays in the folder, for auditors"
                    .to_owned(),
            ],
        });
    }

    /// Gets the PIN, and tries the HSM as its service will.
    fn reach_the_hsm(&self, has_state: bool) -> Result {
        let (site, given) = (&self.site, self.args.dta.pin_file.as_deref());
        let file = match hsm::Config::read(&site.etc("hsm.toml"))?.pin_file {
            PinSource::File(file) => file,
            PinSource::Credential(name) => site.etc(&name),
        };
        if has_state {
            return expect_copy("--pin-file", given, &file);
        }
        if site.etc("softhsm2.conf").exists() {
            let tokens = site.tokens();
            if entries(&tokens).is_empty() {
                fs::create_dir_all(tokens.with_file_name("")).map_err(at(&tokens))?;
                return Err(failed(format!("this trial's HSM is the directory {}, which is missing or empty", tokens.display()))
                    .remedy_is("copy that directory back from where you have kept it, and run the same command again"));
            }
            site.give_all(&tokens, SERVICE_USER)?;
        }
        steps::stop(site, &[&Kind::Dta.target(&site.name), &site.unit("hsm")])?;
        let is_typed = given.is_none() && !file.exists();
        if is_typed || given.is_some() {
            let mut left_out = self.configuration.left_out.iter();
            let old = left_out.find(|one| one.path.file_name() == file.file_name());
            let user = old.map_or(SERVICE_USER, |old| &old.user);
            fs::create_dir_all(file.with_file_name("")).map_err(at(&file))?;
            site.put(&file, &read_pin(given)?, (user, None), 0o600)?;
        }
        steps::try_hsm(site).map_err(|error| -> Error {
            // The next run asks again, and spends no try of the token on the same PIN.
            match is_typed.then(|| fs::remove_file(&file)) {
                Some(Err(unremoved)) => at(&file)(unremoved),
                _ => error,
            }
        })
    }

    fn write_state(&self, state_dir: &Path, anchor: &Path, log: Option<&Path>) -> Result {
        if let Some(aside) = steps::put_aside(&self.site, entries(state_dir))? {
            print_wrapped(
                "note: ",
                &format!(
                    "what an interrupted restore had left is now in {}.",
                    aside.display()
                ),
            );
        }
        let restore = Dta::new(match (log, self.args.dta.accept_older) {
            (None, _) => "ceremony restore --log-is-lost",
            (Some(_), true) => "ceremony restore --accept-older",
            (Some(_), false) => "ceremony restore",
        });
        restore?
            .with("--backup", [self.set.state()])
            .with("--state-dir", [state_dir])
            .with("--hsm-config", [self.site.etc("hsm.toml")])
            .with("--anchor-dir", [anchor])
            .with("--audit", log)
            .run()
    }
}

/// Whether the restore of this backup is the log's first entry.
fn has_begun_anew(state_dir: &Path, backup: &Backup) -> bool {
    let mut is_first = false;
    let read = auditor::show(&state_dir.join(AUDIT_DIR), &Filter::default(), |entry| {
        is_first = matches!(entry.event(), Ok(Event::Restored { backup: hash, .. }) if hash.0 == backup.sha256());
        ControlFlow::Break(())
    });
    read.is_ok() && is_first
}
