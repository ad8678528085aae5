//! A holder takes a new share: makes every copy as a file or on paper, and reads each back.

use std::path::{Path, PathBuf};

use base::Result;
use holder::reshare::ReshareRole;
use operator_protocol::change::ManifestChangeRequest;
use quorum::SetKind;

use crate::change::outputs::create_directory;
use crate::cli::share_copy_args::{PlannedHolderSlot, ShareCopySettings, create_own_copy};
use crate::keys::share_copy::{NewShareCopy, ShareMedium};
use crate::keys::sharefile::{DecryptedShare, ShareFileLabel};
use crate::terminal::{HolderAgreement, ShareCopyId};
use crate::unlock::HolderCheckpointStore;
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

/// Decrypts the shares that `request` has for this holder, and creates every copy in `out`, with the holder's chosen
/// PIN. Returns the copies as they were read back. Each is added to `files` as soon as it is written.
///
/// Saves the holder's checkpoint file once the shares have passed their checks, also for a holder who gets none.
pub(super) fn take_shares(
    agreed: &HolderAgreement<'_, ReshareRole<'_>>,
    request: &ManifestChangeRequest,
    checkpoint_file: &HolderCheckpointStore,
    out: &Path,
    copies: &ShareCopySettings,
    files: &mut Vec<PathBuf>,
) -> Result<Vec<(SetKind, DecryptedShare)>> {
    let key = agreed.key();
    let part = agreed.signable();
    let plan = part.proposed.plan;
    let papers = &copies.papers;

    let shares = agreed.decrypt_new_shares(request)?;
    checkpoint_file.save(&part.updated_checkpoint_file(&shares, signed_note(&part.verified)))?;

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
    Ok(read_back)
}

/// Tells a holder about one file of the new share.
pub(super) fn keep_share_message(file: &Path) -> String {
    format!(
        "{} is your new share. It was read back and decrypted; keep it",
        file.display()
    )
}
