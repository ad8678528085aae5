//! The files that a holder chooses, and the secrets that open them. Each has its field and its reader here.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use base::text;
use holder::keys::share_pin::SharePin;
use holder::keys::sharefile::{self, DecryptedShare, ShareFileContents, ShareFileError};
use holder::keys::{HolderSecrets, HolderSecretsError, Passphrase};
use holder::session::HolderCheckpointFile;
use operator_protocol::armour::MAX_ARMOUR_LEN;
use operator_protocol::plan::{self, AnyPlan, MAX_PLAN_LEN};

use crate::screen::PageStep;
use crate::screen_error::CHOOSE_OTHER_KEY;
use crate::{FileDownload, PageScreen, ScreenError, ScreenField, ScreenForm};

pub(crate) const DECRYPTING_KEY: &str = "Decrypting your key. This takes a few seconds.";

const CHOOSE_KEY: &str = "Choose your key file, whose name ends in .holder.";
const CHOOSE_SHARE: &str = "Choose your share, whose name ends in .share.";
const CHOOSE_PLAN: &str = "Choose the plan that you reviewed, whose name ends in .toml.";
const CHOOSE_CHECKPOINT_FILE: &str =
    "Choose your checkpoint file, whose name ends in .seen, or leave it out.";
const NEEDS_HARDWARE: &str =
    "This key file needs a hardware key, which a browser cannot access. Use dta on Linux.";

/// The name and the contents of the file in a field. `advice` says which file belongs there.
pub(crate) fn read_file_field<'f>(
    form: &'f ScreenForm,
    field: &str,
    advice: &str,
) -> Result<(&'f str, &'f [u8]), ScreenError> {
    let (name, bytes) = form
        .file(field)
        .ok_or_else(|| ScreenError::in_field(field, advice))?;
    match bytes.len() {
        0 => Err(ScreenError::in_field(
            field,
            format!("{name} is empty. {advice}"),
        )),
        1..=MAX_ARMOUR_LEN => Ok((name, bytes)),
        _ => Err(ScreenError::in_field(
            field,
            format!("{name} is much too large. {advice}"),
        )),
    }
}

/// An age file, with its armour restored.
fn read_age_file(
    form: &ScreenForm,
    field: &str,
    advice: &str,
) -> Result<(PathBuf, Vec<u8>), ScreenError> {
    let (name, bytes) = read_file_field(form, field, advice)?;
    let encrypted = text::restore_age_armour(bytes)
        .map_err(|what| ScreenError::with_cause(field, &what, advice))?;
    Ok((name.into(), encrypted.to_vec()))
}

/// A key file that has not been decrypted.
pub(crate) struct KeyFileInput {
    name: PathBuf,
    encrypted: Vec<u8>,
}

impl KeyFileInput {
    pub(crate) fn field() -> ScreenField {
        ScreenField::file("key", "Your key file").hint("Its name ends in .holder.")
    }

    pub(crate) fn passphrase_field() -> ScreenField {
        ScreenField::secret("passphrase", "Your passphrase")
            .hint("If your browser offers to save it, say no.")
    }

    pub(crate) fn read(form: &ScreenForm) -> Result<Self, ScreenError> {
        let (name, encrypted) = read_age_file(form, "key", CHOOSE_KEY)?;
        HolderSecrets::check_file(&name, &encrypted).map_err(key_error)?;
        Ok(Self { name, encrypted })
    }

    /// Decrypts the key with the passphrase of this form.
    pub(crate) fn decrypt(&self, form: &ScreenForm) -> Result<Rc<HolderSecrets>, ScreenError> {
        let passphrase = Passphrase::existing(form.text("passphrase").to_owned())
            .map_err(|_| ScreenError::in_field("passphrase", "Type your passphrase."))?;
        let key = HolderSecrets::from_file(&self.name, &self.encrypted, &passphrase)
            .map_err(key_error)?;

        // A browser cannot start the age plugin that a hardware key needs.
        if key.public().recipient.is_hardware() {
            return Err(ScreenError::in_field("key", NEEDS_HARDWARE));
        }

        Ok(Rc::new(key))
    }
}

fn key_error(error: HolderSecretsError) -> ScreenError {
    match error {
        HolderSecretsError::WrongPassphrase(_) => ScreenError::with_cause(
            "passphrase",
            &error,
            "Type it again, and check Caps Lock and the keyboard's layout.",
        ),
        HolderSecretsError::Hardware { .. } | HolderSecretsError::OtherHardware(_) => {
            ScreenError::in_field("key", NEEDS_HARDWARE)
        }
        HolderSecretsError::Damaged { .. } => {
            ScreenError::with_cause("key", &error, "Choose another copy of your key file.")
        }
        HolderSecretsError::NewerVersion(_) => {
            ScreenError::with_cause("key", &error, "Get this page from a newer release.")
        }
        _ => ScreenError::with_cause("key", &error, CHOOSE_KEY),
    }
}

/// A share file that has not been decrypted.
pub(crate) struct ShareFileInput {
    pub(crate) name: PathBuf,
    encrypted: Vec<u8>,
}

impl ShareFileInput {
    pub(crate) fn field() -> ScreenField {
        ScreenField::file("share", "Your share").hint("Its name ends in .share.")
    }

    pub(crate) fn read(form: &ScreenForm) -> Result<Self, ScreenError> {
        let (name, encrypted) = read_age_file(form, "share", CHOOSE_SHARE)?;
        sharefile::check_file(&name, &encrypted).map_err(share_error)?;
        Ok(Self { name, encrypted })
    }

