//! Exports the log key over the operator socket, for an auditor.
//!
//! The key decrypts nothing, but lets its holder test identities against the log, so the export is logged first. The
//! key is sealed to the requesting command, so no socket buffer on either side holds it in the clear.

use audit::Event;
use wire::Problem;
use wire::api::{AuthorityIdHex, RecipientHex};
use wire::sealed::{ReplyContext, SealedReply};

use super::desk::{Desk, DeskState};

impl Desk {
    /// Exports the log key to the user `uid`. The key is available only while unlocked.
    pub(super) fn export_log_key(
        &self,
        desk: &mut DeskState,
        uid: u32,
        recipient: &RecipientHex,
    ) -> Result<SealedReply, Problem> {
        desk.phase.unlocked()?;
        self.settle(desk)?;
        let authority = desk.state.chain().authority_id();
        let context = ReplyContext::of_log_key(AuthorityIdHex::from_bytes(*authority.as_bytes()));
        let key = self.equipment.vault.with(|open| open.log_key.to_bytes())?;
        let sealed = SealedReply::seal(recipient, &context, key.as_slice())?;
        self.log(Event::LogKeyExported { operator: uid })?;
        Ok(sealed)
    }
}
