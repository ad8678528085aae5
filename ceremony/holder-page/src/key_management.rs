//! A holder generates a key, changes its passphrase, or checks a share. None of this signs anything for anybody else.

use std::path::Path;
use std::rc::Rc;

use holder::keys::sharefile::{DecryptedShare, file_name_mark};
use holder::keys::{HolderSecrets, Passphrase};
use holder::{ReviewLine, review_lines};
use operator_protocol::holder::{HolderName, HolderPublicKeys};
use quorum::Timestamp;

use crate::file_inputs::{self, DECRYPTING_KEY, KeyFileInput, ShareFileInput};
use crate::screen::{InputKind, PageStep};
use crate::{FileDownload, PageScreen, ScreenError, ScreenField, ScreenForm};

pub(crate) fn generate_key() -> PageStep {
    let name = ScreenField::new(InputKind::Text, "name", "Your name")
        .hint("The other holders will see it.");

    PageScreen::new("Generate your key")
        .with_text(
            "Do this once, on your own computer. If you have a key already, keep using that one.",
        )
        .with_field(name)
        .with_fields(new_passphrase_fields())
        .with_progress("Generating your key. This takes a few seconds.")
        .on_submit("Generate my key", |form| {
            let name: HolderName = form.text("name").trim().parse().map_err(|error| {
                ScreenError::with_cause(
                    "name",
                    &error,
                    "Type your name with letters, digits and spaces.",
                )
            })?;

            let passphrase = new_passphrase(form, &name)?;
            let key = HolderSecrets::generate(&name)
                .map_err(|error| ScreenError::refusal(&error, "Use another browser."))?;

            Ok(save_key(&key, &passphrase, |key| {
                offer_public_file("Send your public file to the operator", key)
            }))
        })
}

pub(crate) fn change_passphrase() -> PageStep {
    PageScreen::new("Change your passphrase")
        .with_text("Your key stays the same, so your shares stay valid.")
        .with_fields([KeyFileInput::field(), KeyFileInput::passphrase_field()])
        .with_fields(new_passphrase_fields())
        .with_progress(DECRYPTING_KEY)
        .on_submit("Continue", |form| {
            let key = KeyFileInput::read(form)?.decrypt(form)?;
            let passphrase = new_passphrase(form, key.name())?;

            Ok(save_key(&key, &passphrase, |_| {
                PageScreen::new("Your key file has its new passphrase")
                    .with_text("Replace your other copies of the key file. They still use the old passphrase.")
                    .into_last_step()
            }))
        })
}

fn new_passphrase_fields() -> [ScreenField; 2] {
    [
        ScreenField::secret("new", "Your new passphrase")
            .hint("Choose five or six unrelated words. Nobody can restore it for you. Do not let your browser save it."),
        ScreenField::secret("again", "The new passphrase again"),
    ]
}

fn new_passphrase(form: &ScreenForm, name: &HolderName) -> Result<Passphrase, ScreenError> {
    let passphrase =
        Passphrase::validate_new(form.text("new").to_owned(), name.as_str()).map_err(|weak| {
            ScreenError::with_cause("new", &weak, "Choose five or six unrelated words.")
        })?;

    match Passphrase::existing(form.text("again").to_owned()) {
        Ok(again) if again.is_same_as(&passphrase) => Ok(passphrase),
        _ => Err(ScreenError::in_field(
            "again",
            "The two passphrases differ. Type both again.",
        )),
    }
}

