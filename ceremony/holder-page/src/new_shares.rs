//! A holder saves the new shares of a reshare, and the key history. The page signs nothing until it has read each saved
//! file back.

use std::path::Path;

use holder::key_history::KEEP_HISTORY;
use holder::keys::share_pin::SharePin;
use holder::keys::sharefile::{
    DecryptedShare, ShareCopyOptions, ShareFileContents, ShareFileLabel,
};
use quorum::SetKind;

use crate::answer_request::HolderPageTurn;
use crate::file_inputs::{self, share_error};
use crate::screen::PageStep;
use crate::{FileDownload, PageScreen, ScreenError, ScreenField, ScreenForm};

const SAVED_HISTORY: &str = "saved history";

/// One copy of a new share.
#[derive(Clone)]
struct ShareCopySlot {
    kind: SetKind,
    number: u8,
    /// How the holder knows it: "copy 2 of your new share".
    label: String,
}

/// A copy that the holder is asked to save.
struct EncryptedShareCopy {
    slot: ShareCopySlot,
    pin: Option<SharePin>,
    file: FileDownload,
}

/// Goes on to the answer, after the holder has saved whatever the request has for this key.
pub(crate) fn save_and_answer(
    turn: &HolderPageTurn,
    form: &ScreenForm,
) -> Result<PageStep, ScreenError> {
    let mut shares = Vec::new();
    for (kind, share, copies) in turn.new_shares()? {
        let slots =
            Vec::from_iter((1..=copies).map(|number| ShareCopySlot::new(kind, number, copies)));
        shares.push((share, slots));
    }

    if !shares.is_empty() {
        Ok(choose_pins(turn.clone(), shares))
    } else if turn.key_history()?.is_some() {
        save(turn.clone(), Vec::new())
    } else {
        turn.answer(&[], None, form.now)
    }
}

fn choose_pins(
    turn: HolderPageTurn,
    shares: Vec<(DecryptedShare, Vec<ShareCopySlot>)>,
) -> PageStep {
    let fields_of = |slot: &ShareCopySlot| {
        let pin = ScreenField::secret(slot.field("pin"), format!("A PIN for {}", slot.label));
        let again = ScreenField::secret(
            slot.field("again"),
            format!("The PIN for {} again", slot.label),
        );
        [pin.hint("A PIN of 4 to 48 digits only prevents accidental use. To stop an attacker who has decrypted your key, \
            choose a second passphrase."), again]
    };
    let fields = Vec::from_iter(
        shares
            .iter()
            .flat_map(|(_, slots)| slots)
            .flat_map(fields_of),
    );

    PageScreen::new("Step 4 of 5: Choose a PIN, if you want one")
        .with_text("Only your key can decrypt your new share. You can give it a PIN as well, or leave the fields empty.")
        .with_fields(fields)
        .with_progress("Encrypting your new share. With a PIN, this takes a few seconds.")
        .on_submit("Continue", move |form| {
            let mut copies = Vec::new();
            for (share, slots) in &shares {
                for slot in slots {
                    copies.push(encrypt_copy(&turn, share, slot, form)?);
                }
            }

            save(turn.clone(), copies)
        })
}

fn encrypt_copy(
    turn: &HolderPageTurn,
    decrypted: &DecryptedShare,
    slot: &ShareCopySlot,
    form: &ScreenForm,
) -> Result<EncryptedShareCopy, ScreenError> {
    let share = decrypted.share();
    let pin = slot.pin(form, share.holder.as_str())?;

    let label = ShareFileLabel::new(
        &turn.request().chain().current().authority,
        slot.kind,
        &share.holder,
    );
    let copy = ShareCopyOptions::new(slot.number, pin.as_ref()).with_label(&label);
    let name = copy.file_name(share);
    let text = copy.encrypt(share, &turn.key.public().recipient, Path::new(&name));

    Ok(EncryptedShareCopy {
        file: FileDownload::file(&slot.label, name, text.map_err(share_error)?.as_bytes()),
        slot: slot.clone(),
        pin,
    })
}

fn save(turn: HolderPageTurn, copies: Vec<EncryptedShareCopy>) -> Result<PageStep, ScreenError> {
    let title = match copies.is_empty() {
        true => "Step 4 of 5: Save the key history",
        false => "Step 4 of 5: Save your new share",
    };
    let mut screen = PageScreen::new(title)
        .with_text("Save each file, and move it to where you will keep it. Then choose it from there, so that the page can check it.")
        .with_progress("Checking the saved files.")
        .without_way_back();
    for EncryptedShareCopy { slot, file, .. } in &copies {
        let field = ScreenField::file(
            slot.field("saved"),
            format!("The saved file of {}", slot.label),
        );
        screen = screen.with_download(file.clone()).with_field(field);
    }

    let history = turn.key_history()?.map(|it| {
        FileDownload::file("the key history", it.file_name(), it.to_armour().as_bytes())
            .hint(KEEP_HISTORY)
    });
    if let Some(file) = &history {
        screen = screen
            .with_download(file.clone())
            .with_field(ScreenField::file(
                SAVED_HISTORY,
                "The saved file of the key history",
            ));
    }

    Ok(screen.on_submit("Check it", move |form| {
        let read_back = |EncryptedShareCopy { slot, pin, file }: &EncryptedShareCopy| {
            let path = file_inputs::verify_saved_copy(form, &slot.field("saved"), file)?;

            // The holder confirms only a share that the saved file and its PIN really give back.
            let decrypted = ShareFileContents::from_file(path, file.text.as_bytes(), &turn.key)
                .and_then(|contents| contents.with_pin(pin.as_ref()));
            Ok((slot.kind, decrypted.map_err(share_error)?))
        };
        let read_back = copies
            .iter()
            .map(read_back)
            .collect::<Result<Vec<_>, ScreenError>>()?;

        if let Some(file) = &history {
            file_inputs::verify_saved_copy(form, SAVED_HISTORY, file)?;
        }
        turn.answer(
            &read_back,
            form.file(SAVED_HISTORY).map(|(_, bytes)| bytes),
            form.now,
        )
    }))
}

impl ShareCopySlot {
    fn new(kind: SetKind, number: u8, copies: u8) -> Self {
        let share = match kind {
            SetKind::Unlock => "your new share".to_owned(),
            SetKind::Admin | SetKind::Domain => format!("your new {} share", kind.adjective()),
        };
        let label = if copies > 1 {
            format!("copy {number} of {share}")
        } else {
            share
        };

        Self {
            kind,
            number,
            label,
        }
    }

    fn field(&self, what: &str) -> String {
        format!("{what} {} {}", self.kind, self.number)
    }

    /// The PIN that the holder has chosen for this copy, if any.
    fn pin(&self, form: &ScreenForm, holder: &str) -> Result<Option<SharePin>, ScreenError> {
        let first = self.field("pin");
        let second = self.field("again");
        if form.text(&first).is_empty() && form.text(&second).is_empty() {
            return Ok(None);
        }

        let pin = SharePin::validate_new(form.text(&first).to_owned(), holder).map_err(|weak| {
            ScreenError::with_cause(&first, &weak, "Choose 4 to 48 digits, or several words.")
        })?;

        match SharePin::existing(form.text(&second).to_owned()) {
            Ok(again) if again.is_same_as(&pin) => Ok(Some(pin)),
            _ => Err(ScreenError::in_field(
                &second,
                "The two PINs differ. Type both again.",
            )),
        }
    }
}
