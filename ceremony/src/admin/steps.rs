//! The on-screen steps for using the SO PIN. The command and the printed script share this definition.

use std::fmt::{self, Display};

use control::approval::approved;
use control::plan::{ApprovalPlan, SetPlan};
use quorum::{AdminChain, Manifest, ShareIndex, Threshold};

use crate::words::BLANK;

/// A completed step, with the facts that it established.
#[derive(Clone)]
pub enum AdminStep<'a> {
    /// Which set holds the SO PIN, and who gets the next set.
    Standing {
        set: SetInForce,
        /// The names of the next set's holders, for display.
        next: &'a dyn Display,
        /// M of N of the next set.
        threshold: Threshold,
    },
    /// The approvers' signatures on the plan of the next set were checked.
    Approvals { names: &'a dyn Display, needed: u8 },
    /// M holders entered their shares, and this was logged.
    Shares {
        names: &'a dyn Display,
        /// The number of the set.
        number: &'a dyn Display,
    },
    /// An HSM accepted the set's SO PIN.
    Check {
        /// The HSM's serial number.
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
    /// A share was written for an absent holder.
    Waived {
        index: ShareIndex,
        n: u8,
        name: &'a dyn Display,
    },
    /// The next set's record was stored.
    Record {
        number: &'a dyn Display,
        /// Who signed.
        names: &'a dyn Display,
    },
    /// An HSM now has the next set's SO PIN.
    Change {
        /// The HSM's serial number.
        hsm: &'a dyn Display,
        /// Whether the user PIN changed too.
        user_pin: UserPin,
    },
    /// The next set is now current.
    Done {
        set: SetInForce,
        /// The holders who have not yet confirmed their shares, joined by commas. May be empty.
        waived: &'a str,
    },
}

/// Describes an admin set: "admin set 5e.., number 2, 2 of 3, holds the SO PIN".
#[derive(Clone, Debug)]
pub struct SetInForce(String);

/// What happened to an HSM's user PIN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserPin {
    /// It was replaced, and the new PIN logs in.
    SetAnew,
    /// It is unchanged.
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

    /// The line shown when the step is done.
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
                "{names} entered shares that match the commitment of set {number}; this is logged"
            ),
            Self::Check { hsm, number } => format!("HSM {hsm} accepts the SO PIN of set {number}"),
            Self::Deal {
                threshold,
                id,
                number,
            } => format!("dealt a new SO PIN {threshold}: admin set {id}, number {number}"),
            Self::Share { index, n, name } => {
                format!("share {index} of {n} written, read back and confirmed by {name}")
            }
            Self::Waived { index, n, name } => {
                format!("share {index} of {n} written; absent, not confirmed: {name}")
            }
            Self::Record { number, names } => {
                format!("stored the record of set {number}, signed by {names}")
            }
            Self::Change { hsm, user_pin } => match user_pin {
                UserPin::SetAnew => format!(
                    "HSM {hsm}: changed the user PIN and the SO PIN; the new user PIN logs in"
                ),
                UserPin::AsBefore => format!("HSM {hsm}: changed the SO PIN"),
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
    /// The number of steps. It depends on the number of HSMs and new holders, and on whether the plan has approvers.
    #[must_use]
    pub fn count(hsms: usize, next: &SetPlan, approval: Option<&ApprovalPlan>) -> usize {
        5 + 2 * hsms + usize::from(next.threshold.n()) + usize::from(approval.is_some())
    }

    /// Every step in order, assuming that all holders attend. Facts known only during the ceremony are blank.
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
        // Only the first HSM gets the user PIN.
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
