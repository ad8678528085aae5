//! `dta audit witness`: a third party, neither operator nor auditor, keeps the last checkpoint it saw. It cosigns only
//! a log that extends that checkpoint.
//!
//! The witness's directory holds its key (`witness.key`, `witness.vkey`) and the last cosigned checkpoint of each log.
//! The checkpoint is stored before the cosignature is released, so a killed process never forgets a cosignature that it
//! gave out.

use std::fs::File;
use std::path::{Path, PathBuf};

use audit::{Checkpoint, Clock, LogOrigin, SystemClock, VerifierKey};
use auditor::{ConsistencyProof, WitnessKey, WitnessKeyError, WitnessSecret};
use base::files::{self, FileVisibility};
use base::plural::pluralise;
use base::{Error, ExitKind, Result};
use cli_support::output::{is_json, print_json};
use serde_json::json;
use server_support::file_ownership::ChownOnDrop;

use super::input_files;
use super::json_path::lossy_path;
use super::prove::prove_error;

/// The private key's file name in a witness's directory.
const SECRET_KEY_FILE: &str = "witness.key";
/// The public key's file name in a witness's directory.
const PUBLIC_KEY_FILE: &str = "witness.vkey";
/// The size limit of a key file, in bytes.
const MAX_KEY_FILE_LEN: u64 = 1_024;
/// The remedy for a witness's key that `dta` cannot use.
pub(super) const WITNESS_KEY_REMEDY: &str =
    "ask the witness's operator for its Ed25519 key for cosignature/v1";

/// `dta audit witness ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum WitnessCommand {
    /// Create a witness's key and directory.
    ///
    /// Example: dta audit witness new-key --name witness.example/one --out witness
    NewKey(NewWitnessKeyArgs),
    /// Cosign a log's checkpoint, if the log has only grown since the last one.
    ///
    /// With --log it reads the log's files. An offline witness uses --checkpoint and --proof instead.
    ///
    /// Example: dta audit witness cosign --witness witness --vkey authority.vkey --log /var/lib/dta/audit --out 2026-11-20.cosigned
    Cosign(CosignArgs),
}

/// Arguments of `dta audit witness new-key`.
#[derive(Debug, clap::Args)]
pub(crate) struct NewWitnessKeyArgs {
    /// The witness's name, a URL without its scheme.
    #[arg(long, value_name = "NAME")]
    name: LogOrigin,
    /// The witness's directory. An existing key is left unchanged.
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
}

/// Arguments of `dta audit witness cosign`.
#[derive(Debug, clap::Args)]
pub(crate) struct CosignArgs {
    /// The witness's directory.
    #[arg(long, value_name = "DIR")]
    witness: PathBuf,
    /// The authority's verifier key, `authority.vkey`.
    #[arg(long, value_name = "FILE")]
    vkey: PathBuf,
    #[command(flatten)]
    source: CosignSourceArgs,
    /// The proof that the log extends the last checkpoint, from `dta audit prove --since LAST`.
    #[arg(
        long,
        value_name = "FILE",
        requires = "checkpoint",
        conflicts_with = "log"
    )]
    proof: Option<PathBuf>,
    /// Start witnessing this log. Use it for the first cosignature only.
    #[arg(long)]
    begin: bool,
    /// The file to create for the cosigned checkpoint; it must not exist.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
struct CosignSourceArgs {
    /// The log's directory, with `checkpoint` and `tile`.
    #[arg(long, value_name = "DIR")]
    log: Option<PathBuf>,
    /// The checkpoint file, without the log.
    #[arg(long, value_name = "FILE")]
    checkpoint: Option<PathBuf>,
}

pub(super) fn run(command: WitnessCommand) -> Result {
    match command {
        WitnessCommand::NewKey(args) => new_key(args),
        WitnessCommand::Cosign(args) => cosign(args),
    }
}

fn new_key(args: NewWitnessKeyArgs) -> Result {
    let secret =
        WitnessSecret::random(args.name).map_err(|error| Error::new(ExitKind::Failed, error))?;
    files::create_directories(&args.out)?;
    let line = zeroize::Zeroizing::new(format!("{}\n", *secret.to_line()));
    files::create(
        &args.out.join(SECRET_KEY_FILE),
        line.as_bytes(),
        FileVisibility::Secret,
    )?;

    let public = secret.public().to_string();
    let file = format!("{public}\n");
    files::create(
        &args.out.join(PUBLIC_KEY_FILE),
        file.as_bytes(),
        FileVisibility::Public,
    )?;
    for name in [SECRET_KEY_FILE, PUBLIC_KEY_FILE] {
        drop(ChownOnDrop::for_path(&args.out.join(name), &args.out));
    }

    if is_json() {
        return print_json(&json!({ "witness": lossy_path(&args.out), "vkey": public }));
    }
    println!("written: {}", args.out.join(SECRET_KEY_FILE).display());
    println!("public:  {public}");
    Ok(())
}

