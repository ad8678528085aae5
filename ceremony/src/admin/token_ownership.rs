//! Checks that this machine owns a token before an admin set changes the token's PINs. Otherwise a replaced machine, or
//! a copy that somebody restored for practice, could lock the owner out.
//!
//! Only the token's user can read the anchor and the checkpoint, and the admin set exists for the day when the user
//! cannot log in. So the check only warns if the user PIN is lost, locked or in doubt.
//!
//! The check must not use up an attempt at the user PIN. It logs in only to the first HSM, and only after the holders
//! have agreed. If the PIN is wrong, `reset-pin` then replaces it, and the other commands skip their login to sign the
//! log. The check reaches each further HSM through that HSM's running `dta hsm`, which has logged in already.

use std::path::Path;

use base::error::{conflict, refused};
use base::{Error, Result};
use cli_support::terminal_io;
use hsm::{CHECKPOINT_PREFIX, Config, HsmClient, HsmError, HsmPinState, LastPinAttemptPolicy};
use operator_protocol::log_names::check_hsm_checkpoint;
use quorum::{AuthorityId, ManifestChain};
use state::{AnchorError, checkpoint_label, compare_anchor};

use super::AdminHsm;
use super::local_state::{AdminAuditLog, MachinePaths};
use crate::cli::spawn_hsm::spawn_for_check;

/// A check that refuses HSMs which are not this machine's. It runs after the holders' turns, before an SO PIN is
/// reconstructed.
pub type OwnershipCheckFn<'a> = &'a dyn Fn(&ManifestChain, &mut [AdminHsm]) -> Result;

/// Checks that this machine owns the tokens whose PINs it is about to change.
pub(super) struct TokenOwnershipChecker<'a> {
    pub(super) machine: &'a MachinePaths,
    pub(super) opened: &'a AdminAuditLog,
    /// Whether the command has an original SO PIN, with which the admin set can take over a token.
    pub(super) may_take_over: bool,
}

