//! `dta audit witness`: a third party, neither operator nor auditor, keeps the last checkpoint it saw. It cosigns only
//! a log that extends that checkpoint.
//!
//! The witness's directory holds its key (`witness.key`, `witness.vkey`) and the last cosigned checkpoint of each log.
//! The checkpoint is stored before the cosignature is released, so a killed process never forgets a cosignature that it
//! gave out.

use std::fs::File;
use std::path::{Path, PathBuf};

use audit::{Checkpoint, Clock, Origin, SystemClock, VerifierKey};
use auditor::{ConsistencyProof, WitnessKey, WitnessKeyError, WitnessSecret};
use base::files::{self, Privacy};
use base::words::counted;
use base::{Error, Exit, Result};
use cli_support::output::{is_json, print_json};
use serde_json::json;
use server_support::owner::GiveBack;

use super::input;
use super::out::as_text;
use super::prove::cannot;

/// The private key's file name in a witness's directory.
const SECRET: &str = "witness.key";
/// The public key's file name in a witness's directory.
const PUBLIC: &str = "witness.vkey";
/// The size limit of a key file, in bytes.
const MAX_KEY_FILE: u64 = 1_024;
/// The remedy for a witness's key that `dta` cannot use.
pub(super) const ASK_FOR_THE_KEY: &str =
    "ask the witness's operator for its Ed25519 key for cosignature/v1";

/// `dta audit witness ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum WitnessCommand {
    /// Create a witness's key and directory.
    ///
    /// Example: dta audit witness new-key --name witness.example/one --out witness
    NewKey(NewKeyArgs),
    /// Cosign a log's checkpoint, if the log has only grown since the last one.
    ///
    /// With --log it reads the log's files. An offline witness uses --checkpoint and --proof instead.
    ///
    /// Example: dta audit witness cosign --witness witness --vkey authority.vkey --log /var/lib/dta/audit --out 2026-11-20.cosigned
    Cosign(CosignArgs),
}