/// Goes on only once the saved file has opened with a passphrase that the holder has typed anew.
fn save_key(
    key: &HolderSecrets,
    passphrase: &Passphrase,
    next: fn(&HolderSecrets) -> PageStep,
) -> PageStep {
    let file = FileDownload::file(
        "your key file",
        format!("{}.holder", key.name()),
        &key.to_file(passphrase),
    );

    PageScreen::new("Save your key file")
        .with_text("Save the file, and move it to where you will keep it. Then choose it from there, so that the page can check it.")
        .with_download(file.clone())
        .with_field(ScreenField::file("key", "The key file that you have saved"))
        .with_field(ScreenField::secret("passphrase", "Your new passphrase, once more"))
        .with_progress(DECRYPTING_KEY)
        .without_way_back()
        .on_submit("Check it", move |form| {
            file_inputs::verify_saved_copy(form, "key", &file)?;
            Ok(next(KeyFileInput::read(form)?.decrypt(form)?.as_ref()))
        })
}

fn offer_public_file(title: &str, key: &HolderSecrets) -> PageStep {
    let public = key.public();
    let name = format!("{}.holder.pub", public.name);

    PageScreen::new(title)
        .with_text(
            "Your passphrase opens this key file. Never send it to anybody, and never keep the passphrase with it.",
        )
        .with_text("The D-TA knows only the key whose public file the operator has. If you generated a key twice, keep \
            the key file whose public file you send, or whose fingerprints are already on your card.")
        .with_text("Copy one fingerprint onto your card: the first if you are a holder, the second if you are an approver. It \
            is not secret. You will read it out, so that the others can verify your key.")
        .with_lines(review_lines::fingerprints(public))
        .with_lines([ReviewLine::entry("signing key ", public.sign_key)])
        .with_download(FileDownload::message(
            "your public file",
            name,
            &public.to_bytes(),
        ))
        .into_last_step()
}

pub(crate) fn check_share() -> PageStep {
    PageScreen::new("Check your share")
        .with_text(
            "The page checks that your share can be decrypted. It never shows the share's secret.",
        )
        .with_fields([
            KeyFileInput::field(),
            ShareFileInput::field().hint(
                "Without a share, the page shows your fingerprints and your public file again.",
            ),
            KeyFileInput::passphrase_field(),
        ])
        .with_progress(DECRYPTING_KEY)
        .on_submit("Check it", |form| {
            let key_file = KeyFileInput::read(form)?;
            if form.file("share").is_none() {
                let key = key_file.decrypt(form)?;
                return Ok(offer_public_file("No share was checked", &key));
            }

            let share_file = ShareFileInput::read(form)?;
            let key: Rc<_> = key_file.decrypt(form)?;

            let share = share_file.decrypt(&key)?;
            let saved = form.file_date("share");
            file_inputs::with_pin(share, form, "Type the share's PIN", move |share, _| {
                Ok(show_share(&share, &share_file.name, saved, key.public()))
            })
        })
}

fn show_share(
    decrypted: &DecryptedShare,
    file: &Path,
    saved: Option<Timestamp>,
    holder: &HolderPublicKeys,
) -> PageStep {
    let share = decrypted.share();
    let named = review_lines::share_from_file_name(file, &share.header()).unwrap_or_else(|| {
        ReviewLine::text(format!(
            "The file's name does not say which kind of share this is. Its D-TA has the authority id {}.",
            share.genesis
        ))
    });

    PageScreen::new("Your share can be decrypted")
        .with_lines([named])
        .with_text(format!(
            "This is share {} of {}. It belongs to {}. The D-TA needs {} of these shares.",
            share.index(),
            share.threshold.n(),
            share.holder,
            share.threshold.m()
        ))
        .with_lines(saved.map(|time| ReviewLine::text(format!("Your computer says that this file was saved on {time}."))))
        .with_text(format!(
            "Its mark is {}, which is in the name that the file was given. This check cannot tell the share in use from \
             an old one, or from one of an aborted reshare. If you have several, ask the operator for the mark of the \
             share in use. Destroy none before that one has passed a drill.",
            file_name_mark(share.set_id)
        ))
        .with_lines([
            ReviewLine::detail("authority ", share.genesis),
            ReviewLine::detail("set ", format!("{}, epoch {}", share.set_id, share.epoch)),
        ])
        .with_lines(review_lines::fingerprints(holder))
        .into_last_step()
}
