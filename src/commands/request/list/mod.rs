//! `dta request time-permit --from-file`: fetches permits for a list of any length, and writes them as they arrive.
//!
//! Partial results go to `OUT.part`. Each chunk is durable before the next is requested, so repeating the command
//! resumes after any interruption. `OUT` appears only when complete. Only `--replace` overwrites, and only a file of
//! permits.

pub mod identities;
mod part;

use std::path::{Path, PathBuf};
use std::time::Duration;

use base::words::counted;
use base::{Error, Exit, Result, files};
use cli_support::console;
use client::{Chunk, Client, ClientError, DayRange, Issued};
use indicatif::{ProgressBar, ProgressStyle};
use mpin::Encoding;
use sha2::{Digest as _, Sha256};
use wire::api::IdentityHex;
use zeroize::Zeroizing;

use self::part::{Head, Part};
use super::{KeyChoice, Target, failure, outcome, wait_naming};

/// The permits to fetch.
pub(super) struct Order<'a> {
    pub(super) target: &'a Target,
    pub(super) key: &'a KeyChoice,
    /// The file of identities.
    pub(super) list: &'a Path,
    pub(super) days: DayRange,
    pub(super) encoding: Encoding,
    pub(super) out: &'a Path,
    /// Whether to overwrite permits for another day or list, in `OUT` and `OUT.part`.
    pub(super) replace: bool,
}

/// Fetches all permits that are still missing.
pub(super) fn fetch(order: &Order<'_>) -> Result {
    if !(order.replace && Head::of_file(order.out).is_some()) {
        files::refuse_existing(order.out)?;
    }

    let identities = read_list(order.list)?;
    let client = order.target.client()?;
    let path = part_path(order.out);
    let head = Head {
        v: 1,
        list: digest(&identities),
        identities: identities.len(),
        from: order.days.from,
        days: order.days.days,
        encoding: order.encoding.to_string(),
    };
    let mut part = Part::open(&path, &head, &identities, order.replace)?;

    let before = part.identities();
    if before > 0 && !outcome::is_chosen() {
        println!("resuming after identity {before} of {}", identities.len());
    }

    if before < identities.len() {
        let fetched = wait_naming(&client, fetch_rest(order, &client, &identities, &mut part))?;
        let done = part.identities();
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

    let permits = part.permits();
    let revoked = part.revoked();
    part.finish(order.out)?;

    if outcome::is_chosen() {
        return outcome::print_json(
            &serde_json::json!({ "written": order.out.to_string_lossy(), "permits": permits, "revoked": revoked }),
        );
    }

    println!("written: {}", order.out.display());
    let people = counted(identities.len() - revoked, "identity");
    println!("permits: {permits}, for {people}");
    if revoked > 0 {
        println!("revoked: {revoked}; their lines show where, and from which day");
    }
    Ok(())
}

async fn fetch_rest(
    order: &Order<'_>,
    client: &Client,
    identities: &[IdentityHex],
    part: &mut Part,
) -> Result {
    let left = &identities[part.identities()..];
    let which = order.key.which();
    let source = order.target.source();
    let chunks = client.permit_chunks(left, order.days, which, source).await;
    let mut chunks = chunks.map_err(failure::client)?;

    let bar = bar(part.identities(), identities.len());
    while let Some(chunk) = chunks.next().await.map_err(failure::client)? {
        write(part, &chunk, left, order.encoding)?;
        bar.set_position(part.identities() as u64);
    }

    bar.finish_and_clear();
    Ok(())
}

/// A progress bar on standard error. Hidden if that is not a terminal, or is a plain one.
fn bar(done: usize, all: usize) -> ProgressBar {
    if console::is_plain() {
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
fn write(
    part: &mut Part,
    issued: &Issued<Chunk>,
    left: &[IdentityHex],
    encoding: Encoding,
) -> Result {
    let chunk = &issued.share;
    let begun = part.begun_here();
    part.begin_chunk(&part::Made::of(issued))?;

    let mut permits = chunk.permits.iter().peekable();
    for identity in &left[begun..begun + chunk.identities] {
        if let Some(revoked) = chunk.revoked.iter().find(|one| one.identity == *identity) {
            part.add_revoked(revoked);
        }
        while let Some(permit) = permits.next_if(|permit| permit.identity == *identity) {
            let share = Zeroizing::new(hex::encode(permit.permit.encode(encoding)));
            part.add_permit(identity, permit.day, &share);
        }
    }

    part.end_chunk(chunk.identities)
}

fn read_list(path: &Path) -> Result<Vec<IdentityHex>> {
    let wrong = |error: String| Error::new(Exit::Usage, error);
    let bytes = base::text::read_bytes(path, identities::LONGEST_LIST)
        .map_err(|error| wrong(format!("cannot read {}: {error}", path.display())))?;
    let list = identities::parse(&bytes).map_err(|error| {
        wrong(format!("{}: {error}", path.display())).remedy_is(identities::REMEDY)
    })?;

    for note in &list.notes {
        console::print_complaint("note: ", &format!("{}: {note}", path.display()));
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
