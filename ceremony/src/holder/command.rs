//! `dta holder new` and `dta holder inspect`.

use std::path::PathBuf;

use base::{Error, ExitKind, Result, files};
use cli_support::output::{is_json, print_json};
use cli_support::step_log;
use cli_support::terminal_io::print_wrapped;
use holder::key_fingerprint::ClaimedKeyOwner;
use holder::review_lines;
use operator_protocol::holder::{
    HolderName, HolderPublicKeys, MAX_PUBLIC_FILE_LEN, ShareRecipient,
};
use quorum::{ManifestChain, SetKind, ShareHeader, SignedManifest};
use serde_json::{Value, json};

use crate::cli::share_args::read_page;
use crate::keys::sharefile::{self, ShareFileContents, ShareFileName};
use crate::keys::{AgePluginIdentity, HolderSecrets, Passphrase};
use crate::terminal::{prompts, screens};

/// The size limit of an identity file, in bytes.
const MAX_IDENTITY_LEN: u64 = 16 * 1024;

/// The size limit of a manifest chain, in bytes.
const MAX_CHAIN_LEN: u64 = 4 * 1024 * 1024;

/// Create a holder's key: NAME.holder (secret, mode 0600) and NAME.holder.pub (public, for the plan).
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta holder new alice --dir /media/alice\n  \
                  dta holder new bob --recipient age1yubikey1... --identity-file yubikey.txt"
)]
pub struct HolderNewArgs {
    /// The holder's name: up to 64 bytes of letters, digits, spaces and . _ - @ '
    name: HolderName,
    /// Where to write both files.
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    /// Take the passphrase from the first line of this file instead of asking twice.
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// Encrypt shares to this age plugin recipient, such as age1yubikey1... or age1tag1..., instead of to a key in the
    /// file. The hardware must be plugged in, now and whenever the key is used.
    #[arg(long, requires = "identity_file")]
    recipient: Option<ShareRecipient>,
    /// The file with the plugin's identity (AGE-PLUGIN-...) for --recipient.
    #[arg(long, value_name = "FILE", requires = "recipient")]
    identity_file: Option<PathBuf>,
}

/// Describe a NAME.holder.pub file, a share file or a paper share. The share's value is never shown.
///
/// With the holder's key, the command shows all details, even without the PIN. Without the key it shows only the
/// unencrypted details. To check that the PIN decrypts the share, pass --try-pin.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    dta holder inspect 5eed...-1-2-1.share --holder-key alice.holder --try-pin\n  \
    dta holder inspect --paper words.txt --holder-key alice.holder")]
pub struct HolderInspectArgs {
    /// The file: NAME.holder.pub or a share. Without one, the tool shows the public keys and the fingerprints of
    /// --holder-key.
    #[arg(required_unless_present_any = ["paper", "holder_key"])]
    file: Option<PathBuf>,
    /// Inspect a paper share instead: a file with its words, or `-` to type them.
    #[arg(long, value_name = "FILE", conflicts_with = "file")]
    paper: Option<PathBuf>,
    /// The key that the share is encrypted to.
    #[arg(long, value_name = "FILE")]
    holder_key: Option<PathBuf>,
    /// Take the key's passphrase from the first line of this file.
    #[arg(long, value_name = "FILE", requires = "holder_key")]
    passphrase_file: Option<PathBuf>,
    /// Ask for the share's PIN, and check that it decrypts the share.
    #[arg(long, requires = "holder_key")]
    try_pin: bool,
    /// Like --try-pin, but take the PIN from the first line of this file.
    #[arg(long, value_name = "FILE", requires = "holder_key")]
    pin_file: Option<PathBuf>,
    /// Use this manifest.json, or chain of manifests, to show what the share's holder set is for.
    #[arg(long, value_name = "FILE", requires = "holder_key")]
    manifest: Option<PathBuf>,
}

pub(crate) fn run_new(args: HolderNewArgs) -> Result {
    let passphrase = match &args.passphrase_file {
        Some(file) => Passphrase::new_from_file(file, args.name.as_str())?,
        None => screens::choose_passphrase(&args.name)?,
    };
    let key = match plugin_identity(&args)? {
        Some(identity) => HolderSecrets::generate_with(&args.name, identity)?.bind_to_hardware()?,
        None => HolderSecrets::generate(&args.name)?,
    };
    let (secret, public) = key.write(&args.dir, &passphrase)?;

    let facts = key.public();
    if is_json() {
        let mut report = public_report(facts);
        report["key_file"] = json!(secret);
        report["public_file"] = json!(public);
        return print_json(&report);
    }

    print_wrapped(
        "",
        &format!(
            "{}  secret: keep it apart from its passphrase",
            secret.display()
        ),
    );
    // With a step log, `dta init` has generated the key, and is itself the plan's author. So nobody reads the key out.
    step_log::print_step(
        "",
        &format!("{}  public: give it to the plan's author", public.display()),
    );
    step_log::print_step_line(&format!("signing key {}", facts.sign_key));
    screens::print(&review_lines::fingerprints(facts));
    step_log::print_step_line(
        "Write down the one for your role. You will read it out to verify your key.",
    );
    Ok(())
}