/// Arguments of `dta audit witness new-key`.
#[derive(Debug, clap::Args)]
pub(crate) struct NewKeyArgs {
    /// The witness's name, a URL without its scheme.
    #[arg(long, value_name = "NAME")]
    name: Origin,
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
    source: Source,
    /// The proof that the log extends the last checkpoint, from `dta audit prove --since LAST`.
    #[arg(long, value_name = "FILE", requires = "checkpoint")]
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
struct Source {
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

fn new_key(args: NewKeyArgs) -> Result {
    let secret =
        WitnessSecret::random(args.name).map_err(|error| Error::new(Exit::Failed, error))?;
    files::make_directories(&args.out)?;
    let line = zeroize::Zeroizing::new(format!("{}\n", *secret.to_line()));
    files::create(&args.out.join(SECRET), line.as_bytes(), Privacy::Secret)?;

    let public = secret.public().to_string();
    let file = format!("{public}\n");
    files::create(&args.out.join(PUBLIC), file.as_bytes(), Privacy::Public)?;
    for name in [SECRET, PUBLIC] {
        drop(GiveBack::part(&args.out.join(name), &args.out));
    }

    if is_json() {
        return print_json(&json!({ "witness": as_text(&args.out), "vkey": public }));
    }
    println!("written: {}", args.out.join(SECRET).display());
    println!("public:  {public}");
    Ok(())
}

fn cosign(args: CosignArgs) -> Result {
    files::refuse_existing(&args.out)?;
    let key = input::verifier_key(&args.vkey)?;
    if let Some(log) = &args.source.log {
        input::log(log)?;
    }

    let secret = read_secret(&args.witness)?;
    let _lock = lock(&args.witness)?;
    let kept = kept(&args.witness, &key);
    let last = match kept.exists() {
        true => Some(input::judged_checkpoint(&kept, &key)?),
        false => None,
    };
    check_begin(&args, last.is_some(), &key)?;

    let (new, proof) = bring(&args, last.as_ref(), &key)?;
    let proof = proof.as_ref().map(|proof| (proof, &key));
    let cosigned = secret
        .cosign(&new, last.as_ref(), proof, SystemClock.now().wall)
        .map_err(|error| {
            let remedy = error.remedy();
            Error::new(Exit::Refused, error).with_remedy(remedy)
        })?;

    // Store the checkpoint before releasing the cosignature, so that a crash cannot make this witness forget it.
    let note = cosigned.note().as_bytes();
    files::replace(&kept, note, Privacy::Secret)?;
    drop(GiveBack::part(&kept, &args.witness));
    files::create(&args.out, note, Privacy::Public)?;

    let head = cosigned.head();
    if is_json() {
        return print_json(&json!({
            "out": as_text(&args.out), "witness": secret.public().name().to_string(),
            "size": head.size, "root": head.root.to_string(),
            "since": last.map(|last| last.head().size),
        }));
    }

    println!(
        "cosigned: {}, root {}",
        counted(head.size, "entry"),
        head.root
    );
    match last {
        Some(last) => println!(
            "since:    {}, all unchanged",
            counted(last.head().size, "entry")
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
    Err(Error::new(Exit::Conflict, what).remedy_is(remedy))
}

/// Loads the new checkpoint, and the proof that it extends the last one.
fn bring(
    args: &CosignArgs,
    last: Option<&Checkpoint>,
    key: &VerifierKey,
) -> Result<(Checkpoint, Option<ConsistencyProof>)> {
    if let Some(path) = &args.source.checkpoint {
        let proof = args.proof.as_ref().map(|path| {
            let text = input::PROOF.read(path)?;
            ConsistencyProof::parse(&text).map_err(|error| {
                let remedy = error.remedy();
                let what = format!("{} is refused: {error}", path.display());
                Error::new(Exit::Refused, what).with_remedy(remedy)
            })
        });
        return Ok((input::judged_checkpoint(path, key)?, proof.transpose()?));
    }

    let log = args.source.log.as_ref().expect("clap asks for one of two");
    let new = input::judged_checkpoint(&log.join("checkpoint"), key)?;
    let proof = match last {
        // A tree that has not grown is checked without a proof.
        Some(last) if last.head().size < new.head().size => {
            Some(ConsistencyProof::make(log, last, &new).map_err(cannot)?)
        }
        _ => None,
    };
    Ok((new, proof))
}

/// The path of the last cosigned checkpoint of a log.
fn kept(witness: &Path, key: &VerifierKey) -> PathBuf {
    let name = key.origin().as_str().replace('/', "-");
    witness.join(format!("{name}.cosigned"))
}

/// Only one process at a time may read and replace the stored checkpoint.
fn lock(witness: &Path) -> Result<File> {
    let path = witness.join(SECRET);
    let failed = |error: std::io::Error| {
        let what = format!("cannot lock {}: {error}", path.display());
        Error::new(Exit::Conflict, what)
            .remedy_is("wait until the other `dta audit witness` is done")
    };

    let file = File::open(&path).map_err(failed)?;
    let operation = rustix::fs::FlockOperation::NonBlockingLockExclusive;
    rustix::fs::flock(&file, operation).map_err(|error| failed(error.into()))?;
    Ok(file)
}

fn read_secret(witness: &Path) -> Result<WitnessSecret> {
    let path = witness.join(SECRET);
    let text = input::secret(&path, MAX_KEY_FILE)?;

    WitnessSecret::parse(text.trim_end()).map_err(|error| {
        let what = format!("{} is not a witness key: {error}", path.display());
        Error::new(Exit::Refused, what)
            .remedy_is("pass the directory that `dta audit witness new-key` created")
    })
}

/// Reads a witness's public key.
pub(super) fn read_witness(path: &Path) -> Result<WitnessKey> {
    let text = input::WITNESS_KEY.read(path)?;
    let key = text.trim_end().parse();
    key.map_err(|error| {
        let refusal = input::WITNESS_KEY.refuse(path, error);
        match error {
            WitnessKeyError::KeyType(_) => refusal.remedy_is(ASK_FOR_THE_KEY),
            _ => refusal,
        }
    })
}
