//! What the login service knows of its D-TAs' audit logs: its notes of its own requests, how far it has compared each
//! log with them, and what it has found. All verifiers share this.
//!
//! A request under the login's signing key without a note was made with a copy of that key. The service only reports
//! it. If it stopped logins, a D-TA could switch the service off by inventing an entry. But if several D-TAs have such
//! requests from a time in which the database shows no verifier, the machine may be a snapshot that has forgotten them.

use std::collections::{BTreeMap, BTreeSet};

use base::Hash;
use base::plural::pluralise;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::events::LoginEventKind;
use crate::help_desk::MemberCredentials;
use crate::store::NewLoginEvent;
use crate::{DAY, Error, LoginContext, Result, Seconds, quotas};

/// The row of the table `site` with the newest acceptance for each authority id.
const ACCEPTED_LOGS_ROW: &str = "accepted logs";
/// The row with the [`LogComparisonState`], and the name of its lock.
pub(crate) const LOG_COMPARISON_ROW: &str = "compared logs";
/// So many unknown requests are listed. After that, only the first of each kind is, up to five times as many.
const MAX_LISTED: usize = 20;
/// The most events about changes from one page of a log.
const MAX_NOTICES: usize = 20;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct LogComparisonState {
    /// Since when the instance has noted every request, for each signing key that it has had.
    noted_since: BTreeMap<String, Seconds>,
    /// The last era of PostgreSQL, and when it was first seen. The commits just before an era may be lost.
    era: Option<(String, Seconds)>,
    cursors: BTreeMap<String, DtaLogCursor>,
    #[serde(flatten)]
    findings: DtaLogFindings,
}

/// How far one D-TA's log has been compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DtaLogCursor {
    /// When the log was accepted as a new one, or 0.
    pub log: u64,
    pub next: u64,
    /// When `next` was last the end of the log.
    pub read_at: Seconds,
}

/// What the comparison has found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DtaLogFindings {
    /// How many unknown requests there have ever been. They are numbered from 1.
    pub found: u64,
    /// The number of the last one that a person has acknowledged.
    pub acknowledged: u64,
    /// The first of those that are not acknowledged.
    pub unknown: Vec<UnknownDtaRequest>,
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

impl DtaLogFindings {
    /// How many unknown requests nobody has acknowledged.
    pub fn unacknowledged(&self) -> u64 {
        self.found.saturating_sub(self.acknowledged)
    }
}

/// A request under the login's signing key that the login has not made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnknownDtaRequest {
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
pub struct LoggedDtaRequest {
    /// The digest of the note that its sender would have made.
    pub note: Hash,
    pub index: u64,
    pub at: Seconds,
    pub what: &'static str,
    pub keyid: String,
    /// By its sender's clock, it was signed after this second.
    pub signed_after: Seconds,
    /// Whether it is worth an alarm even if its note may be lost, and an event even under a key that is not the login's.
    pub is_critical: bool,
}

/// One page of a D-TA's log.
pub struct DtaLogPage<'a> {
    pub dta: &'a str,
    /// The name of the cursor, its value when the page was asked for, and its new value.
    pub cursor: (&'a str, Option<DtaLogCursor>, DtaLogCursor),
    pub is_gap: bool,
    pub requests: Vec<LoggedDtaRequest>,
    /// What operators have changed: each with its time, and a hash that names its entry.
    pub notices: Vec<(Seconds, Hash, String)>,
}

