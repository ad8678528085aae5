//! How an unlock, a drill, a reshare, a change of HSMs and a split ask the holders.
//!
//! The ceremony opens a request at the authority, each holder takes a turn, and the answer is submitted. A turn is the
//! same code wherever the holder is, so a holder at the operator's keyboard gets every check of `dta answer`.
//!
//! | module | what |
//! |---|---|
//! | `turn` | one holder checks a request, agrees, and signs |
//! | `keyboard` | the answers of the holders at this machine |
//! | `directory` | the request file for holders who are elsewhere, and the answers that they send |
//! | `inbox` | finds answers and approvals among the files of a directory |

pub(crate) mod directory;
pub(crate) mod inbox;
pub(crate) mod keyboard;
pub(crate) mod turn;

use base::{Error, ExitKind, Result};
use cli_support::terminal_io::print_wrapped;
use holder::RequestToHolder;
use operator_protocol::holder::HolderName;
use operator_protocol::operator::AcceptedShare;
use quorum::{Holder, HolderSet};

pub use directory::remove_request;

/// A request that is open at the authority.
pub(crate) trait OpenRequest {
    /// The request as a holder gets it now. That of a reshare changes when a holder sends a one-time key.
    fn request(&self) -> RequestToHolder;

    /// The holders whose answer would bring the request closer to its end. Empty once it has enough answers.
    fn awaited(&self) -> Vec<AwaitedHolder>;

    /// Hands a holder's armoured answer to the authority.
    fn submit(&mut self, answer: &[u8]) -> Result;

    /// Whether an error of [`Self::submit`] concerns only that answer, so that the others may still count.
    fn is_about_one_answer(&self, error: &Error) -> bool {
        error.exit() == ExitKind::Refused
    }

    /// Tells the people at the keyboard that the authority has accepted this holder's answer.
    fn print_accepted(&self, holder: &HolderName) {
        print_wrapped("", &format!("{holder} has answered."));
    }
}

/// A holder for whom a request waits, and what that holder has to do besides signing.
#[derive(Clone, Debug)]
pub(crate) struct AwaitedHolder {
    pub(crate) holder: Holder,
    pub(crate) gives_share: bool,
    pub(crate) takes_share: bool,
}

impl AwaitedHolder {
    /// The holders of `set` who have not answered, until M have. Each only signs.
    pub(crate) fn signers(set: &HolderSet, answered: &[AcceptedShare]) -> Vec<Self> {
        if answered.len() >= usize::from(set.threshold().m()) {
            return Vec::new();
        }

        let missing = set.roster().iter().filter(|it| !has_answered(answered, it));
        Vec::from_iter(missing.map(|holder| Self {
            holder: holder.clone(),
            gives_share: false,
            takes_share: false,
        }))
    }

    /// Like [`Self::signers`], for holders who each give their share.
    pub(crate) fn share_givers(set: &HolderSet, answered: &[AcceptedShare]) -> Vec<Self> {
        let mut awaited = Self::signers(set, answered);
        for holder in &mut awaited {
            holder.gives_share = true;
        }
        awaited
    }

    /// For an unlock or a drill that is not done. If it has M shares, the HSM was down when the last one arrived, and any
    /// of them can be sent again.
    pub(crate) fn unlockers(set: &HolderSet, accepted: &[AcceptedShare]) -> Vec<Self> {
        let is_stuck = accepted.len() >= usize::from(set.threshold().m());
        Self::share_givers(set, if is_stuck { &[] } else { accepted })
    }

    /// The holders' names, each once.
    pub(crate) fn names(awaited: &[Self]) -> Vec<&str> {
        let mut names = Vec::new();
        for name in awaited.iter().map(|it| it.holder.name.as_str()) {
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }
}

/// Whether this holder's answer is in the list.
pub(crate) fn has_answered(list: &[AcceptedShare], holder: &Holder) -> bool {
    list.iter().any(|share| share.index == holder.index.get())
}
