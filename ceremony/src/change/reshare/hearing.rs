//! A consenting holder confirms the fingerprint of each person whose key is not yet in force: at the terminal, or with
//! `--heard`.

use base::Result;
use cli_support::console::{self, Needed};
use holder::person::{Heard, Person};
use holder::reshare::{Part, UnheardPart};
use operator_protocol::holder::HolderName;

use crate::terminal::{PrompterError, Turn, screens};
use crate::unlock::asking::{tell, tell_lines};

const WORDS: Needed = Needed {
    what: "a person's words",
    instead: "pass --heard NAME=WORDS for each, as read out by that person; if you do not know somebody, do not answer",
};

/// Gets and checks the fingerprints that this holder's consent needs. `flags` are the values of `--heard`.
pub(super) fn hear<'a>(
    part: UnheardPart<'a>,
    turn: Turn,
    flags: &[(String, String)],
) -> Result<Part<'a>> {
    // A key that is in force needs no confirmation. But a fingerprint that contradicts it shows that an earlier reshare
    // was tampered with.
    let everybody = part.everybody();
    for flag in flags.chunks(1) {
        let verdicts = everybody.iter().filter_map(|person| passed(person, flag));
        verdicts.reduce(Result::or).transpose()?;
    }

    let people = part.to_hear();
    let heard = if people.is_empty() {
        Vec::new()
    } else if turn == Turn::AtTerminal {
        tell_lines(&screens::rows(&part.instructions()))?;
        tell("The first four letters of each word are enough. To cancel, type no.")?;
        people.iter().map(ask).collect::<Result<_>>()?
    } else if flags.is_empty() {
        warn(people);
        return Ok(part.unchecked());
    } else {
        let passed = people.iter().filter_map(|person| passed(person, flags));
        passed.collect::<Result<_>>()?
    };

    part.heard(&heard)
        .map_err(|error| error.remedy_is(WORDS.instead))
}

/// Prompts until the fingerprint matches, or the holder gives up.
fn ask(person: &Person) -> Result<Heard> {
    tell(&format!("The words of {person}, please."))?;
    if console::is_rehearsed() {
        tell("REHEARSAL: on the day that person reads them out. The throw-away key has these:")?;
        tell(&person.words())?;
    }

    loop {
        let typed = console::ask("Six words: ", WORDS).map_err(PrompterError::from)?;
        if matches!(typed.to_lowercase().as_str(), "n" | "no" | "cancel") {
            return Err(PrompterError::Declined.into());
        }
        match person.hear(&typed) {
            Ok(heard) => return Ok(heard),
            Err(error) => console::complain(&error, error.remedy()),
        }
    }
}

/// Checks the fingerprint that a script has passed for this person. `None` if no flag names the person. Somebody with
/// two roles has two flags, of which one must match.
fn passed(person: &Person, flags: &[(String, String)]) -> Option<Result<Heard>> {
    let wanted = person.name.as_str().to_lowercase();
    let is_wanted = |name: HolderName| name.as_str().to_lowercase() == wanted;

    flags
        .iter()
        .filter(|(name, _)| name.trim().parse().is_ok_and(is_wanted))
        .map(|(_, words)| person.hear(words))
        .reduce(Result::or)
}

fn warn(people: &[Person]) {
    // A rehearsal has made these keys itself.
    if console::is_rehearsed() {
        return;
    }

    let people = Vec::from_iter(people.iter().map(Person::to_string));
    let text = format!(
        "you consent without the words of {}, so these keys may be the operator's; pass --heard NAME=WORDS for each",
        people.join(", ")
    );
    console::print_complaint("warning: ", &text);
}
