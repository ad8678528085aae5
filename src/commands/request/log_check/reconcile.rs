//! What one D-TA's log says about a customer, compared with that customer's notes of its own requests.

use std::collections::BTreeMap;
use std::fmt;

use audit::EventName;
use base::Result;
use base::error::failed;
use base::plural::pluralise;
use base::time::unix_seconds;
use client::{
    CustomerChangeNotice, CustomerLogPage, LoggedRequest, MissingProof, RequestRecordFiles,
    RequestRecordIndex,
};
use serde::Serialize;

use super::saved_state::{DeclaredKeys, LogCheckProgress};

/// Further unknown requests and changes are only counted.
const MAX_LISTED: usize = 1_000;
/// So many unknown requests are printed. `--json` has all that are listed.
const MAX_PRINTED: usize = 20;

#[derive(Default, Serialize)]
pub(super) struct CustomerLogStatement {
    pub(super) dta: String,
    /// The entries from `from` up to `to` were read, of `size`.
    from: u64,
    pub(super) to: u64,
    size: u64,
    days: BTreeMap<String, StatementDayTotals>,
    news: Vec<CustomerChangeNotice>,
    more_news: u64,
    accounted: u64,
    /// For each signing key, the requests without a note from a time at which it was not declared.
    cannot_tell: BTreeMap<String, u64>,
    /// Those of them that fail the check, until they are acknowledged or their key is allowed.
    #[serde(skip)]
    pub(super) unexplained: BTreeMap<String, u64>,
    /// The stretches that have left the log for an archive.
    gaps: Vec<(u64, u64)>,
    pub(super) unknown: Vec<LoggedRequest>,
    pub(super) unlisted: u64,
    pub(super) unproved: Option<MissingProof>,
    #[serde(skip)]
    pub(super) acknowledged: Vec<base::Hash>,
    /// The digests of the requests that earlier runs have shown.
    #[serde(skip)]
    shown: Vec<base::Hash>,
}

#[derive(Default, Serialize)]
struct StatementDayTotals {
    client_shares: u64,
    server_shares: u64,
    permits: u64,
    revoked: u64,
    lifted: u64,
    splits: u64,
    refused: u64,
}

impl CustomerLogStatement {
    pub(super) fn new(dta: &str, from: u64) -> Self {
        Self {
            dta: dta.to_owned(),
            from,
            to: from,
            ..Self::default()
        }
    }

    /// Takes over what earlier runs have left open, unless it is acknowledged now. An unknown request also ends when its
    /// note has turned up.
    pub(super) fn carry_over(
        &mut self,
        earlier: LogCheckProgress,
        acknowledge: bool,
        notes: &mut RequestRecordIndex,
    ) -> Result {
        let open = earlier.unknown.iter().map(|one| one.note.digest());
        self.shown = open.chain(earlier.acknowledged.iter().copied()).collect();
        if acknowledge {
            self.acknowledged = self.shown.iter().take(MAX_LISTED).copied().collect();
            return Ok(());
        }

        for request in earlier.unknown {
            if !has_note(notes, &request)? {
                self.unknown.push(request);
            }
        }
        (self.unlisted, self.acknowledged) = (earlier.unlisted, earlier.acknowledged);
        self.cannot_tell.clone_from(&earlier.unexplained);
        self.unexplained = earlier.unexplained;
        Ok(())
    }

    pub(super) fn add_page(
        &mut self,
        page: CustomerLogPage,
        declared: &DeclaredKeys,
        notes: &mut RequestRecordIndex,
    ) -> Result {
        if page.is_gap {
            self.gaps.push((self.to, page.next));
        }
        (self.to, self.size) = (page.next, page.size);

        for count in page.days {
            let day = self.days.entry(count.day.to_string()).or_default();
            day.permits = day.permits.saturating_add(count.permits);
            day.refused = day.refused.saturating_add(count.refused);
        }

        for notice in page.news {
            match self.news.len() < MAX_LISTED {
                true => self.news.push(notice),
                false => self.more_news += 1,
            }
        }

        let oldest = unix_seconds().saturating_sub(RequestRecordFiles::KEPT_FOR);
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
            if has_note(notes, &request)? {
                self.accounted += 1;
            } else if since.is_none_or(|since| request.signed_after() < since.max(oldest)) {
                if since.is_none() {
                    *self
                        .unexplained
                        .entry(request.note.keyid.clone())
                        .or_default() += 1;
                }
                *self.cannot_tell.entry(request.note.keyid).or_default() += 1;
            } else if self.shown.contains(&request.note.digest()) {
                // An earlier run has shown this request, so it is still listed, or acknowledged.
            } else if self.unknown.len() < MAX_LISTED {
                self.unknown.push(request);
            } else {
                self.unlisted += 1;
            }
        }
        Ok(())
    }
}

fn has_note(notes: &mut RequestRecordIndex, request: &LoggedRequest) -> Result<bool> {
    (notes.has(&request.note))
        .map_err(|error| failed(error).remedy_is("run this as a user who can read every seen_dir"))
}

impl fmt::Display for CustomerLogStatement {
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
                "{dta}: its log of {} contains all your saved checkpoints",
                pluralise(size, "entry")
            )?,
            Some(unproved) => writeln!(
                out,
                "{dta}: its log of {} is NOT PROVED: {}",
                pluralise(size, "entry"),
                unproved.why
            )?,
        }
        writeln!(
            out,
            "  read         {} from entry {from} on",
            pluralise(to.saturating_sub(*from), "entry")
        )?;

        if !self.days.is_empty() {
            writeln!(
                out,
                "  day          client  server   permits  revoked  lifted  splits  refused"
            )?;
        }
        for (name, day) in &self.days {
            let StatementDayTotals {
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

        for CustomerChangeNotice { time, text, .. } in &self.news {
            writeln!(out, "  changed      {time} {text}")?;
        }
        if self.more_news > 0 {
            writeln!(out, "  changed      {} more", self.more_news)?;
        }

        writeln!(
            out,
            "  recorded     {}",
            pluralise(self.accounted, "request")
        )?;
        for (keyid, count) in &self.cannot_tell {
            writeln!(
                out,
                "  cannot tell  {} under {keyid}, which was not declared",
                pluralise(count, "request")
            )?;
        }
        for (from, to) in &self.gaps {
            writeln!(
                out,
                "  cannot tell  entries {from} to {} are archived",
                to - 1
            )?;
        }

        for request in self.unknown.iter().take(MAX_PRINTED) {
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
        match self.unknown.len().saturating_sub(MAX_PRINTED) as u64 + self.unlisted {
            0 => Ok(()),
            more => writeln!(out, "  UNKNOWN      {more} more"),
        }
    }
}
