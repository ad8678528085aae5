//! A consenting holder confirms the fingerprint of each person whose key is not yet in force: at the terminal, or with
//! `--fingerprint`.

use base::Result;
use cli_support::terminal_io::{self, RequiredInput};
use holder::key_fingerprint::{ClaimedKeyOwner, ConfirmedKeyOwner};
use holder::reshare::{ReshareRole, UnconfirmedReshareRole};
use operator_protocol::holder::HolderName;

use crate::terminal::{HolderTurn, PrompterError, screens};
use crate::unlock::fetch_request::{eprint_lines, eprint_wrapped};

const FINGERPRINT: RequiredInput = RequiredInput {
    what: "a person's fingerprint",
    remedy: "pass --fingerprint NAME=WORDS for each person, with the words that they read out. If you do not know somebody, do not answer",
};

/// Gets and checks the fingerprints that this holder's consent needs. `flags` are the values of `--fingerprint`.
///
/// `named` are the holders whose own key files the script has passed. A key file says whose key it is as well as a
/// fingerprint on the same command line does.
pub(super) fn confirm_fingerprints<'a>(
    part: UnconfirmedReshareRole<'a>,
    turn: HolderTurn,
    flags: &[(String, String)],
    named: &[ClaimedKeyOwner],
) -> Result<ReshareRole<'a>> {
    // A key that is in force needs no confirmation. But a fingerprint that contradicts it shows that an earlier reshare
    // was tampered with.
    let everybody = part.all_key_owners();
    for flag in flags.chunks(1) {
        let verdicts = everybody
            .iter()
            .filter_map(|person| check_flags(person, flag));
        verdicts.reduce(Result::or).transpose()?;
    }

    let people = part.to_confirm();
    let confirmed = if people.is_empty() {
        Vec::new()
    } else if turn == HolderTurn::AtTerminal {
        eprint_lines(&screens::rows(&part.instructions()))?;
        eprint_wrapped("The first four letters of each word are enough. To cancel, type no.")?;
        people.iter().map(ask_fingerprint).collect::<Result<_>>()?
    } else {
        let passed = people.iter().filter_map(|person| {
            let by_key_file = || {
                let own = named.iter().find(|own| *own == person)?;
                Some(person.confirm_fingerprint(&own.fingerprint()))
            };
            check_flags(person, flags).or_else(by_key_file)
        });
        passed.collect::<Result<_>>()?
    };

    part.confirm(&confirmed)
        .map_err(|error| error.remedy_is(FINGERPRINT.remedy))
}

/// Prompts until the fingerprint matches, or the holder gives up.
fn ask_fingerprint(person: &ClaimedKeyOwner) -> Result<ConfirmedKeyOwner> {
    eprint_wrapped(&format!("The fingerprint of {person}, please."))?;
    if terminal_io::is_rehearsal() {
        eprint_wrapped(
            "REHEARSAL: in the real ceremony, that person reads it out. The throw-away key's fingerprint is:",
        )?;
        eprint_wrapped(&person.fingerprint())?;
    }

    loop {
        let typed = terminal_io::ask("Six words: ", FINGERPRINT).map_err(PrompterError::from)?;
        if matches!(typed.to_lowercase().as_str(), "n" | "no" | "cancel") {
            return Err(PrompterError::Declined.into());
        }
        match person.confirm_fingerprint(&typed) {
            Ok(confirmed) => return Ok(confirmed),
            Err(error) => terminal_io::print_error(&error, error.remedy()),
        }
    }
}

/// Checks the fingerprint that a script has passed for this person. `None` if no flag names the person. Somebody with
/// two roles has two flags, of which one must match.
fn check_flags(
    person: &ClaimedKeyOwner,
    flags: &[(String, String)],
) -> Option<Result<ConfirmedKeyOwner>> {
    let wanted = person.name.as_str().to_lowercase();
    let is_wanted = |name: HolderName| name.as_str().to_lowercase() == wanted;

    flags
        .iter()
        .filter(|(name, _)| name.trim().parse().is_ok_and(is_wanted))
        .map(|(_, words)| person.confirm_fingerprint(words))
        .reduce(Result::or)
}