/// A key's public half, for `--json`.
fn public_report(public: &HolderPublicKeys) -> Value {
    let [as_holder, as_approver] = ClaimedKeyOwner::roles_of(public);
    json!({
        "name": public.name.as_str(),
        "recipient": public.recipient.to_string(),
        "sign_key": public.sign_key.to_string(),
        "words": as_holder.fingerprint(),
        "approver_words": as_approver.fingerprint(),
    })
}

/// The first non-comment line of the identity file, with its recipient.
fn plugin_identity(args: &HolderNewArgs) -> Result<Option<AgePluginIdentity>> {
    let (Some(recipient), Some(file)) = (&args.recipient, &args.identity_file) else {
        return Ok(None);
    };

    let text = base::text::tidy(&files::read_text(file, MAX_IDENTITY_LEN)?);
    let mut lines = text.lines().map(str::trim);
    let identity = lines.find(|line| !line.is_empty() && !line.starts_with('#'));
    AgePluginIdentity::new(identity.unwrap_or_default(), recipient.clone())
        .map(Some)
        .map_err(|why| {
            Error::new(ExitKind::Refused, format!("{}: {why}", file.display())).remedy_is(
                "pass the identity that the plugin printed when it created the key, and its recipient",
            )
        })
}

pub(crate) fn run_inspect(args: HolderInspectArgs) -> Result {
    let key = || -> Result<Option<HolderSecrets>> {
        let Some(key) = &args.holder_key else {
            return Ok(None);
        };
        Ok(Some(screens::open_key(
            key,
            args.passphrase_file.as_deref(),
        )?))
    };

    if let Some(page) = &args.paper {
        return inspect_page(&args, page, key()?.as_ref());
    }
    let Some(file) = args.file.as_deref() else {
        if args.try_pin || args.pin_file.is_some() || args.manifest.is_some() {
            return Err(Error::new(ExitKind::Usage, "a share is needed")
                .remedy_is("name its file, or pass --paper"));
        }
        let key = key()?.expect("clap asks for a file, --paper or --holder-key");
        return show_public(key.public());
    };

    match (
        key()?,
        HolderPublicKeys::parse(&files::read(file, MAX_PUBLIC_FILE_LEN)?),
    ) {
        (Some(key), _) => {
            let name = file.file_name().and_then(|name| name.to_str());
            let name: Option<ShareFileName> = name.and_then(|name| name.parse().ok());
            let decrypted = sharefile::decrypt_file(file, &key)?;
            show_share(&args, "file", name.map(|name| name.copy), decrypted)
        }
        (None, Ok(public)) => show_public(&public),
        (None, Err(not_public)) => match sharefile::inspect(file) {
            Ok(outside) => show_encrypted_share(outside.name),
            Err(damaged @ sharefile::ShareFileError::Damaged { .. }) => Err(damaged.into()),
            Err(_) => Err(not_public.into()),
        },
    }
}

fn show_public(public: &HolderPublicKeys) -> Result {
    if is_json() {
        let mut report = public_report(public);
        report["kind"] = json!("holder");
        return print_json(&report);
    }

    println!(
        "public file of holder {}, signed by its own key",
        public.name
    );
    println!("signing key {}", public.sign_key);
    print_wrapped("recipient   ", &public.recipient.to_string());
    screens::print(&review_lines::fingerprints(public));
    Ok(())
}

fn show_encrypted_share(name: Option<ShareFileName>) -> Result {
    if is_json() {
        return print_json(&json!({
            "kind": "share",
            "medium": "file",
            "opened": false,
            "set_id": name.map(|name| name.set_id),
            "epoch": name.map(|name| name.epoch),
            "index": name.map(|name| name.index),
            "copy": name.map(|name| name.copy),
        }));
    }

    println!("a share, encrypted to its holder; nothing was decrypted");
    match name {
        Some(name) => {
            println!("according to its file name (which anybody can change):");
            println!("set       {}, epoch {}", name.set_id, name.epoch);
            println!("index     {}", name.index);
            println!("copy      {}", name.copy);
        }
        None => {
            println!("the file was renamed; the ceremony called it SETID-EPOCH-INDEX-COPY.share")
        }
    }
    println!("With --holder-key its holder can see the rest.");
    Ok(())
}

