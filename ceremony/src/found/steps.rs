//! The steps of a founding, each with the line shown for it. The ceremony, its transcript, the printed script and the
//! verifier share this definition.
//!
//! [`sequence`] lists the steps for a plan, with blanks for facts not yet known. The ceremony can report only the next
//! step in that list. So a script has exactly the steps that happen.

use std::fmt::Display;

use control::approval::approved_by;
use control::plan::{Plan, SetPlan};
use quorum::{SetKind, ShareIndex, Threshold};

use crate::words::BLANK;

/// A completed step, with the facts that it established.
#[derive(Clone, Copy)]
pub enum Step<'a> {
    /// The plan was read and has no mistakes.
    Plan,
    /// The approvers' signatures on the plan were checked.
    Approvals {
        names: &'a dyn Display,
    },
    /// The ceremony will not overwrite anything.
    Outputs {
        /// The output directory.
        out: &'a dyn Display,
        /// The state directory.
        state: &'a dyn Display,
    },
    /// The plan's token was found.
    Token {
        /// Its serial number.
        serial: &'a dyn Display,
        /// Manufacturer, model and firmware.
        model: &'a dyn Display,
    },
    /// The token's current SO PIN was tried once, before anything is dealt.
    SoPinCheck,
    /// Recovery: the backup is intact and signed.
    Backup {
        /// When it was made.
        created: &'a dyn Display,
        /// Its registry's generation.
        generation: &'a dyn Display,
        /// SHA-256 of the file.
        sha256: &'a dyn Display,
    },
    /// Recovery: M domain holders reconstructed the domain key.
    DomainKey {
        names: &'a dyn Display,
    },
    /// Recovery: everything in the backup was opened.
    OpenBackup {
        /// The number of master keys.
        keys: &'a dyn Display,
    },
    /// Recovery: the backup was compared with customers' pins and with the lost log's checkpoints.
    Compare {
        with: &'a dyn Display,
    },
    /// Recovery: M domain holders signed the manifest.
    Authorise {
        names: &'a dyn Display,
    },
    /// Dry pass: keys were created on the token, and a throw-away secret was dealt.
    DryDeal,
    /// Dry pass: the shares were sealed to the holders, and also to throw-away keys so that they can be opened.
    DryShares,
    /// Dry pass: both locks opened, everything wiped.
    DryOpen,
    /// The seal key was created.
    SealKey {
        /// Its label on the token.
        label: &'a dyn Display,
    },
    /// The node key was created.
    NodeKey {
        algorithm: &'a dyn Display,
        /// Its label on the token.
        label: &'a dyn Display,
        /// The public key, in hex.
        public: &'a dyn Display,
    },
    /// The secret of a set was dealt.
    Deal {
        set: SetKind,
        set_id: &'a dyn Display,
    },
    /// The genesis manifest was written.
    Manifest {
        hash: &'a dyn Display,
    },
    /// The HSM's half of the lock was wrapped.
    KHsm,
    /// A holder has a share and has signed.
    Share {
        set: SetKind,
        index: ShareIndex,
    },
    OpenSet {
        set: SetKind,
    },
    /// The transcript was closed.
    Transcript {
        hash: &'a dyn Display,
    },
    /// The public files were written.
    Files,
    /// The D-TA exists.
    Commit {
        /// The state directory.
        state: &'a dyn Display,
    },
    /// The admin set now holds the SO PIN.
    SoPinSet,
    /// Rehearsal: M holders of the unlock set have opened their shares again.
    DrillShares,
    /// Rehearsal: M holders of the admin or domain set have opened it again.
    DrillSet {
        set: SetKind,
    },
    /// Rehearsal: the state directory was opened.
    DrillOpen,
}

