//! `dta audit show`: prints entries for a person or, with `--json`, as stored. It can also follow new entries.
//!
//! With the verifier key it shows only signed entries, and only after verifying all of them. Without the key it shows
//! the files unverified, and warns on standard error.

use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use audit::{LogEntry, Timestamp};
use auditor::{
    EntryFilter, LogVerifyError, OutdatedCheckpoint, UnverifiedEntries, VerifiedEntries,
};
use base::{Error, ExitKind, Result};
use cli_support::output::is_json;
use cli_support::terminal_io;
use serde_json::{Map, Value};

use super::ended_log::AcceptedRestores;
use super::entry_counts;
use super::filter::FilterArgs;
use super::log_location::{LogLocationArgs, missing_key};
use super::log_reading::{
    OUTDATED, VerifyProgressBar, describe_outdated, describe_unsigned_tail, open_signed_entries,
    read_error, read_error_with,
};

/// The polling interval for `--follow`.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Arguments of `dta audit show`.
#[derive(Debug, clap::Args)]
pub(crate) struct AuditShowArgs {
    #[command(flatten)]
    what: FilterArgs,
    #[command(flatten)]
    log: LogLocationArgs,
    /// A checkpoint that you saw earlier, or your NAME.holder.seen. The log must contain all entries that the
    /// checkpoint covers, and is shown up to that checkpoint (repeatable).
    #[arg(long, value_name = "FILE")]
    seen: Vec<PathBuf>,
    #[command(flatten)]
    restores: AcceptedRestores,
    /// Keep printing new entries, across shards, until interrupted.
    #[arg(long)]
    follow: bool,
    /// Resume after the entry with this index. Fails if an entry would be missed, or if the log is shorter.
    #[arg(long, value_name = "INDEX")]
    after: Option<u64>,
    /// Name the D-TA in each line, by its log's origin: dta/AUTHORITY-ID.
    #[arg(long)]
    with_origin: bool,
}

