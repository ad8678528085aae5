//! `dta audit prove` and `check-proof`: proof files, which can be checked without having or trusting the log.

use std::path::{Path, PathBuf};

use audit::Checkpoint;
use auditor::{BuildProofError, ConsistencyProof, InclusionProof, InvalidProofError};
use base::files::{self, FileVisibility};
use base::plural::pluralise;
use base::{Error, ExitKind, Result};
use cli_support::output::{is_json, print_json};
use serde_json::json;

use super::log_location::LogLocationArgs;
use super::{entry_counts, input_files, seen_checkpoints};

/// The statement to prove.
#[derive(Debug, clap::Args)]
#[group(id = "what", required = true, multiple = false)]
pub(crate) struct ProofSubjectArgs {
    /// Prove that the entry with this index is in the log.
    #[arg(long, value_name = "INDEX")]
    entry: Option<u64>,
    /// Prove that the log extends this older checkpoint, or the checkpoint in your NAME.holder.seen.
    #[arg(long, value_name = "FILE")]
    since: Option<PathBuf>,
}

/// Arguments of `dta audit prove`.
#[derive(Debug, clap::Args)]
pub(crate) struct ProveArgs {
    #[command(flatten)]
    log: LogLocationArgs,
    #[command(flatten)]
    what: ProofSubjectArgs,
    /// Prove against this checkpoint instead of the log's latest.
    #[arg(long, value_name = "FILE")]
    checkpoint: Option<PathBuf>,
    /// The directory of the archived shard that holds the entry, or a whole archive.
    #[arg(long, value_name = "DIR", requires = "entry", conflicts_with = "since")]
    shard: Option<PathBuf>,
    /// The file to write; it must not exist.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

/// Arguments of `dta audit check-proof`.
#[derive(Debug, clap::Args)]
pub(crate) struct CheckProofArgs {
    /// The file that `dta audit prove` wrote.
    #[arg(long, value_name = "FILE")]
    proof: PathBuf,
    /// The authority's verifier key, `authority.vkey`.
    #[arg(long, value_name = "FILE")]
    vkey: PathBuf,
    /// For a proof that the log has only grown: your saved copy of the older checkpoint.
    #[arg(long, value_name = "FILE")]
    since: Option<PathBuf>,
    /// A checkpoint from another source, which the proof must match.
    #[arg(long, value_name = "FILE")]
    checkpoint: Option<PathBuf>,
}

pub(super) fn prove(args: ProveArgs) -> Result {
    let (log, key) = args.log.open(args.shard.as_slice())?;
    let checkpoint = match args.checkpoint {
        Some(stored) => input_files::read_stored_checkpoint(&stored, &key)?,
        None => input_files::verify_checkpoint(&log.join("checkpoint"), &key)?,
    };

    let size = checkpoint.head().size;
    let (text, summary) = match (args.what.entry, args.what.since) {
        (Some(index), _) => {
            let proof = match &args.shard {
                Some(shard) => InclusionProof::build_from_shard(&log, &checkpoint, index, shard),
                None => InclusionProof::build(&log, &checkpoint, index),
            };
            let proof = proof.map_err(prove_error)?;
            (proof.to_string(), format!("entry {index} is one of {size}"))
        }
        (None, Some(old)) => {
            let old = seen_checkpoints::read_one(&old, &key)?;
            let proof = ConsistencyProof::make(&log, &old, &checkpoint).map_err(prove_error)?;
            let summary = format!(
                "the first {} of {size} entries are unchanged",
                old.head().size
            );
            (proof.to_string(), summary)
        }
        (None, None) => unreachable!("clap asks for one of the two"),
    };

    files::create(&args.out, text.as_bytes(), FileVisibility::Public)?;
    let out = args.out.display();
    match is_json() {
        true => print_json(&json!({ "proof": out.to_string(), "size": size })),
        false => {
            println!("proved: {summary}");
            println!("wrote:  {out}");
            Ok(())
        }
    }
}

pub(super) fn check_proof(args: CheckProofArgs) -> Result {
    let key = input_files::read_verifier_key(&args.vkey)?;
    let text = input_files::PROOF.read(&args.proof)?;

    let refused = |error: InvalidProofError| {
        let remedy = error.remedy();
        let proof = args.proof.display();
        let (exit, what) = match error {
            InvalidProofError::OfGrowth | InvalidProofError::OfEntry => {
                (ExitKind::Usage, format!("{proof}: {error}"))
            }
            _ => (ExitKind::Refused, format!("{proof} is refused: {error}")),
        };
        Error::new(exit, what).with_remedy(remedy)
    };

    let (checkpoint, summary, fields) = match args.since {
        Some(old) => {
            let old = seen_checkpoints::read_one(&old, &key)?.head();
            let proof = ConsistencyProof::parse(&text).map_err(refused)?;
            let checkpoint = proof.check(old, &key).map_err(refused)?;
            let summary = format!(
                "the log of {} begins with the {} that you knew",
                pluralise(checkpoint.head().size, "entry"),
                old.size
            );
            (checkpoint, summary, json!({ "old": old.size }))
        }
        None => {
            let proof = InclusionProof::parse(&text).map_err(refused)?;
            let checkpoint = proof.check(&key).map_err(refused)?;
            let entry = String::from_utf8_lossy(proof.entry()).into_owned();
            let summary = format!(
                "entry {} of {}\n{entry}",
                proof.index(),
                checkpoint.head().size
            );
            (
                checkpoint,
                summary,
                json!({ "index": proof.index(), "entry": entry }),
            )
        }
    };

    if let Some(expected) = args.checkpoint {
        ensure_same_head(
            &checkpoint,
            &input_files::read_stored_checkpoint(&expected, &key)?,
            &expected,
        )?;
    }

    if is_json() {
        let mut fields = fields;
        fields["proved"] = true.into();
        fields["size"] = checkpoint.head().size.into();
        fields["root"] = checkpoint.head().root.to_string().into();
        return print_json(&fields);
    }

    println!("proved: {summary}");
    println!(
        "signed: {}, root {}",
        entry_counts::entries(checkpoint.head().size),
        checkpoint.head().root
    );
    Ok(())
}

fn ensure_same_head(found: &Checkpoint, expected: &Checkpoint, path: &Path) -> Result {
    let found = found.head();
    let expected = expected.head();
    if found == expected {
        return Ok(());
    }

    let what = format!(
        "the proof is for a log of {}, but {} covers {}",
        pluralise(found.size, "entry"),
        path.display(),
        expected.size
    );
    let remedy = match found.size == expected.size {
        true => "keep both files as evidence: one key signed two different logs of the same size",
        false => {
            "create the proof for your checkpoint: repeat `dta audit prove` with --checkpoint FILE"
        }
    };
    Err(Error::new(ExitKind::Refused, what).remedy_is(remedy))
}

/// Maps a failure to create a proof.
pub(super) fn prove_error(error: BuildProofError) -> Error {
    let exit = match error.is_verdict() {
        true => ExitKind::Refused,
        false => ExitKind::Failed,
    };
    let remedy = error.remedy();
    Error::new(exit, error).with_remedy(remedy)
}
