//! `dta restore --new-hsm`: what comes before and after the ceremony in which the recovery quorum recovers a D-TA.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::failed;
use base::files;
use base::text::MAX_FILE_LEN;
use ceremony::recover::read_pins;
use ceremony::restore::LogRecords;
use cli_support::instance_files::entries;
use cli_support::terminal_io::{self, RequiredInput, print_wrapped};

use super::dta::DtaRestore;
use crate::backup::{VKEY_FILE, has_extension};
use crate::facts;
use crate::guided::plan::{CeremonyPlanner, ParticipantArgs, RecoveryTarget};
use crate::setup_args::{existing_file, flag_or_prompt};
use crate::steps::{DtaSubprocess, instance_flags};
use crate::unlock::find_share_file;
use crate::writing::write_public;

const PINS: RequiredInput = RequiredInput {
    what: "a customer.toml to verify the backup against",
    remedy: "pass --pins with a customer.toml, or --without-pins if none is available",
};

impl DtaRestore<'_> {
    /// The epoch of the shares that a recovery deals. It tells one recovery's files from the next one's.
    pub(super) fn next_epoch(&self) -> u64 {
        u64::from(self.backup.chain().current().unlock.epoch().number()) + 1
    }

    /// The directory for the new shares and the ceremony's records.
    pub(super) fn records_dir(&self) -> PathBuf {
        format!("{}-recovery-{}", self.instance.name, self.next_epoch()).into()
    }

    fn plan_file(&self) -> PathBuf {
        let given = self.flags.recovery.plan.clone();
        given.unwrap_or_else(|| self.records_dir().with_extension("toml"))
    }

    /// Refuses early what the ceremony would: a script without evidence, and a file that is about other D-TAs.
    pub(super) fn ensure_usable_pins(&self) -> Result {
        let flags = &self.flags.recovery;
        if self.flags.new_hsm
            && !self.restore.args.check
            && flags.pins.is_empty()
            && !flags.without_pins
        {
            PINS.ensure_can_ask()?;
        }
        read_pins(&flags.pins, self.backup.chain().authority_id()).map(drop)
    }

    /// Has the operator agree to a plan. Returns the ceremony that carries it out.
    pub(super) fn plan_recovery(&self, surviving_log: Option<&Path>) -> Result<DtaSubprocess> {
        let flags = &self.flags.recovery;
        let people = ParticipantArgs {
            holders: flags.holders.clone(),
            m: flags.m,
            approvers: flags.approvers.clone(),
            approvals: flags.approvals.clone(),
            ..ParticipantArgs::default()
        };
        let planner = CeremonyPlanner {
            instance: self.instance,
            args: &people,
            file: &self.plan_file(),
            passphrases: &[],
            yes: self.restore.args.yes,
            recovery: Some(RecoveryTarget {
                backup: &self.restore.source.state,
                chain: self.backup.chain(),
                drops_approvers: flags.no_approvers,
                has_approvers: self.has_approvers(surviving_log),
            }),
        };

        let approvals = planner.confirm_plan()?;
        let pins = self.ask_for_pins()?;

        // The new log names the latest checkpoint that is known. The folder's copy of the log would not contain that.
        let checkpoint = flags
            .checkpoint
            .clone()
            .or_else(|| self.anchor_checkpoint().map(|_| self.anchor_file()));
        let log = match surviving_log {
            None if checkpoint.is_none() => self.usable_log_copy(),
            log => log.map(Path::to_owned),
        };

        Ok(DtaSubprocess::new("ceremony recover")?
            .switch("--without-pins", pins.is_empty())
            .switch("--take-over-hsm", self.flags.take_over_hsm)
            .arg(self.plan_file())
            .with("--out", [self.records_dir()])
            .with("--approval", approvals)
            .with("--pins", pins)
            .with("--checkpoint", checkpoint)
            .with("--audit", log)
            .with("--share", self.domain_shares())
            .with("--holder-key", &self.flags.holder_keys)
            .with("--passphrase-file", &self.flags.passphrase_files))
    }

    /// Whether the D-TA had approvers at the backup. `None` if neither its log nor the folder's copy shows that.
    fn has_approvers(&self, surviving_log: Option<&Path>) -> Option<bool> {
        let log = match surviving_log {
            Some(log) => log.to_owned(),
            None => self.usable_log_copy()?,
        };
        let records = LogRecords::read(&log, &self.backup, self.manifest(), &self.key).ok()?;
        Some(!records.approvers?.people.is_empty())
    }

    fn ask_for_pins(&self) -> Result<Vec<PathBuf>> {
        let flags = &self.flags.recovery;
        if flags.without_pins || !flags.pins.is_empty() {
            return Ok(flags.pins.clone());
        }

        print_wrapped(
            "",
            "Whoever has the lost HSM could have signed this backup. A customer's customer.toml shows that the \
             backup has the genuine keys.",
        );
        flag_or_prompt(None, "a customer.toml, or the word none: ", PINS, |text| {
            if text == "none" {
                return Ok(Vec::new());
            }
            let files = vec![existing_file(text)?];
            read_pins(&files, self.backup.chain().authority_id())
                .map_err(|error| error.to_string())?;
            Ok(files)
        })
    }

    /// One share for each recovery holder whose key a script has passed.
    fn domain_shares(&self) -> Vec<PathBuf> {
        let Some(domain) = &self.backup.chain().current().domain else {
            return Vec::new();
        };

        // The ceremony refuses a holder without a share.
        let files = self.shares().unwrap_or_default();
        let set_id = domain.set.set_id().to_string();
        let share_of = |key: &PathBuf| {
            let name = key.file_stem()?;
            let position = domain
                .set
                .roster()
                .iter()
                .position(|holder| name == holder.name.as_str())?;
            find_share_file(&files, &set_id, position + 1).cloned()
        };
        self.flags.holder_keys.iter().filter_map(share_of).collect()
    }

    /// Verifies the ceremony's records, and installs the new node key on this machine.
    pub(super) fn adopt_new_node(&self) -> Result {
        let records = self.records_dir();
        if !facts::exists(&records)? {
            let what = format!(
                "the recovery's records are not verified yet, and {} is not here",
                records.display()
            );
            return Err(failed(what)
                .remedy_is("run this command in the directory in which the recovery was held"));
        }

        ceremony::command::verify_records(&records, &self.plan_file(), true)?;

        let installed = self.instance.etc(VKEY_FILE);
        self.save_original(&installed)?;
        let key = files::read(&records.join(VKEY_FILE), MAX_FILE_LEN)?;
        write_public(&installed, key)
    }

    pub(super) fn print_steps_after_recovery(&self) {
        let instance = self.instance;
        terminal_io::print_line("\nAfter a recovery:");
        let next = |what: &str| print_wrapped("  - ", what);
        next(&format!(
            "delete a new share from {} only after the copy beside its holder's key file has \
             passed a drill. If the old HSM is found, destroy its keys.",
            self.records_dir().display()
        ));
        if self.backup.chain().current().admin.is_some() {
            next(
                "split the new HSM's SO PIN among the holders of the admin set (docs/reference/ceremonies/hsms.md).",
            );
        }

        next(&format!(
            "give each customer the new node key, which is in {}.",
            instance.etc(VKEY_FILE).display()
        ));
        for request in entries(&instance.config_dir()).unwrap_or_default() {
            if has_extension(&request, &["request"]) {
                next(&format!(
                    "run `dta customer accept {}{}`. That login service's operator passes the answer \
                     file to `dta login change`.",
                    request.display(),
                    instance_flags(instance)
                ));
            }
        }
    }
}
