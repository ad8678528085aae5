//! Deals a new admin set: writes the shares, reads them back, has the holders confirm them, and signs the set's record.

use std::path::{Path, PathBuf};

use base::files;
use control::plan::SetPlan;
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use quorum::{
    AdminChain, AdminRecord, AdminSignature, Collector, Name, QuorumSecret, SetDescription, SetId,
    SetKind, Share, ShareValue, SignedAdminRecord, Version1, confirm_admin_share, split,
};

use super::collect::{Quorum, Stage};
use super::error::AdminError;
use super::steps::AdminStep;
use crate::keys::hand_over::NewCopy;
use crate::keys::paper::PaperError;
use crate::keys::sharefile::{self, OpenedShare, ShareCopy, ShareLabel};
use crate::keys::{HolderSecrets, try_plugins};
use crate::terminal::{CopyName, Prompter, PrompterError, Seat};

/// The set to deal, and the holders who authorise it.
pub(super) struct Deal<'a> {
    pub(super) authority: &'a Name,
    pub(super) chain: &'a AdminChain,
    pub(super) plan: &'a SetPlan,
    /// The serial numbers of the HSMs that the set is for.
    pub(super) hsms: Vec<Name>,
    pub(super) out_dir: &'a Path,
    /// The M holders of the previous set.
    pub(super) old: &'a Quorum,
}

/// A new set that its holders can open.
pub(super) struct Fresh {
    pub(super) record: SignedAdminRecord,
    /// Reconstructed from the shares that were read back.
    pub(super) secret: QuorumSecret,
}

