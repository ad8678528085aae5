//! `dta audit find`: was a share issued for this identity? Needs the log key.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use audit::{AuditEvent, EventName, IdentityTag, LogEntry, LogKey};
use auditor::{LogKeyFile, MAX_LOG_KEY_FILE_LEN};
use base::plural::{pluralise, pluralise_with};
use base::{Error, ExitKind, Hex, Result};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, RequiredInput};
use mpin::{Identity, IdentityPoint, Suite};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::ended_log::AcceptedRestores;
use super::input_files::{self, MAX_IDENTITY_FILE};
use super::log_location::LogLocationArgs;
use super::log_reading::{
    LogReadSummary as WasRead, VerifyProgressBar, next_entry, open_signed_entries, read_error_with,
};
use super::show::format_entry;

const IDENTITY: RequiredInput = RequiredInput {
    what: "the identity",
    remedy: "pass --identity-file FILE, or run it on a terminal",
};

/// Arguments of `dta audit find`.
#[derive(Debug, clap::Args)]
pub(crate) struct FindArgs {
    /// The directory of an archived shard, or a whole archive (repeatable).
    #[arg(long, value_name = "DIR")]
    shard: Vec<PathBuf>,
    #[command(flatten)]
    log: LogLocationArgs,
    /// A checkpoint that you saw earlier, or your NAME.holder.seen. The log must contain all entries that the
    /// checkpoint covers, and is read up to that checkpoint (repeatable).
    #[arg(long, value_name = "FILE")]
    seen: Vec<PathBuf>,
    #[command(flatten)]
    restores: AcceptedRestores,
    /// The log key that `dta audit export-key` wrote.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// The identity, as 64 hexadecimal digits. It will stay in your shell history.
    #[arg(long, value_name = "HEX", conflicts_with = "identity_file")]
    identity: Option<String>,
    /// A file that contains the identity, or - for standard input. By default the tool prompts for it on a terminal.
    #[arg(long, value_name = "FILE")]
    identity_file: Option<PathBuf>,
}

/// Searches all signed entries for an identity.
pub(super) fn find(args: FindArgs) -> Result {
    let (log, vkey) = args.log.open(&args.shard)?;
    let file = read_log_key(&args.key)?;
    if file.origin != *vkey.origin() {
        let what = format!(
            "{} is the key for log {}, not for {}",
            args.key.display(),
            file.origin,
            vkey.origin()
        );
        return Err(Error::new(ExitKind::Refused, what)
            .remedy_is("pass a log key and a verifier key from the same authority"));
    }

    let identity = identity(&args)?;
    let tags = Suite::ALL.map(|suite| {
        let point: IdentityPoint = IdentityPoint::hash(suite, &identity);
        file.key.tag(&point.to_compressed())
    });

    let mut entries = open_signed_entries(&log, &vkey, &args.shard, &args.seen, &args.restores)?;
    let mut found = IdentityMatches::default();
    let mut commitment = LogKeyCommitments::default();
    let mut bar = VerifyProgressBar::default();
    while let Some(entry) =
        next_entry(&mut entries, &mut bar).map_err(read_error_with(&args.shard))?
    {
        commitment.apply(&entry, &file.key);
        found.apply(&entry, &tags);
    }
    bar.clear();

    commitment.check(&args.key)?;
    let read = WasRead::from_entries(&entries)?;

    if is_json() {
        return print_json(&read.to_json(json!({
            "found": found.counts, "entries": found.entries, "revoked": found.revoked,
            "key_checked": commitment.first.is_some(),
        })));
    }

    found.lines.iter().for_each(|line| println!("{line}"));
    println!("{}", found.answer(&read));
    println!("key:      {}", commitment.describe());
    read.print();
    Ok(())
}

/// The log's commitments to the key behind its identity tags.
#[derive(Default)]
struct LogKeyCommitments {
    /// The first entry that names this key.
    first: Option<u64>,
    /// The first entry that names a different key.
    other: Option<u64>,
}

