//! The files that a holder chooses, and the secrets that open them. Each has its field and its reader here.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use base::text;
use holder::keys::pin::SharePin;
use holder::keys::sharefile::{self, OpenedShare, ShareFileError, Unsealed};
use holder::keys::{HolderSecrets, HolderSecretsError, Passphrase};
use holder::session::Seen;
use operator_protocol::armour::LONGEST_ARMOUR;
use operator_protocol::plan::{self, AnyPlan, LONGEST_PLAN};

use crate::screen::Step;
use crate::{Download, Field, Form, Problem, Screen};

pub(crate) const OPENING: &str = "Opening your key. This takes a few seconds.";

const CHOOSE_KEY: &str = "Choose your key file, whose name ends in .holder.";
const CHOOSE_SHARE: &str = "Choose your share, whose name ends in .share.";
const CHOOSE_PLAN: &str = "Choose the plan that you reviewed, whose name ends in .toml.";
const CHOOSE_HISTORY: &str = "Choose your history, whose name ends in .seen, or leave it out.";
const NEEDS_HARDWARE: &str =
    "This key belongs to a hardware key, which a browser cannot reach. Use dta on Linux.";

/// The name and the contents of the file in a field. `advice` says which file belongs there.
pub(crate) fn chosen<'f>(
    form: &'f Form,
    field: &str,
    advice: &str,
) -> Result<(&'f str, &'f [u8]), Problem> {
    let (name, bytes) = form.file(field).ok_or_else(|| Problem::at(field, advice))?;
    match bytes.len() {
        0 => Err(Problem::at(field, format!("{name} is empty. {advice}"))),
        1..=LONGEST_ARMOUR => Ok((name, bytes)),
        _ => Err(Problem::at(
            field,
            format!("{name} is much too large. {advice}"),
        )),
    }
}

/// An age file, with its armour restored.
fn sealed(form: &Form, field: &str, advice: &str) -> Result<(PathBuf, Vec<u8>), Problem> {
    let (name, bytes) = chosen(form, field, advice)?;
    let sealed = text::age_file(bytes).map_err(|what| Problem::because(field, &what, advice))?;
    Ok((name.into(), sealed.to_vec()))
}

/// A key file that has not been decrypted.
pub(crate) struct KeyFile {
    name: PathBuf,
    sealed: Vec<u8>,
}

impl KeyFile {
    pub(crate) fn field() -> Field {
        Field::file("key", "Your key file").hint("Its name ends in .holder.")
    }

    pub(crate) fn passphrase_field() -> Field {
        Field::secret("passphrase", "Your passphrase")
            .hint("If your browser offers to save it, say no.")
    }

    pub(crate) fn read(form: &Form) -> Result<Self, Problem> {
        let (name, sealed) = sealed(form, "key", CHOOSE_KEY)?;
        HolderSecrets::check_file(&name, &sealed).map_err(key_problem)?;
        Ok(Self { name, sealed })
    }

    /// Decrypts the key with the passphrase of this form.
    pub(crate) fn open(&self, form: &Form) -> Result<Rc<HolderSecrets>, Problem> {
        let passphrase = Passphrase::entered(form.text("passphrase").to_owned())
            .map_err(|_| Problem::at("passphrase", "Type your passphrase."))?;
        let key =
            HolderSecrets::from_file(&self.name, &self.sealed, &passphrase).map_err(key_problem)?;

        if key.public().recipient.is_hardware() {
            return Err(Problem::at("key", NEEDS_HARDWARE));
        }

        Ok(Rc::new(key))
    }
}

fn key_problem(error: HolderSecretsError) -> Problem {
    match error {
        HolderSecretsError::WrongPassphrase(_) => Problem::because(
            "passphrase",
            &error,
            "Type it again, and check Caps Lock and the keyboard's layout.",
        ),
        HolderSecretsError::Hardware { .. } | HolderSecretsError::OtherHardware(_) => {
            Problem::at("key", NEEDS_HARDWARE)
        }
        HolderSecretsError::Damaged { .. } => {
            Problem::because("key", &error, "Choose another copy of your key file.")
        }
        HolderSecretsError::Newer(_) => {
            Problem::because("key", &error, "Get this page from a newer release.")
        }
        _ => Problem::because("key", &error, CHOOSE_KEY),
    }
}

/// A share file that has not been decrypted.
pub(crate) struct ShareFile {
    pub(crate) name: PathBuf,
    sealed: Vec<u8>,
}

impl ShareFile {
    pub(crate) fn field() -> Field {
        Field::file("share", "Your share").hint("Its name ends in .share.")
    }

