//! Finds out whether the D-TAs could enrol a device now, so that nobody chooses a PIN in vain.
//!
//! The answer is advice: `enrol` never consults it. So a probe that is in doubt reports no outage.
//!
//! The status can be a minute old, and would turn people away after an unlock. So a probe asks the D-TAs anew, and an
//! outage is reported only by a probe that began after the request.

use std::collections::BTreeMap;
use std::time::Duration;

use client::{CapabilitySurvey, Client, ClientError, DtaSelection, KeyRole, SurveyWait};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep_until, timeout};
use wire::ProblemType;

use super::state::VerifierContext;

/// The least time between two probes. Anybody with an invitation can cause one, and a D-TA allows 600 a minute.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// How many requests may wait for a probe. Each holds one of a portal's turns, of which sign-ins need the rest.
const MAX_WAITING: usize = 8;

/// The probes of one verifier, which run one at a time.
pub(super) struct EnrolmentProbes {
    waiting: Semaphore,
    last: Mutex<Option<EnrolmentProbe>>,
}

struct EnrolmentProbe {
    begun: Instant,
    outage: Option<String>,
}

/// Why a D-TA would give no share, by its name.
type EnrolmentObstacles = BTreeMap<String, String>;

impl Default for EnrolmentProbes {
    fn default() -> Self {
        Self {
            waiting: Semaphore::new(MAX_WAITING),
            last: Mutex::new(None),
        }
    }
}

impl VerifierContext {
    /// Why too few D-TAs would give a new device its shares, in words for an operator. `None` if enough would.
    pub(super) async fn enrolment_outage(&self) -> Option<String> {
        let asked = Instant::now();
        let probes = &self.verifier.enrolment_probes;
        let _reservation = probes.waiting.try_acquire().ok()?;
        let mut last = probes.last.lock().await;

        if let Some(EnrolmentProbe { begun, outage }) = &*last {
            let next = *begun + PROBE_INTERVAL;
            if *begun > asked || (outage.is_none() && asked < next) {
                return outage.clone();
            }
            sleep_until(next).await;
        }

        // The probe is recorded first, so that the interval also holds for callers who hang up.
        let probe = last.insert(EnrolmentProbe {
            begun: Instant::now(),
            outage: None,
        });
        probe.outage = self.probe_enrolment().await;
        probe.outage.clone()
    }

    /// The warning for an operator who has just made an invitation, if nobody could use it now.
    pub(super) async fn invitation_warning(&self) -> Option<String> {
        let outage = self.enrolment_outage().await?;
        Some(format!(
            "nobody can enrol right now, but invitations stay valid until they expire: {outage}"
        ))
    }

    async fn probe_enrolment(&self) -> Option<String> {
        let client = &self.loaded.client;
        let asking = client.survey(DtaSelection::All, &[KeyRole::Enrol], SurveyWait::No);
        let obstacles = match timeout(PROBE_TIMEOUT, asking).await {
            Ok(survey) => obstacles_in(&survey.ok()?),
            // A D-TA may be merely busy, so silence counts only against one that the status reports too.
            Err(_) => self.known_obstacles().await,
        };

        are_too_few(client, &obstacles).then(|| Vec::from_iter(obstacles.into_values()).join("; "))
    }

    async fn known_obstacles(&self) -> EnrolmentObstacles {
        let mut troubles = self.dta_health().await.dtas;
        let names = self.loaded.client.names();
        names
            .filter_map(|dta| Some((dta.to_owned(), troubles.remove(dta)??)))
            .collect()
    }
}

fn obstacles_in(survey: &CapabilitySurvey<'_>) -> EnrolmentObstacles {
    let mut obstacles = EnrolmentObstacles::new();
    for offer in &survey.offers {
        if let Some(why) = survey.hindrance(offer, &[KeyRole::Enrol]) {
            obstacles.insert(offer.dta.clone(), why);
        }
    }
    for (dta, error) in &survey.absent {
        // Shares have a rate limit of their own.
        if !is_rate_limited(error) {
            obstacles.insert(dta.clone(), client::failure::describe(error));
        }
    }
    obstacles
}

fn is_rate_limited(error: &ClientError) -> bool {
    let kind = error.problem().map(|problem| problem.kind());
    kind == Some(ProblemType::RateLimited)
}

/// An enrolment needs every D-TA, or t parties of a group.
fn are_too_few(client: &Client, obstacles: &EnrolmentObstacles) -> bool {
    let serving = client.names().filter(|dta| !obstacles.contains_key(*dta));
    match client.group() {
        Some(group) => group.spare(serving) < 0,
        None => !obstacles.is_empty(),
    }
}