impl LogKeyCommitments {
    fn apply(&mut self, entry: &LogEntry<'_>, key: &LogKey) {
        if !matches!(
            entry.event,
            Some(EventName::Unlocked | EventName::ShardOpened)
        ) {
            return;
        }

        let check = match entry.event() {
            Ok(
                AuditEvent::Unlocked { log_key_check, .. }
                | AuditEvent::ShardOpened { log_key_check, .. },
            ) => log_key_check,
            _ => None,
        };

        let place = match check {
            Some(check) if check == key.check_value() => &mut self.first,
            Some(_) => &mut self.other,
            None => return,
        };
        place.get_or_insert(entry.index);
    }

    /// Refuses a wrong key, which would make every identity appear absent.
    fn check(&self, path: &Path) -> Result {
        let Some(other) = self.other else {
            return Ok(());
        };

        let what = format!(
            "{} is the wrong key for this log, so the search would find nothing. Entry {other} shows that the log uses a different key",
            path.display()
        );
        let remedy = "export the log key again: dta audit export-key";
        Err(Error::new(ExitKind::Refused, what).remedy_is(remedy))
    }

    fn describe(&self) -> String {
        match self.first {
            Some(index) => format!("matches this log, according to entry {index}"),
            None => {
                "NOT CHECKED: no entry identifies the key; a wrong key finds nothing".to_owned()
            }
        }
    }
}

/// The log's entries about one identity.
#[derive(Default)]
struct IdentityMatches {
    /// The number of entries per event.
    counts: BTreeMap<String, u64>,
    entries: Vec<Value>,
    lines: Vec<String>,
    /// The customers that revoked the identity, and whether each revocation still applies. Customers revoke
    /// independently.
    revoked: BTreeMap<String, bool>,
}

impl IdentityMatches {
    fn apply(&mut self, entry: &LogEntry<'_>, tags: &[IdentityTag]) {
        // Only these events have tags. Parsing every entry would dominate the run time.
        let has_tags = matches!(
            entry.event,
            Some(
                EventName::ClientShare
                    | EventName::TimePermits
                    | EventName::Refused
                    | EventName::IdentityRevoked
                    | EventName::RevocationLifted
            )
        );
        if !has_tags {
            return;
        }

        let fields = entry.fields();
        let is_tag = |value: &Value| {
            let tag = value.as_str().and_then(|text| text.parse::<Hex<32>>().ok());
            tag.is_some_and(|tag| tags.contains(&tag))
        };
        let is_in = |name: &str| match fields.get(name) {
            Some(Value::Array(many)) => many.iter().any(is_tag),
            one => one.is_some_and(is_tag),
        };

        // The request named several identities, and this one got no permits.
        let left_out = is_in("revoked");
        if !left_out && !is_in("identities") && !is_in("identity") {
            return;
        }

        let event = if left_out {
            EventName::Refused.as_str()
        } else {
            entry.event_text()
        };
        *self.counts.entry(event.to_owned()).or_default() += 1;
        if let Some(EventName::IdentityRevoked | EventName::RevocationLifted) = entry.event
            && let Some(Value::String(customer)) = fields.get("customer")
        {
            let is_revoked = entry.event == Some(EventName::IdentityRevoked);
            self.revoked.insert(customer.clone(), is_revoked);
        }

        self.lines.push(line_without_tags(entry, tags));
        self.entries.push(json!({
            "index": entry.index, "time": entry.time, "event": entry.event_text(),
            "customer": fields.get("customer"), "key": fields.get("key"),
        }));
    }

