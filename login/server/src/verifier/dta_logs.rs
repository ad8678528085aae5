//! Checks the D-TAs' audit logs once a minute: has each prove that it has only grown, and compares its entries with the
//! notes of the login's own requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use audit::EventName;
use base::sync::lock;
use base::time::Timestamp;
use client::{AcceptedLog, Client, ClientError, CustomerChangeNotice, LoggedRequest, MissingProof};
use futures_util::future::join_all;
use login::dta_logs::{DtaLogCursor, DtaLogFindings, DtaLogPage, LoggedDtaRequest};
use login::{MINUTE, Seconds};
use serde::{Deserialize, Serialize};
use sql::block_in_place;

use super::jobs::wait_for_next_round;
use super::state::{VerifierContext, VerifierServer, now};

/// The most pages of one log in a round. The rest waits for the next.
const MAX_PAGES: usize = 500;
/// A first reading begins so long before the notes do, since the D-TA's clock and another key's cursor may lag.
const OVERLAP: Seconds = 10 * MINUTE;
/// How long a D-TA may have too many requests to show its log, before the login warns.
const CROWDED_OUT_GRACE: Seconds = 2 * MINUTE;
/// How often a cursor is written although its log has not grown.
const CURSOR_WRITE_INTERVAL: Seconds = 10 * MINUTE;

/// What the login knows about its D-TAs' logs.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DtaLogsStatus {
    #[serde(flatten)]
    pub findings: DtaLogFindings,
    /// The D-TAs whose logs this verifier could not prove or read in its last round.
    pub unchecked: BTreeMap<String, UncheckedDtaLog>,
    /// Who the login is at each D-TA.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accounts: Vec<DtaCustomerAccount>,
}

/// The customer that the login is at one D-TA.
#[derive(Clone, Serialize, Deserialize)]
pub struct DtaCustomerAccount {
    pub dta: String,
    /// `None` if `customer.toml` does not give the name.
    pub customer: Option<String>,
    /// Whether an earlier D-TA of `customer.toml` belongs to the same party of a group.
    pub is_second_machine: bool,
}

impl DtaCustomerAccount {
    pub fn all_in(config: &client::Config) -> Vec<Self> {
        let mut parties = BTreeSet::new();
        let account = |dta: &client::config::DtaPins| {
            let party = config
                .together
                .group()
                .and_then(|group| group.number_of(&dta.name));
            Self {
                dta: dta.name.clone(),
                customer: dta.customer.clone(),
                is_second_machine: party.is_some_and(|party| !parties.insert(party)),
            }
        };
        config.dtas.iter().map(account).collect()
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct UncheckedDtaLog {
    pub since: Seconds,
    pub why: String,
    /// Whether the log contradicts what the D-TA has shown before.
    pub is_refused: bool,
    /// Whether the D-TA had too many requests, which is how an attacker would keep the login service from reading.
    #[serde(default)]
    pub is_crowded_out: bool,
}

impl UncheckedDtaLog {
    /// Whether somebody should look into it. A refused log is reported as the D-TA's trouble.
    pub fn is_overdue(&self) -> bool {
        let grace = match self.is_crowded_out {
            true => CROWDED_OUT_GRACE,
            false => MissingProof::PATIENCE.cast_signed(),
        };
        !self.is_refused && now() - self.since >= grace
    }
}

/// Why a round has ended early.
enum DtaLogReadError {
    Dta(ClientError),
    Store(login::Error),
}

impl From<ClientError> for DtaLogReadError {
    fn from(error: ClientError) -> Self {
        Self::Dta(error)
    }
}

impl From<login::Error> for DtaLogReadError {
    fn from(error: login::Error) -> Self {
        Self::Store(error)
    }
}

/// One D-TA's log, as one signing key reads it.
struct DtaLogReader<'a> {
    context: &'a VerifierContext,
    client: &'a Client,
    dta: &'a str,
    authority: String,
    keyid: String,
}

pub(super) async fn check_all(verifier: Arc<VerifierServer>) {
    let mut wake = verifier.wake.subscribe();
    loop {
        verifier.context("d-ta").check_logs().await;
        wait_for_next_round(&mut wake, true).await;
    }
}

impl VerifierContext {
    async fn check_logs(&self) {
        let mut readers = BTreeMap::new();
        for (_, client) in self.loaded.masters() {
            // A request whose note is late would look like an attacker's.
            if block_in_place(|| client.write_late_notes()).is_err() {
                return;
            }
            let each = client
                .names()
                .filter_map(|dta| DtaLogReader::new(self, client, dta));
            for reader in each {
                readers.entry(reader.cursor_name()).or_insert(reader);
            }
        }

        let checked = join_all(readers.values().map(DtaLogReader::check)).await;
        let names = readers.values().map(|reader| reader.dta.to_owned());
        let unchecked = names
            .zip(checked)
            .filter_map(|(dta, outcome)| Some((dta, outcome?)));
        let unchecked = BTreeMap::from_iter(unchecked);

        let before =
            std::mem::replace(&mut *lock(&self.verifier.unchecked_logs), unchecked.clone());
        for (dta, UncheckedDtaLog { why, .. }) in unchecked.iter().filter(|(_, one)| one.is_refused)
        {
            if before.get(dta).is_none_or(|one| !one.is_refused) {
                tracing::error!(dta, why, "refusing a D-TA's audit log");
                #[expect(
                    clippy::let_underscore_must_use,
                    reason = "the status and an alert report the refusal without this event"
                )]
                let _ = self.run_blocking(|login| login.record_refused_log(dta, why));
            }
        }
    }
}

