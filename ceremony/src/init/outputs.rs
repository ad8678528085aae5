//! The records of an initial ceremony or a recovery: who attended, the signed transcript, and the three public files.

use std::io;
use std::path::{Path, PathBuf};

use base::error::ErrorContext;
use base::files::{self, FileError, FileVisibility};
use base::{Error, Hex, Result};
use operator_protocol::holder::HolderName;
use operator_protocol::plan::CeremonyPlan;
use operator_protocol::transcript::{
    AttendingHolder, CeremonyKind, RecoveryRecord, SignableTranscript, SignedTranscript,
    Transcript, TranscriptHsmToken, TranscriptSet,
};
use quorum::{SetKind, ShareIndex};

use super::manifest_draft::InitialisedDta;
use super::prepare::NewTokenKeys;
use super::run::{InitCeremony, InitPurpose};
use super::steps;
use crate::terminal::HolderSlot;

/// The signed genesis manifest, in the output directory.
pub const MANIFEST_FILE: &str = "manifest.json";
/// The node's public key in C2SP format, in the output directory.
pub const VERIFIER_KEY_FILE: &str = "authority.vkey";
/// The signed transcript, in the output directory.
pub const TRANSCRIPT_FILE: &str = "transcript.json";

pub(crate) const CANNOT_WRITE: &str = "cannot write one of the ceremony's files";

/// The error for a directory that the ceremony writes to.
pub(super) fn directory_error(verb: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    let path = path.to_owned();
    move |source| Error::from(FileError::Io { verb, path, source }).context(CANNOT_WRITE)
}

impl InitCeremony<'_> {
    pub(crate) fn close_transcript(
        &mut self,
        initialised: &InitialisedDta,
        token: &NewTokenKeys,
        (present, recovery): (&AttendanceList, Option<RecoveryRecord>),
    ) -> Result<SignedTranscript> {
        let plan = self.init.plan;
        let manifest = initialised.chain.current();
        let transcript = Transcript {
            v: quorum::FormatVersion1,
            ceremony: match self.init.purpose {
                InitPurpose::Initialise => CeremonyKind::Init,
                InitPurpose::Rehearse => CeremonyKind::Rehearsal,
                InitPurpose::Recover => CeremonyKind::Recovery,
            },
            tool: self.init.tool.to_owned(),
            authority: plan.authority.clone(),
            authority_id: initialised.chain.authority_id(),
            plan: plan.hash.0,
            approvals: self.init.approved.approvals().to_vec(),
            suites: plan.suites.iter().map(ToString::to_string).collect(),
            manifest_hash: manifest.hash(),
            set_id: manifest.unlock.set_id(),
            epoch: manifest.unlock.epoch(),
            m: plan.unlock.threshold.m(),
            n: plan.unlock.threshold.n(),
            token: TranscriptHsmToken {
                label: token.info.label.clone(),
                serial: token.info.serial.clone(),
                manufacturer: token.info.manufacturer.clone(),
                model: token.info.model.clone(),
                firmware: token.info.firmware.clone(),
            },
            present: present.for_set(SetKind::Unlock),
            sets: further_sets(plan, initialised, present),
            recovery,
            steps: self.steps.records().to_vec(),
            node: token.node.node.clone(),
        };

        let signature = Hex(self.sign(&token.node, &transcript.signed_bytes())?);
        let signed = SignedTranscript {
            transcript,
            signature,
        };
        self.record_step(steps::transcript(signed.hash()));
        Ok(signed)
    }

    pub(crate) fn publish(
        &mut self,
        initialised: &InitialisedDta,
        transcript: &SignedTranscript,
        verifier: &str,
    ) -> Result<[PathBuf; 3]> {
        // A genesis manifest verifies alone. A later one needs the chain before it.
        let mut manifest = match initialised.chain.manifests() {
            [genesis] => genesis.to_json(),
            _ => initialised.chain.to_json(),
        };
        manifest.push(b'\n');
        let transcript = transcript.to_bytes();
        let contents: [(&str, &[u8]); 3] = [
            (MANIFEST_FILE, &manifest),
            (VERIFIER_KEY_FILE, verifier.as_bytes()),
            (TRANSCRIPT_FILE, &transcript),
        ];

        let paths = contents.map(|(name, _)| self.init.out_dir.join(name));
        for (path, (_, bytes)) in paths.iter().zip(contents) {
            files::create(path, bytes, FileVisibility::Public).context(CANNOT_WRITE)?;
            self.cleanup.add_file(path);
        }

        self.record_step(steps::files());
        Ok(paths)
    }
}

/// A share that was dealt.
#[derive(Clone, Debug)]
pub struct DealtShareFiles {
    pub set: SetKind,
    pub index: ShareIndex,
    pub holder: HolderName,
    /// The files of all its copies.
    pub files: Vec<PathBuf>,
}

/// Who attended, and where their shares are.
#[derive(Default)]
pub(crate) struct AttendanceList {
    attendance: Vec<(SetKind, AttendingHolder)>,
    pub(crate) dealt: Vec<DealtShareFiles>,
}

impl AttendanceList {
    pub(super) fn record(&mut self, slot: HolderSlot<'_>, paths: Vec<PathBuf>) {
        // The names of the copies differ only in their number.
        let share_file = paths
            .first()
            .and_then(|path| path.file_name())
            .map(|name| name.to_string_lossy().into_owned())
            .unwrap_or_default();

        let attendance = AttendingHolder {
            index: slot.index,
            name: slot.holder.name.to_name(),
            sign_key: slot.holder.sign_key,
            share_file,
        };
        self.attendance.push((slot.set, attendance));

        self.dealt.push(DealtShareFiles {
            set: slot.set,
            index: slot.index,
            holder: slot.holder.name.clone(),
            files: paths,
        });
    }

    /// All copies of all shares.
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        let files = self.dealt.iter().flat_map(|dealt| &dealt.files);
        files.cloned().collect()
    }

    fn for_set(&self, set: SetKind) -> Vec<AttendingHolder> {
        let mine = self.attendance.iter().filter(|(kind, _)| *kind == set);
        mine.map(|(_, attendance)| attendance.clone()).collect()
    }
}

/// The sets dealt besides the unlock set, in transcript form.
fn further_sets(
    plan: &CeremonyPlan,
    initialised: &InitialisedDta,
    present: &AttendanceList,
) -> Vec<TranscriptSet> {
    let manifest = initialised.chain.current();
    let further = plan
        .additional_sets()
        .filter_map(|(kind, _)| Some((kind, manifest.set(kind)?)));
    further
        .map(|(kind, set)| {
            let signed = initialised.confirmations.iter();
            let mine = signed.filter(|(of, _)| *of == kind);
            TranscriptSet {
                set: kind,
                set_id: set.set_id(),
                epoch: set.epoch(),
                m: set.threshold().m(),
                n: set.threshold().n(),
                present: present.for_set(kind),
                confirmations: mine.map(|(_, signed)| signed.clone()).collect(),
            }
        })
        .collect()
}