impl Deal<'_> {
    /// Deals the set. Adds the path of every share file to `written`, even on failure.
    pub(super) fn perform(
        &self,
        stage: &mut Stage<'_>,
        written: &mut Vec<PathBuf>,
    ) -> Result<Fresh, AdminError> {
        let (set, values) = self.split()?;
        stage.note(&AdminStep::Deal {
            threshold: set.threshold(),
            id: &set.set_id(),
            number: &set.epoch(),
        });
        let authority = self.chain.authority();
        let mut collector = Collector::for_set(authority, (SetKind::Admin, &set), []);
        let mut confirmations = Vec::new();
        let mut waived = Vec::new();
        for ((holder, planned), value) in set.roster().iter().zip(&self.plan.holders).zip(values) {
            let share = Share {
                genesis: authority,
                set_id: set.set_id(),
                epoch: set.epoch(),
                threshold: set.threshold(),
                holder: holder.name.clone(),
                value,
            };
            let (index, n, name) = (holder.index, set.threshold().n(), &holder.name);
            let seat = Seat {
                set: SetKind::Admin,
                index,
                threshold: set.threshold(),
                holder: planned,
            };
            match self.key_of(stage, seat)? {
                Some(key) => {
                    let copies = self.make_copies(&share, seat, &key, stage.prompter, written)?;
                    let mut offer = |copy: &OpenedShare| collector.offer(index, copy.encoded());
                    if !copies.first().is_some_and(|copy| offer(copy).is_accepted()) {
                        return Err(AdminError::NotWhatWasDealt { index });
                    }
                    let confirmed = confirm_admin_share(&authority, &set, key.signing_key())?;
                    confirmations.push(confirmed);
                    stage.note(&AdminStep::Share { index, n, name });
                }
                None => {
                    // A page counts only once its holder has read it back.
                    let mut papers = stage.prompter.papers_ordered().iter();
                    if papers.any(|copy| copy.holder == planned.name) {
                        return Err(PrompterError::Absent(planned.name.clone()).into());
                    }
                    self.leave(&share, seat, written)?;
                    waived.push(holder.index);
                    stage.note(&AdminStep::Waived { index, n, name });
                }
            }
        }
        if !collector.is_complete() {
            return Err(AdminError::TooFewPresent {
                have: collector.have(),
                need: set.threshold().m(),
            });
        }
        let secret = collector.combine()?;
        let record = AdminRecord {
            v: Version1,
            authority,
            predecessor: self.chain.head(),
            set,
            hsms: self.hsms.clone(),
            waived,
            created: stage.prompter.now(),
        };
        let signed = self.sign(record, confirmations)?;
        Ok(Fresh {
            record: signed,
            secret,
        })
    }

    fn split(&self) -> Result<(SetDescription, Vec<ShareValue>), AdminError> {
        let rng = &mut UnwrapErr(SysRng);
        let epoch = self.chain.next_epoch().ok_or(AdminError::LastSet)?;
        let secret = QuorumSecret::random(rng);
        let (values, commitments) = split(&secret, self.plan.threshold, rng);
        let set_id = SetId::random(rng);
        Ok((self.plan.describe(set_id, epoch, commitments)?, values))
    }

    /// A holder's key. Asks for it unless the holder already opened it to enter an old share.
    fn key_of(
        &self,
        stage: &mut Stage<'_>,
        seat: Seat<'_>,
    ) -> Result<Option<HolderSecrets>, AdminError> {
        let is_it = |key: &&HolderSecrets| key.public().sign_key == seat.holder.sign_key;
        match self.old.keys.iter().find(is_it) {
            Some(key) => Ok(Some(key.twin())),
            None => Ok(stage.prompter.call_if_here(seat)?),
        }
    }

    /// Writes every copy for a holder who is present, and reads each back.
    fn make_copies(
        &self,
        share: &Share,
        seat: Seat<'_>,
        key: &HolderSecrets,
        prompter: &mut dyn Prompter,
        written: &mut Vec<PathBuf>,
    ) -> Result<Vec<OpenedShare>, AdminError> {
        let make = |number| {
            let (medium, pin) = (prompter.medium(seat, number)?, prompter.pin(seat, number)?);
            let copy = NewCopy {
                share,
                number,
                medium,
                pin: pin.as_ref(),
                recipient: &seat.holder.recipient,
                key,
                directory: self.out_dir,
                label: &self.label(share),
            };
            copy.hand_over(written, |printed| prompter.read_page(seat, printed))
                .map_err(|error| AdminError::of_copy(seat.index, error))
        };
        (1..=self.plan.copies).map(make).collect()
    }

    /// Writes every copy for an absent holder, without a PIN. Checks only that the files can be read.
    fn leave(
        &self,
        share: &Share,
        seat: Seat<'_>,
        written: &mut Vec<PathBuf>,
    ) -> Result<(), AdminError> {
        for copy in 1..=self.plan.copies {
            let recipient = &seat.holder.recipient;
            let label = self.label(share);
            let path = sharefile::write(
                self.out_dir,
                ShareCopy::from(copy).labelled(&label),
                share,
                recipient,
            )?;
            written.push(path.clone());
            files::forget_cached(&path);
            files::read_secret(&path, sharefile::LONGEST_FILE)?;
        }
        Ok(())
    }

    fn label(&self, share: &Share) -> ShareLabel {
        ShareLabel::new(self.authority, SetKind::Admin, &share.holder)
    }

    fn sign(
        &self,
        record: AdminRecord,
        confirmations: Vec<AdminSignature>,
    ) -> Result<SignedAdminRecord, AdminError> {
        let before = self.chain.current();
        let signatures = self
            .old
            .keys
            .iter()
            .map(|key| record.sign(before, key.signing_key()))
            .collect::<Result<_, _>>()?;
        Ok(SignedAdminRecord {
            record,
            signatures,
            confirmations,
        })
    }
}

/// Refuses a PIN or page for a copy that the set does not have, so nobody believes it took effect.
pub(super) fn refuse_stray_copies(
    prompter: &dyn Prompter,
    plan: &SetPlan,
) -> Result<(), AdminError> {
    let stray = |copies: &[CopyName]| {
        let is_planned = |copy: &CopyName| {
            (1..=plan.copies).contains(&copy.number)
                && plan.holders.iter().any(|holder| holder.name == copy.holder)
        };
        let stray = copies.iter().find(|copy| !is_planned(copy))?;
        Some((stray.holder.to_name(), stray.number))
    };
    match (
        stray(&prompter.pins_given()),
        stray(prompter.papers_ordered()),
    ) {
        (Some((holder, copy)), _) => Err(AdminError::StrayPin { holder, copy }),
        (_, Some((holder, copy))) => Err(AdminError::StrayPaper { holder, copy }),
        (None, None) => Ok(()),
    }
}

/// Checks that every copy can be sealed, before the SO PIN is assembled. An absent holder's share needs the plugin too.
pub(super) fn check_hardware_keys(
    prompter: &dyn Prompter,
    plan: &SetPlan,
) -> Result<(), AdminError> {
    if prompter
        .papers_ordered()
        .iter()
        .any(|copy| plan.has_hardware_key(&copy.holder))
    {
        return Err(AdminError::Ask(PaperError::PluginRecipient.into()));
    }
    Ok(try_plugins(plan)?)
}