impl<'a> DtaLogReader<'a> {
    fn new(context: &'a VerifierContext, client: &'a Client, dta: &'a str) -> Option<Self> {
        Some(Self {
            context,
            client,
            dta,
            authority: client.authority_id(dta).ok()?.to_string(),
            keyid: client.keyid()?,
        })
    }

    fn cursor_name(&self) -> String {
        format!("{} {}", self.authority, self.keyid)
    }

    async fn check(&self) -> Option<UncheckedDtaLog> {
        let read = self.read().await;
        let proved = self.client.prove_log(self.dta).await;
        let is_crowded_out =
            matches!(&read, Err(DtaLogReadError::Dta(error)) if error.is_crowded_out());

        let (why, is_refused) = match (read, proved) {
            (Err(DtaLogReadError::Dta(error)), _) if error.is_a_contradiction() => {
                (error.why_unread(), true)
            }
            // Reading goes on, so the cursor does not tell how long proving has failed.
            (Ok(()), Err(error)) if !error.is_a_contradiction() => {
                let dta = self.dta;
                let why = error.why_unread();
                let earlier = lock(&self.context.verifier.unchecked_logs)
                    .get(dta)
                    .cloned();
                if earlier.is_none() {
                    tracing::warn!(dta, why, "cannot save the evidence from a D-TA's audit log");
                }
                return Some(UncheckedDtaLog {
                    since: earlier.map_or_else(now, |earlier| earlier.since),
                    why,
                    is_refused: false,
                    is_crowded_out,
                });
            }
            (_, Err(error)) | (Err(DtaLogReadError::Dta(error)), _) => {
                (error.why_unread(), error.is_a_contradiction())
            }
            (Err(DtaLogReadError::Store(error)), _) => (error.to_string(), false),
            (Ok(()), Ok(unproved)) => {
                return unproved.map(|unproved| UncheckedDtaLog {
                    since: unproved.since.cast_signed(),
                    why: unproved.why,
                    is_refused: false,
                    is_crowded_out,
                });
            }
        };

        let since = self.cursor().map_or_else(
            |_| now(),
            |(cursor, noted_since)| cursor.map_or(noted_since, |it| it.read_at),
        );
        Some(UncheckedDtaLog {
            since,
            why,
            is_refused,
            is_crowded_out,
        })
    }