fn cosign(args: CosignArgs) -> Result {
    files::ensure_absent(&args.out)?;
    let key = input_files::read_verifier_key(&args.vkey)?;
    if let Some(log) = &args.source.log {
        input_files::ensure_log(log)?;
    }

    let secret = read_secret(&args.witness)?;
    let _lock = lock(&args.witness)?;
    let last_path = last_cosigned_path(&args.witness, &key);
    let last = match last_path.exists() {
        true => Some(input_files::verify_checkpoint(&last_path, &key)?),
        false => None,
    };
    check_begin(&args, last.is_some(), &key)?;

    let (new, proof) = load_checkpoint_and_proof(&args, last.as_ref(), &key)?;
    let proof = proof.as_ref().map(|proof| (proof, &key));
    let cosigned = secret
        .cosign(&new, last.as_ref(), proof, SystemClock.now().wall)
        .map_err(|error| {
            let remedy = error.remedy();
            Error::new(ExitKind::Refused, error).with_remedy(remedy)
        })?;

    // Store the checkpoint before releasing the cosignature, so that a crash cannot make this witness forget it.
    let note = cosigned.note().as_bytes();
    files::replace(&last_path, note, FileVisibility::Secret)?;
    drop(ChownOnDrop::for_path(&last_path, &args.witness));
    files::create(&args.out, note, FileVisibility::Public)?;

    let head = cosigned.head();
    if is_json() {
        return print_json(&json!({
            "out": lossy_path(&args.out), "witness": secret.public().name().to_string(),
            "size": head.size, "root": head.root.to_string(),
            "since": last.map(|last| last.head().size),
        }));
    }

    println!(
        "cosigned: {}, root {}",
        pluralise(head.size, "entry"),
        head.root
    );
    match last {
        Some(last) => println!(
            "since:    {}, all unchanged",
            pluralise(last.head().size, "entry")
        ),
        None => println!("since:    nothing: this is the first checkpoint of this log"),
    }
    println!("written:  {}", args.out.display());
    Ok(())
}

/// A witness that has lost its last checkpoint must not start again silently, because it could be shown a shorter log.
fn check_begin(args: &CosignArgs, has_last: bool, key: &VerifierKey) -> Result {
    let (what, remedy) = match (has_last, args.begin) {
        (true, false) | (false, true) => return Ok(()),
        (true, true) => (
            "this witness has cosigned this log before",
            "leave out --begin",
        ),
        (false, false) => (
            "this witness has never cosigned this log",
            "if that is correct, pass --begin; otherwise find the witness directory with its last cosigned checkpoint",
        ),
    };

    let what = format!("{what}, {}", key.origin());
    Err(Error::new(ExitKind::Conflict, what).remedy_is(remedy))
}

/// Loads the new checkpoint, and the proof that it extends the last one.
fn load_checkpoint_and_proof(
    args: &CosignArgs,
    last: Option<&Checkpoint>,
    key: &VerifierKey,
) -> Result<(Checkpoint, Option<ConsistencyProof>)> {
    if let Some(path) = &args.source.checkpoint {
        let proof = args.proof.as_ref().map(|path| {
            let text = input_files::PROOF.read(path)?;
            ConsistencyProof::parse(&text).map_err(|error| {
                let remedy = error.remedy();
                let what = format!("{} is refused: {error}", path.display());
                Error::new(ExitKind::Refused, what).with_remedy(remedy)
            })
        });
        return Ok((
            input_files::verify_checkpoint(path, key)?,
            proof.transpose()?,
        ));
    }

    let log = args.source.log.as_ref().expect("clap asks for one of two");
    let new = input_files::verify_checkpoint(&log.join("checkpoint"), key)?;
    let proof = match last {
        // A tree that has not grown is checked without a proof.
        Some(last) if last.head().size < new.head().size => {
            Some(ConsistencyProof::make(log, last, &new).map_err(prove_error)?)
        }
        _ => None,
    };
    Ok((new, proof))
}

/// The path of the last cosigned checkpoint of a log.
fn last_cosigned_path(witness: &Path, key: &VerifierKey) -> PathBuf {
    let name = key.origin().as_str().replace('/', "-");
    witness.join(format!("{name}.cosigned"))
}

/// Only one process at a time may read and replace the stored checkpoint.
fn lock(witness: &Path) -> Result<File> {
    let path = witness.join(SECRET_KEY_FILE);
    let failed = |error: std::io::Error| {
        let what = format!("cannot lock {}: {error}", path.display());
        Error::new(ExitKind::Conflict, what)
            .remedy_is("wait until the other `dta audit witness` is done")
    };

    let file = File::open(&path).map_err(failed)?;
    let operation = rustix::fs::FlockOperation::NonBlockingLockExclusive;
    rustix::fs::flock(&file, operation).map_err(|error| failed(error.into()))?;
    Ok(file)
}

fn read_secret(witness: &Path) -> Result<WitnessSecret> {
    let path = witness.join(SECRET_KEY_FILE);
    let text = input_files::read_secret(&path, MAX_KEY_FILE_LEN)?;

    WitnessSecret::parse(text.trim_end()).map_err(|error| {
        let what = format!("{} is not a witness key: {error}", path.display());
        Error::new(ExitKind::Refused, what)
            .remedy_is("pass the directory that `dta audit witness new-key` created")
    })
}

/// Reads a witness's public key.
pub(super) fn read_witness(path: &Path) -> Result<WitnessKey> {
    let text = input_files::WITNESS_KEY.read(path)?;
    let key = text.trim_end().parse();
    key.map_err(|error| {
        let refusal = input_files::WITNESS_KEY.refuse(path, error);
        match error {
            WitnessKeyError::KeyType(_) => refusal.remedy_is(WITNESS_KEY_REMEDY),
            _ => refusal,
        }
    })
}