impl Step<'_> {
    /// The step's name in a transcript.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Plan => "plan",
            Self::Approvals { .. } => "approvals",
            Self::Outputs { .. } => "outputs",
            Self::Token { .. } => "token",
            Self::SoPinCheck => "so-pin-check",
            Self::Backup { .. } => "backup",
            Self::DomainKey { .. } => "domain-key",
            Self::OpenBackup { .. } => "open-backup",
            Self::Compare { .. } => "compare",
            Self::Authorise { .. } => "authorise",
            Self::DryDeal => "dry-deal",
            Self::DryShares => "dry-shares",
            Self::DryOpen => "dry-open",
            Self::SealKey { .. } => "seal-key",
            Self::NodeKey { .. } => "node-key",
            Self::Deal { set, .. } => by_set(*set, ["deal", "admin-deal", "domain-deal"]),
            Self::Manifest { .. } => "manifest",
            Self::KHsm => "k-hsm",
            Self::Share { set, .. } => by_set(*set, ["share", "admin-share", "domain-share"]),
            Self::OpenSet { set, .. } => by_set(*set, ["open-set", "admin-open", "domain-open"]),
            Self::Transcript { .. } => "transcript",
            Self::Files => "files",
            Self::Commit { .. } => "commit",
            Self::SoPinSet => "so-pin-set",
            Self::DrillShares => "drill-shares",
            Self::DrillSet { set } => by_set(*set, ["drill-unlock", "drill-admin", "drill-domain"]),
            Self::DrillOpen => "drill-open",
        }
    }

    /// The line shown when the step is done.
    #[must_use]
    pub fn line(&self, plan: &Plan) -> String {
        let threshold = plan.unlock.threshold;
        let further = plan.further().next().is_some();
        let recovers = plan.succeeds.is_some();
        let unlock_signs = if recovers { "for it" } else { "the manifest" };
        match self {
            Self::Plan => format!(
                "plan for {} checked: {}, sha256 {}",
                plan.authority,
                sizes(plan),
                plan.hash
            ),
            Self::Approvals { names } => approved_by(names, plan),
            Self::Outputs { out, state } => format!("no conflicting files in {out} and {state}"),
            Self::Token { serial, model } => {
                format!("token {}, serial {serial} ({model})", plan.token.label)
            }
            Self::SoPinCheck => {
                "the token accepts the current SO PIN; the last step replaces it".to_owned()
            }
            Self::Backup {
                created,
                generation,
                sha256,
            } => format!(
                "backup of {created} is intact and signed by its node, generation {generation}: sha256 {sha256}"
            ),
            Self::DomainKey { names } => {
                format!("the shares of {names} yield the domain key in the backup's manifest")
            }
            Self::OpenBackup { keys } => format!(
                "opened every master key from escrow and checked its commitment, {keys} in all; an unlocked \
                 authority made the backup"
            ),
            Self::Compare { with } => format!("compared with {with}"),
            Self::Authorise { names } => {
                format!("{names} signed the successor manifest for the domain set")
            }
            Self::DryDeal => format!(
                "dry pass: created two keys on the token, and dealt {} {}",
                if further {
                    "throw-away secrets"
                } else {
                    "a throw-away secret"
                },
                sizes(plan)
            ),
            Self::DryShares => format!(
                "dry pass: sealed {} shares to the holders' keys, wrote them and read them back; also sealed each to \
                 a throw-away key and opened it",
                plan.sets()
                    .map(|(_, set)| usize::from(set.threshold.n()))
                    .sum::<usize>()
            ),
            Self::DryOpen => format!(
                "dry pass: {} throw-away shares and the HSM open both locks{}; destroyed the keys, shares and secret{}",
                threshold.m(),
                if further {
                    ", and the other sets open too"
                } else {
                    ""
                },
                if further { "s" } else { "" },
            ),
            Self::SealKey { label } => {
                format!(
                    "created {} seal key {label} on the token; it cannot be exported",
                    plan.token.seal.key_kind()
                )
            }
            Self::NodeKey {
                algorithm,
                label,
                public,
            } => {
                format!("created {algorithm} node key {label} on the token: {public}")
            }
            Self::Deal { set, set_id } => {
                let what = by_set(
                    *set,
                    ["unlock secret", "secret of the SO PIN", "domain key"],
                );
                let threshold = threshold_of(plan, *set);
                format!("dealt a new {what} {threshold}, set {set_id}")
            }
            Self::Manifest { hash } if recovers => {
                format!("successor manifest written: {hash}")
            }
            Self::Manifest { hash } => format!("genesis manifest written: {hash}"),
            Self::KHsm => "the HSM wrapped its half of the lock, and can unwrap it".to_owned(),
            Self::Share { set, index } => {
                let holders = plan.set(*set).map_or(&[][..], |set| &set.holders);
                let name = holders
                    .get(usize::from(index.get()) - 1)
                    .map_or(BLANK, |holder| holder.name.as_str());
                format!(
                    "{}share {index} of {} sealed to {name}, written, read back and verified; {name} signed {}",
                    by_set(*set, ["", "admin ", "domain "]),
                    threshold_of(plan, *set).n(),
                    by_set(*set, [unlock_signs, "for it", "for it"]),
                )
            }
            Self::OpenSet { set } => format!(
                "{} of the {}shares that were read back {}",
                threshold_of(plan, *set).m(),
                by_set(*set, ["", "admin ", "domain "]),
                by_set(
                    *set,
                    [
                        "open the set",
                        "open the admin set",
                        "yield the manifest's domain key"
                    ]
                ),
            ),
            Self::Transcript { hash } => {
                format!("transcript closed and signed by the node key: {hash}")
            }
            Self::Files => "wrote manifest.json, authority.vkey and transcript.json".to_owned(),
            Self::Commit { state } if recovers => {
                format!("the D-TA is recovered: its state, new audit log and anchor are in {state}")
            }
            Self::Commit { state } => {
                format!("the D-TA exists: its state, audit log and anchor are in {state}")
            }
            Self::SoPinSet => format!(
                "the token's SO PIN is now split {} in the admin set; nobody knows it",
                threshold_of(plan, SetKind::Admin)
            ),
            Self::DrillShares => format!(
                "drill: {} holders opened their share files again",
                threshold.m()
            ),
            Self::DrillSet { set } => format!(
                "drill: {} {set} holders opened their share files again, and {}",
                threshold_of(plan, *set).m(),
                by_set(
                    *set,
                    [
                        "they open the set",
                        "the SO PIN from their shares logs in",
                        "their domain key opens the escrow"
                    ]
                ),
            ),
            Self::DrillOpen => {
                "drill: their shares and the HSM open the state directory, as after a restart"
                    .to_owned()
            }
        }
    }
}

