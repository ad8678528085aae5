//! A ceremony's interface to the people present: a clock, progress reports, and holders who take turns.

use std::path::PathBuf;

use base::Result;
use holder::{HolderAgreement, Signable};
use operator_protocol::holder::HolderName;
use operator_protocol::plan::PlannedHolder;
use operator_protocol::transcript::StepRecord;
use quorum::{SetKind, ShareCollector, ShareIndex, Threshold, Timestamp};

use super::error::{PrompterError, ShareInputError};
use super::holder_turn::{HolderTurn, allow_decline};
use super::share_request::{HolderShareRequest, ShareCheckOutcome, SuppliedShare};
use crate::keys::HolderSecrets;
use crate::keys::paper::PaperShare;
use crate::keys::share_copy::{PrintedSharePage, ShareMedium};
use crate::keys::share_pin::SharePin;

/// What a ceremony asks of the people present.
pub trait CeremonyPrompter {
    /// The machine's clock.
    fn now(&self) -> Timestamp;

    /// Reports a completed step. `total` is the number of steps in the ceremony.
    fn report(&mut self, step: &StepRecord, total: u32);

    /// Tells the people at the terminal something that is no step. A script is told nothing.
    fn print_note(&mut self, _text: &str) {}

    /// Calls this holder to open their key.
    ///
    /// # Errors
    /// When the holder does not open it, which stops the ceremony.
    fn call_holder(&mut self, seat: HolderSlot<'_>) -> Result<HolderSecrets, PrompterError>;

    /// How the holder who has just opened a key agrees. Whoever is called next finds a cleared screen.
    fn turn(&mut self) -> HolderTurn;

    /// The indexes of those holders of a new set who do not attend, where a ceremony can do without some.
    ///
    /// # Errors
    /// When nobody answers.
    fn absent_holders(
        &mut self,
        _slots: &[HolderSlot<'_>],
    ) -> Result<Vec<ShareIndex>, PrompterError> {
        Ok(Vec::new())
    }

    /// Tells the holder at the keyboard that the next questions are about their share of another set.
    fn announce_next_share(&mut self, _slot: HolderSlot<'_>) {}

    /// The copies that were given a PIN in advance, so that a ceremony can reject PINs for copies it will not make.
    fn copies_with_pins(&self) -> Vec<ShareCopyId> {
        Vec::new()
    }

    /// The copies that were requested on paper, so that a ceremony can reject requests for copies it will not make.
    fn paper_copies(&self) -> &[ShareCopyId] {
        &[]
    }

    /// The PIN that the holder chooses for copy number `copy`. `None` if this prompter cannot ask.
    ///
    /// # Errors
    /// When the holder does not answer, which stops the ceremony.
    fn pin(&mut self, _slot: HolderSlot<'_>, _copy: u8) -> Result<Option<SharePin>, PrompterError> {
        Ok(None)
    }

    /// The medium that the holder chooses for copy number `copy`. A file if this prompter cannot ask.
    ///
    /// # Errors
    /// When the holder does not answer, which stops the ceremony.
    fn medium(&mut self, _slot: HolderSlot<'_>, _copy: u8) -> Result<ShareMedium, PrompterError> {
        Ok(ShareMedium::File)
    }

    /// The page as the holder reads it back from the printout. Called only if the prompter chose paper.
    ///
    /// # Errors
    /// When the holder does not read it back, which stops the ceremony.
    fn read_page(
        &mut self,
        slot: HolderSlot<'_>,
        _printed: PrintedSharePage<'_>,
    ) -> Result<PaperShare, PrompterError> {
        Err(PrompterError::Absent(slot.holder.name.clone()))
    }

    /// Called once the holder's share has been written to these files, read back and confirmed.
    fn finish_turn(&mut self, seat: HolderSlot<'_>, files: &[PathBuf]);

    /// The next holder of an existing set, with key and share. `None` when no more holders come.
    ///
    /// # Errors
    /// Only failures that end the ceremony. The prompter retries the others itself.
    fn request_share(
        &mut self,
        _request: HolderShareRequest<'_>,
    ) -> Result<Option<SuppliedShare>, ShareInputError> {
        Ok(None)
    }

    /// Reports the verdict on this holder's share.
    fn report_verdict(&mut self, _share_check: &ShareCheckOutcome, _holder: &HolderName) {}
}

/// Gives holders their turns until `collector` is complete or no more come. Each brings a share, agrees to `signable`, and
/// does what `sign` does. The share counts only after that.
///
/// A wrong share is reported and discarded, and so is the share of a holder who says no. The others stay.
///
/// # Errors
/// When the prompter can no longer prompt, or `sign` fails.
pub fn collect_shares<M: Signable>(
    prompter: &mut dyn CeremonyPrompter,
    collector: &mut ShareCollector,
    signable: &M,
    mut sign: impl FnMut(&mut dyn CeremonyPrompter, &HolderAgreement<'_, M>) -> Result,
) -> Result {
    while !collector.is_complete() {
        let request = HolderShareRequest {
            kind: collector.kind(),
            set: collector.set(),
            have: collector.accepted_count(),
        };
        let Some(SuppliedShare { key, share }) = prompter.request_share(request)? else {
            break;
        };

        if let Some(refusal) = ShareCheckOutcome::objection(collector, &key, &share) {
            prompter.report_verdict(&refusal, key.name());
        } else if let Some(agreed) = allow_decline(&key, prompter.turn().take(&key, signable))? {
            sign(prompter, &agreed)?;
            prompter.report_verdict(
                &ShareCheckOutcome::offer(collector, &key, &share),
                key.name(),
            );
        }
    }
    Ok(())
}

/// One holder's place in the ceremony.
#[derive(Clone, Copy, Debug)]
pub struct HolderSlot<'a> {
    pub set: SetKind,
    /// The share that this holder gets.
    pub index: ShareIndex,
    /// M of N.
    pub threshold: Threshold,
    pub holder: &'a PlannedHolder,
}

impl HolderSlot<'_> {
    /// Refuses any key except this holder's.
    pub(super) fn check(&self, key: &HolderSecrets) -> Result<(), PrompterError> {
        if key.public().sign_key == self.holder.sign_key {
            return Ok(());
        }
        Err(PrompterError::OtherKey {
            have: key.name().clone(),
            want: self.holder.name.clone(),
        })
    }

    /// Names one copy of this slot's share.
    #[must_use]
    pub fn copy(&self, number: u8) -> ShareCopyId {
        ShareCopyId {
            holder: self.holder.name.clone(),
            set: self.set,
            number,
        }
    }
}

/// One copy of one share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareCopyId {
    pub holder: HolderName,
    pub set: SetKind,
    /// Which copy, from 1.
    pub number: u8,
}

#[cfg(test)]
mod tests {
    use test_ceremony::refusal::{assert_refused, unknown_holder};

    use super::*;

    #[test]
    fn a_seat_takes_the_planned_key_and_no_other_of_the_same_name() {
        let planned = unknown_holder();
        let slot = HolderSlot {
            set: SetKind::Unlock,
            index: ShareIndex::new(1).unwrap(),
            threshold: Threshold::new(1, 1).unwrap(),
            holder: &PlannedHolder::from_public(planned.public()),
        };

        slot.check(&planned).unwrap();
        assert_refused(
            slot.check(&unknown_holder()),
            "*not the key that the plan lists",
        );
    }
}