impl LoginContext<'_> {
    /// Records that an operator has accepted the new log of the D-TA called `dta`. `detail` is for the event.
    pub fn accept_log(
        &self,
        (dta, authority): (&str, &str),
        acceptance: &impl Serialize,
        detail: &str,
    ) -> Result<()> {
        self.atomically(|| {
            self.store.lock(ACCEPTED_LOGS_ROW)?;
            let mut all: BTreeMap<String, Value> = self
                .store
                .instance_value(ACCEPTED_LOGS_ROW)?
                .unwrap_or_default();
            all.insert(authority.to_owned(), json!(acceptance));
            self.store.put_instance_value(ACCEPTED_LOGS_ROW, &all)?;
            self.record_dta_event(LoginEventKind::LogAccepted, dta, detail)
        })
    }

    /// What [`Self::accept_log`] has recorded, by authority id.
    pub fn accepted_logs<T: DeserializeOwned>(&self) -> Result<BTreeMap<String, T>> {
        Ok(self
            .store
            .instance_value(ACCEPTED_LOGS_ROW)?
            .unwrap_or_default())
    }

    /// Records that a verifier has begun to refuse a D-TA's log.
    pub fn record_refused_log(&self, dta: &str, why: &str) -> Result<()> {
        self.record_dta_event(LoginEventKind::LogRefused, dta, why)
    }

    /// Notes a request durably, by the digest of what identifies it.
    pub fn record_own_request(&self, note: Hash) -> Result<()> {
        self.store.spend(&quotas::own_request(note), self.now, None)
    }

    /// Called at a verifier's start and reload: from now on, the instance notes every request under these signing keys.
    pub fn begin_recording_requests(&self, keyids: &[String]) -> Result<()> {
        self.update_comparison(|comparison| {
            for keyid in keyids {
                comparison
                    .noted_since
                    .entry(keyid.clone())
                    .or_insert(self.now);
            }
            self.notes_incomplete_until(comparison).map(drop)
        })
    }

    /// Registers a signing key that is not in use yet, and whose every request since its creation has been noted.
    pub fn mark_recorded_since(&self, keyid: &str, made: Seconds) -> Result<()> {
        self.update_comparison(|comparison| {
            comparison
                .noted_since
                .entry(keyid.to_owned())
                .or_insert(made);
            Ok(())
        })
    }

    /// Adds to [`DtaLogFindings::unsuspended`].
    pub fn await_suspension(&self, customers: &BTreeSet<String>) -> Result<()> {
        self.update_comparison(|LogComparisonState { findings, .. }| {
            findings.unsuspended.extend(customers.iter().cloned());
            Ok(())
        })
    }

    /// Removes the customers that the operator was asked about from [`DtaLogFindings::unsuspended`]. Nothing else removes any.
    pub fn confirm_suspension(&self, customers: &BTreeSet<String>) -> Result<()> {
        self.update_comparison(|LogComparisonState { findings, .. }| {
            for customer in customers {
                if findings.unsuspended.remove(customer) {
                    findings.suspended.insert(customer.clone());
                    self.record(&NewLoginEvent {
                        detail: Some(&format!("the suspension of {customer}")),
                        ..NewLoginEvent::new(LoginEventKind::Acknowledged)
                    })?;
                }
            }
            Ok(())
        })
    }

    /// The cursor of this name, and since when the requests under this key are noted.
    pub fn log_cursor(&self, name: &str, keyid: &str) -> Result<(Option<DtaLogCursor>, Seconds)> {
        let comparison = self.load_comparison()?;
        let since = comparison.noted_since.get(keyid).copied();
        Ok((
            comparison.cursors.get(name).copied(),
            since.unwrap_or(self.now),
        ))
    }

    /// When the log of this authority was last read to its end, with any signing key. A cursor's name begins with the
    /// authority id.
    pub fn log_read_at(&self, authority: &str) -> Result<Option<Seconds>> {
        let cursors = self.load_comparison()?.cursors.into_iter();
        let own = cursors.filter(|(name, _)| name.starts_with(authority));
        Ok(own.map(|(_, cursor)| cursor.read_at).max())
    }

    /// Compares a page with the notes, and moves its cursor. Returns how many unknown requests it has, or `None` if
    /// another verifier has read the page first.
    pub fn compare_log(&self, page: &DtaLogPage<'_>) -> Result<Option<u64>> {
        let (name, before, after) = page.cursor;
        // A note is older than its entry, so this needs no lock.
        let mut unnoted = Vec::new();
        for request in &page.requests {
            let note = [quotas::own_request(request.note)];
            unnoted.extend((!self.store.is_any_spent(&note, self.now)?).then_some(request));
        }

        let mut is_forgotten = false;
        let unknown = self.update_comparison(|comparison| {
            if comparison.cursors.get(name) != before.as_ref() {
                return Ok(None);
            }

            comparison.cursors.insert(name.to_owned(), after);
            let unnoted_until = self.notes_incomplete_until(comparison)?;
            let found = comparison.findings.found;

            let first = comparison
                .noted_since
                .values()
                .min()
                .copied()
                .unwrap_or(self.now);
            let mut notices =
                Vec::from_iter(page.notices.iter().filter(|(at, ..)| *at > first).cloned());

            for request in unnoted {
                let findings = &mut comparison.findings;
                let may_be_own = request.signed_after < unnoted_until;
                match comparison.noted_since.get(&request.keyid) {
                    None if request.signed_after < first => {}
                    None => {
                        findings.under_other_keys += 1;
                        let text =
                            format!("{} under the signing key {}", request.what, request.keyid);
                        notices.extend(request.is_critical.then_some((
                            request.at,
                            request.note,
                            text,
                        )));
                    }
                    Some(since) if request.signed_after < *since => {}
                    Some(_) => {
                        is_forgotten |= self.suggests_snapshot(request, findings)?;
                        match may_be_own && !request.is_critical {
                            true => findings.cannot_tell_at = Some(self.now),
                            false => {
                                self.report_unknown(findings, page.dta, request, may_be_own)?
                            }
                        }
                    }
                }
            }

            if page.is_gap && before.is_some() {
                comparison.findings.cannot_tell_at = Some(self.now);
            }
            for (_, entry, text) in notices.iter().take(MAX_NOTICES) {
                if self.is_first_report(*entry)? {
                    self.record_dta_event(LoginEventKind::DtaChanged, page.dta, text)?;
                }
            }

            Ok(Some(comparison.findings.found - found))
        })?;

        if is_forgotten {
            self.contradict_downtime(page.dta, || {
                self.update_comparison(|comparison| {
                    for request in &mut comparison.findings.unknown {
                        request.may_be_own |= self.was_down_at(request.at)?;
                    }
                    Ok(())
                })
            })?;
        }
        Ok(unknown)
    }

    pub fn log_findings(&self) -> Result<DtaLogFindings> {
        Ok(self.load_comparison()?.findings)
    }

    /// Ends the alarm for the unknown requests up to the number `last`, which is the last that the person was shown.
    /// It also ends the warning about requests that could not be judged.
    pub fn acknowledge(&self, last: u64) -> Result<()> {
        self.update_comparison(|LogComparisonState { findings, .. }| {
            let has_warned =
                findings.cannot_tell_at.take().is_some() || !findings.unsuspended.is_empty();
            let first = findings.acknowledged + u64::from(!has_warned);
            if !(first..=findings.found).contains(&last) {
                return Err(Error::Mistake(
                    "these requests are acknowledged already".to_owned(),
                ));
            }

            let detail = pluralise(last - findings.acknowledged, "request");
            findings.acknowledged = last;
            findings.unknown.retain(|one| one.number > last);
            self.record(&NewLoginEvent {
                detail: Some(&detail),
                ..NewLoginEvent::new(LoginEventKind::Acknowledged)
            })
        })
    }

    /// [`Self::acknowledge`] for an administrator, who needs a fresh PIN.
    pub fn acknowledge_as_admin(
        &self,
        credentials: MemberCredentials<'_>,
        last: u64,
    ) -> Result<()> {
        self.atomically(|| {
            self.store.lock(LOG_COMPARISON_ROW)?;
            self.ensure_admin_with_fresh_pin(credentials)?;
            self.acknowledge(last)
        })
    }

    /// Whether the request is from a verifier's downtime, and no copy of the key was known to be in use before that.
    fn suggests_snapshot(
        &self,
        request: &LoggedDtaRequest,
        findings: &DtaLogFindings,
    ) -> Result<bool> {
        for earlier in &findings.unknown {
            if earlier.at < request.at && !earlier.may_be_own && !self.was_down_at(earlier.at)? {
                return Ok(false);
            }
        }
        self.was_down_at(request.at)
    }

    fn report_unknown(
        &self,
        findings: &mut DtaLogFindings,
        dta: &str,
        request: &LoggedDtaRequest,
        may_be_own: bool,
    ) -> Result<()> {
        if !self.is_first_report(request.note)? {
            return Ok(());
        }
        findings.found += 1;

        let LoggedDtaRequest {
            index, what, keyid, ..
        } = request;
        let is_alike =
            |one: &UnknownDtaRequest| (&*one.dta, &*one.what, &one.keyid) == (dta, *what, keyid);
        let room = if findings.unknown.iter().any(is_alike) {
            MAX_LISTED
        } else {
            5 * MAX_LISTED
        };
        if findings.unknown.len() >= room {
            return Ok(());
        }

        findings.unknown.push(UnknownDtaRequest {
            number: findings.found,
            dta: dta.to_owned(),
            index: *index,
            at: request.at,
            what: (*what).to_owned(),
            keyid: keyid.clone(),
            may_be_own,
        });
        let detail = format!("{what}, in entry {index}; revoke the signing key {keyid}");
        self.record_dta_event(LoginEventKind::UnknownRequest, dta, &detail)
    }

    /// Two cursors may pass the same entry, for example around a change of the signing key.
    fn is_first_report(&self, entry: Hash) -> Result<bool> {
        let record = [quotas::reported_entry(entry)];
        let is_first = !self.store.is_any_spent(&record, self.now)?;
        if is_first {
            self.store.spend(&record[0], self.now, None)?;
        }
        Ok(is_first)
    }

    /// Since when PostgreSQL has lost no note, if that is on record for the present era.
    pub(crate) fn notes_complete_since(&self) -> Result<Option<Seconds>> {
        let era = self.load_comparison()?.era;
        let present = era.filter(|(era, _)| *era == self.serialised_era());
        Ok(present.map(|(_, since)| since))
    }

    /// For an era that the login has begun itself, and that has therefore lost no note.
    pub(crate) fn carry_notes_over(&self, since: Seconds) -> Result<()> {
        self.update_comparison(|comparison| {
            comparison.era = Some((self.serialised_era(), since));
            Ok(())
        })
    }

    /// Before this second, one of the login's own requests may lack its note.
    fn notes_incomplete_until(&self, comparison: &mut LogComparisonState) -> Result<Seconds> {
        let era = self.serialised_era();
        match &comparison.era {
            _ if !self.store.is_shared() => {}
            Some((known, _)) if *known == era => {}
            known => comparison.era = Some((era, known.as_ref().map_or(0, |_| self.now))),
        }

        let reasons = [
            self.now - quotas::REQUEST_NOTE_RETENTION + DAY,
            self.store.restored_at()?.unwrap_or(0),
            comparison.era.as_ref().map_or(0, |(_, since)| *since),
        ];
        Ok(reasons.into_iter().max().unwrap_or(self.now))
    }

    /// The present era, as the [`LogComparisonState`] spells it.
    fn serialised_era(&self) -> String {
        json!(self.era()).to_string()
    }

    fn load_comparison(&self) -> Result<LogComparisonState> {
        Ok(self
            .store
            .instance_value(LOG_COMPARISON_ROW)?
            .unwrap_or_default())
    }

    fn update_comparison<T>(
        &self,
        change: impl FnOnce(&mut LogComparisonState) -> Result<T>,
    ) -> Result<T> {
        self.atomically(|| {
            self.store.lock(LOG_COMPARISON_ROW)?;
            let mut comparison = self.load_comparison()?;
            let before = json!(comparison);
            let outcome = change(&mut comparison)?;

            if json!(comparison) != before {
                self.store
                    .put_instance_value(LOG_COMPARISON_ROW, &comparison)?;
            }
            Ok(outcome)
        })
    }

    fn record_dta_event(&self, what: LoginEventKind, dta: &str, detail: &str) -> Result<()> {
        self.record(&NewLoginEvent {
            client: Some(dta),
            detail: Some(detail),
            ..NewLoginEvent::new(what)
        })
    }
}