/// Every step of the ceremony for `plan`, in order. Facts known only during the ceremony are blank.
#[must_use]
pub fn sequence(plan: &Plan) -> Vec<Step<'static>> {
    let mut steps = vec![Step::Plan];
    if plan.approval.is_some() {
        steps.push(Step::Approvals { names: &BLANK });
    }
    steps.extend([
        Step::Outputs {
            out: &BLANK,
            state: &BLANK,
        },
        Step::Token {
            serial: &BLANK,
            model: &BLANK,
        },
    ]);
    if plan.admin.is_some() {
        steps.push(Step::SoPinCheck);
    }
    steps.extend([
        Step::DryDeal,
        Step::DryShares,
        Step::DryOpen,
        Step::SealKey { label: &BLANK },
        Step::NodeKey {
            algorithm: &BLANK,
            label: &BLANK,
            public: &BLANK,
        },
    ]);
    steps.extend(plan.sets().map(|(set, _)| Step::Deal {
        set,
        set_id: &BLANK,
    }));
    steps.extend([Step::Manifest { hash: &BLANK }, Step::KHsm]);
    for (set, planned) in plan.sets() {
        let shares = planned.threshold.indexes();
        steps.extend(shares.map(|index| Step::Share { set, index }));
    }
    steps.extend(plan.sets().map(|(set, _)| Step::OpenSet { set }));
    steps.extend([
        Step::Transcript { hash: &BLANK },
        Step::Files,
        Step::Commit { state: &BLANK },
    ]);
    if plan.admin.is_some() {
        steps.push(Step::SoPinSet);
    }
    steps
}

/// The names of the steps that a ceremony's transcript records for `plan`: every step before it is closed.
#[must_use]
pub fn recorded(plan: &Plan) -> Vec<&'static str> {
    recorded_of(&sequence(plan))
}

fn recorded_of(steps: &[Step<'_>]) -> Vec<&'static str> {
    steps
        .iter()
        .map(Step::name)
        .take_while(|name| *name != "transcript")
        .collect()
}

/// Every step of a recovery for `plan`, in order. Facts known only during the recovery are blank.
#[must_use]
pub fn recovery_sequence(plan: &Plan) -> Vec<Step<'static>> {
    let mut steps = Vec::new();
    for step in sequence(plan) {
        let before_token = matches!(step, Step::Token { .. });
        let before_dry_pass = matches!(step, Step::DryDeal);
        let before_transcript = matches!(step, Step::Transcript { .. });
        if before_token {
            steps.push(Step::Backup {
                created: &BLANK,
                generation: &BLANK,
                sha256: &BLANK,
            });
        }
        if before_dry_pass {
            steps.push(Step::DomainKey { names: &BLANK });
            steps.push(Step::OpenBackup { keys: &BLANK });
            steps.push(Step::Compare { with: &BLANK });
        }
        if before_transcript {
            steps.push(Step::Authorise { names: &BLANK });
        }
        steps.push(step);
    }
    steps
}

/// The names of the steps that a recovery's transcript records for `plan`.
#[must_use]
pub fn recovery_recorded(plan: &Plan) -> Vec<&'static str> {
    recorded_of(&recovery_sequence(plan))
}

/// The steps of the drill that ends a rehearsal, after those of the ceremony.
#[must_use]
pub fn drill(plan: &Plan) -> Vec<Step<'static>> {
    [Step::DrillShares, Step::DrillOpen]
        .into_iter()
        .chain(plan.further().map(|(set, _)| Step::DrillSet { set }))
        .collect()
}

/// "2 of 3", or with further sets "2 of 3, admin 2 of 2, domain 2 of 3".
fn sizes(plan: &Plan) -> String {
    let size = |(kind, set): (SetKind, &SetPlan)| {
        format!(
            "{}{}",
            by_set(kind, ["", "admin ", "domain "]),
            set.threshold
        )
    };
    plan.sets().map(size).collect::<Vec<_>>().join(", ")
}

/// M of N of a set. Falls back to the unlock set if the plan lacks that set, which no sequence asks for.
fn threshold_of(plan: &Plan, set: SetKind) -> Threshold {
    plan.set(set).unwrap_or(&plan.unlock).threshold
}

fn by_set<T>(set: SetKind, [unlock, admin, domain]: [T; 3]) -> T {
    match set {
        SetKind::Unlock => unlock,
        SetKind::Admin => admin,
        SetKind::Domain => domain,
    }
}