/// Prints the selected entries.
pub(super) fn show(args: AuditShowArgs) -> Result {
    let key = args.log.key()?;
    if key.is_none() && !args.seen.is_empty() {
        return Err(missing_key());
    }

    let shards = &args.what.shard;
    let log = &args.log.directory(shards)?;
    let filter = args.what.filter()?;

    let source = match &key {
        Some(key) => {
            let signed = open_signed_entries(log, key, shards, &args.seen, &args.restores)?;
            let mut bar = VerifyProgressBar::default();
            let opened = signed.verify_all(|progress| bar.update(progress));
            bar.clear();
            opened.map(|entries| EntrySource::Verified(Box::new(entries)))
        }
        None => UnverifiedEntries::open(log, shards)
            .map(|entries| EntrySource::Unverified(Box::new(entries))),
    };
    let mut source = source.map_err(read_error_with(shards))?;
    source.print_verification_status().map_err(read_error)?;
    if let Some(last) = args.after {
        source.resume_after(last)?;
    }

    let origin = args.with_origin.then(|| auditor::read_origin(log));
    let origin = origin.transpose().map_err(read_error)?.map(Value::String);

    let mut out = io::BufWriter::new(io::stdout().lock());
    match print(&args, &filter, origin.as_ref(), &mut source, &mut out) {
        Ok(()) => Ok(()),
        Err(ShowError::Log(error)) => {
            // Show the good entries that precede a damaged one.
            let _ = out.flush();
            Err(read_error(error))
        }
        // The reader, such as `head`, has seen enough.
        Err(ShowError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        Err(ShowError::Output(error)) => Err(cli_support::output::stdout_error(&error)),
        Err(ShowError::RolledBack(outdated)) => {
            let _ = out.flush();
            Err(rollback_error(&outdated))
        }
    }
}

/// The error for a checkpoint that was replaced by an older one during `--follow`.
fn rollback_error(outdated: &OutdatedCheckpoint) -> Error {
    let what = format!(
        "the checkpoint was replaced by an older one while following the log: `checkpoint` now covers {}, but it covered {} before",
        entry_counts::entries(outdated.covers),
        entry_counts::entries(outdated.size)
    );
    let remedy = "find out who replaced it, and verify the log against a checkpoint that you saved: dta audit verify --seen";
    Error::new(ExitKind::Refused, what).remedy_is(remedy)
}

/// The source of the entries, verified or not.
enum EntrySource {
    Verified(Box<VerifiedEntries>),
    Unverified(Box<UnverifiedEntries>),
}

impl EntrySource {
    /// Describes the coming output on standard error.
    fn print_verification_status(&self) -> Result<(), LogVerifyError> {
        match self {
            Self::Verified(entries) => {
                let begin = entries.first_index();
                let head = entries.checkpoint().head();
                let text = format!(
                    "{} from {begin} on, exactly as signed, root {}",
                    entry_counts::entries(head.size - begin),
                    head.root
                );
                terminal_io::print_diagnostic("verified: ", &text);

                if let Some(outdated) = entries.outdated() {
                    let text = format!("{}: {OUTDATED}", describe_outdated(&outdated));
                    terminal_io::print_diagnostic("OLDER: ", &text);
                }
                match entries.unsigned_tail()? {
                    0 => {}
                    tail => {
                        terminal_io::print_diagnostic("NOT SHOWN: ", &describe_unsigned_tail(tail))
                    }
                }
            }
            Self::Unverified(_) => terminal_io::print_diagnostic(
                "NOT VERIFIED: ",
                "anybody could have written these files; pass --vkey authority.vkey to show only signed entries",
            ),
        }
        Ok(())
    }

    /// Reads past the entry `last`. A reader that resumes must neither miss entries, nor wait for those of a lost log.
    fn resume_after(&mut self, last: u64) -> Result {
        let mut next = match self {
            Self::Verified(entries) => entries.first_index(),
            Self::Unverified(entries) => entries.next_index(),
        };
        if next > last.saturating_add(1) {
            let what =
                format!("cannot resume after entry {last}: these files begin with entry {next}");
            let remedy = "use --shard to pass the archive that contains the missing entries";
            return Err(Error::new(ExitKind::Failed, what).remedy_is(remedy));
        }

        while next <= last {
            let Some(entry) = self.next_entry().map_err(read_error)? else {
                let what = format!(
                    "cannot resume after entry {last}: the log has only {} to show",
                    entry_counts::entries(next)
                );
                let remedy = "check that the index is from this D-TA, and ask its operators whether they have begun a \
                              new log. If they have, leave out --after";
                return Err(Error::new(ExitKind::Failed, what).remedy_is(remedy));
            };
            next = entry.index + 1;
        }
        Ok(())
    }

    fn next_entry(&mut self) -> Result<Option<LogEntry<'_>>, LogVerifyError> {
        match self {
            Self::Verified(entries) => entries.next_entry(),
            Self::Unverified(entries) => entries.next_entry(),
        }
    }

    fn refresh(&mut self) -> Result<(), LogVerifyError> {
        match self {
            Self::Verified(entries) => entries.refresh(),
            Self::Unverified(entries) => entries.refresh(),
        }
    }

    fn outdated(&self) -> Option<OutdatedCheckpoint> {
        match self {
            Self::Verified(entries) => entries.outdated(),
            Self::Unverified(_) => None,
        }
    }
}

enum ShowError {
    Log(LogVerifyError),
    RolledBack(OutdatedCheckpoint),
    Output(io::Error),
}

impl From<LogVerifyError> for ShowError {
    fn from(error: LogVerifyError) -> Self {
        Self::Log(error)
    }
}

