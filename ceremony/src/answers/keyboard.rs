//! The holders at this machine answer an open request, one after another. A script passes their files instead.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use base::Result;
use cli_support::output::is_json;
use cli_support::terminal_io::{self, EchoOffGuard, print_wrapped};
use operator_protocol::operator::AcceptedShare;
use operator_protocol::session::SessionPurpose;
use quorum::{ManifestChain, ShareCollector, Timestamp};

use super::turn::Respondent;
use super::{AwaitedHolder, OpenRequest};
use crate::change::reshare::answer::NewShareOptions;
use crate::cli::share_args::{HolderFiles, HolderQueue, PresentHolder};
use crate::keys::HolderSecrets;
use crate::keys::sharefile::DecryptedShare;
use crate::terminal::keyboard::SharedKeyboard;
use crate::terminal::{
    EchoTarget, HolderTurn, PrompterError, ShareCheckOutcome, allow_decline, holder_files, screens,
};
use crate::unlock::file_search::find_files;

/// Whom to call to the keyboard after the holders on the command line. A script calls nobody.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FurtherHolders {
    Nobody,
    /// The request stays open for those who are elsewhere.
    WhoeverIsHere,
    /// The request ends with this command, so only Ctrl-C stops the calls.
    UntilEnough,
}

/// The holders at this machine.
pub(crate) struct HoldersAtKeyboard<'a> {
    queue: HolderQueue<'a>,
    is_anybody_named: bool,
    turn: HolderTurn,
    pub(crate) keyboard: SharedKeyboard,
    /// The new holders whom each holder who consents to a reshare excuses.
    pub(crate) waived: &'a [String],
    pub(crate) new_shares: NewShareOptions<'a>,
    /// The key files of the holders who have answered.
    pub(crate) key_files: Vec<PathBuf>,
    /// A holder may type the next PIN while the last is still being processed.
    _quiet: Option<EchoOffGuard>,
}

impl<'a> HoldersAtKeyboard<'a> {
    /// Call this before the request is opened, so that a mistake in the files costs nothing.
    pub(crate) fn new(given: &HolderFiles<'a>) -> Result<Self> {
        Ok(Self::with_queue(given, HolderQueue::new(given)?))
    }

    /// Like [`Self::new`], for a caller that has opened the files of `given` itself.
    pub(crate) fn with_queue(given: &HolderFiles<'a>, queue: HolderQueue<'a>) -> Self {
        // Standard output has the command's result.
        let turn = given.turn(EchoTarget::Stderr);
        Self {
            queue,
            is_anybody_named: !given.is_empty(),
            turn,
            keyboard: SharedKeyboard::default(),
            waived: &[],
            new_shares: NewShareOptions::default(),
            key_files: Vec::new(),
            _quiet: (turn == HolderTurn::AtTerminal).then(EchoOffGuard::begin),
        }
    }

    /// For a request that stays open: whoever names holders on the command line means only those.
    pub(crate) fn others_if_none_is_named(&self) -> FurtherHolders {
        match self.is_anybody_named {
            true => FurtherHolders::Nobody,
            false => FurtherHolders::WhoeverIsHere,
        }
    }

    /// Gives a turn to each holder on the command line, whose "no" ends the command. Then calls further holders.
    pub(crate) fn answer(&mut self, open: &mut dyn OpenRequest, further: FurtherHolders) -> Result {
        while let Some(PresentHolder { key, share }) = self.queue.next_holder(&mut self.keyboard)? {
            self.take_turn(open, &key, share.as_ref().map(|(_, share)| share))?;
        }
        if self.turn != HolderTurn::AtTerminal || further == FurtherHolders::Nobody {
            return Ok(());
        }

        loop {
            let awaited = open.awaited();
            if awaited.is_empty() {
                return Ok(());
            }

            self.keyboard.vacate()?;
            let Some(key) = call_holder(&awaited, further)? else {
                return Ok(());
            };
            self.keyboard.occupy();

            let mut share = None;
            if entries_of(&awaited, &key).any(|it| it.gives_share) {
                let request = open.request();
                share = ask_for_share(&key, request.chain(), request.purpose())?;
            }
            allow_decline(&key, self.take_turn(open, &key, share.as_ref()))?;
        }
    }