    /// The answer covers only the entries read. Earlier ones may be in shards that were not supplied, and later ones
    /// are unsigned.
    fn answer(&self, read: &WasRead) -> String {
        let size = read.checkpoint.head().size;
        let place = match (read.begin, read.tail) {
            (0, 0) => String::new(),
            (begin, 0) => format!(" in the entries from {begin} on"),
            (0, _) => format!(" in the first {}", pluralise(size, "entry")),
            (begin, _) => format!(" in the entries from {begin} on, before entry {size}"),
        };

        let of = |event: EventName| self.counts.get(event.as_str()).copied().unwrap_or_default();
        let issued = match of(EventName::ClientShare) {
            0 => format!("no: no client share was issued for this identity{place}"),
            1 => format!("yes: 1 client share was issued for this identity{place}"),
            more => format!("yes: {more} client shares were issued for this identity{place}"),
        };

        // A refused request is read only up to the reason for refusal. So only a refusal for a revoked identity names
        // the identity.
        let permits = pluralise_with(
            of(EventName::TimePermits),
            "entry with time permits",
            "entries with time permits",
        );
        let refused = pluralise(of(EventName::Refused), "request");
        let revoked = self.revoked_by(read);
        format!("{issued}\nalso:     {permits}, {refused} refused as revoked\nrevoked:  {revoked}")
    }

    fn revoked_by(&self, read: &WasRead) -> String {
        let by = |is_revoked| {
            let customers = self.revoked.iter().filter(|(_, now)| **now == is_revoked);
            let names: Vec<_> = customers.map(|(customer, _)| customer.as_str()).collect();
            names.join(", ")
        };

        let when = if read.tail == 0 { "now" } else { "by then" };
        let mut text = match by(true) {
            none if none.is_empty() => format!("by no customer {when}"),
            customers => format!("{when} by {customers}"),
        };

        let lifted = by(false);
        if !lifted.is_empty() {
            text.push_str(&format!("; lifted by {lifted}"));
        }

        if read.begin > 0 {
            let begin = read.begin;
            text.push_str(&format!(
                "; NOT KNOWN: other revocations before entry {begin}"
            ));
        }
        text
    }
}

/// The entry's line without the tags of the other identities in it.
fn line_without_tags(entry: &LogEntry<'_>, tags: &[IdentityTag]) -> String {
    let mut text = format_entry(entry);
    for list in [" identities=[", " revoked=["] {
        if let Some((before, rest)) = text.split_once(list) {
            let (_, after) = rest.split_once(']').unwrap_or_default();
            text = format!("{before}{after}");
        }
    }

    tags.iter().fold(text, |text, tag| {
        text.replace(&format!(" identity={tag}"), "")
    })
}

fn read_log_key(path: &Path) -> Result<LogKeyFile> {
    let text = input_files::read_secret(path, MAX_LOG_KEY_FILE_LEN as u64)?;

    LogKeyFile::parse(&text).map_err(|error| {
        let what = format!("{} is not a log key: {error}", path.display());
        Error::new(ExitKind::Failed, what)
            .remedy_is("pass the file that `dta audit export-key` wrote")
    })
}

fn identity(args: &FindArgs) -> Result<Identity> {
    let text = match (&args.identity, &args.identity_file) {
        (Some(text), _) => Zeroizing::new(text.clone()),
        (None, Some(path)) => read_identity(path)?,
        (None, None) => Zeroizing::new(terminal_io::ask("identity (64 digits): ", IDENTITY)?),
    };
    Identity::from_hex(text.trim()).map_err(|error| {
        Error::new(ExitKind::Usage, format!("this is not an identity: {error}"))
            .remedy_is("enter the SHA-256 of the mpin_id, as 64 hexadecimal digits")
    })
}

fn read_identity(path: &Path) -> Result<Zeroizing<String>> {
    if path != Path::new("-") {
        return Ok(Zeroizing::new(input_files::IDENTITY.read(path)?));
    }

    let mut text = Zeroizing::new(String::new());
    let input = std::io::stdin().lock();
    let read = input.take(MAX_IDENTITY_FILE).read_to_string(&mut text);
    read.map_err(|error| {
        let what = format!("cannot read standard input: {error}");
        Error::new(ExitKind::Failed, what)
    })?;
    Ok(text)
}
