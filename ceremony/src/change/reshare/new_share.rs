//! A holder takes a new share: makes every copy as a file or on paper, and reads each back.

use std::path::{Path, PathBuf};

use base::Result;
use holder::reshare::Part;
use operator_protocol::change::ChangeRequest;
use quorum::SetKind;

use crate::change::outputs::make_directory;
use crate::cli::copy_args::{NewCopies, NewSlot, make_own};
use crate::keys::hand_over::{Medium, NewCopy};
use crate::keys::sharefile::{OpenedShare, ShareLabel};
use crate::terminal::{Agreed, CopyName};
use crate::unlock::SeenFile;
use crate::unlock::answering::signed_note;

/// Asks the holder at the terminal for the PINs of the new shares.
pub(super) fn choose_pins(agreed: &Agreed<'_, Part<'_>>, copies: &mut NewCopies) -> Result {
    let Part { proposed, new, .. } = agreed.matter();
    let slots = NewSlot::of(proposed.plan, &agreed.key().public().sign_key);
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
    agreed: &Agreed<'_, Part<'_>>,
    request: &ChangeRequest,
    memory: &SeenFile,
    out: &Path,
    copies: &NewCopies,
    files: &mut Vec<PathBuf>,
) -> Result<Vec<(SetKind, OpenedShare)>> {
    let key = agreed.key();
    let part = agreed.matter();
    let plan = part.proposed.plan;
    let papers = &copies.papers;

    let shares = agreed.new_shares(request)?;
    memory.save(&part.remember(&shares, signed_note(&part.recognised)))?;

    let mut read_back = Vec::new();
    for (kind, opened) in shares {
        make_directory(out)?;
        for number in 1..=plan.set(kind).map_or(1, |set| set.copies) {
            let copy = CopyName {
                holder: key.name().clone(),
                set: kind,
                number,
            };
            let medium = match papers.medium(&copy) {
                Medium::File => Medium::FileOrExisting,
                paper => paper,
            };
            let new = NewCopy {
                share: opened.share(),
                number,
                medium,
                pin: copies.pin(&copy),
                recipient: &key.public().recipient,
                key,
                directory: out,
                label: &ShareLabel::new(&plan.authority, kind, &opened.share().holder),
            };

            let made = make_own(&new, files, |printed| Ok(papers.read_back(&copy, printed)?))?;
            read_back.push((kind, made));
        }
    }
    Ok(read_back)
}

/// Tells a holder about one file of the new share.
pub(super) fn keep_it(file: &Path) -> String {
    format!(
        "{} is your new share. It was read back and opens; keep it",
        file.display()
    )
}
