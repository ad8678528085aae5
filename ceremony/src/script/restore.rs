//! The script of a restore: its lines come from [`RestoreStep`], which the command shows.

use quorum::Manifest;

use super::page::{Section, to_do};
use super::parts::{self, numbered, whoever_comes};
use crate::restore::RestoreStep;

pub(super) fn sections(in_backup: &Manifest) -> Vec<Section> {
    vec![
        roles(in_backup),
        materials(in_backup),
        before(),
        steps(in_backup),
        after(in_backup),
        exceptions(),
    ]
}

fn roles(in_backup: &Manifest) -> Section {
    let threshold = in_backup.unlock.threshold();
    let told = format!(
        "The HSM and the holders are there, the disk is lost. Nobody's share is needed to restore; any {} of the {} holders \
         unlock afterwards, with share and key.",
        threshold.m(),
        threshold.n()
    );
    parts::roles(told, whoever_comes("holder", &in_backup.unlock))
}

fn materials(in_backup: &Manifest) -> Section {
    let tokens: Vec<String> = in_backup
        .hsm_keys
        .iter()
        .map(|key| format!("token {}, serial {}", key.token_label, key.hsm))
        .collect();
    let own = vec![
        to_do(
            "the machine of the authority with a new disk, with dta, hsm.toml and authority.toml",
        ),
        to_do(format!(
            "the HSM that it works with: {}",
            tokens.join(", or ")
        )),
        to_do(
            "the latest backup; its SHA-256 is the one of the log's entry backup-made, if the log is there",
        ),
        to_do("the audit log, if it survives: the directory with journal and checkpoint"),
        to_do("the anchor_dir, which is on another disk"),
        to_do("each holder: share file, key file, your passphrase"),
    ];
    parts::materials(own, None)
}

fn before() -> Section {
    Section {
        title: "Before the restore",
        entries: vec![
            to_do("the authority is stopped, and so is every dta hsm on this token"),
            to_do(
                "command: dta backup inspect FILE --json - its manifest_hash is the manifest of the first page",
            ),
            to_do("there is no later backup: whoever keeps them has been asked"),
        ],
    }
}

fn steps(in_backup: &Manifest) -> Section {
    let sequence = RestoreStep::sequence(in_backup);
    let mut entries = vec![to_do(
        "command: dta ceremony restore --backup FILE --state-dir DIR --hsm-config hsm.toml --audit DIR --anchor-dir DIR (without the log: --log-is-lost in place of --audit, and step 5 says that a new one is begun)",
    )];
    entries.extend(numbered(sequence.iter().map(|step| (None, step.line()))));
    Section {
        title: "The restore: each line as the screen shows it",
        entries,
    }
}

fn after(in_backup: &Manifest) -> Section {
    let m = in_backup.unlock.threshold().m();
    Section {
        title: "Afterwards",
        entries: vec![
            to_do(
                "where the log is lost, two minutes have passed: spent nonces are forgotten with it",
            ),
            to_do("the authority is started"),
            to_do(format!(
                "{m} holders have run, each alone: dta unlock --share FILE --holder-key FILE"
            )),
            to_do("command: dta status - it says: unlocked"),
            to_do("every change that the screen called lost is made again, revocations first"),
            to_do("where the log is lost, the auditors are told"),
            to_do("command: dta backup --out FILE"),
        ],
    }
}

fn exceptions() -> Section {
    parts::exceptions([
        (
            "The log knows changes that the backup does not",
            "Refused, and each is named. Find a later backup. If there is none, whoever decides writes the names beside this \
             line: begin section 4 again with --accept-older. Who was revoked meanwhile is not revoked any more until it is done again."
                .to_owned(),
        ),
        (
            "The token knows a later manifest",
            "The backup is from before a reshare, and opens nothing any more. Find a later one.".to_owned(),
        ),
        (
            "The log does not verify, or is not the one of the backup",
            "Stop. Keep it as it is: somebody may have changed it. Ask the auditors before a new log is begun.".to_owned(),
        ),
        (
            "The command ends with an error, the power fails, or the process is killed",
            "If state.db does not exist, nothing is restored: remove the directory and begin section 4 again. If it exists it is \
             whole: go on with section 5."
                .to_owned(),
        ),
    ])
}
