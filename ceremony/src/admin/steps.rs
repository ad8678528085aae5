//! The on-screen steps for using the SO PIN. The command and the printed script share this definition.

use std::fmt::{self, Display};

use quorum::{AdminChain, Manifest, ShareIndex, Threshold};

use crate::approval::approved;
use crate::plan::{ApprovalPlan, SetPlan};
use crate::words::BLANK;

/// A step that is done, with the facts that were not known before.
#[derive(Clone)]
pub enum AdminStep<'a> {
    /// Which set holds the SO PIN, and whom the next one is for.
    Standing {
        set: SetInForce,
        /// The names of the next set's holders, in words.
        next: &'a dyn Display,
        /// M of N of the next set.
        threshold: Threshold,
    },
    /// The approvers' signatures on the plan of the next set were checked.
    Approvals { names: &'a dyn Display, needed: u8 },
    /// M holders gave their shares, and the log says so.
    Shares {
        names: &'a dyn Display,
        /// The number of the set.
        number: &'a dyn Display,
    },
    /// An HSM has the SO PIN of the set.
    Check {
        /// Its serial number.
        hsm: &'a dyn Display,
        /// The number of the set.
        number: &'a dyn Display,
    },
    /// The next set is dealt.
    Deal {
        /// M of N.
        threshold: Threshold,
        id: &'a dyn Display,
        number: &'a dyn Display,
    },
    /// A holder has confirmed the new share.
    Share {
        index: ShareIndex,
        n: u8,
        name: &'a dyn Display,
    },
    /// A share is written for a holder who is not here.
    Waived {
        index: ShareIndex,
        n: u8,
        name: &'a dyn Display,
    },
    /// The record of the next set is kept.
    Record {
        number: &'a dyn Display,
        /// Who signed.
        names: &'a dyn Display,
    },
    /// An HSM follows the next set.
    Change {
        /// Its serial number.
        hsm: &'a dyn Display,
        /// Whether it has a new user PIN, too.
        user_pin: UserPin,
    },
    /// The next set is in force.
    Done {
        set: SetInForce,
        /// Those whose shares wait to be confirmed, joined by commas; empty when there are none.
        waived: &'a str,
    },
}

/// The words for an admin set: "admin set 5e.., number 2, 2 of 3, holds the SO PIN".
#[derive(Clone, Debug)]
pub struct SetInForce(String);

/// What became of an HSM's user PIN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserPin {
    /// It is another one, and logs in.
    SetAnew,
    /// Nothing.
    AsBefore,
}

impl AdminStep<'_> {
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Standing { .. } => "standing",
            Self::Approvals { .. } => "approvals",
            Self::Shares { .. } => "shares",
            Self::Check { .. } => "check",
            Self::Deal { .. } => "deal",
            Self::Share { .. } | Self::Waived { .. } => "share",
            Self::Record { .. } => "record",
            Self::Change { .. } => "change",
            Self::Done { .. } => "done",
        }
    }

    /// The line that the screen shows when it is done.
    #[must_use]
    pub fn line(&self) -> String {
        match self {
            Self::Standing {
                set,
                next,
                threshold,
            } => format!("{set}; the next one is for {next}, {threshold}"),
            Self::Approvals { names, needed } => approved(names, *needed),
            Self::Shares { names, number } => format!(
                "{names} gave their shares, which fit the commitment of set {number}; it is in the log"
            ),
            Self::Check { hsm, number } => format!("HSM {hsm} accepts the SO PIN of set {number}"),
            Self::Deal {
                threshold,
                id,
                number,
            } => format!("a new SO PIN is dealt {threshold}: admin set {id}, number {number}"),
            Self::Share { index, n, name } => {
                format!("share {index} of {n} written, read back and confirmed by {name}")
            }
            Self::Waived { index, n, name } => {
                format!("share {index} of {n} written; not here to confirm: {name}")
            }
            Self::Record { number, names } => {
                format!("the record of set {number} is signed by {names} and kept")
            }
            Self::Change { hsm, user_pin } => match user_pin {
                UserPin::SetAnew => format!(
                    "HSM {hsm}: the user PIN and the SO PIN are set anew, and the user PIN logs in"
                ),
                UserPin::AsBefore => format!("HSM {hsm}: the SO PIN is set anew"),
            },
            Self::Done { set, waived: "" } => format!("{set} from now on"),
            Self::Done { set, waived } => format!("{set} from now on; not confirmed by {waived}"),
        }
    }
}

impl SetInForce {
    /// The newest set of a chain.
    pub(super) fn of(chain: &AdminChain) -> Self {
        let set = chain.current();
        Self::named(&set.set_id(), &chain.number(), &set.threshold())
    }

    fn named(id: &dyn Display, number: &dyn Display, threshold: &dyn Display) -> Self {
        Self(format!(
            "admin set {id}, number {number}, {threshold}, holds the SO PIN"
        ))
    }
}

impl fmt::Display for SetInForce {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl<'a> AdminStep<'a> {
    /// How many steps there are with so many HSMs, for a next set of so many holders, by a plan with approvers or without.
    #[must_use]
    pub fn count(hsms: usize, next: &SetPlan, approval: Option<&ApprovalPlan>) -> usize {
        5 + 2 * hsms + usize::from(next.threshold.n()) + usize::from(approval.is_some())
    }

    /// Every step when everybody comes, in order, with blanks for what only the ceremony will know.
    #[must_use]
    pub fn sequence(
        (next, approval): (&'a SetPlan, Option<&ApprovalPlan>),
        manifest: &'a Manifest,
        user_pin: UserPin,
    ) -> Vec<Self> {
        let threshold = next.threshold;
        let hsms = || manifest.hsm_keys.iter().map(|key| &key.hsm);
        let mut steps = vec![Self::Standing {
            set: SetInForce::named(&BLANK, &BLANK, &BLANK),
            next: &BLANK,
            threshold,
        }];
        steps.extend(approval.map(|approval| Self::Approvals {
            names: &BLANK,
            needed: approval.m,
        }));
        steps.push(Self::Shares {
            names: &BLANK,
            number: &BLANK,
        });
        steps.extend(hsms().map(|hsm| Self::Check {
            hsm,
            number: &BLANK,
        }));
        steps.push(Self::Deal {
            threshold,
            id: &BLANK,
            number: &BLANK,
        });
        let holders = threshold.indexes().zip(&next.holders);
        steps.extend(holders.map(|(index, holder)| Self::Share {
            index,
            n: threshold.n(),
            name: &holder.name,
        }));
        steps.push(Self::Record {
            number: &BLANK,
            names: &BLANK,
        });
        // The user PIN is set on the first HSM alone.
        let pins = std::iter::once(user_pin).chain(std::iter::repeat(UserPin::AsBefore));
        steps.extend(
            hsms()
                .zip(pins)
                .map(|(hsm, user_pin)| Self::Change { hsm, user_pin }),
        );
        steps.push(Self::Done {
            set: SetInForce::named(&BLANK, &BLANK, &threshold),
            waived: "",
        });
        steps
    }
}
