//! `dta ceremony verify`: transcript, manifests and plan, offline.

use std::path::{Path, PathBuf};

use audit::VerifierKey;
use base::{Error, ExitKind, Hex, Result, files};
use cli_support::fingerprint;
use cli_support::output::{is_json, print_json};
use cli_support::step_log;
use cli_support::terminal_io::print_wrapped;
use operator_protocol::change::hsms::SignedHsmTranscript;
use operator_protocol::change::reshare::SignedReshareTranscript;
use operator_protocol::plan::{AnyPlan, Approvable, HsmChangePlan};
use operator_protocol::transcript::{
    CLOCK_NOTE, CeremonyKind, SignableTranscript, SignedTranscript,
};
use quorum::{AuthorityId, ManifestChain, ManifestHash, SignedManifest};
use serde_json::json;

use crate::change::hsms::HsmChangeDocuments;
use crate::change::reshare::ReshareDocuments;
use crate::cli::documents::{MAX_DOCUMENT_LEN, invalid_document, read, read_manifests};
use crate::cli::plan_file::PlanFile;
use crate::init::InitDocuments;
use crate::recover::RecoveryDocuments;
use crate::verify::{ProvenFacts, TranscriptMismatch};

/// Check offline that a transcript, its manifests and a plan belong together, and print what that proves.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta ceremony verify --transcript transcript.json --manifest manifest.json --plan plan.toml \
        --vkey authority.vkey\n  dta ceremony verify --transcript transcript-2.json --manifest manifest.json \
        --manifest manifest-2.json --plan reshare.toml\n\n\
        If the files do not match, it reports the first mismatch and exits with 4."
)]
pub struct VerifyTranscriptArgs {
    /// transcript.json of the ceremony, or transcript-NUMBER.json of a reshare or of a change of HSMs.
    #[arg(long, value_name = "FILE")]
    transcript: PathBuf,
    /// The ceremony's manifest.json. For a reshare or a change of HSMs, pass every manifest from the genesis on, in
    /// order. A recovery's manifest.json contains them all.
    #[arg(long = "manifest", value_name = "FILE", required = true)]
    manifests: Vec<PathBuf>,
    /// The plan that was carried out.
    #[arg(long, value_name = "FILE")]
    plan: PathBuf,
    /// authority.vkey of the ceremony.
    #[arg(long, value_name = "FILE")]
    vkey: Option<PathBuf>,
    /// Print only the results of the checks, without the fingerprints.
    #[arg(long)]
    no_fingerprints: bool,
}

pub(crate) fn run_verify(args: VerifyTranscriptArgs) -> Result {
    let plan = PlanFile::read(&args.plan)?
        .matching_transcript(&files::read_json(&args.transcript, MAX_DOCUMENT_LEN)?)
        .any_plan(is_json())?;
    let manifests = args.manifests.iter().map(|path| read(path, read_manifests));
    let manifests = manifests.collect::<Result<Vec<_>>>()?.concat();

    let read_key = |path| {
        let text = base::text::tidy_and_trim(&files::read_text(path, MAX_DOCUMENT_LEN)?);
        VerifierKey::from_file(&text).map_err(|error| invalid_document(path, &error))
    };
    let verifier = args.vkey.as_deref().map(read_key).transpose()?;

    let documents = SuppliedDocuments {
        plan: &plan,
        manifests: &manifests,
        verifier: verifier.as_ref(),
    };
    let kind = read(&args.transcript, |bytes| {
        CeremonyKind::from_transcript(bytes).map_err(|e| e.to_string())
    })?;
    let verified = documents.verify(kind, &args.transcript)?;
    let VerifiedTranscript {
        proven,
        id,
        hash,
        manifest,
    } = verified;

    // A holder's tool shows this hash too. The hash of the genesis manifest is the authority id.
    let manifest = match kind {
        CeremonyKind::Init | CeremonyKind::Rehearsal => None,
        _ => Some(manifest),
    };

    if is_json() {
        return print_json(&json!({
            "authority_id": id,
            "authority_words": fingerprint::from_hash(id.as_bytes()),
            "transcript_hash": hash.to_string(),
            "manifest_hash": manifest,
            "plan": plan.hash().to_string(),
            "proven": proven.0,
        }));
    }

    for line in &proven.0 {
        step_log::print_step("ok  ", line);
    }
    // The step log must not hide a warning.
    if step_log::is_active() && proven.0.iter().any(|line| line == CLOCK_NOTE) {
        print_wrapped("", CLOCK_NOTE);
    }
    if args.no_fingerprints {
        return Ok(());
    }

    fingerprint::print_hash("authority id", id.as_bytes());
    if let Some(manifest) = manifest {
        fingerprint::print_hash("manifest    ", manifest.as_bytes());
    }
    fingerprint::print_hash("transcript  ", hash.as_bytes());
    fingerprint::print_hash("plan        ", plan.hash().as_bytes());
    Ok(())
}

