//! `dta request time-permit --from-file`: fetches permits for a list of any length, and writes them as they arrive.
//!
//! Partial results go to `OUT.part`. Each chunk is durable before the next is requested, so repeating the command
//! resumes after any interruption. `OUT` appears only when complete. Only `--replace` overwrites, and only a file of
//! permits.

pub mod identities;
mod partial_file;

use std::path::{Path, PathBuf};
use std::time::Duration;

use base::plural::pluralise;
use base::{Error, ExitKind, Result, files};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io;
use client::{Client, ClientError, CombinedPermitChunk, DayRange, IssuedShare};
use indicatif::{ProgressBar, ProgressStyle};
use mpin::Encoding;
use sha2::{Digest as _, Sha256};
use wire::api::IdentityHex;
use zeroize::Zeroizing;

use self::partial_file::{PartialPermitFile, PermitFileHeader};
use super::{DtaSelectionArgs, MasterKeyArgs, failure, wait_and_report};

/// The permits to fetch.
pub(super) struct BulkPermitRequest<'a> {
    pub(super) target: &'a DtaSelectionArgs,
    pub(super) key: &'a MasterKeyArgs,
    /// The file of identities.
    pub(super) list: &'a Path,
    pub(super) days: DayRange,
    pub(super) encoding: Encoding,
    pub(super) out: &'a Path,
    /// Whether to overwrite permits for another day or list, in `OUT` and `OUT.part`.
    pub(super) replace: bool,
}

/// Fetches all permits that are still missing.
pub(super) fn fetch(request: &BulkPermitRequest<'_>) -> Result {
    if !(request.replace && PermitFileHeader::from_file(request.out).is_some()) {
        files::ensure_absent(request.out)?;
    }

    let identities = read_list(request.list)?;
    let client = request.target.client()?;
    let path = part_path(request.out);
    let header = PermitFileHeader {
        v: 1,
        list: digest(&identities),
        identities: identities.len(),
        from: request.days.from,
        days: request.days.days,
        encoding: request.encoding.to_string(),
    };
    let mut partial = PartialPermitFile::open(&path, &header, &identities, request.replace)?;

    let before = partial.identities();
    if before > 0 && !is_json() {
        println!("resuming after identity {before} of {}", identities.len());
    }

    if before < identities.len() {
        let fetched = wait_and_report(
            &client,
            fetch_rest(request, &client, &identities, &mut partial),
        )?;
        let done = partial.identities();
        let all = identities.len();
        fetched.map_err(|error| {
            if error.downcast_ref::<ClientError>().is_some_and(failure::is_final) {
                return error;
            }
            let remedy = format!(
                "run the same command again: it resumes after identity {done} of {all}, which is saved in {}",
                path.display()
            );
            error.remedy_is(remedy)
        })?;
    }

    let permits = partial.permits();
    let revoked = partial.revoked();
    partial.finish(request.out)?;

    if is_json() {
        return print_json(
            &serde_json::json!({ "written": request.out.to_string_lossy(), "permits": permits, "revoked": revoked }),
        );
    }

    println!("written: {}", request.out.display());
    let people = pluralise(identities.len() - revoked, "identity");
    println!("permits: {permits}, for {people}");
    if revoked > 0 {
        println!("revoked: {revoked}; their lines show where, and from which day");
    }
    Ok(())
}

async fn fetch_rest(
    request: &BulkPermitRequest<'_>,
    client: &Client,
    identities: &[IdentityHex],
    partial: &mut PartialPermitFile,
) -> Result {
    let remaining = &identities[partial.identities()..];
    let which = request.key.which();
    let source = request.target.source();
    let chunks = client
        .permit_chunks(remaining, request.days, which, source)
        .await;
    let mut chunks = chunks.map_err(failure::client)?;

    let bar = progress_bar(partial.identities(), identities.len());
    while let Some(chunk) = chunks.next().await.map_err(failure::client)? {
        write_chunk(partial, &chunk, remaining, request.encoding)?;
        bar.set_position(partial.identities() as u64);
    }

    bar.finish_and_clear();
    Ok(())
}

/// A progress bar on standard error. Hidden if that is not a terminal, or is a plain one.
fn progress_bar(done: usize, all: usize) -> ProgressBar {
    if terminal_io::is_plain_terminal() {
        return ProgressBar::hidden();
    }

    let style = ProgressStyle::with_template("fetching {bar:32} {pos}/{len} identities, {elapsed}");
    let style = style.expect("the template is well formed");
    let bar = ProgressBar::new(all as u64)
        .with_style(style)
        .with_position(done as u64);
    // Keep the timer moving while waiting for the rate limit.
    bar.enable_steady_tick(Duration::from_secs(1));
    bar
}

/// Writes a chunk identity by identity, in the order of the list.
fn write_chunk(
    partial: &mut PartialPermitFile,
    issued: &IssuedShare<CombinedPermitChunk>,
    remaining: &[IdentityHex],
    encoding: Encoding,
) -> Result {
    let chunk = &issued.share;
    let begun = partial.added_identities();
    partial.begin_chunk(&partial_file::PermitFileKeys::from_issued(issued))?;

    let mut permits = chunk.permits.iter().peekable();
    for identity in &remaining[begun..begun + chunk.identities] {
        if let Some(revoked) = chunk.revoked.iter().find(|one| one.identity == *identity) {
            partial.add_revoked(revoked);
        }
        while let Some(permit) = permits.next_if(|permit| permit.identity == *identity) {
            let share = Zeroizing::new(hex::encode(permit.permit.encode(encoding)));
            partial.add_permit(identity, permit.day, &share);
        }
    }

    partial.end_chunk(chunk.identities)
}

fn read_list(path: &Path) -> Result<Vec<IdentityHex>> {
    let wrong = |error: String| Error::new(ExitKind::Usage, error);
    let bytes = base::text::read_bytes(path, identities::MAX_LIST_LEN)
        .map_err(|error| wrong(format!("cannot read {}: {error}", path.display())))?;
    let list = identities::parse(&bytes).map_err(|error| {
        wrong(format!("{}: {error}", path.display())).remedy_is(identities::REMEDY)
    })?;

    for note in &list.notes {
        terminal_io::print_diagnostic("note: ", &format!("{}: {note}", path.display()));
    }
    Ok(list.identities)
}

fn digest(identities: &[IdentityHex]) -> String {
    let mut hash = Sha256::new();
    for identity in identities {
        hash.update(identity.as_bytes());
    }
    hex::encode(hash.finalize())
}

fn part_path(out: &Path) -> PathBuf {
    let mut name = out.as_os_str().to_owned();
    name.push(".part");
    name.into()
}

#[cfg(test)]
mod tests;
