//! `dta audit export`: writes only the entries that the node key signed to a new file, for other tools.

use std::io::{BufWriter, Write};
use std::path::PathBuf;

use audit::Entry;
use auditor::Outcome;
use base::Result;
use base::files::{self, Draft, Privacy};
use cli_support::output::{is_json, print_json};
use serde_json::{Map, Value, json};

use super::filter::FilterArgs;
use super::out::as_text;
use super::reading::{Bar, Read, next, refusal_with, signed_entries};
use super::which_log::WhichLog;
use super::words;
use crate::csv;

/// Arguments of `dta audit export`.
#[derive(Debug, clap::Args)]
pub(crate) struct ExportArgs {
    #[command(flatten)]
    what: FilterArgs,
    #[command(flatten)]
    log: WhichLog,
    /// A checkpoint that you saw earlier, or your NAME.holder.seen. The log must contain everything it covers, and is
    /// read up to that point (repeatable).
    #[arg(long, value_name = "FILE")]
    seen: Vec<PathBuf>,
    /// ndjson: the entries byte for byte, one per line. csv: a table for spreadsheets.
    #[arg(long, value_enum, default_value_t = Format::Ndjson)]
    format: Format,
    /// The file to create; it must not exist.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Format {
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
    files::refuse_existing(&args.out)?;
    let (log, key) = args.log.open(&args.what.shard)?;
    let filter = args.what.filter()?;

    let draft = Draft::of(&args.out, Privacy::Secret)?;
    let failed = |error| draft.not_written(error);
    let mut out = BufWriter::new(draft.file());
    let mut entries = signed_entries(&log, &key, &args.what.shard, &args.seen)?;
    if args.format == Format::Csv {
        let head = csv::line(COLUMNS);
        out.write_all(head.as_bytes()).map_err(failed)?;
    }

    let mut exported = 0_u64;
    let mut bar = Bar::default();
    while let Some(entry) = next(&mut entries, &mut bar).map_err(refusal_with(&args.what.shard))? {
        if !filter.admits(&entry) {
            continue;
        }
        exported += 1;
        match args.format {
            Format::Ndjson => out.write_all(&[entry.bytes, b"\n"].concat()),
            Format::Csv => out.write_all(row(&entry).as_bytes()),
        }
        .map_err(failed)?;
    }
    bar.clear();

    let read = Read::of(&entries)?;
    out.into_inner()
        .map_err(|error| failed(error.into_error()))?;
    draft.create()?;

    if is_json() {
        return print_json(&read.to_json(json!({
            "out": as_text(&args.out), "exported": exported,
        })));
    }

    println!(
        "exported: {} to {}",
        words::entries(exported),
        args.out.display()
    );
    read.print();
    Ok(())
}

fn row(entry: &Entry<'_>) -> String {
    let mut fields: Map<String, Value> = entry.fields();
    let outcome = Outcome::of(&fields).name();
    let holders = auditor::holders(&fields).join(" ");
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
