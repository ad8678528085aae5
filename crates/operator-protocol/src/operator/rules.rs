//! What the authority must do around each operation.

use super::OperatorOp;

/// The rules for one operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperationRules {
    pub caller: PermittedCaller,
    pub precondition: OperationPrecondition,
    /// Whether the operation is refused while the operator alone can unlock the D-TA, through its temporary holder.
    pub needs_real_holders: bool,
    pub effect: OperationEffect,
    /// Whether the answer waits until the proxies have the new snapshot, so that the very next request sees it.
    pub waits_for_proxies: bool,
}

/// Who may ask for an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PermittedCaller {
    /// Every user who may connect.
    AnyUser,
    Operator,
    /// Root, or the authority's own user.
    Root,
}

/// What the authority checks before it begins an operation. The operation itself may demand more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationPrecondition {
    /// Nothing. The operation runs even if the database's file was deleted.
    None,
    /// The next start would find the state's files.
    FilesInPlace,
    /// The files are in place, and the authority is unlocked.
    Unlocked,
    /// Like `Unlocked`, for a step of a reshare or a change of HSMs. The authority never answers that no change is open
    /// while a commit that reported a failure may still take effect.
    ChangeStep,
    /// Like `ChangeStep`, but such a commit also keeps an open change from being aborted.
    ChangeAbort,
}

/// What an operation does to people's rights. That decides whether its answer waits for a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationEffect {
    /// A registry change that may grant something.
    Grants,
    /// Waives the pending destruction of a seal key.
    WaivesDestruction,
    /// The answer contains a secret.
    Discloses,
    /// Makes a backup. After a restart, a split can finish only if a checkpoint covers the backup's entry.
    BacksUp,
    /// Takes a right away, which must be possible while the HSM is down.
    Restricts,
    /// Changes no right, or is a step of a ceremony that waits for its own checkpoint.
    Other,
}

impl OperatorOp {
    /// The match has no `_`, so that whoever adds an operation has to decide on its rules.
    pub fn rules(&self) -> OperationRules {
        const PLAIN: OperationRules = OperationRules {
            caller: PermittedCaller::Operator,
            precondition: OperationPrecondition::FilesInPlace,
            needs_real_holders: false,
            effect: OperationEffect::Other,
            waits_for_proxies: false,
        };

        match self {
            Self::Status {} => OperationRules {
                caller: PermittedCaller::AnyUser,
                precondition: OperationPrecondition::None,
                ..PLAIN
            },
            Self::Lock {} | Self::ClockConfirm {} | Self::ManifestChain {} => OperationRules {
                precondition: OperationPrecondition::None,
                ..PLAIN
            },
            // A backup can still rescue a database whose file was deleted.
            Self::Backup {} => OperationRules {
                precondition: OperationPrecondition::None,
                effect: OperationEffect::BacksUp,
                ..PLAIN
            },
            // A restore installs the files that this signs as root, which an operator could not do.
            Self::BackupSign { .. } => OperationRules {
                caller: PermittedCaller::Root,
                precondition: OperationPrecondition::None,
                ..PLAIN
            },
            Self::LogKey { .. } => OperationRules {
                precondition: OperationPrecondition::Unlocked,
                needs_real_holders: true,
                effect: OperationEffect::Discloses,
                ..PLAIN
            },

            // A proxy refuses every request until it has heard of the unlock.
            Self::ShareSubmit { .. } => OperationRules {
                waits_for_proxies: true,
                ..PLAIN
            },
            Self::SessionOpen { .. }
            | Self::CopyCheck {}
            | Self::SessionGet {}
            | Self::SessionExtend { .. }
            | Self::SessionClose {}
            | Self::DrillLoad { .. }
            | Self::DrillOpen { .. }
            | Self::DrillGet {}
            | Self::DrillShare { .. }
            | Self::DrillClose {}
            | Self::DrillRecord {}
            | Self::ReshareCheck { .. }
            | Self::ResharePapers {}
            | Self::Records { .. }
            | Self::HsmList {}
            | Self::HsmPapers {}
            | Self::HsmFinish { .. } => PLAIN,

            Self::ReshareOpen { .. }
            | Self::ReshareGet {}
            | Self::ReshareConsent { .. }
            | Self::ReshareKey { .. }
            | Self::ReshareConfirm { .. }
            | Self::ReshareConfirmDomain { .. }
            | Self::ReshareCommit { .. }
            | Self::HsmCommit { .. }
            | Self::HsmGet {}
            | Self::HsmSign { .. } => OperationRules {
                precondition: OperationPrecondition::ChangeStep,
                ..PLAIN
            },
            // The temporary holder alone could excuse a real holder, or add an HSM of the operator's own.
            Self::ReshareWaive { .. } | Self::HsmOpen { .. } => OperationRules {
                precondition: OperationPrecondition::ChangeStep,
                needs_real_holders: true,
                ..PLAIN
            },
            Self::ReshareAbort {} | Self::HsmAbort {} => OperationRules {
                precondition: OperationPrecondition::ChangeAbort,
                ..PLAIN
            },
            Self::HsmGone { .. } => OperationRules {
                effect: OperationEffect::WaivesDestruction,
                ..PLAIN
            },
            // A reclaim overwrites the anchors and checkpoints that reveal a rollback.
            Self::HsmReclaim {} => OperationRules {
                caller: PermittedCaller::Root,
                ..PLAIN
            },

            Self::CustomerList {}
            | Self::CustomerShow { .. }
            | Self::Revocations { .. }
            | Self::SplitGet { .. }
            | Self::SplitJoin { .. }
            | Self::SplitSign { .. }
            | Self::SplitAbort { .. } => OperationRules {
                precondition: OperationPrecondition::Unlocked,
                ..PLAIN
            },
            Self::CustomerAdd { .. }
            | Self::CustomerResume { .. }
            | Self::CustomerRotate { .. }
            | Self::PolicySet { .. }
            | Self::KeyAdd { .. } => OperationRules::registry_change(OperationEffect::Grants),
            Self::CustomerSuspend { .. } | Self::CustomerRetire { .. } | Self::KeyRevoke { .. } => {
                OperationRules::registry_change(OperationEffect::Restricts)
            }
        }
    }
}

impl OperationRules {
    /// The wait for the proxies costs nothing if the change has published no snapshot.
    fn registry_change(effect: OperationEffect) -> Self {
        Self {
            caller: PermittedCaller::Operator,
            precondition: OperationPrecondition::Unlocked,
            needs_real_holders: effect == OperationEffect::Grants,
            effect,
            waits_for_proxies: true,
        }
    }
}
