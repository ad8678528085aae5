//! The records of an initial ceremony or a recovery: who attended, the signed transcript, and the three public files.

use std::io;
use std::path::{Path, PathBuf};

use base::error::Context;
use base::files::{self, FileError, Privacy};
use base::{Error, Hex, Result};
use operator_protocol::holder::HolderName;
use operator_protocol::plan::Plan;
use operator_protocol::transcript::{
    Account, Attendance, CeremonyKind, RecoveryRecord, SignedTranscript, Transcript, TranscriptSet,
    TranscriptToken,
};
use quorum::{SetKind, ShareIndex};

use super::draft::Founded;
use super::prepare::Token;
use super::run::{Ceremony, Purpose};
use super::steps;
use crate::terminal::Seat;

/// The signed genesis manifest, in the output directory.
pub const MANIFEST_FILE: &str = "manifest.json";
/// The node's public key in C2SP format, in the output directory.
pub const VERIFIER_KEY_FILE: &str = "authority.vkey";
/// The signed transcript, in the output directory.
pub const TRANSCRIPT_FILE: &str = "transcript.json";

pub(crate) const CANNOT_WRITE: &str = "cannot write one of the ceremony's files";

/// The error for a directory that the ceremony writes to.
pub(super) fn cannot(verb: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error {
    let path = path.to_owned();
    move |source| Error::from(FileError::Io { verb, path, source }).context(CANNOT_WRITE)
}

impl Ceremony<'_> {
    pub(crate) fn close_transcript(
        &mut self,
        founded: &Founded,
        token: &Token,
        (present, recovery): (&Present, Option<RecoveryRecord>),
    ) -> Result<SignedTranscript> {
        let plan = self.init.plan;
        let manifest = founded.chain.current();
        let transcript = Transcript {
            v: quorum::Version1,
            ceremony: match self.init.purpose {
                Purpose::Found => CeremonyKind::Init,
                Purpose::Rehearse => CeremonyKind::Rehearsal,
                Purpose::Recover => CeremonyKind::Recovery,
            },
            tool: self.init.tool.to_owned(),
            authority: plan.authority.clone(),
            authority_id: founded.chain.authority_id(),
            plan: plan.hash.0,
            approvals: self.init.approved.approvals().to_vec(),
            suites: plan.suites.iter().map(ToString::to_string).collect(),
            manifest_hash: manifest.hash(),
            set_id: manifest.unlock.set_id(),
            epoch: manifest.unlock.epoch(),
            m: plan.unlock.threshold.m(),
            n: plan.unlock.threshold.n(),
            token: TranscriptToken {
                label: token.info.label.clone(),
                serial: token.info.serial.clone(),
                manufacturer: token.info.manufacturer.clone(),
                model: token.info.model.clone(),
                firmware: token.info.firmware.clone(),
            },
            present: present.of(SetKind::Unlock),
            sets: further_sets(plan, founded, present),
            recovery,
            steps: self.steps.records().to_vec(),
            node: token.node.node.clone(),
        };

        let signature = Hex(self.sign(&token.node, &transcript.signed_bytes())?);
        let signed = SignedTranscript {
            transcript,
            signature,
        };
        self.done(steps::transcript(signed.hash()));
        Ok(signed)
    }

    pub(crate) fn publish(
        &mut self,
        founded: &Founded,
        transcript: &SignedTranscript,
        verifier: &str,
    ) -> Result<[PathBuf; 3]> {
        // A genesis manifest verifies alone. A later one needs the chain before it.
        let mut manifest = match founded.chain.manifests() {
            [genesis] => genesis.to_json(),
            _ => founded.chain.to_json(),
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
            files::create(path, bytes, Privacy::Public).context(CANNOT_WRITE)?;
            self.leftovers.file(path);
        }

        self.done(steps::files());
        Ok(paths)
    }
}

/// A share that was dealt.
#[derive(Clone, Debug)]
pub struct Dealt {
    pub set: SetKind,
    pub index: ShareIndex,
    pub holder: HolderName,
    /// The files of all its copies.
    pub files: Vec<PathBuf>,
}

/// Who attended, and where their shares are.
#[derive(Default)]
pub(crate) struct Present {
    attendance: Vec<(SetKind, Attendance)>,
    pub(crate) dealt: Vec<Dealt>,
}

impl Present {
    pub(super) fn came(&mut self, seat: Seat<'_>, paths: Vec<PathBuf>) {
        // The names of the copies differ only in their number.
        let share_file = paths
            .first()
            .and_then(|path| path.file_name())
            .map(|name| name.to_string_lossy().into_owned())
            .unwrap_or_default();

        let attendance = Attendance {
            index: seat.index,
            name: seat.holder.name.to_name(),
            sign_key: seat.holder.sign_key,
            share_file,
        };
        self.attendance.push((seat.set, attendance));

        self.dealt.push(Dealt {
            set: seat.set,
            index: seat.index,
            holder: seat.holder.name.clone(),
            files: paths,
        });
    }

    /// All copies of all shares.
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        let files = self.dealt.iter().flat_map(|dealt| &dealt.files);
        files.cloned().collect()
    }

    fn of(&self, set: SetKind) -> Vec<Attendance> {
        let mine = self.attendance.iter().filter(|(kind, _)| *kind == set);
        mine.map(|(_, attendance)| attendance.clone()).collect()
    }
}

/// The sets dealt besides the unlock set, in transcript form.
fn further_sets(plan: &Plan, founded: &Founded, present: &Present) -> Vec<TranscriptSet> {
    let manifest = founded.chain.current();
    let further = plan
        .further()
        .filter_map(|(kind, _)| Some((kind, manifest.set(kind)?)));
    further
        .map(|(kind, set)| {
            let signed = founded.confirmations.iter();
            let mine = signed.filter(|(of, _)| *of == kind);
            TranscriptSet {
                set: kind,
                set_id: set.set_id(),
                epoch: set.epoch(),
                m: set.threshold().m(),
                n: set.threshold().n(),
                present: present.of(kind),
                confirmations: mine.map(|(_, signed)| signed.clone()).collect(),
            }
        })
        .collect()
}