impl TokenOwnershipChecker<'_> {
    /// Refuses a restored machine before its first unlock. Tries no PIN, so it can run before any holder is called.
    pub(super) fn ensure_not_restored(&self, first: &mut AdminHsm) -> Result {
        if !self.opened.awaits_first_unlock {
            return Ok(());
        }

        // Nobody can unlock without the user PIN, so a refusal would leave no way out.
        let is_locked = matches!(
            first.info()?.user_pin,
            HsmPinState::FinalTry | HsmPinState::Locked
        );
        let config = Config::read(&self.machine.hsm_config)?;
        if is_locked || config.pin_file.read().is_err() {
            terminal_io::print_diagnostic(
                "warning: ",
                "this machine was restored and has not been unlocked since; continue only if every other machine \
                 of this D-TA is permanently shut down",
            );
            return Ok(());
        }

        let message = "this machine was restored and has not been unlocked since, so it has not claimed an HSM yet; no PIN was changed";
        Err(conflict(message).remedy_is(
            "if every other machine of this D-TA is permanently shut down, unlock this machine first. If the HSM \
             refuses the user PIN, rename pin_file instead of unlocking. To practise a restore, see \
             docs/guide/operations/restore.md",
        ))
    }

    /// Compares each token with this machine's manifests and log. `hsms` are in the order of the command line.
    pub(super) fn check(&self, chain: &ManifestChain, hsms: &mut [AdminHsm]) -> Result {
        for (config, hsm) in self.machine.hsm_configs().zip(hsms) {
            if let Some(reason) = self.check_one(config, chain, hsm)? {
                let text = format!(
                    "cannot check that this machine owns HSM {}: {reason}. If another machine uses that HSM, new PINs \
                     can lock that machine out",
                    hsm.serial()
                );
                terminal_io::print_diagnostic("warning: ", &text);
            }
        }
        Ok(())
    }

    /// Checks that this machine owns one HSM. Returns the reason if the check cannot be made.
    fn check_one(
        &self,
        config: &Path,
        chain: &ManifestChain,
        hsm: &mut AdminHsm,
    ) -> Result<Option<String>> {
        if self.opened.pin_in_doubt {
            return Ok(Some(
                "after reset-pin, pin_file may have the old user PIN".to_owned(),
            ));
        }

        // If the token has already counted a wrong PIN, another one could lock the user out.
        let pin_state = hsm.info()?.user_pin;
        if pin_state != HsmPinState::Normal {
            return Ok(Some(format!("the user PIN was not tried ({pin_state})")));
        }

        let settings = Config::read(config)?;
        if let Err(error) = settings.pin_file.read() {
            return Ok(Some(error.to_string()));
        }

        // The child ends with this function, because the user's login can block the officer's.
        let is_first = config == self.machine.hsm_config;
        let child = is_first
            .then(|| spawn_for_check(config, LastPinAttemptPolicy::Spare))
            .transpose()?;
        let client = match &child {
            Some(child) => child.client(),
            None => match HsmClient::connect(settings.socket.as_path()) {
                Ok(client) => client,
                Err(error) => return Ok(Some(error.to_string())),
            },
        };

        let token = match client.token_info() {
            Ok(info) => info.id(),
            Err(error) if error.is_about_user_pin() => {
                if is_first {
                    self.opened.pin_failed.set(true);
                }
                return Ok(Some(error.to_string()));
            }
            Err(error) => return Err(error.into()),
        };

        // The socket may lead to another token, whose anchor proves nothing about the one whose PINs will change.
        if token.serial != hsm.serial() {
            let message = format!(
                "the dta hsm configured in {} serves another token, {token}",
                config.display()
            );
            return Err(conflict(message)
                .remedy_is("correct `socket` in that file, or restart that dta hsm"));
        }

        self.verify_token_state(&client, chain, hsm.serial())?;
        let authority = chain.authority_id();
        if self.may_take_over && matches!(hsm.noted_set_number(authority)?, None | Some(0)) {
            ensure_no_other_dta(&client, Some(&authority))?;
        }
        Ok(None)
    }

    /// Refuses a token whose anchor or checkpoint another machine has written.
    fn verify_token_state(
        &self,
        client: &HsmClient,
        chain: &ManifestChain,
        serial: &str,
    ) -> Result {
        let mut keys = chain.current().hsm_keys.iter();
        let key = keys
            .find(|key| key.hsm.as_str() == serial)
            .expect("admin commands open only the manifest's HSMs");
        compare_anchor(client, chain, key)?.map_err(|error| match error {
            AnchorError::RolledBack { .. } => taken_over_error(serial).because(error),
            _ => Error::from(error),
        })?;

        let stored = match client.get_data(&checkpoint_label(&chain.authority_id())) {
            Err(HsmError::KeyMissing { .. }) => return Ok(()),
            stored => stored?,
        };
        check_hsm_checkpoint(&self.opened.log, chain, &stored).map_err(|error| {
            if error.contradicts_checkpoint() {
                taken_over_error(serial).because(error)
            } else {
                Error::from(error)
            }
        })
    }
}

/// Refuses a token with the checkpoint of any D-TA but `own`. A token has one SO PIN, which that D-TA would lose.
pub(crate) fn ensure_no_other_dta(client: &HsmClient, own: Option<&AuthorityId>) -> Result {
    let own = own.map(checkpoint_label);
    let labels = client.list_keys(CHECKPOINT_PREFIX)?;
    let Some(other) = labels
        .iter()
        .find(|label| Some(label.as_str()) != own.as_deref())
    else {
        return Ok(());
    };

    let message = format!(
        "the token stores another D-TA's checkpoint, {other}, so this D-TA must not replace the token's SO PIN; no PIN was changed"
    );
    Err(conflict(message).remedy_is(
        "give this D-TA a token of its own; if the other D-TA has been decommissioned, delete that data object \
         with the vendor's tool",
    ))
}

fn taken_over_error(serial: &str) -> Error {
    let message = format!(
        "another machine has claimed HSM {serial}, or this disk was rolled back; no PIN was changed"
    );
    refused(message).remedy_is(
        "keep the old admin shares and both machines' files, and run this command on the machine that customers \
         use. If customers use this machine and it was not rolled back, first stop the other machine and run `dta \
         hsm reclaim` (docs/reference/operations/troubleshooting.md)",
    )
}

