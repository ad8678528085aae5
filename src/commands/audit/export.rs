//! `dta audit export`: writes only the entries that the node key signed to a new file, for other tools.

use std::io::{BufWriter, Write};
use std::path::PathBuf;

use audit::LogEntry;
use auditor::EntryOutcome;
use base::Result;
use base::files::{self, DraftFile, FileVisibility};
use cli_support::output::{is_json, print_json};
use serde_json::{Map, Value, json};

use super::ended_log::AcceptedRestores;
use super::entry_counts;
use super::filter::FilterArgs;
use super::json_path::lossy_path;
use super::log_location::LogLocationArgs;
use super::log_reading::{
    LogReadSummary, VerifyProgressBar, next_entry, open_signed_entries, read_error_with,
};
use crate::csv;

/// Arguments of `dta audit export`.
#[derive(Debug, clap::Args)]
pub(crate) struct ExportArgs {
    #[command(flatten)]
    what: FilterArgs,
    #[command(flatten)]
    log: LogLocationArgs,
    /// A checkpoint that you saw earlier, or your NAME.holder.seen. The log must contain all entries that the
    /// checkpoint covers, and is read up to that checkpoint (repeatable).
    #[arg(long, value_name = "FILE")]
    seen: Vec<PathBuf>,
    #[command(flatten)]
    restores: AcceptedRestores,
    /// ndjson: the entries byte for byte, one per line. csv: a table for spreadsheets.
    #[arg(long, value_enum, default_value_t = ExportFormat::Ndjson)]
    format: ExportFormat,
    /// The file to create; it must not exist.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum ExportFormat {
    Ndjson,
    Csv,
}

/// The columns of a CSV file; `more` is a JSON object of all other fields.
const COLUMNS: [&str; 12] = [
    "index", "time", "event", "outcome", "customer", "key", "keyid", "op", "problem", "identity",
    "holders", "more",
];

/// Writes the selected entries. The file appears only after everything has been verified.
pub(super) fn export(args: ExportArgs) -> Result {
    files::ensure_absent(&args.out)?;
    let (log, key) = args.log.open(&args.what.shard)?;
    let filter = args.what.filter()?;

    let draft = DraftFile::new(&args.out, FileVisibility::Secret)?;
    let failed = |error| draft.write_error(error);
    let mut out = BufWriter::new(draft.file());
    let mut entries =
        open_signed_entries(&log, &key, &args.what.shard, &args.seen, &args.restores)?;
    if args.format == ExportFormat::Csv {
        let head = csv::line(COLUMNS);
        out.write_all(head.as_bytes()).map_err(failed)?;
    }

    let mut exported = 0_u64;
    let mut bar = VerifyProgressBar::default();
    while let Some(entry) =
        next_entry(&mut entries, &mut bar).map_err(read_error_with(&args.what.shard))?
    {
        if !filter.matches(&entry) {
            continue;
        }
        exported += 1;
        match args.format {
            ExportFormat::Ndjson => out.write_all(&[entry.bytes, b"\n"].concat()),
            ExportFormat::Csv => out.write_all(csv_row(&entry).as_bytes()),
        }
        .map_err(failed)?;
    }
    bar.clear();

    let read = LogReadSummary::from_entries(&entries)?;
    out.into_inner()
        .map_err(|error| failed(error.into_error()))?;
    draft.create()?;

    if is_json() {
        return print_json(&read.to_json(json!({
            "out": lossy_path(&args.out), "exported": exported,
        })));
    }

    println!(
        "exported: {} to {}",
        entry_counts::entries(exported),
        args.out.display()
    );
    read.print();
    Ok(())
}

fn csv_row(entry: &LogEntry<'_>) -> String {
    let mut fields: Map<String, Value> = entry.fields();
    let outcome = EntryOutcome::from_fields(&fields).name();
    let holders = auditor::named_holders(&fields).join(" ");
    for own in ["v", "index", "time", "event"] {
        fields.remove(own);
    }

    let mut text = |name: &str| match fields.remove(name) {
        Some(Value::String(text)) => text,
        Some(other) => other.to_string(),
        None => String::new(),
    };
    let [customer, key, keyid, op, problem, identity] =
        ["customer", "key", "keyid", "op", "problem", "identity"].map(&mut text);
    let more = match fields.is_empty() {
        true => String::new(),
        false => Value::Object(fields).to_string(),
    };

    let index = entry.index.to_string();
    let time = entry.time.to_string();
    csv::line([
        index.as_str(),
        &time,
        entry.event_text(),
        outcome,
        &customer,
        &key,
        &keyid,
        &op,
        &problem,
        &identity,
        &holders,
        &more,
    ])
}