    fn take_turn(
        &mut self,
        open: &mut dyn OpenRequest,
        key: &HolderSecrets,
        share: Option<&DecryptedShare>,
    ) -> Result {
        // A holder with a hardware key first sends a one-time key, and gets the new share with the next request.
        for share in [share, None] {
            let holder = Respondent {
                waived: if share.is_some() { self.waived } else { &[] },
                takes_share: entries_of(&open.awaited(), key).any(|it| it.takes_share),
                ..Respondent::new(key, share, None, self.turn)
            };
            let Some(answer) = holder.answer(&open.request(), &mut self.new_shares)? else {
                break;
            };
            open.submit(answer.text.as_bytes())?;

            let is_shown = self.turn == HolderTurn::AtTerminal || !is_json();
            if answer.needs_another {
                if is_shown {
                    print_wrapped(
                        "",
                        "That answer counts, with any consent that you gave. A second request now brings your new share.",
                    );
                }
                continue;
            }

            self.key_files.extend(key.file().map(Path::to_owned));
            if is_shown {
                for line in &answer.advice {
                    print_wrapped("", line);
                }
                open.print_accepted(key.name());
            }
            break;
        }
        Ok(())
    }
}

fn entries_of<'a>(
    awaited: &'a [AwaitedHolder],
    key: &HolderSecrets,
) -> impl Iterator<Item = &'a AwaitedHolder> + use<'a> {
    let sign_key = key.public().sign_key;
    awaited
        .iter()
        .filter(move |it| it.holder.sign_key == sign_key)
}

/// Asks until one of the `awaited` holders has opened their key. `None` if the others answer elsewhere.
pub(crate) fn call_holder(
    awaited: &[AwaitedHolder],
    further: FurtherHolders,
) -> Result<Option<HolderSecrets>> {
    let names = AwaitedHolder::names(awaited);
    let mut call = format!(
        "Not answered yet: {}. The next holder, please.",
        names.join(", ")
    );
    let mut words = Vec::new();
    if further == FurtherHolders::WhoeverIsHere {
        call += &format!(" If none of them is here, type {}.", holder_files::NONE);
        words.push(holder_files::NONE);
    }
    terminal_io::print_line("");
    print_wrapped("", &call);

    let found = find_files([]);
    while let Some(key) = holder_files::ask_for_key(&found, &names, &words)? {
        if screens::allow_retry(ensure_awaited(awaited, &key))?.is_some() {
            return Ok(Some(key));
        }
    }
    Ok(None)
}

pub(crate) fn ensure_awaited(
    awaited: &[AwaitedHolder],
    key: &HolderSecrets,
) -> Result<(), PrompterError> {
    match entries_of(awaited, key).next() {
        Some(_) => Ok(()),
        None => Err(PrompterError::UnexpectedHolder {
            have: key.name().clone(),
            why: "that holder has answered already, or is not asked".to_owned(),
        }),
    }
}

/// Asks for the holder's current share. A wrong one is refused at once, because it would end the ceremony later.
pub(crate) fn ask_for_share(
    key: &HolderSecrets,
    chain: &ManifestChain,
    purpose: SessionPurpose,
) -> Result<Option<DecryptedShare>, PrompterError> {
    let collector = ShareCollector::new(chain);
    holder_files::ask_for_share(
        &find_files(key.file().and_then(Path::parent)),
        key,
        collector.set(),
        purpose == SessionPurpose::Drill,
        |share| ShareCheckOutcome::objection(&collector, key, share),
    )
}

/// For a command that fails while its request stays open: says whose signatures still count, and how to withdraw them.
/// `command` is the one that takes `--abort`.
pub(crate) fn print_still_open(
    what: &str,
    command: &str,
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
