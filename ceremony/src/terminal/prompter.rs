//! A ceremony's interface to the people present: a clock, progress reports, and holders who take turns.

use std::path::PathBuf;

use base::Result;
use holder::{Agreed, Matter};
use operator_protocol::holder::HolderName;
use operator_protocol::plan::PlannedHolder;
use operator_protocol::transcript::StepRecord;
use quorum::{Collector, SetKind, ShareIndex, Threshold, Timestamp};

use super::bring::{Asked, Brought, Judgement};
use super::error::{AskError, PrompterError};
use super::turn::{Turn, forgive_no};
use crate::keys::HolderSecrets;
use crate::keys::hand_over::{Medium, Printed};
use crate::keys::paper::Page;
use crate::keys::pin::SharePin;

/// What a ceremony asks of the people present.
pub trait Prompter {
    /// The machine's clock.
    fn now(&self) -> Timestamp;

    /// Reports a completed step. `total` is the number of steps in the ceremony.
    fn report(&mut self, step: &StepRecord, total: u32);

    /// Tells the people at the terminal something that is no step. A script is told nothing.
    fn tell(&mut self, _text: &str) {}

    /// Calls this holder to open their key.
    ///
    /// # Errors
    /// When the holder does not open it, which stops the ceremony.
    fn call(&mut self, seat: Seat<'_>) -> Result<HolderSecrets, PrompterError>;

    /// How the holder who has just opened a key agrees. Whoever is called next finds a cleared screen.
    fn turn(&mut self) -> Turn;

    /// The indexes of those holders of a new set who do not attend, where a ceremony can do without some.
    ///
    /// # Errors
    /// When nobody answers.
    fn absent(&mut self, _seats: &[Seat<'_>]) -> Result<Vec<ShareIndex>, PrompterError> {
        Ok(Vec::new())
    }

    /// Tells the holder at the keyboard that the next questions are about their share of another set.
    fn go_on_to(&mut self, _seat: Seat<'_>) {}

    /// The copies that were given a PIN in advance, so that a ceremony can reject PINs for copies it will not make.
    fn pins_given(&self) -> Vec<CopyName> {
        Vec::new()
    }

    /// The copies that were requested on paper, so that a ceremony can reject requests for copies it will not make.
    fn papers_ordered(&self) -> &[CopyName] {
        &[]
    }

    /// The PIN that the holder chooses for copy number `copy`. `None` if this prompter cannot ask.
    ///
    /// # Errors
    /// When the holder does not answer, which stops the ceremony.
    fn pin(&mut self, _seat: Seat<'_>, _copy: u8) -> Result<Option<SharePin>, PrompterError> {
        Ok(None)
    }

    /// The medium that the holder chooses for copy number `copy`. A file if this prompter cannot ask.
    ///
    /// # Errors
    /// When the holder does not answer, which stops the ceremony.
    fn medium(&mut self, _seat: Seat<'_>, _copy: u8) -> Result<Medium, PrompterError> {
        Ok(Medium::File)
    }

    /// The page as the holder reads it back from the printout. Called only if the prompter chose paper.
    ///
    /// # Errors
    /// When the holder does not read it back, which stops the ceremony.
    fn read_page(&mut self, seat: Seat<'_>, _printed: Printed<'_>) -> Result<Page, PrompterError> {
        Err(PrompterError::Absent(seat.holder.name.clone()))
    }

    /// Called once the holder's share has been written to these files, read back and confirmed.
    fn thank(&mut self, seat: Seat<'_>, files: &[PathBuf]);

    /// The next holder of an existing set, with key and share. `None` when no more holders come.
    ///
    /// # Errors
    /// Only failures that end the ceremony. The prompter retries the others itself.
    fn bring(&mut self, _asked: Asked<'_>) -> Result<Option<Brought>, AskError> {
        Ok(None)
    }

    /// Reports the verdict on this holder's share.
    fn judged(&mut self, _judgement: &Judgement, _holder: &HolderName) {}
}

/// Gives holders their turns until `collector` is complete or no more come. Each brings a share, agrees to `matter`, and
/// does what `sign` does. The share counts only after that.
///
/// A wrong share is reported and discarded, and so is the share of a holder who says no. The others stay.
///
/// # Errors
/// When the prompter can no longer prompt, or `sign` fails.
pub fn collect<M: Matter>(
    prompter: &mut dyn Prompter,
    collector: &mut Collector,
    matter: &M,
    mut sign: impl FnMut(&mut dyn Prompter, &Agreed<'_, M>) -> Result,
) -> Result {
    while !collector.is_complete() {
        let asked = Asked {
            kind: collector.kind(),
            set: collector.set(),
            have: collector.have(),
        };
        let Some(Brought { key, share }) = prompter.bring(asked)? else {
            break;
        };

        if let Some(refusal) = Judgement::against(collector, &key, &share) {
            prompter.judged(&refusal, key.name());
        } else if let Some(agreed) = forgive_no(&key, prompter.turn().take(&key, matter))? {
            sign(prompter, &agreed)?;
            prompter.judged(&Judgement::of(collector, &key, &share), key.name());
        }
    }
    Ok(())
}

/// One holder's place in the ceremony.
#[derive(Clone, Copy, Debug)]
pub struct Seat<'a> {
    pub set: SetKind,
    /// The share that this holder gets.
    pub index: ShareIndex,
    /// M of N.
    pub threshold: Threshold,
    pub holder: &'a PlannedHolder,
}

impl Seat<'_> {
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
    pub fn copy(&self, number: u8) -> CopyName {
        CopyName {
            holder: self.holder.name.clone(),
            set: self.set,
            number,
        }
    }
}

/// One copy of one share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyName {
    pub holder: HolderName,
    pub set: SetKind,
    /// Which copy, from 1.
    pub number: u8,
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use test_ceremony::refusal::{assert_refused, stranger};

    use super::*;

    #[test]
    fn a_seat_takes_the_planned_key_and_no_other_of_the_same_name() {
        let planned = stranger();
        let seat = Seat {
            set: SetKind::Unlock,
            index: ShareIndex::new(1).unwrap(),
            threshold: Threshold::new(1, 1).unwrap(),
            holder: &PlannedHolder::of(planned.public()),
        };

        seat.check(&planned).unwrap();
        assert_refused(seat.check(&stranger()), "*not the key that the plan lists");
    }
}
