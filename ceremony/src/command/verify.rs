//! `dta ceremony verify`: transcript, manifests and plan, of one ceremony or of all that a D-TA keeps.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use audit::VerifierKey;
use base::error::{ErrorContext, refused, usage};
use base::{Error, ExitKind, Hex, Result, files};
use cli_support::fingerprint;
use cli_support::instance_files::entries;
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use cli_support::output::{is_json, print_json};
use cli_support::step_log;
use cli_support::terminal_io::print_wrapped;
use operator_protocol::change::hsms::SignedHsmTranscript;
use operator_protocol::change::reshare::SignedReshareTranscript;
use operator_protocol::plan::{AnyPlan, HsmChangePlan, PlanHash, parse_any_plan};
use operator_protocol::records::{CeremonyRecords, MANIFESTS_FILE};
use operator_protocol::transcript::{
    CLOCK_NOTE, CeremonyKind, ParseTranscriptError, SignableTranscript, SignedTranscript,
};
use quorum::{AuthorityId, ManifestChain, ManifestHash, SignedManifest};
use serde_json::{Value, json};

use crate::change::hsms::HsmChangeDocuments;
use crate::change::reshare::ReshareDocuments;
use crate::cli::documents::{MAX_DOCUMENT_LEN, invalid_document, read, read_manifests, read_text};
use crate::cli::plan_file::PlanFile;
use crate::cli::records;
use crate::init::InitDocuments;
use crate::recover::RecoveryDocuments;
use crate::verify::{ProvenFacts, TranscriptMismatch};

/// Check that each ceremony's transcript, manifests and plan belong together, and print what that proves.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta ceremony verify\n  dta ceremony verify --transcript east-log/records\n  \
        dta ceremony verify --transcript transcript-2.json --manifest manifest.json \
        --manifest manifest-2.json --plan reshare.toml\n\n\
        If the files do not match, or a ceremony's records are missing, it says so and exits with 4."
)]
pub struct VerifyTranscriptArgs {
    /// One ceremony's transcript, or a directory `records` from `dta audit archive`. Both are checked offline [default: all
    /// records of the D-TA on this machine].
    #[arg(long, value_name = "FILE|DIR", conflicts_with_all = ["InstanceArgs", "root", "socket"])]
    transcript: Option<PathBuf>,
    /// The ceremony's manifest.json. For a reshare or a change of HSMs, pass every manifest from the genesis on, in
    /// order. A recovery's manifest.json contains them all.
    #[arg(long = "manifest", value_name = "FILE", requires_all = ["transcript", "plan"])]
    manifests: Vec<PathBuf>,
    /// The plan that was carried out.
    #[arg(long, value_name = "FILE", requires = "manifests")]
    plan: Option<PathBuf>,
    /// authority.vkey of the ceremony.
    #[arg(long, value_name = "FILE", requires = "manifests")]
    vkey: Option<PathBuf>,
    /// Print only the results of the checks, without the fingerprints.
    #[arg(long)]
    no_fingerprints: bool,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

pub(crate) fn run_verify(args: VerifyTranscriptArgs) -> Result {
    let all = match (&args.transcript, &args.plan) {
        (Some(transcript), Some(plan)) => {
            let verified = verify_files(transcript, plan, &args.manifests, args.vkey.as_deref())?;
            if is_json() {
                return print_json(&verified.to_json());
            }
            verified.print(args.no_fingerprints);
            return Ok(());
        }
        (Some(directory), None) => read_copy(directory)?,
        (None, _) => {
            let chain = manifest_chain(&args.socket)?;
            vec![(records::fetch(&args.socket, &chain, &[])?, chain)]
        }
    };

    let mut ceremonies = Vec::new();
    let mut missing = BTreeSet::new();
    for (records, chain) in &all {
        missing.extend(records.missing());
        for (number, record) in (1..).zip(&records.ceremonies) {
            let (Some(plan), Some(transcript)) = (&record.plan, &record.transcript) else {
                continue;
            };
            let verified = verify_record(plan, transcript, &chain.manifests()[..number])
                .context(format!("the records of manifest {number} do not verify"))?;

            if !is_json() {
                println!("\nThe ceremony of manifest {number}:");
                verified.print(args.no_fingerprints);
            }
            ceremonies.push(verified.to_json());
        }
    }

    if !missing.is_empty() {
        let numbers = Vec::from_iter(missing.iter().map(ToString::to_string)).join(", ");
        return Err(refused(format!("the plan or the transcript of manifest {numbers} is missing")).remedy_is(
            "run `dta ceremony verify` on the D-TA's machine, in the directory where that ceremony was held, and the \
             D-TA keeps them. Then run `dta backup`",
        ));
    }
    if is_json() {
        return print_json(&json!({ "ceremonies": ceremonies }));
    }
    Ok(())
}

/// Verifies the records that an initial key ceremony or a recovery has written to `out`, and prints what they prove.
pub fn verify_records(out: &Path, plan: &Path, show_fingerprints: bool) -> Result {
    let manifests = [out.join("manifest.json")];
    let vkey = out.join("authority.vkey");
    verify_files(&out.join("transcript.json"), plan, &manifests, Some(&vkey))?
        .print(!show_fingerprints);
    Ok(())
}

fn verify_files(
    path: &Path,
    plan: &Path,
    manifests: &[PathBuf],
    vkey: Option<&Path>,
) -> Result<VerifiedTranscript> {
    let plan = PlanFile::read(plan)?;
    let transcript = read_text(path)?;
    let plan = plan.matching_transcript(&transcript).any_plan(is_json())?;
    let manifests = manifests.iter().map(|path| read(path, read_manifests));
    let manifests = manifests.collect::<Result<Vec<_>>>()?.concat();

    let read_key = |path| {
        let text = base::text::tidy_and_trim(&files::read_text(path, MAX_DOCUMENT_LEN)?);
        VerifierKey::from_file(&text).map_err(|error| invalid_document(path, &error))
    };
    let verifier = vkey.map(read_key).transpose()?;

    let documents = SuppliedDocuments {
        plan: &plan,
        manifests: &manifests,
        verifier: verifier.as_ref(),
    };
    documents.verify(transcript.as_bytes(), path)
}

/// Verifies the records of the ceremony that made the last of `manifests`.
fn verify_record(
    plan: &str,
    transcript: &str,
    manifests: &[SignedManifest],
) -> Result<VerifiedTranscript> {
    let documents = SuppliedDocuments {
        plan: &parse_any_plan(plan).map_err(|mistakes| refused(mistakes.to_string()))?,
        manifests,
        verifier: None,
    };
    let verified = documents.verify(transcript.as_bytes(), Path::new("its transcript"))?;

    // The records of an earlier ceremony verify against these manifests too.
    if manifests.last().map(|last| last.manifest.hash()) != Some(verified.manifest) {
        return Err(refused("they are those of another ceremony"));
    }
    Ok(verified)
}

/// The records in a copy of the directory `records`, for each chain of manifests there that no other one continues.
/// There are several if a restore has undone a change.
fn read_copy(directory: &Path) -> Result<Vec<(CeremonyRecords, ManifestChain)>> {
    let mut chains = Vec::new();
    for ceremony in entries(directory)? {
        let file = ceremony.join(MANIFESTS_FILE);
        if entries(&ceremony)?.contains(&file) {
            let parse = |json: &[u8]| ManifestChain::from_json(json).map_err(|e| e.to_string());
            chains.push(read(&file, parse)?);
        }
    }
    if chains.is_empty() {
        let shown = directory.display();
        return Err(usage(format!("{shown} is not a directory with a D-TA's records"))
            .remedy_is("name the `records` that `dta audit archive --log FOLDER --out DIR` unpacks from a backup, or pass a transcript with --manifest and --plan"));
    }

    let continued = Vec::from_iter(chains.iter().filter_map(|it| it.current().predecessor));
    chains.retain(|chain| !continued.contains(&chain.current().hash()));

    let mut all = Vec::new();
    for chain in chains {
        all.push((CeremonyRecords::read(directory, &chain)?, chain));
    }
    Ok(all)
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
    plan: PlanHash,
    /// The manifest that this ceremony made. Later ones may have been passed too.
    manifest: ManifestHash,
}

impl VerifiedTranscript {
    /// A holder's tool shows this hash too. The hash of the genesis manifest is the authority id.
    fn later_manifest(&self) -> Option<ManifestHash> {
        (self.manifest.as_bytes() != self.id.as_bytes()).then_some(self.manifest)
    }