    fn cursor(&self) -> login::Result<(Option<DtaLogCursor>, Seconds)> {
        (self.context).run_blocking(|login| login.log_cursor(&self.cursor_name(), &self.keyid))
    }

    async fn read(&self) -> Result<(), DtaLogReadError> {
        let Self {
            context,
            client,
            dta,
            ..
        } = *self;

        let accepted = context.run_blocking(|login| login.accepted_logs::<AcceptedLog>())?;
        let log = accepted
            .get(&self.authority)
            .map_or(0, |accepted| accepted.since);

        let (mut stored, noted_since) = self.cursor()?;
        let mut from = match stored {
            Some(cursor) if cursor.log == log => cursor.next,
            Some(_) => 0,
            None => {
                // An earlier signing key may have been revoked long before this one came.
                let read_at = context.run_blocking(|login| login.log_read_at(&self.authority))?;
                let since = read_at.map_or(noted_since, |read_at| read_at.min(noted_since));
                let begin = (since - OVERLAP).max(0).cast_unsigned();
                client
                    .log_index_at(dta, Timestamp::from_unix_millis(begin * 1_000))
                    .await?
            }
        };

        for _ in 0..MAX_PAGES {
            let page = client.log_page(dta, from, None).await?;
            // Only a verifier that has lost its evidence gets this far with a shorter log.
            let next = if page.size < from { 0 } else { page.next };
            let is_done = next == page.size;
            let last_read = stored.map_or(noted_since, |it| it.read_at);
            let is_known = stored.is_some_and(|it| (it.log, it.next) == (log, next));
            if is_known && now() - last_read < CURSOR_WRITE_INTERVAL {
                break;
            }

            let read_at = if is_done { now() } else { last_read };
            let cursor = DtaLogCursor { log, next, read_at };
            let log_page = DtaLogPage {
                dta,
                cursor: (&self.cursor_name(), stored, cursor),
                is_gap: page.is_gap || page.size < from,
                requests: (page.requests.iter().map(to_logged_request))
                    .chain(page.news.iter().filter_map(key_request_in))
                    .collect(),
                notices: page
                    .news
                    .into_iter()
                    .map(|notice| self.notice_entry(notice))
                    .collect(),
            };

            let unknown = context.run_blocking(|login| login.compare_log(&log_page))?;
            if let Some(count @ 1..) = unknown {
                tracing::error!(
                    dta,
                    count,
                    "somebody else has used the login service's signing key; see `dta status LOGIN`"
                );
            }

            if is_done || unknown.is_none() {
                break;
            }
            (stored, from) = (Some(cursor), next);
        }

        Ok(())
    }

    fn notice_entry(
        &self,
        CustomerChangeNotice {
            index, time, text, ..
        }: CustomerChangeNotice,
    ) -> (Seconds, base::Hash, String) {
        let entry = base::sha256(format!("{} {index} {time}", self.authority).as_bytes());
        (time.unix_seconds().cast_signed(), entry, text)
    }
}

fn to_logged_request(request: &LoggedRequest) -> LoggedDtaRequest {
    LoggedDtaRequest {
        note: request.note.digest(),
        index: request.index,
        at: request.time.unix_seconds().cast_signed(),
        what: request.what(),
        keyid: request.note.keyid.clone(),
        signed_after: request.signed_after().try_into().unwrap_or(Seconds::MAX),
        is_critical: !matches!(
            EventName::parse(&request.event),
            Some(EventName::ClientShare | EventName::IdentityRevoked)
        ),
    }
}

/// A further key that one of the customer's keys has signed for. The log does not say when that was, so it counts as new.
fn key_request_in(notice: &CustomerChangeNotice) -> Option<LoggedDtaRequest> {
    let note = notice.key_order.as_ref()?;
    let at = notice.time.unix_seconds().cast_signed();
    Some(LoggedDtaRequest {
        note: note.digest(),
        index: notice.index,
        at,
        what: "a further signing key",
        keyid: note.keyid.clone(),
        signed_after: at,
        is_critical: true,
    })
}
