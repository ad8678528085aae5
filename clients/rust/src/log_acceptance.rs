//! Reviews and accepts a D-TA's new audit log, which it starts after a restore without the old log or after a recovery.
//!
//! Anybody who has the node key can claim such an event, so the client never accepts a new log by itself. It shows a
//! person what the D-TA says, and that person decides.

use std::path::PathBuf;

use base::time::{Timestamp, unix_seconds};
use serde::{Deserialize, Serialize};
use wire::api::{AuthorityIdHex, NewLogInfo};

use crate::client::{CallTarget, dta_failure};
use crate::{Client, ClientError, DtaError, DtaSelection, KeySelection};

/// A D-TA's log as it is now, beside what this customer has seen of it.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct LogReview {
    /// The D-TA's name.
    pub dta: String,
    /// Why the D-TA says it started a new log. `None` if it gives no reason, or only one that was already accepted.
    pub began: Option<NewLogInfo>,
    /// How many entries the log has.
    pub size: u64,
    /// How many entries this customer has seen, if it has seen any.
    pub seen: Option<u64>,
    /// Whether the client refuses this log.
    pub is_refused: bool,
    /// What [`Client::accept_log`] takes.
    #[serde(skip)]
    pub acceptance: AcceptedLog,
}

/// A person's decision to accept a D-TA's new log, from this checkpoint on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AcceptedLog {
    /// The D-TA's authority id.
    pub authority: AuthorityIdHex,
    /// When the log began or, if the D-TA does not say, when it was accepted. In seconds since 1970.
    pub since: u64,
    /// The signed note.
    pub checkpoint: String,
}

impl Client {
    /// Asks a D-TA about its log, whatever this customer has seen before. Keeps no checkpoint.
    ///
    /// # Errors
    /// [`ClientError`] says why the D-TA gave no verified answer.
    pub async fn review_log(&self, name: &str) -> Result<LogReview, ClientError> {
        let CallTarget { dta, auth, .. } = &self
            .plan_signed(DtaSelection::One(name), KeySelection::Only)?
            .targets[0];
        let probe = dta.probe()?;
        let reply = probe.fetch_authority(auth).await;
        let began = reply.map_err(|error| dta_failure(dta, error))?.log_began;
        let began = began.filter(|began| !dta.log().has_accepted(&dated_name(began.time)));
        let shown = probe.log().last_shown().expect("each reply has one");
        let (seen, is_refused) = dta.log().review(&shown);

        // The time names the old log's folder, and a name that is taken counts as accepted already.
        let mut now = unix_seconds();
        while dta.log().has_accepted(&dated_name(now)) {
            now += 1;
        }

        Ok(LogReview {
            dta: name.to_owned(),
            size: shown.head().size,
            seen,
            is_refused,
            acceptance: AcceptedLog {
                authority: dta.authority_id(),
                since: began.as_ref().map_or(now, |began| began.time),
                checkpoint: shown.note().to_owned(),
            },
            began,
        })
    }

    /// Keeps what was seen of the D-TA's old log under a dated name in `seen_dir`, and begins again. Running clients with
    /// the same directory follow. Returns where the old evidence is, or `None` if no configured D-TA has that authority
    /// id. Repeating it changes nothing.
    ///
    /// # Errors
    /// If no pinned node key has signed the checkpoint, or the directory cannot be written.
    pub fn accept_log(&self, accepted: &AcceptedLog) -> Result<Option<PathBuf>, ClientError> {
        let mut dtas = self.select(DtaSelection::All)?.iter();
        let Some(dta) = dtas.find(|dta| dta.authority_id() == accepted.authority) else {
            return Ok(None);
        };

        let evidence_dir =
            (dta.log()).accept_new_log(&dated_name(accepted.since), &accepted.checkpoint);
        evidence_dir
            .map(Some)
            .map_err(|error| dta_failure(dta, DtaError::from(error)))
    }
}

/// Formats a time for the name of a folder, such as `2027-03-02T091407`.
pub(crate) fn dated_name(seconds: u64) -> String {
    let time = Timestamp::from_unix_millis(seconds.saturating_mul(1_000)).to_string();
    time[..19].replace(':', "")
}