    fn to_json(&self) -> Value {
        json!({
            "authority_id": self.id,
            "authority_words": fingerprint::from_hash(self.id.as_bytes()),
            "transcript_hash": self.hash.to_string(),
            "manifest_hash": self.later_manifest(),
            "plan": self.plan.to_string(),
            "proven": self.proven.0,
        })
    }

    fn print(&self, no_fingerprints: bool) {
        for line in &self.proven.0 {
            step_log::print_step("ok  ", line);
        }
        // The step log must not hide a warning.
        if step_log::is_active() && self.proven.0.iter().any(|line| line == CLOCK_NOTE) {
            print_wrapped("", CLOCK_NOTE);
        }
        if no_fingerprints {
            return;
        }

        fingerprint::print_hash("authority id", self.id.as_bytes());
        if let Some(manifest) = self.later_manifest() {
            fingerprint::print_hash("manifest    ", manifest.as_bytes());
        }
        fingerprint::print_hash("transcript  ", self.hash.as_bytes());
        fingerprint::print_hash("plan        ", self.plan.as_bytes());
    }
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

    /// `path` names the transcript in errors.
    fn verify(&self, json: &[u8], path: &Path) -> Result<VerifiedTranscript> {
        let invalid = |error: ParseTranscriptError| invalid_document(path, &error);
        let kind = CeremonyKind::from_transcript(json).map_err(invalid)?;
        let verifier = self.verifier;
        let plan = match self.plan {
            AnyPlan::Ceremony(plan) => plan,
            AnyPlan::Hsm(plan) => {
                let transcript = SignedHsmTranscript::parse(json).map_err(invalid)?;
                return self.verify_hsm_change(plan, &transcript);
            }
        };

        if kind == CeremonyKind::Reshare {
            let transcript = &SignedReshareTranscript::parse(json).map_err(invalid)?;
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
                plan: plan.hash,
                manifest: transcript.transcript.manifest_hash(),
            });
        }

        let transcript = &SignedTranscript::parse(json).map_err(invalid)?;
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
            plan: plan.hash,
            manifest: transcript.transcript.manifest_hash(),
        })
    }

    fn verify_hsm_change(
        &self,
        plan: &HsmChangePlan,
        transcript: &SignedHsmTranscript,
    ) -> Result<VerifiedTranscript> {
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
            plan: plan.hash,
            manifest: transcript.transcript.manifest_hash(),
        })
    }
}
