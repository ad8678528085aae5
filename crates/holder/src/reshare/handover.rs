//! The reshare in which a new D-TA's temporary holder hands it over to the real holders.
//!
//! Only the operator has consented to it, and nobody has witnessed the genesis. So the new holders make the checks that
//! consenting holders make in any other reshare, and accept nothing that the operator has set up beside the one share.

use base::Result;
use base::error::refused;
use operator_protocol::temporary_holder;

use super::ProposedReshare;

pub(super) const HANDOVER_NOTICE: &str = "FIRST CEREMONY: the operator has set this D-TA up alone, and now hands it over. \
    You know that it is yours only when it has a customer, and your share has then passed a drill.";

/// An operator who has put holders of their own first can name one "FIRST CEREMONY", but cannot remove this.
pub(super) const NOT_NEW_NOTICE: &str = "This D-TA is NOT NEW: it has holders already. If you were told that it is new, \
    cancel, and call the other holders.";

impl ProposedReshare<'_> {
    pub(super) fn is_handover(self) -> bool {
        temporary_holder::is_in(self.request.chain.current())
    }

    /// Refuses a handover after which the operator would keep a power.
    pub(super) fn check_handover(self) -> Result<()> {
        let chain = &self.request.chain;
        let genesis = chain.current();
        let temporary = genesis.unlock.roster();

        // The reshare would carry a second HSM or a recovery quorum over, and keys in force need no fingerprint.
        let is_bare = chain.manifests().len() == 1
            && temporary.len() == 1
            && genesis.sets().count() == 1
            && genesis.hsm_keys.len() == 1
            && genesis.node_keys.len() == 1;
        let stays = self.plan.holders().any(|entry| {
            entry.name.as_str() == temporary_holder::NAME || entry.sign_key == temporary[0].sign_key
        });

        let what = match (is_bare, stays) {
            (true, false) => return Ok(()),
            (false, _) => {
                "the operator has given this new D-TA more than one temporary holder and one HSM"
            }
            (true, true) => "the plan gives the operator's temporary holder a new share",
        };
        Err(refused(what).remedy_is("do not answer; call the other holders"))
    }
}
