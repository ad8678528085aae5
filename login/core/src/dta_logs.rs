//! What the login service knows of its D-TAs' audit logs: its notes of its own requests, how far it has compared each
//! log with them, and what it has found. All verifiers share this.
//!
//! A request under the login's signing key without a note was made with a copy of that key. The service only reports
//! it. If it stopped logins, a D-TA could switch the service off by inventing an entry.

use std::collections::{BTreeMap, BTreeSet};

use base::Hash;
use base::words::counted;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::events::What;
use crate::help_desk::Badge;
use crate::store::Note;
use crate::{DAY, Error, Login, Result, Seconds, budgets};

/// The row of the table `site` with the newest acceptance for each authority id.
const ACCEPTED: &str = "accepted logs";
/// The row with the [`Comparison`], and the name of its lock.
pub(crate) const COMPARED: &str = "compared logs";
/// So many unknown requests are listed. After that, only the first of each kind is, up to five times as many.
const MOST_LISTED: usize = 20;
/// The most events about changes from one page of a log.
const MOST_NEWS: usize = 20;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Comparison {
    /// Since when the instance has noted every request, for each signing key that it has had.
    noted_since: BTreeMap<String, Seconds>,
    /// The last era of PostgreSQL, and when it was first seen. The commits just before an era may be lost.
    era: Option<(String, Seconds)>,
    cursors: BTreeMap<String, Cursor>,
    #[serde(flatten)]
    findings: Findings,
}

/// How far one D-TA's log has been compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// When the log was accepted as a new one, or 0.
    pub log: u64,
    pub next: u64,
    /// When `next` was last the end of the log.
    pub read_at: Seconds,
}

/// What the comparison has found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Findings {
    /// How many unknown requests there have ever been. They are numbered from 1.
    pub found: u64,
    /// The number of the last one that a person has acknowledged.
    pub acknowledged: u64,
    /// The first of those that are not acknowledged.
    pub unknown: Vec<Unknown>,
    /// When the comparison last met a request or an archived range that it could not verify, since the last
    /// acknowledgement.
    pub cannot_tell_at: Option<Seconds>,
    /// How many requests it has met under signing keys that are not the login's.
    pub under_other_keys: u64,
    /// The old customers that were not known to be suspended when the login left them, as "CUSTOMER at D-TA". The login
    /// cannot read their logs any more, so they stay here until the operator confirms their suspension.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unsuspended: BTreeSet<String>,
    /// The old customers whose suspension the operator has confirmed.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub suspended: BTreeSet<String>,
}

impl Findings {
    /// How many unknown requests nobody has acknowledged.
    pub fn open(&self) -> u64 {
        self.found.saturating_sub(self.acknowledged)
    }
}

/// A request under the login's signing key that the login has not made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unknown {
    pub number: u64,
    pub dta: String,
    /// The index of its entry in that D-TA's log.
    pub index: u64,
    pub at: Seconds,
    /// Such as "the server share".
    pub what: String,
    /// The signing key that was used.
    pub keyid: String,
    /// Whether it is from a time whose notes may be lost, so that it could be the login's own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_be_own: bool,
}

/// A request as a D-TA has logged it.
pub struct Logged {
    /// The digest of the note that its sender would have made.
    pub note: Hash,
    pub index: u64,
    pub at: Seconds,
    pub what: &'static str,
    pub keyid: String,
    /// By its sender's clock, it was signed after this second.
    pub signed_after: Seconds,
    /// Whether it is worth an alarm even if its note may be lost, and an event even under a key that is not the login's.
    pub is_grave: bool,
}

/// One page of a D-TA's log.
pub struct Stretch<'a> {
    pub dta: &'a str,
    /// The name of the cursor, its value when the page was asked for, and its new value.
    pub cursor: (&'a str, Option<Cursor>, Cursor),
    pub is_gap: bool,
    pub requests: Vec<Logged>,
    /// What operators have changed: each with its time, and a hash that names its entry.
    pub news: Vec<(Seconds, Hash, String)>,
}