impl From<io::Error> for ShowError {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

fn print(
    args: &AuditShowArgs,
    filter: &EntryFilter,
    origin: Option<&Value>,
    source: &mut EntrySource,
    out: &mut impl Write,
) -> Result<(), ShowError> {
    let mut read = 0_u64;
    let mut shown = 0_u64;
    // A checkpoint that was outdated from the start has already been reported.
    let was_outdated = source.outdated().is_some();

    loop {
        let mut is_over = false;
        while let Some(entry) = source.next_entry()? {
            is_over = filter.is_past_range(&entry);
            if is_over {
                continue;
            }

            read += 1;
            if filter.matches(&entry) {
                shown += 1;
                write_entry(&entry, origin, out)?;
            }
        }
        out.flush()?;

        if is_over || !args.follow {
            if shown == 0 {
                let why = match args.after {
                    Some(last) if read == 0 && !is_over => format!("entry {last} is the last"),
                    _ => explain_no_match(read, is_over),
                };
                terminal_io::print_diagnostic("nothing to show: ", &why);
            }
            return Ok(());
        }

        std::thread::sleep(POLL_INTERVAL);
        source.refresh()?;
        if let Some(outdated) = source.outdated().filter(|_| !was_outdated) {
            return Err(ShowError::RolledBack(outdated));
        }
    }
}

/// Writes an entry as one line, with the log's `origin` if there is one.
fn write_entry(
    entry: &LogEntry<'_>,
    origin: Option<&Value>,
    out: &mut impl Write,
) -> io::Result<()> {
    match origin {
        None if is_json() => out.write_all(&[entry.bytes, b"\n"].concat()),
        None => writeln!(out, "{}", format_entry(entry)),
        Some(origin) if is_json() => {
            // The stored bytes stay as they are, and the new member follows them.
            let members = entry.bytes.strip_suffix(b"}").unwrap_or(entry.bytes);
            let end = format!(",\"origin\":{origin}}}\n");
            out.write_all(&[members, end.as_bytes()].concat())
        }
        Some(origin) => writeln!(out, "{} {}", printable_value(origin), format_entry(entry)),
    }
}

/// Explains why none of the `read` entries is shown. `is_past_range` means that reading stopped at an entry later than the
/// requested range.
fn explain_no_match(read: u64, is_over: bool) -> String {
    match (read, is_over) {
        (0, true) => "all entries here are later than the requested time".to_owned(),
        (0, false) => "there are no entries".to_owned(),
        (read, _) => format!("none of {} matches", entry_counts::entries(read)),
    }
}

/// One entry for a person: index, time, event, and the event's fields.
pub(super) fn format_entry(entry: &LogEntry<'_>) -> String {
    let mut text = format!(
        "{:>8}  {}  {:<18}",
        entry.index,
        entry.time,
        entry.event_text()
    );
    let fields: Map<String, Value> = entry.fields();
    for (name, value) in &fields {
        // The powers would fill the screen. `--json` has them, and the report shows them as a table.
        if !matches!(name.as_str(), "v" | "index" | "time" | "event" | "powers") {
            let value = format_time_field(name, value).unwrap_or_else(|| printable_value(value));
            text.push_str(&format!(" {name}={value}"));
        }
    }
    text
}

/// Formats a field as a time if it holds seconds since 1970.
fn format_time_field(name: &str, value: &Value) -> Option<String> {
    let is_time = matches!(
        name,
        "due" | "expires" | "held" | "made" | "not_after" | "not_before"
    );
    let millis = value.as_u64().filter(|_| is_time)?.saturating_mul(1000);
    Some(Timestamp::from_unix_millis(millis).to_string())
}

/// Formats a value without terminal control characters, because an entry can contain a caller's input.
fn printable_value(value: &Value) -> String {
    match value {
        Value::String(text) => match text
            .chars()
            .all(|c| c.is_alphanumeric() || "-_.:/".contains(c))
        {
            true => text.clone(),
            false => format!("{text:?}"),
        },
        Value::Array(items) => {
            format!(
                "[{}]",
                items
                    .iter()
                    .map(printable_value)
                    .collect::<Vec<_>>()
                    .join(",")
            )
        }
        Value::Object(fields) => {
            let fields: Vec<_> = fields
                .iter()
                .map(|(name, value)| format!("{name}:{}", printable_value(value)))
                .collect();
            format!("{{{}}}", fields.join(","))
        }
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nothing_is_said_to_be_of_entries_that_are_later_than_asked_for() {
        assert_eq!(
            explain_no_match(0, true),
            "all entries here are later than the requested time"
        );
        assert_eq!(explain_no_match(7, true), "none of 7 entries matches");
    }

    #[test]
    fn seconds_are_shown_as_a_time() {
        let text = format_time_field("expires", &json!(1_795_000_000)).unwrap_or_default();
        assert_eq!(text, "2026-11-18T11:06:40.000Z");
        assert_eq!(format_time_field("expires", &json!("never")), None);
        assert_eq!(format_time_field("days", &json!(30)), None);
    }

    #[test]
    fn a_terminal_is_never_told_what_to_do_by_an_entry() {
        assert_eq!(printable_value(&json!("acme-1")), "acme-1");
        assert_eq!(printable_value(&json!("Zürich")), "Zürich");
        assert_eq!(
            printable_value(&json!("\u{1b}[2J\u{9b}x")),
            r#""\u{1b}[2J\u{9b}x""#
        );
        assert_eq!(printable_value(&json!({ "a": ["b", 1] })), "{a:[b,1]}");
    }
}
