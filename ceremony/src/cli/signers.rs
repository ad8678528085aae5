//! The holders who sign for a split or a change of HSMs at the operator's terminal. Each needs a key, but no share.

use std::collections::BTreeSet;
use std::path::Path;

use base::Result;
use cli_support::terminal_io::{self, EchoOffGuard};
use operator_protocol::operator::AcceptedShare;
use quorum::{HolderKey, HolderSet, Timestamp};

use super::share_args::{HolderQueue, PresentHolder};
use crate::keys::HolderSecrets;
use crate::terminal::allow_decline;
use crate::terminal::keyboard::{SharedKeyboard, ask_for_matching_key};

/// Gives each holder on the command line a turn, in which they do what `sign` does. A "no" ends the command.
pub(crate) fn sign_in_order(
    mut queue: HolderQueue<'_>,
    mut sign: impl FnMut(&Path, &HolderSecrets) -> Result,
) -> Result {
    let mut keyboard = SharedKeyboard::default();
    while let Some(PresentHolder { key_file, key, .. }) = queue.next_holder(&mut keyboard)? {
        sign(&key_file, &key)?;
    }
    Ok(())
}

/// Calls holders of `set` to the keyboard until M of them have signed. The holders in `signed` have signed already, and
/// count towards M. `what` names the request on the screen. After a "no", another holder may come.
///
/// If the request `stays_open` for remote holders, an empty answer says that nobody else is here.
pub(crate) fn call_until_quorum(
    (set, signed): (&HolderSet, &[AcceptedShare]),
    (what, stays_open): (&str, bool),
    mut sign: impl FnMut(&Path, &HolderSecrets) -> Result,
) -> Result {
    let _quiet = EchoOffGuard::begin();
    let mut keyboard = SharedKeyboard::default();
    let mut signed: Vec<u8> = signed.iter().map(|signed| signed.index).collect();
    let need = usize::from(set.threshold().m());
    let index_of = |key: &HolderKey| set.holder_by_key(key).map(|holder| holder.index.get());
    let prompt = if stays_open {
        "Key file (Enter: not here): "
    } else {
        "Key file: "
    };

    while signed.len() < need {
        let number = signed.len() + 1;
        keyboard.call(&format!(
            "Signature {number} of the {need} needed for {what}. A current holder, please."
        ))?;

        let fits = |key: &HolderKey| index_of(key).is_some_and(|index| !signed.contains(&index));
        match ask_for_matching_key(prompt, fits, "that holder is not expected now")? {
            Some((key_file, key)) => {
                keyboard.occupy();
                if allow_decline(&key, sign(&key_file, &key))?.is_some() {
                    signed.extend(index_of(&key.public().sign_key));
                }
            }
            None if stays_open => break,
            None => {}
        }
    }
    Ok(())
}

/// For a command that fails while its session stays open: says whose signatures still count, and how to withdraw them.
/// `command` is the one that takes `--abort`.
pub(crate) fn print_still_open(
    (what, command): (&str, &str),
    signed: &[AcceptedShare],
    until: Timestamp,
) {
    let names: BTreeSet<_> = signed.iter().map(|signed| signed.holder.as_str()).collect();
    let who = match Vec::from_iter(names).join(", ") {
        names if names.is_empty() => "Nobody has signed yet".to_owned(),
        names => format!("Already signed by {names}"),
    };

    let text = format!(
        "The {what} stays open until {until}. {who}. To withdraw the {what}, run `{command} --abort`."
    );
    terminal_io::print_diagnostic("note: ", &text);
}