#[cfg(test)]
mod tests {
    use hsm::harness::SoftHsm;
    use state::AnchorObject;
    use test_ceremony::refusal::{RefusalCase, assert_each_refused, assert_refused, other_hash};

    use super::*;
    use crate::testing::{DtaWithHolders, new_log, sign_as_node};

    /// A machine with two HSMs. The claimant reaches the second through its running process.
    struct TwoHsmMachine {
        opened: AdminAuditLog,
        machine: MachinePaths,
        chain: ManifestChain,
        first: SoftHsm,
        second: SoftHsm,
    }

    impl TwoHsmMachine {
        fn new() -> Self {
            let first = SoftHsm::start();
            let second = SoftHsm::start();
            let dealt = DtaWithHolders::new(2, 2);
            let mut manifest = dealt.chain.current().clone();
            manifest.predecessor = Some(manifest.hash());
            manifest.hsm_keys[0].hsm = second
                .client()
                .token_info()
                .unwrap()
                .serial
                .parse()
                .unwrap();

            let opened = AdminAuditLog {
                log: new_log(&dealt.chain, &first.directory().join("audit")),
                pin_in_doubt: false,
                pin_failed: false.into(),
                awaits_first_unlock: false,
            };
            Self {
                opened,
                machine: MachinePaths::with_hsm(first.config_path()),
                chain: dealt.followed_by(&manifest, &[1, 2]),
                first,
                second,
            }
        }

        fn claimant(&self) -> TokenOwnershipChecker<'_> {
            TokenOwnershipChecker {
                machine: &self.machine,
                opened: &self.opened,
                may_take_over: true,
            }
        }

        /// Claims `token`, with the second HSM's configuration.
        fn claim(&self, token: &SoftHsm) -> Result {
            let mut hsm = AdminHsm::new(token.officer());
            let warning =
                self.claimant()
                    .check_one(&self.second.config_path(), &self.chain, &mut hsm)?;
            assert_eq!(warning, None);
            Ok(())
        }
    }

    #[test]
    fn a_machine_owns_only_a_token_whose_anchor_and_checkpoint_it_knows() {
        let instance = TwoHsmMachine::new();
        let client = instance.second.client();
        let authority = instance.chain.authority_id();

        let with_anchor = |anchor: &AnchorObject| {
            client
                .put_data(&AnchorObject::label(&authority), &anchor.encode())
                .unwrap();
            instance.claim(&instance.second)
        };
        let rows: &[RefusalCase<AnchorObject>] = &[
            ("another machine has claimed", |it| {
                it.manifest = other_hash()
            }),
            ("the token belongs to authority", |it| {
                it.authority = other_hash()
            }),
        ];
        assert_each_refused(
            &AnchorObject::from_chain(&instance.chain),
            with_anchor,
            rows,
        );
        assert_refused(instance.claim(&instance.first), "*serves another token");

        client.put_data("dta-log-07", b"{}").unwrap();
        assert_refused(
            instance.claim(&instance.second),
            "*another D-TA's checkpoint",
        );

        let longer = new_log(&instance.chain, &instance.second.directory().join("audit"));
        longer
            .append_blocking(audit::AuditEvent::UserPinReset {
                hsm: "7f3a".to_owned(),
            })
            .unwrap();
        longer.checkpoint(sign_as_node).unwrap();
        client
            .put_data(&checkpoint_label(&authority), &longer.hsm_checkpoint())
            .unwrap();
        assert_refused(
            instance.claim(&instance.second),
            "another machine has claimed",
        );
    }

    #[test]
    fn a_machine_owns_no_token_between_a_restore_and_its_first_unlock() {
        let mut instance = TwoHsmMachine::new();
        let mut hsm = AdminHsm::new(instance.first.officer());
        instance.claimant().ensure_not_restored(&mut hsm).unwrap();

        instance.opened.awaits_first_unlock = true;
        assert_refused(
            instance.claimant().ensure_not_restored(&mut hsm),
            "*so it has not claimed an HSM yet",
        );
    }
}
