//! What one D-TA's log says about a customer, compared with that customer's notes of its own requests.

use std::collections::BTreeMap;
use std::fmt;

use audit::EventName;
use base::Result;
use base::error::failed;
use base::time::unix_seconds;
use base::words::counted;
use client::{LoggedRequest, News, NoteFiles, NoteIndex, Page, Unproved};
use serde::Serialize;

use super::memory::{Declared, Progress};

/// Further unknown requests and changes are only counted.
const MOST_LISTED: usize = 1_000;
/// So many unknown requests are printed. `--json` has all that are listed.
const MOST_PRINTED: usize = 20;

#[derive(Default, Serialize)]
pub(super) struct Statement {
    pub(super) dta: String,
    /// The entries from `from` up to `to` were read, of `size`.
    from: u64,
    pub(super) to: u64,
    size: u64,
    days: BTreeMap<String, Day>,
    news: Vec<News>,
    more_news: u64,
    accounted: u64,
    /// For each signing key, the requests without a note from a time at which it was not declared.
    cannot_tell: BTreeMap<String, u64>,
    /// The stretches that have left the log for an archive.
    gaps: Vec<(u64, u64)>,
    pub(super) unknown: Vec<LoggedRequest>,
    pub(super) unlisted: u64,
    pub(super) unproved: Option<Unproved>,
    #[serde(skip)]
    pub(super) acknowledged: Vec<base::Hash>,
    /// The digests of the requests that earlier runs have shown.
    #[serde(skip)]
    shown: Vec<base::Hash>,
}

#[derive(Default, Serialize)]
struct Day {
    client_shares: u64,
    server_shares: u64,
    permits: u64,
    revoked: u64,
    lifted: u64,
    splits: u64,
    refused: u64,
}

impl Statement {
    pub(super) fn new(dta: &str, from: u64) -> Self {
        Self {
            dta: dta.to_owned(),
            from,
            to: from,
            ..Self::default()
        }
    }

    /// Takes over the unknown requests of earlier runs, unless they are acknowledged now or their notes have turned up.
    pub(super) fn carry_on(
        &mut self,
        earlier: Progress,
        acknowledge: bool,
        notes: &mut NoteIndex,
    ) -> Result {
        let open = earlier.unknown.iter().map(|one| one.note.digest());
        self.shown = open.chain(earlier.acknowledged.iter().copied()).collect();
        if acknowledge {
            self.acknowledged = self.shown.iter().take(MOST_LISTED).copied().collect();
            return Ok(());
        }

        for request in earlier.unknown {
            if !has(notes, &request)? {
                self.unknown.push(request);
            }
        }
        (self.unlisted, self.acknowledged) = (earlier.unlisted, earlier.acknowledged);
        Ok(())
    }

    pub(super) fn add(&mut self, page: Page, declared: &Declared, notes: &mut NoteIndex) -> Result {
        if page.is_gap {
            self.gaps.push((self.to, page.next));
        }
        (self.to, self.size) = (page.next, page.size);

        for count in page.days {
            let day = self.days.entry(count.day.to_string()).or_default();
            day.permits = day.permits.saturating_add(count.permits);
            day.refused = day.refused.saturating_add(count.refused);
        }

        for news in page.news {
            match self.news.len() < MOST_LISTED {
                true => self.news.push(news),
                false => self.more_news += 1,
            }
        }

        let oldest = unix_seconds().saturating_sub(NoteFiles::KEPT_FOR);
        for request in page.requests {
            let day = self
                .days
                .entry(request.time.to_string()[..10].to_owned())
                .or_default();
            *match EventName::parse(&request.event) {
                Some(EventName::ClientShare) => &mut day.client_shares,
                Some(EventName::ServerShare) => &mut day.server_shares,
                Some(EventName::IdentityRevoked) => &mut day.revoked,
                Some(EventName::RevocationLifted) => &mut day.lifted,
                _ => &mut day.splits,
            } += 1;

            let since = declared.since(&request.note.keyid);
            if has(notes, &request)? {
                self.accounted += 1;
            } else if since.is_none_or(|since| request.signed_after() < since.max(oldest)) {
                *self.cannot_tell.entry(request.note.keyid).or_default() += 1;
            } else if self.shown.contains(&request.note.digest()) {
                // An earlier run has shown this request, so it is still listed, or acknowledged.
            } else if self.unknown.len() < MOST_LISTED {
                self.unknown.push(request);
            } else {
                self.unlisted += 1;
            }
        }
        Ok(())
    }
}

fn has(notes: &mut NoteIndex, request: &LoggedRequest) -> Result<bool> {
    (notes.has(&request.note))
        .map_err(|error| failed(error).remedy_is("run this as a user who can read every seen_dir"))
}

impl fmt::Display for Statement {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            dta,
            from,
            to,
            size,
            ..
        } = self;

        match &self.unproved {
            None => writeln!(
                out,
                "{dta}: its log of {} contains all that you have seen",
                counted(size, "entry")
            )?,
            Some(unproved) => writeln!(
                out,
                "{dta}: its log of {} is NOT PROVED: {}",
                counted(size, "entry"),
                unproved.why
            )?,
        }
        writeln!(
            out,
            "  read         {} from entry {from} on",
            counted(to.saturating_sub(*from), "entry")
        )?;

        if !self.days.is_empty() {
            writeln!(
                out,
                "  day          client  server   permits  revoked  lifted  splits  refused"
            )?;
        }
        for (name, day) in &self.days {
            let Day {
                client_shares,
                server_shares,
                permits,
                revoked,
                lifted,
                splits,
                refused,
            } = day;
            writeln!(
                out,
                "  {name} {client_shares:>8} {server_shares:>7} {permits:>9} {revoked:>8} {lifted:>7} {splits:>7} {refused:>8}"
            )?;
        }

        for News { time, text, .. } in &self.news {
            writeln!(out, "  changed      {time} {text}")?;
        }
        if self.more_news > 0 {
            writeln!(out, "  changed      {} more", self.more_news)?;
        }

        writeln!(out, "  noted        {}", counted(self.accounted, "request"))?;
        for (keyid, count) in &self.cannot_tell {
            writeln!(
                out,
                "  cannot tell  {} under {keyid}, which was not declared",
                counted(count, "request")
            )?;
        }
        for (from, to) in &self.gaps {
            writeln!(
                out,
                "  cannot tell  entries {from} to {} are archived",
                to - 1
            )?;
        }

        for request in self.unknown.iter().take(MOST_PRINTED) {
            let LoggedRequest {
                time, index, note, ..
            } = request;
            writeln!(
                out,
                "  UNKNOWN      {time} {} under {}, entry {index}",
                request.what(),
                note.keyid
            )?;
        }
        match self.unknown.len().saturating_sub(MOST_PRINTED) as u64 + self.unlisted {
            0 => Ok(()),
            more => writeln!(out, "  UNKNOWN      {more} more"),
        }
    }
}