    pub(crate) fn decrypt(&self, key: &HolderSecrets) -> Result<ShareFileContents, ScreenError> {
        ShareFileContents::from_file(&self.name, &self.encrypted, key).map_err(share_error)
    }
}

/// Goes on with the opened share, after a screen for its PIN if it has one.
pub(crate) fn with_pin(
    share: ShareFileContents,
    form: &ScreenForm,
    title: &'static str,
    next: impl Fn(DecryptedShare, &ScreenForm) -> Result<PageStep, ScreenError> + 'static,
) -> Result<PageStep, ScreenError> {
    let protected = match share {
        ShareFileContents::Plain(decrypted) => return next(decrypted, form),
        ShareFileContents::PinProtected(protected) => protected,
    };

    Ok(PageScreen::new(title)
        .with_text("This copy of your share has a PIN of its own. A wrong PIN does not lock or damage the share.")
        .with_field(ScreenField::secret("pin", "The share's PIN"))
        .with_progress("Decrypting your share. This takes a few seconds.")
        .on_submit("Continue", move |form| {
            let pin = SharePin::existing(form.text("pin").to_owned())
                .map_err(|_| ScreenError::in_field("pin", "Type the share's PIN."))?;
            next(protected.decrypt(&pin).map_err(share_error)?, form)
        }))
}

pub(crate) fn share_error(error: ShareFileError) -> ScreenError {
    let (field, advice) = match error {
        ShareFileError::WrongPin(_) => (
            "pin",
            "Type the PIN of this copy. Other copies may have other PINs.",
        ),
        ShareFileError::NotForThisHolder { .. } => (
            "share",
            &*format!("Choose your own share, and the key that belongs to it. {CHOOSE_OTHER_KEY}"),
        ),
        ShareFileError::NotAShareFile(_) | ShareFileError::EncryptedWithPassphrase(_) => {
            ("share", CHOOSE_SHARE)
        }
        ShareFileError::UnknownForm { .. } => ("share", "Get this page from a newer release."),
        _ => ("share", "Choose another copy of your share."),
    };
    ScreenError::with_cause(field, &error, advice)
}

pub(crate) fn plan_field() -> ScreenField {
    ScreenField::file("plan", "The plan that you reviewed").hint("Its name ends in .toml.")
}

/// The text of the chosen plan, which [`check_plan`] must still read.
pub(crate) fn plan_text(form: &ScreenForm) -> Result<String, ScreenError> {
    let (name, bytes) = read_file_field(form, "plan", CHOOSE_PLAN)?;
    if bytes.len() as u64 > MAX_PLAN_LEN {
        return Err(ScreenError::in_field(
            "plan",
            format!("{name} is much too large. {CHOOSE_PLAN}"),
        ));
    }

    holder::plan_approval::decode_plan_text(bytes)
        .map_err(|what| ScreenError::with_cause("plan", &what, CHOOSE_PLAN))
}

pub(crate) fn check_plan(text: &str) -> Result<AnyPlan, ScreenError> {
    plan::parse_any_plan(text).map_err(|mistakes| {
        if holder::plan_approval::is_saved_email(text) {
            let text = "This is a saved email, and not a plan. Save the plan that is attached to it, whose name ends in \
                .toml. Read it, and then choose it here.";
            return ScreenError::in_field("plan", text);
        }

        let first = mistakes
            .0
            .first()
            .map(ToString::to_string)
            .unwrap_or_default();
        let text = format!(
            "This is not a valid plan ({first}). {CHOOSE_PLAN} If you chose the right file, tell the operator."
        );
        ScreenError::in_field("plan", text)
    })
}

pub(crate) fn checkpoint_file_field() -> ScreenField {
    ScreenField::file("history", "Your checkpoint file, if you have one")
        .hint("Its name ends in .seen. With it, the page tells you what has changed since your last answer.")
}

pub(crate) fn read_checkpoint_file(form: &ScreenForm) -> Result<HolderCheckpointFile, ScreenError> {
    if form.file("history").is_none() {
        return Ok(HolderCheckpointFile::default());
    }

    let (name, bytes) = read_file_field(form, "history", CHOOSE_CHECKPOINT_FILE)?;
    HolderCheckpointFile::from_json(bytes).map_err(|_| {
        ScreenError::in_field(
            "history",
            format!("{name} is not a checkpoint file, or it is damaged. {CHOOSE_CHECKPOINT_FILE}"),
        )
    })
}

/// A download proves nothing, so the holder chooses the saved file again. Returns its name if it is that file.
pub(crate) fn verify_saved_copy<'f>(
    form: &'f ScreenForm,
    field: &str,
    saved: &FileDownload,
) -> Result<&'f Path, ScreenError> {
    let advice = format!(
        "Save {}, and then choose it from where you will keep it.",
        saved.name
    );
    let (name, bytes) = read_file_field(form, field, &advice)?;

    if bytes != saved.text.as_bytes() {
        // A browser does not overwrite a file, but gives the new one a number.
        let text = match saved.name.rsplit_once('.').filter(|_| name == saved.name) {
            Some((stem, extension)) => format!(
                "This is not the file that this page has just created, but another with the same name. Choose the \
                 file that you saved last, and keep that one. Your browser may have named it \"{stem} (1).{extension}\"."
            ),
            None => format!("{name} is not the file that this page has just created. {advice}"),
        };
        return Err(ScreenError::in_field(field, text));
    }

    Ok(Path::new(name))
}