impl Login<'_> {
    /// Records that an operator has accepted the new log of the D-TA called `dta`. `detail` is for the event.
    pub fn accept_log(
        &self,
        (dta, authority): (&str, &str),
        acceptance: &impl Serialize,
        detail: &str,
    ) -> Result<()> {
        self.atomically(|| {
            self.store.lock(ACCEPTED)?;
            let mut all: BTreeMap<String, Value> =
                self.store.site_value(ACCEPTED)?.unwrap_or_default();
            all.insert(authority.to_owned(), json!(acceptance));
            self.store.put_site_value(ACCEPTED, &all)?;
            self.tell_of(What::LogAccepted, dta, detail)
        })
    }

    /// What [`Self::accept_log`] has recorded, by authority id.
    pub fn accepted_logs<T: DeserializeOwned>(&self) -> Result<BTreeMap<String, T>> {
        Ok(self.store.site_value(ACCEPTED)?.unwrap_or_default())
    }

    /// Records that a verifier has begun to refuse a D-TA's log.
    pub fn refuse_log(&self, dta: &str, why: &str) -> Result<()> {
        self.tell_of(What::LogRefused, dta, why)
    }

    /// Notes a request durably, by the digest of what identifies it.
    pub fn note_request(&self, note: Hash) -> Result<()> {
        self.store
            .spend(&budgets::own_request(note), self.now, None)
    }

    /// Called at a verifier's start and reload: from now on, the instance notes every request under these signing keys.
    pub fn begin_noting(&self, keyids: &[String]) -> Result<()> {
        self.compare(|comparison| {
            for keyid in keyids {
                comparison
                    .noted_since
                    .entry(keyid.clone())
                    .or_insert(self.now);
            }
            self.unnoted_until(comparison).map(drop)
        })
    }

    /// Registers a signing key that is not in use yet, and whose every request since its creation has been noted.
    pub fn has_noted_since(&self, keyid: &str, made: Seconds) -> Result<()> {
        self.compare(|comparison| {
            comparison
                .noted_since
                .entry(keyid.to_owned())
                .or_insert(made);
            Ok(())
        })
    }

    /// Adds to [`Findings::unsuspended`].
    pub fn await_suspension(&self, customers: &BTreeSet<String>) -> Result<()> {
        self.compare(|Comparison { findings, .. }| {
            findings.unsuspended.extend(customers.iter().cloned());
            Ok(())
        })
    }

    /// Removes the customers that the operator was asked about from [`Findings::unsuspended`]. Nothing else removes any.
    pub fn confirm_suspension(&self, customers: &BTreeSet<String>) -> Result<()> {
        self.compare(|Comparison { findings, .. }| {
            for customer in customers {
                if findings.unsuspended.remove(customer) {
                    findings.suspended.insert(customer.clone());
                    self.record(&Note {
                        detail: Some(&format!("the suspension of {customer}")),
                        ..Note::of(What::Acknowledged)
                    })?;
                }
            }
            Ok(())
        })
    }

    /// The cursor of this name, and since when the requests under this key are noted.
    pub fn log_cursor(&self, name: &str, keyid: &str) -> Result<(Option<Cursor>, Seconds)> {
        let comparison = self.comparison()?;
        let since = comparison.noted_since.get(keyid).copied();
        Ok((
            comparison.cursors.get(name).copied(),
            since.unwrap_or(self.now),
        ))
    }

    /// When the log of this authority was last read to its end, with any signing key. A cursor's name begins with the
    /// authority id.
    pub fn log_read_at(&self, authority: &str) -> Result<Option<Seconds>> {
        let cursors = self.comparison()?.cursors.into_iter();
        let own = cursors.filter(|(name, _)| name.starts_with(authority));
        Ok(own.map(|(_, cursor)| cursor.read_at).max())
    }

    /// Compares a page with the notes, and moves its cursor. Returns how many unknown requests it has, or `None` if
    /// another verifier has read the page first.
    pub fn compare_log(&self, stretch: &Stretch<'_>) -> Result<Option<u64>> {
        let (name, before, after) = stretch.cursor;
        // A note is older than its entry, so this needs no lock.
        let mut unnoted = Vec::new();
        for request in &stretch.requests {
            let note = [budgets::own_request(request.note)];
            unnoted.extend((!self.store.is_any_spent(&note, self.now)?).then_some(request));
        }

        self.compare(|comparison| {
            if comparison.cursors.get(name) != before.as_ref() {
                return Ok(None);
            }

            comparison.cursors.insert(name.to_owned(), after);
            let unnoted_until = self.unnoted_until(comparison)?;
            let found = comparison.findings.found;

            let first = comparison
                .noted_since
                .values()
                .min()
                .copied()
                .unwrap_or(self.now);
            let mut news =
                Vec::from_iter(stretch.news.iter().filter(|(at, ..)| *at > first).cloned());

            for request in unnoted {
                let findings = &mut comparison.findings;
                let may_be_own = request.signed_after < unnoted_until;
                match comparison.noted_since.get(&request.keyid) {
                    None if request.signed_after < first => {}
                    None => {
                        findings.under_other_keys += 1;
                        let text =
                            format!("{} under the signing key {}", request.what, request.keyid);
                        news.extend(request.is_grave.then_some((request.at, request.note, text)));
                    }
                    Some(since) if request.signed_after < *since => {}
                    Some(_) if may_be_own && !request.is_grave => {
                        findings.cannot_tell_at = Some(self.now)
                    }
                    Some(_) => self.report_unknown(findings, stretch.dta, request, may_be_own)?,
                }
            }

            if stretch.is_gap && before.is_some() {
                comparison.findings.cannot_tell_at = Some(self.now);
            }
            for (_, entry, text) in news.iter().take(MOST_NEWS) {
                if self.is_first_report(*entry)? {
                    self.tell_of(What::DtaChanged, stretch.dta, text)?;
                }
            }

            Ok(Some(comparison.findings.found - found))
        })
    }

    pub fn log_findings(&self) -> Result<Findings> {
        Ok(self.comparison()?.findings)
    }

    /// Ends the alarm for the unknown requests up to the number `last`, which is the last that the person was shown.
    /// It also ends the warning about requests that could not be judged.
    pub fn acknowledge(&self, last: u64) -> Result<()> {
        self.compare(|Comparison { findings, .. }| {
            let has_warned =
                findings.cannot_tell_at.take().is_some() || !findings.unsuspended.is_empty();
            let first = findings.acknowledged + u64::from(!has_warned);
            if !(first..=findings.found).contains(&last) {
                return Err(Error::Mistake(
                    "these requests are acknowledged already".to_owned(),
                ));
            }

            let detail = counted(last - findings.acknowledged, "request");
            findings.acknowledged = last;
            findings.unknown.retain(|one| one.number > last);
            self.record(&Note {
                detail: Some(&detail),
                ..Note::of(What::Acknowledged)
            })
        })
    }

    /// [`Self::acknowledge`] for an administrator, who needs a fresh PIN.
    pub fn acknowledge_for(&self, badge: Badge<'_>, last: u64) -> Result<()> {
        self.atomically(|| {
            self.store.lock(COMPARED)?;
            self.expect_fresh_administrator(badge)?;
            self.acknowledge(last)
        })
    }

    fn report_unknown(
        &self,
        findings: &mut Findings,
        dta: &str,
        request: &Logged,
        may_be_own: bool,
    ) -> Result<()> {
        if !self.is_first_report(request.note)? {
            return Ok(());
        }
        findings.found += 1;

        let Logged {
            index, what, keyid, ..
        } = request;
        let is_alike = |one: &Unknown| (&*one.dta, &*one.what, &one.keyid) == (dta, *what, keyid);
        let room = if findings.unknown.iter().any(is_alike) {
            MOST_LISTED
        } else {
            5 * MOST_LISTED
        };
        if findings.unknown.len() >= room {
            return Ok(());
        }

        findings.unknown.push(Unknown {
            number: findings.found,
            dta: dta.to_owned(),
            index: *index,
            at: request.at,
            what: (*what).to_owned(),
            keyid: keyid.clone(),
            may_be_own,
        });
        let detail = format!("{what}, in entry {index}; revoke the signing key {keyid}");
        self.tell_of(What::UnknownRequest, dta, &detail)
    }

    /// Two cursors may pass the same entry, for example around a change of the signing key.
    fn is_first_report(&self, entry: Hash) -> Result<bool> {
        let record = [budgets::report_of(entry)];
        let is_first = !self.store.is_any_spent(&record, self.now)?;
        if is_first {
            self.store.spend(&record[0], self.now, None)?;
        }
        Ok(is_first)
    }

    /// Since when PostgreSQL has lost no note, if that is on record for the present era.
    pub(crate) fn whole_since(&self) -> Result<Option<Seconds>> {
        let era = self.comparison()?.era;
        let present = era.filter(|(era, _)| *era == self.era_on_record());
        Ok(present.map(|(_, since)| since))
    }

    /// For an era that the login has begun itself, and that has therefore lost no note.
    pub(crate) fn carry_notes_over(&self, since: Seconds) -> Result<()> {
        self.compare(|comparison| {
            comparison.era = Some((self.era_on_record(), since));
            Ok(())
        })
    }

    /// Before this second, one of the login's own requests may lack its note.
    fn unnoted_until(&self, comparison: &mut Comparison) -> Result<Seconds> {
        let era = self.era_on_record();
        match &comparison.era {
            _ if !self.store.is_shared() => {}
            Some((known, _)) if *known == era => {}
            known => comparison.era = Some((era, known.as_ref().map_or(0, |_| self.now))),
        }

        let reasons = [
            self.now - budgets::NOTED_FOR + DAY,
            self.store.restored_at()?.unwrap_or(0),
            self.store.mark_verifiers_without_notes(self.now)?,
            comparison.era.as_ref().map_or(0, |(_, since)| *since),
        ];
        Ok(reasons.into_iter().max().unwrap_or(self.now))
    }

    /// The present era, as the [`Comparison`] spells it.
    fn era_on_record(&self) -> String {
        json!(self.era()).to_string()
    }

    fn comparison(&self) -> Result<Comparison> {
        Ok(self.store.site_value(COMPARED)?.unwrap_or_default())
    }

    fn compare<T>(&self, change: impl FnOnce(&mut Comparison) -> Result<T>) -> Result<T> {
        self.atomically(|| {
            self.store.lock(COMPARED)?;
            let mut comparison = self.comparison()?;
            let before = json!(comparison);
            let outcome = change(&mut comparison)?;

            if json!(comparison) != before {
                self.store.put_site_value(COMPARED, &comparison)?;
            }
            Ok(outcome)
        })
    }

    fn tell_of(&self, what: What, dta: &str, detail: &str) -> Result<()> {
        self.record(&Note {
            client: Some(dta),
            detail: Some(detail),
            ..Note::of(what)
        })
    }
}
