//! Decides whether a D-TA's backed-up configuration may be installed. It names programs that run as root, and the
//! library that gets the HSM's PIN.

use base::Result;
use base::error::refused;
use cli_support::ServerRole;
use cli_support::confirmation::{Question, confirm};
use cli_support::terminal_io::print_wrapped;

use super::dta::DtaRestore;
use crate::backup::{VKEY_FILE, origin_in};
use crate::facts;

impl DtaRestore<'_> {
    /// Refuses the backup of another D-TA than `--authority-id` names.
    pub(super) fn ensure_named_authority(&self) -> Result {
        let found = self.backup.chain().authority_id();
        match self.flags.authority_id {
            Some(named) if named != found => Err(refused(format!(
                "this backup is of the D-TA with the authority id {found}, and not of the one that you named"
            ))
            .remedy_is("use another copy. If this one should be of your D-TA, somebody has replaced it")),
            _ => Ok(()),
        }
    }

    /// Whether the backup has a configuration that its D-TA has not signed.
    pub(super) fn is_unsigned(&self) -> bool {
        let signer = self.restore.configuration.signed_by;
        self.restore.source.configuration.is_some()
            && signer != Some(self.backup.chain().authority_id())
    }

    /// Anybody can create a D-TA, and have it sign any configuration. So the authority id must come from outside the
    /// backup: from this machine, the command line or the operator.
    pub(super) fn confirm_configuration(&self) -> Result {
        if self.restore.source.configuration.is_none() {
            return Ok(());
        }

        if self.is_unsigned() {
            return match self.flags.unsigned_config {
                true => Ok(()),
                false => Err(refused(
                    "the configuration in this backup is not signed, so anybody who can write to the copy may have changed it",
                )
                .remedy_is(
                    "only release 0.10.0 and earlier ones create such backups. If this is one, check the settings above, \
                     and pass --unsigned-config. Otherwise use another copy",
                )),
            };
        }

        let is_known = self.flags.authority_id.is_some() || self.is_known_here()?;
        if !is_known {
            print_wrapped(
                "",
                "\nCompare the authority id above with one that is not from this copy: a holder's, a customer's, or that \
                 in your records of a ceremony.",
            );
        }
        confirm(is_known, Question::TrustAuthorityId, "nothing was changed")
    }

    /// Whether this machine's own instance has the D-TA's verifier key or its checkpoint.
    fn is_known_here(&self) -> Result<bool> {
        let origin = origin_in(&self.instance.etc(VKEY_FILE));
        if origin.as_deref() == Some(self.key.origin().as_str()) {
            return Ok(true);
        }

        // The backup's own `anchor_dir` could name a directory in the copy.
        let own = self
            .instance
            .path_setting(ServerRole::Authority, "anchor_dir");
        Ok(own.is_ok_and(|directory| directory == self.anchor)
            && facts::exists(&self.anchor_file())?)
    }
}
