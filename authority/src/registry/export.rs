//! What an operator may take away over the socket: a backup, and the log key. Each is logged before it leaves, and the
//! authority never writes it to a file itself.

use audit::{AuditEvent, OperatorIdentity};
use base::time::unix_seconds;
use base::{Hash, Hex};
use operator_protocol::operator::{
    EncodedBackupReply, INDEX_PURPOSE, IndexSignatureReply, MAX_REPLY_LEN,
};
use operator_protocol::transcript::TOOL;
use state::backup::{BackupMetadata, CreateBackupError, MAX_BACKUP_LEN};
use wire::api::{AuthorityIdHex, RecipientHex};
use wire::sealed::{ReplyContext, SealedReply};
use wire::{Problem, ProblemType};

use crate::controller::{Controller, ControllerState, now};
use crate::hsm::token::{HsmTokenError, with_remedy};

const _: () = assert!(MAX_BACKUP_LEN < MAX_REPLY_LEN);

impl Controller {
    /// Makes a backup for an operator. Only while unlocked, so that unverified state is never backed up.
    pub(crate) fn backup(
        &self,
        controller: &mut ControllerState,
        operator: OperatorIdentity,
    ) -> Result<EncodedBackupReply, Problem> {
        controller.phase.ensure_unlocked()?;

        // The backup must not contain a change that the log lacks.
        self.finish_unlogged_change(controller)?;

        let key = &controller.phase.ensure_unlocked()?.key;
        let checkpoint = self.shared.log.last_checkpoint();
        let facts = BackupMetadata {
            node: &self.shared.node.node,
            tool: TOOL,
            checkpoint: checkpoint.note(),
            now: now()?,
        };
        let token = &self.shared.token;
        let backup = controller
            .state
            .backup(key, facts, |bytes| token.sign(bytes))
            .map_err(|error| match controller.state.damage() {
                // Other remedies for a damaged file are meant for an authority that does not serve from memory.
                Some(_) => with_remedy(backup_problem(error), Some(state::DAMAGE_REMEDY)),
                None => backup_problem(error),
            })?;

        self.log(AuditEvent::BackupMade {
            backup: Hex(backup.sha256()),
            size: backup.to_bytes().len() as u64,
            generation: backup.generation(),
            operator,
        })?;
        self.shared.status.record_backup(Some(unix_seconds()));

        let (document, trailer) = backup.lines();
        Ok(EncodedBackupReply::new(document, trailer, &backup.sha256()))
    }

    /// Signs the index of a backup, and with it the configuration that a restore installs.
    pub(crate) fn sign_backup_index(
        &self,
        controller: &ControllerState,
        sha256: Hash,
    ) -> Result<IndexSignatureReply, Problem> {
        controller.phase.ensure_unlocked()?;

        let signed = self.shared.token.sign(&INDEX_PURPOSE.frame(&sha256.0));
        let signature = signed.map_err(|error| HsmTokenError::Hsm(error).problem())?;
        let signature = signature.try_into().map(Hex).map_err(|_| {
            Problem::new(ProblemType::Internal, "the HSM's signature is not 64 bytes")
        })?;
        Ok(IndexSignatureReply { signature })
    }

    /// Exports the log key to an operator. That key decrypts nothing, but lets an auditor test identities against the
    /// log. It is encrypted to the requesting command, so no socket buffer on either side holds it in the clear.
    pub(crate) fn export_log_key(
        &self,
        controller: &mut ControllerState,
        operator: OperatorIdentity,
        recipient: &RecipientHex,
    ) -> Result<SealedReply, Problem> {
        self.finish_unlogged_change(controller)?;

        let authority = controller.state.chain().authority_id();
        let context = ReplyContext::of_log_key(AuthorityIdHex::from_bytes(*authority.as_bytes()));
        let key = self.shared.vault.with(|open| open.log_key.to_bytes())?;
        let sealed = SealedReply::seal(recipient, &context, key.as_slice())?;

        self.log(AuditEvent::LogKeyExported { operator })?;
        Ok(sealed)
    }
}

fn backup_problem(error: CreateBackupError<hsm_client::HsmError>) -> Problem {
    match error {
        CreateBackupError::Sign(error) => HsmTokenError::Hsm(error).problem(),
        CreateBackupError::State(error) => {
            let problem = Problem::new(ProblemType::Conflict, error.to_string());
            with_remedy(problem, error.remedy())
        }
        CreateBackupError::Refused(error) => {
            let detail = format!("no backup was created: {error}");
            Problem::new(ProblemType::Internal, detail)
        }
    }
}
