//! A holder takes a new share: makes every copy as a file or on paper, and reads each back.

use base::Result;
use holder::reshare::ReshareRole;
use quorum::SetKind;

use super::answer::NewShareOptions;
use crate::answers::turn::Respondent;
use crate::change::outputs::create_directory;
use crate::cli::share_copy_args::{PlannedHolderSlot, ShareCopySettings, create_own_copy};
use crate::keys::share_copy::{NewShareCopy, ShareMedium};
use crate::keys::sharefile::{DecryptedShare, ShareFileLabel};
use crate::terminal::own_copy::save_beside_key;
use crate::terminal::{HolderAgreement, ShareCopyId};
use crate::unlock::holder_answer::signed_note;

/// Asks the holder at the terminal for the PINs of the new shares.
pub(super) fn choose_pins(
    agreed: &HolderAgreement<'_, ReshareRole<'_>>,
    copies: &mut ShareCopySettings,
) -> Result {
    let ReshareRole {
        proposed,
        new_slots: new,
        ..
    } = agreed.signable();
    let slots = PlannedHolderSlot::all_for(proposed.plan, &agreed.key().public().sign_key);
    let mut taken = slots
        .iter()
        .filter(|slot| new.iter().any(|(kind, _)| *kind == slot.set));
    taken.try_for_each(|slot| copies.choose_pins(slot))
}

/// Decrypts the holder's new shares, and creates every copy with the holder's chosen PIN. Returns the copies as they were
/// read back. Each file is added to `options` as soon as it is written.
///
/// The checkpoint file is saved once the shares have passed their
/// checks, also for a holder who gets none.
pub(super) fn take_shares(
    holder: &Respondent<'_>,
    agreed: &HolderAgreement<'_, ReshareRole<'_>>,
    options: &mut NewShareOptions<'_>,
) -> Result<Vec<(SetKind, DecryptedShare)>> {
    let NewShareOptions {
        copies,
        directory: out,
        files,
        ..
    } = options;
    let earlier = files.len();
    let key = agreed.key();
    let part = agreed.signable();
    let plan = part.proposed.plan;
    let papers = &copies.papers;

    let shares = agreed.decrypt_new_shares(part.proposed.request)?;
    holder
        .checkpoint_file
        .save(&part.updated_checkpoint_file(&shares, signed_note(&part.verified)))?;

    let mut read_back = Vec::new();
    for (kind, opened) in shares {
        create_directory(out)?;
        for number in 1..=plan.set(kind).map_or(1, |set| set.copies) {
            let copy = ShareCopyId {
                holder: key.name().clone(),
                set: kind,
                number,
            };
            let medium = match papers.medium(&copy) {
                ShareMedium::File => ShareMedium::FileOrExisting,
                paper => paper,
            };
            let new = NewShareCopy {
                share: opened.share(),
                number,
                medium,
                pin: copies.pin(&copy),
                recipient: &key.public().recipient,
                key,
                directory: out,
                label: &ShareFileLabel::new(&plan.authority, kind, &opened.share().holder),
            };

            let made =
                create_own_copy(&new, files, |printed| Ok(papers.read_back(&copy, printed)?))?;
            read_back.push((kind, made));
        }
    }

    if !options.is_holders_choice {
        save_beside_key(
            key,
            &options.files[earlier..],
            holder.turn,
            &mut options.own_copies,
        )?;
    }
    Ok(read_back)
}