    pub(crate) fn read(form: &Form) -> Result<Self, Problem> {
        let (name, sealed) = sealed(form, "share", CHOOSE_SHARE)?;
        sharefile::check_file(&name, &sealed).map_err(share_problem)?;
        Ok(Self { name, sealed })
    }

    pub(crate) fn unseal(&self, key: &HolderSecrets) -> Result<Unsealed, Problem> {
        Unsealed::from_file(&self.name, &self.sealed, key).map_err(share_problem)
    }
}

/// Goes on with the opened share, after a screen for its PIN if it has one.
pub(crate) fn with_pin(
    share: Unsealed,
    form: &Form,
    title: &'static str,
    next: impl Fn(OpenedShare, &Form) -> Result<Step, Problem> + 'static,
) -> Result<Step, Problem> {
    let closed = match share {
        Unsealed::Plain(opened) => return next(opened, form),
        Unsealed::UnderPin(closed) => closed,
    };

    Ok(Screen::new(title)
        .say("This copy of your share has a PIN of its own. A wrong try does no harm.")
        .ask(Field::secret("pin", "The share's PIN"))
        .working("Opening your share. This takes a few seconds.")
        .then("Continue", move |form| {
            let pin = SharePin::entered(form.text("pin").to_owned())
                .map_err(|_| Problem::at("pin", "Type the share's PIN."))?;
            next(closed.open(&pin).map_err(share_problem)?, form)
        }))
}

pub(crate) fn share_problem(error: ShareFileError) -> Problem {
    let (field, advice) = match error {
        ShareFileError::WrongPin(_) => (
            "pin",
            "Type the PIN of this copy. Other copies may have other PINs.",
        ),
        ShareFileError::NotForThisHolder { .. } => (
            "share",
            "Choose your own share, and the key that belongs to it.",
        ),
        ShareFileError::NotAShareFile(_) | ShareFileError::SealedToAPassphrase(_) => {
            ("share", CHOOSE_SHARE)
        }
        ShareFileError::UnknownForm { .. } => ("share", "Get this page from a newer release."),
        _ => ("share", "Choose another copy of your share."),
    };
    Problem::because(field, &error, advice)
}

pub(crate) fn plan_field() -> Field {
    Field::file("plan", "The plan that you reviewed").hint("Its name ends in .toml.")
}

/// The text of the chosen plan, which [`check_plan`] must still read.
pub(crate) fn plan_text(form: &Form) -> Result<String, Problem> {
    let (name, bytes) = chosen(form, "plan", CHOOSE_PLAN)?;
    if bytes.len() as u64 > LONGEST_PLAN {
        return Err(Problem::at(
            "plan",
            format!("{name} is much too large. {CHOOSE_PLAN}"),
        ));
    }

    holder::plan::text_of(bytes).map_err(|what| Problem::because("plan", &what, CHOOSE_PLAN))
}

pub(crate) fn check_plan(text: &str) -> Result<AnyPlan, Problem> {
    plan::check_any(text).map_err(|mistakes| {
        let first = mistakes
            .0
            .first()
            .map(ToString::to_string)
            .unwrap_or_default();
        let text = format!(
            "This is not a valid plan ({first}). {CHOOSE_PLAN} If this is it, tell the operator."
        );
        Problem::at("plan", text)
    })
}

pub(crate) fn history_field() -> Field {
    Field::file("history", "Your history, if you have one")
        .hint("Its name ends in .seen. With it, the page tells you what has changed since your last answer.")
}

pub(crate) fn history(form: &Form) -> Result<Seen, Problem> {
    if form.file("history").is_none() {
        return Ok(Seen::default());
    }

    let (name, bytes) = chosen(form, "history", CHOOSE_HISTORY)?;
    Seen::from_json(bytes).map_err(|_| {
        Problem::at(
            "history",
            format!("{name} is not a history, or it is damaged. {CHOOSE_HISTORY}"),
        )
    })
}

/// A download proves nothing, so the holder chooses the saved file again. Returns its name if it is that file.
pub(crate) fn saved_copy<'f>(
    form: &'f Form,
    field: &str,
    saved: &Download,
) -> Result<&'f Path, Problem> {
    let advice = format!(
        "Save {}, and then choose it from where you will keep it.",
        saved.name
    );
    let (name, bytes) = chosen(form, field, &advice)?;

    if bytes != saved.text.as_bytes() {
        return Err(Problem::at(
            field,
            format!("{name} is not the file that this page has just made. {advice}"),
        ));
    }

    Ok(Path::new(name))
}
