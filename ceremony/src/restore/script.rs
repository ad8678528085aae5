//! The script for a restore. Its lines come from its steps, as the command's output does.

use base::plural::pluralise_with;
use quorum::Manifest;

use super::steps;
use crate::script::CeremonyScript;
use crate::script::common_sections::{self, current_holders, numbered};
use crate::script::render::{ScriptSection, task};

impl CeremonyScript {
    /// The script for restoring the D-TA whose backup has this manifest.
    #[must_use]
    pub fn for_restore(in_backup: &Manifest) -> Self {
        Self::without_plan("Restore script", in_backup, sections(in_backup))
    }
}

fn sections(in_backup: &Manifest) -> Vec<ScriptSection> {
    vec![
        roles(in_backup),
        materials(in_backup),
        before(),
        steps(in_backup),
        after(in_backup),
        exceptions(),
    ]
}

fn roles(in_backup: &Manifest) -> ScriptSection {
    let threshold = in_backup.unlock.threshold();
    let attendance = format!(
        "The disk is lost, but the HSM and the holders are still available. The restore needs no shares. \
         Afterwards, any {} of the {} holders unlock the D-TA with their shares and key files.",
        threshold.m(),
        threshold.n()
    );
    common_sections::roles(attendance, current_holders("holder", &in_backup.unlock))
}

fn materials(in_backup: &Manifest) -> ScriptSection {
    let tokens: Vec<String> = in_backup
        .hsm_keys
        .iter()
        .map(|key| format!("token {}, serial {}", key.token_label, key.hsm))
        .collect();

    let own = vec![
        task(
            "the authority's machine, with a new disk and dta installed, as well as the HSM's PIN and the TLS key",
        ),
        task(format!(
            "the HSM that the authority uses: {}",
            tokens.join(", or ")
        )),
        task(
            "the backup folder; if the log survives, the backup's SHA-256 matches the log's backup-made entry",
        ),
        task("the audit log, if it survives: the directory with journal and checkpoint"),
        task("the anchor_dir, which is on another disk"),
        task("each holder brings their share file, key file and passphrase"),
    ];
    common_sections::materials(own, None)
}

fn before() -> ScriptSection {
    ScriptSection {
        title: "Before the restore",
        entries: vec![
            task("the authority is stopped, and so is every dta hsm on this token"),
            task(
                "command: dta backup inspect FILE - the manifest's fingerprint matches the first page",
            ),
            task("the people who keep the backups confirm that there is no later one"),
        ],
    }
}

fn steps(in_backup: &Manifest) -> ScriptSection {
    let sequence = steps::sequence(in_backup);
    let mut entries = vec![task(
        "command: dta restore FOLDER --audit DIR - the lines below follow once the operator has agreed (if the log is \
         lost, pass --log-is-lost instead of --audit; step 5 then reports a new log)",
    )];
    entries.extend(numbered(sequence.into_iter().map(|step| (None, step.line))));
    ScriptSection {
        title: "Run the restore, and check each line of output",
        entries,
    }
}

fn after(in_backup: &Manifest) -> ScriptSection {
    let m = in_backup.unlock.threshold().m();
    ScriptSection {
        title: "Afterwards",
        entries: vec![
            task(
                "if the audit log is lost, the operator has waited two minutes, because the record of used nonces was lost with the log",
            ),
            task(format!(
                "{} entered their share, alone at the keyboard, when prompted",
                pluralise_with(m, "holder has", "holders have each")
            )),
            task("command: dta status - it says: unlocked"),
            task("every change that the screen reported as lost is made again, revocations first"),
            task("if the log is lost, the auditors are told"),
            task("command: dta doctor - the backup and its off-site copy are ok"),
        ],
    }
}

fn exceptions() -> ScriptSection {
    common_sections::exceptions([
        (
            "The log records changes that are not in the backup",
            "The command refuses and lists each change. Find a later backup. If there is none, the people who decide \
             to go ahead write their names beside this line. Then start section 4 again with --accept-older. \
             Revocations made since the backup are undone until you repeat them."
                .to_owned(),
        ),
        (
            "The token records a later manifest",
            "The backup predates a reshare and can no longer be decrypted. Find a later one.".to_owned(),
        ),
        (
            "The log does not verify, or does not belong to the backup",
            "Stop. Keep the log as it is: somebody may have tampered with it. Ask the auditors before you start a new log.".to_owned(),
        ),
        common_sections::remote_holder_sheet(
            "After the restore, run dta session open and dta session request, and enter each answer with dta session \
             submit",
        ),
        (
            "The command fails, the power fails, or the process is killed",
            "Run the same command again. It resumes where it stopped."
                .to_owned(),
        ),
    ])
}
