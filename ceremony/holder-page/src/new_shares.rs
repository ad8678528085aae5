//! A holder saves the new shares of a reshare. The page signs nothing until it has decrypted each saved copy.

use std::path::Path;

use holder::keys::pin::SharePin;
use holder::keys::sharefile::{OpenedShare, ShareCopy, ShareLabel, Unsealed};
use quorum::SetKind;

use crate::answer::Turn;
use crate::files::{self, share_problem};
use crate::screen::Step;
use crate::{Download, Field, Form, Problem, Screen};

/// One copy of a new share.
#[derive(Clone)]
struct Place {
    kind: SetKind,
    number: u8,
    /// How the holder knows it: "copy 2 of your new share".
    label: String,
}

/// A copy that the holder is asked to save.
struct Sealed {
    place: Place,
    pin: Option<SharePin>,
    file: Download,
}

/// Goes on to the answer, after the holder has saved whatever new shares the request has for this key.
pub(crate) fn take(turn: &Turn, form: &Form) -> Result<Step, Problem> {
    let mut shares = Vec::new();
    for (kind, share, copies) in turn.new_shares()? {
        let places = Vec::from_iter((1..=copies).map(|number| Place::new(kind, number, copies)));
        shares.push((share, places));
    }

    if shares.is_empty() {
        turn.answer(&[], form.now)
    } else {
        Ok(choose_pins(turn.clone(), shares))
    }
}

fn choose_pins(turn: Turn, shares: Vec<(OpenedShare, Vec<Place>)>) -> Step {
    let fields_of = |place: &Place| {
        let pin = Field::secret(place.field("pin"), format!("A PIN for {}", place.label));
        let again = Field::secret(
            place.field("again"),
            format!("The PIN for {} again", place.label),
        );
        [pin.hint("4 to 48 digits prevent a slip. Only a second passphrase stops a thief who has opened your key."), again]
    };
    let fields = Vec::from_iter(
        shares
            .iter()
            .flat_map(|(_, places)| places)
            .flat_map(fields_of),
    );

    Screen::new("Step 4 of 5: Choose a PIN, if you want one")
        .say("Only your key opens your new share. You can give it a PIN as well, or leave the fields empty.")
        .ask_all(fields)
        .working("Sealing your new share. With a PIN, this takes a few seconds.")
        .then("Continue", move |form| {
            let mut copies = Vec::new();
            for (share, places) in &shares {
                for place in places {
                    copies.push(seal(&turn, share, place, form)?);
                }
            }

            Ok(save(turn.clone(), copies))
        })
}

fn seal(turn: &Turn, opened: &OpenedShare, place: &Place, form: &Form) -> Result<Sealed, Problem> {
    let share = opened.share();
    let pin = place.pin(form, share.holder.as_str())?;

    let label = ShareLabel::new(
        &turn.request().chain().current().authority,
        place.kind,
        &share.holder,
    );
    let copy = ShareCopy::new(place.number, pin.as_ref()).labelled(&label);
    let name = copy.file_name(share);
    let text = copy.seal(share, &turn.key.public().recipient, Path::new(&name));

    Ok(Sealed {
        file: Download::file(&place.label, name, text.map_err(share_problem)?.as_bytes()),
        place: place.clone(),
        pin,
    })
}

fn save(turn: Turn, copies: Vec<Sealed>) -> Step {
    let mut screen = Screen::new("Step 4 of 5: Save your new share")
        .say("Save each file, and move it to where you will keep it. Then choose it from there, so that the page can check it.")
        .working("Opening what you have saved.")
        .without_way_back();
    for Sealed { place, file, .. } in &copies {
        let field = Field::file(
            place.field("saved"),
            format!("The saved file of {}", place.label),
        );
        screen = screen.offer(file.clone()).ask(field);
    }

    screen.then("Check it", move |form| {
        let read_back = |Sealed { place, pin, file }: &Sealed| {
            let path = files::saved_copy(form, &place.field("saved"), file)?;
            let opened = Unsealed::from_file(path, file.text.as_bytes(), &turn.key)
                .and_then(|unsealed| unsealed.with_pin(pin.as_ref()));
            Ok((place.kind, opened.map_err(share_problem)?))
        };
        let read_back = copies
            .iter()
            .map(read_back)
            .collect::<Result<Vec<_>, Problem>>()?;

        turn.answer(&read_back, form.now)
    })
}

impl Place {
    fn new(kind: SetKind, number: u8, copies: u8) -> Self {
        let share = match kind {
            SetKind::Unlock => "your new share".to_owned(),
            SetKind::Admin | SetKind::Domain => format!("your new {kind} share"),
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
    fn pin(&self, form: &Form, holder: &str) -> Result<Option<SharePin>, Problem> {
        let first = self.field("pin");
        let second = self.field("again");
        if form.text(&first).is_empty() && form.text(&second).is_empty() {
            return Ok(None);
        }

        let pin = SharePin::chosen(form.text(&first).to_owned(), holder).map_err(|weak| {
            Problem::because(&first, &weak, "Choose 4 to 48 digits, or several words.")
        })?;

        match SharePin::entered(form.text(&second).to_owned()) {
            Ok(again) if again.is_same_as(&pin) => Ok(Some(pin)),
            _ => Err(Problem::at(
                &second,
                "The two PINs differ. Type both again.",
            )),
        }
    }
}
