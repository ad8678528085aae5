//! A holder generates a key, changes its passphrase, or checks a share. None of this signs anything for anybody else.

use std::path::Path;
use std::rc::Rc;

use holder::keys::sharefile::OpenedShare;
use holder::keys::{HolderSecrets, Passphrase};
use holder::{Line, shown};
use operator_protocol::holder::{HolderName, HolderPublic};

use crate::files::{self, KeyFile, OPENING, ShareFile};
use crate::screen::{Kind, Step};
use crate::{Download, Field, Form, Problem, Screen};

pub(crate) fn make_key() -> Step {
    let name = Field::new(Kind::Text, "name", "Your name").hint("The other holders will see it.");

    Screen::new("Make your key")
        .say("Do this once, on your own computer. If you have a key already, keep using that one.")
        .ask(name)
        .ask_all(new_passphrase_fields())
        .working("Making your key. This takes a few seconds.")
        .then("Make my key", |form| {
            let name: HolderName = form.text("name").trim().parse().map_err(|error| {
                Problem::because(
                    "name",
                    &error,
                    "Type your name with letters, digits and spaces.",
                )
            })?;

            let passphrase = new_passphrase(form, &name)?;
            let key = HolderSecrets::generate(&name)
                .map_err(|error| Problem::refusal(&error, "Use another browser."))?;

            Ok(save_key(&key, &passphrase, |key| {
                give_public_file("Send your public file to the operator", key)
            }))
        })
}

pub(crate) fn change_passphrase() -> Step {
    Screen::new("Change your passphrase")
        .say("Your key stays the same, so your shares stay valid.")
        .ask_all([KeyFile::field(), KeyFile::passphrase_field()])
        .ask_all(new_passphrase_fields())
        .working(OPENING)
        .then("Continue", |form| {
            let key = KeyFile::read(form)?.open(form)?;
            let passphrase = new_passphrase(form, key.name())?;

            Ok(save_key(&key, &passphrase, |_| {
                Screen::new("Your key file has its new passphrase")
                    .say("Replace your other copies of the key file. They still open with the old passphrase.")
                    .last()
            }))
        })
}

fn new_passphrase_fields() -> [Field; 2] {
    [
        Field::secret("new", "Your new passphrase")
            .hint("Choose five or six unrelated words. Nobody can restore it for you. Do not let your browser save it."),
        Field::secret("again", "The new passphrase again"),
    ]
}

fn new_passphrase(form: &Form, name: &HolderName) -> Result<Passphrase, Problem> {
    let passphrase = Passphrase::chosen(form.text("new").to_owned(), name.as_str())
        .map_err(|weak| Problem::because("new", &weak, "Choose five or six unrelated words."))?;

    match Passphrase::entered(form.text("again").to_owned()) {
        Ok(again) if again.is_same_as(&passphrase) => Ok(passphrase),
        _ => Err(Problem::at(
            "again",
            "The two passphrases differ. Type both again.",
        )),
    }
}

/// Goes on only once the saved file has opened with a passphrase that the holder has typed anew.
fn save_key(
    key: &HolderSecrets,
    passphrase: &Passphrase,
    next: fn(&HolderSecrets) -> Step,
) -> Step {
    let file = Download::file(
        "your key file",
        format!("{}.holder", key.name()),
        &key.to_file(passphrase),
    );

    Screen::new("Save your key file")
        .say("Save the file, and move it to where you will keep it. Then show that it opens from there.")
        .offer(file.clone())
        .ask(Field::file("key", "The key file that you have saved"))
        .ask(Field::secret("passphrase", "Your new passphrase, once more"))
        .working(OPENING)
        .without_way_back()
        .then("Check it", move |form| {
            files::saved_copy(form, "key", &file)?;
            Ok(next(KeyFile::read(form)?.open(form)?.as_ref()))
        })
}

fn give_public_file(title: &str, key: &HolderSecrets) -> Step {
    let public = key.public();
    let name = format!("{}.holder.pub", public.name);

    Screen::new(title)
        .say(
            "Your key file opens. Never send it to anybody, and never keep the passphrase with it.",
        )
        .say("Write down your signing key, and put your words on your card. They are no secret. You will read them out, so that the others know your key.")
        .show(shown::words(public))
        .show([Line::entry("signing key ", public.sign_key)])
        .offer(Download::message(
            "your public file",
            name,
            &public.to_bytes(),
        ))
        .last()
}

pub(crate) fn check_share() -> Step {
    Screen::new("Check your share")
        .say("The page shows that your share opens. It never shows the share's secret.")
        .ask_all([
            KeyFile::field(),
            ShareFile::field()
                .hint("Without a share, the page shows your words and your public file again."),
            KeyFile::passphrase_field(),
        ])
        .working(OPENING)
        .then("Check it", |form| {
            let key_file = KeyFile::read(form)?;
            if form.file("share").is_none() {
                let key = key_file.open(form)?;
                return Ok(give_public_file("No share was checked", &key));
            }

            let share_file = ShareFile::read(form)?;
            let key: Rc<_> = key_file.open(form)?;

            let share = share_file.unseal(&key)?;
            files::with_pin(share, form, "Type the share's PIN", move |share, _| {
                Ok(show_share(&share, &share_file.name, key.public()))
            })
        })
}

fn show_share(opened: &OpenedShare, file: &Path, holder: &HolderPublic) -> Step {
    let share = opened.share();
    let named = shown::share_by_name(file, &share.header()).unwrap_or_else(|| {
        Line::text(format!(
            "The file's name does not say which kind of share this is. Its D-TA has the authority id {}.",
            share.genesis
        ))
    });

    Screen::new("Your share opens")
        .show([named])
        .say(format!(
            "This is share {} of {}. It belongs to {}. The D-TA needs {} of these shares.",
            share.index(),
            share.threshold.n(),
            share.holder,
            share.threshold.m()
        ))
        .say(format!(
            "It is of epoch {}. Only a drill shows that the D-TA takes it today.",
            share.epoch
        ))
        .show([
            Line::detail("authority ", share.genesis),
            Line::detail("set ", share.set_id),
        ])
        .show(shown::words(holder))
        .last()
}