fn inspect_page(
    args: &HolderInspectArgs,
    path: &std::path::Path,
    key: Option<&HolderSecrets>,
) -> Result {
    let page = read_page(path)?;
    if let Some(key) = key {
        return show_share(args, "paper", Some(page.copy()), page.decrypt(key)?);
    }

    if is_json() {
        return print_json(&json!({
            "kind": "share",
            "medium": "paper",
            "opened": false,
            "copy": page.copy(),
            "form": page.form().describe(),
            "checksum": page.checksum(),
        }));
    }

    println!(
        "a share on paper, {}; not decrypted",
        page.form().describe()
    );
    println!("copy      {}", page.copy());
    println!("checksum  {}", page.checksum());
    println!("With --holder-key its holder can see the rest.");
    Ok(())
}

fn show_share(
    args: &HolderInspectArgs,
    medium: &str,
    copy: Option<u8>,
    decrypted: ShareFileContents,
) -> Result {
    let share: ShareHeader = decrypted.header();
    let kind = find_set_kind(args, &share)?;
    let pin = matches!(decrypted, ShareFileContents::PinProtected(_));

    // The header is outside the PIN's layer, so the PIN is tried only on request.
    let opened = !pin || args.try_pin || args.pin_file.is_some();
    if opened {
        prompts::open_share(decrypted, args.pin_file.as_deref())?;
    }

    if is_json() {
        return print_json(&json!({
            "kind": "share",
            "medium": medium,
            "opened": opened,
            "authority_id": share.genesis,
            "set": kind,
            "set_id": share.set_id,
            "epoch": share.epoch,
            "index": share.index,
            "m": share.threshold.m(),
            "n": share.threshold.n(),
            "holder": share.holder,
            "copy": copy,
            "pin": pin,
        }));
    }

    println!(
        "share {} of {}, {} needed",
        share.index,
        share.threshold.n(),
        share.threshold.m()
    );
    println!("holder    {}", share.holder);
    println!("set       {}, epoch {}", share.set_id, share.epoch);
    match kind {
        Some(kind) => println!(
            "its set   {}: its holders together {}",
            kind.adjective(),
            kind.privilege()
        ),
        None => println!("its set   --manifest shows what it is for"),
    }
    println!("authority {}", share.genesis);
    match copy {
        Some(copy) => println!("copy      {copy}, on {medium}"),
        None => println!("copy      not in the file name, on {medium}"),
    }

    let pin = match (pin, opened) {
        (false, _) => "none",
        (true, true) => "yes, and it decrypts the share",
        (true, false) => "yes, not tried; --try-pin asks for it",
    };
    println!("PIN       {pin}");

    if let (None, Some(file)) = (kind, &args.file) {
        screens::print(review_lines::share_from_file_name(file, &share).as_slice());
    }
    print_wrapped(
        "",
        "This does not prove that the share is current: an old share, or one from an aborted ceremony, can be \
         decrypted too. Only a drill proves that an unlock or recovery share is still valid.",
    );
    Ok(())
}

/// The kind of the share's set, according to `--manifest`.
fn find_set_kind(args: &HolderInspectArgs, share: &ShareHeader) -> Result<Option<SetKind>> {
    let Some(path) = &args.manifest else {
        return Ok(None);
    };
    let refused = |why: String, remedy| {
        let message = format!("{}: {why}", path.display());
        Error::new(ExitKind::Refused, message).remedy_is(remedy)
    };

    let json = files::read_json(path, MAX_CHAIN_LEN)?;
    let chain = ManifestChain::from_json(json.as_bytes()).or_else(|not_a_chain| {
        let genesis = SignedManifest::from_json(json.as_bytes()).map_err(|_| not_a_chain)?;
        ManifestChain::verify(vec![genesis])
    });
    let chain = chain.map_err(|error| refused(error.to_string(), error.remedy()))?;

    if chain.authority_id() != share.genesis {
        let why = format!(
            "it belongs to authority {}, but the share belongs to {}",
            chain.authority_id(),
            share.genesis
        );
        return Err(refused(
            why,
            "pass the manifest of the share's own authority",
        ));
    }

    match chain.find_set(&share.set_id) {
        Some((kind, _)) => Ok(Some(kind)),
        None => Err(refused(
            format!("it does not describe holder set {}", share.set_id),
            "pass the whole manifest chain, or the newest manifest. Manifests list only the first admin set",
        )),
    }
}