/// What the transcript is compared with.
struct SuppliedDocuments<'a> {
    plan: &'a AnyPlan,
    manifests: &'a [SignedManifest],
    verifier: Option<&'a VerifierKey>,
}

struct VerifiedTranscript {
    proven: ProvenFacts,
    id: AuthorityId,
    hash: Hex<32>,
    /// The manifest that this ceremony made. Later ones may have been passed too.
    manifest: ManifestHash,
}

impl SuppliedDocuments<'_> {
    /// All supplied manifests, which must start with the genesis.
    fn chain(&self) -> Result<ManifestChain> {
        if self.manifests[0].manifest.predecessor.is_some() {
            let message = "the first --manifest is not the D-TA's first (genesis) manifest: earlier manifests are missing";
            let remedy = "pass every manifest in order: manifest.json, manifest-2.json and so on";
            return Err(Error::new(ExitKind::Usage, message).remedy_is(remedy));
        }
        Ok(ManifestChain::verify(self.manifests.to_vec()).map_err(TranscriptMismatch::from)?)
    }

    fn verify(&self, kind: CeremonyKind, path: &Path) -> Result<VerifiedTranscript> {
        let describe = |e: &dyn std::fmt::Display| e.to_string();
        let verifier = self.verifier;
        let plan = match self.plan {
            AnyPlan::Ceremony(plan) => plan,
            AnyPlan::Hsm(plan) => return self.verify_hsm_change(plan, path),
        };

        if kind == CeremonyKind::Reshare {
            let parse =
                |bytes: &[u8]| SignedReshareTranscript::parse(bytes).map_err(|e| describe(&e));
            let transcript = &read(path, parse)?;
            let chain = &self.chain()?;
            let documents = ReshareDocuments {
                transcript,
                chain,
                plan,
                verifier,
            };
            return Ok(VerifiedTranscript {
                proven: crate::change::reshare::verify_reshare(documents)?,
                id: chain.authority_id(),
                hash: transcript.hash(),
                manifest: transcript.transcript.manifest_hash(),
            });
        }

        let parse = |bytes: &[u8]| SignedTranscript::parse(bytes).map_err(|e| describe(&e));
        let transcript = &read(path, parse)?;
        let proven = match kind {
            CeremonyKind::Recovery => crate::recover::verify_recovery(RecoveryDocuments {
                transcript,
                chain: &self.chain()?,
                plan,
                verifier,
            })?,
            _ => crate::init::verify(InitDocuments {
                transcript,
                manifest: &self.manifests[0],
                plan,
                verifier,
            })?,
        };

        // The verified documents name this same D-TA.
        Ok(VerifiedTranscript {
            proven,
            id: transcript.transcript.authority_id,
            hash: transcript.hash(),
            manifest: transcript.transcript.manifest_hash(),
        })
    }

    fn verify_hsm_change(&self, plan: &HsmChangePlan, path: &Path) -> Result<VerifiedTranscript> {
        let parse = |bytes: &[u8]| SignedHsmTranscript::parse(bytes).map_err(|e| e.to_string());
        let transcript = &read(path, parse)?;
        let chain = &self.chain()?;
        let documents = HsmChangeDocuments {
            transcript,
            chain,
            plan,
            verifier: self.verifier,
        };

        Ok(VerifiedTranscript {
            proven: crate::change::hsms::verify_hsm_change(documents)?,
            id: chain.authority_id(),
            hash: transcript.hash(),
            manifest: transcript.transcript.manifest_hash(),
        })
    }
}
