//! Exports the log key over the operator socket, for an auditor.
//!
//! The key decrypts nothing, but lets its holder test identities against the log, so the export is logged first. The
//! key is sealed to the requesting command, so no socket buffer on either side holds it in the clear.

use audit::Event;
use wire::Problem;
use wire::api::{AuthorityIdHex, RecipientHex};
use wire::sealed::{ReplyContext, SealedReply};

use crate::controller::{Controller, ControllerState};

impl Controller {
    /// Exports the log key to the user `uid`. The key is available only while unlocked.
    pub(crate) fn export_log_key(
        &self,
        controller: &mut ControllerState,
        uid: u32,
        recipient: &RecipientHex,
    ) -> Result<SealedReply, Problem> {
        controller.phase.unlocked()?;
        self.settle(controller)?;
        let authority = controller.state.chain().authority_id();
        let context = ReplyContext::of_log_key(AuthorityIdHex::from_bytes(*authority.as_bytes()));
        let key = self.shared.vault.with(|open| open.log_key.to_bytes())?;
        let sealed = SealedReply::seal(recipient, &context, key.as_slice())?;
        self.log(Event::LogKeyExported { operator: uid })?;
        Ok(sealed)
    }
}
