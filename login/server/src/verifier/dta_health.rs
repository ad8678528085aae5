//! Which D-TAs are in trouble, and how many more a group can do without.

use std::collections::BTreeMap;

use base::sync::lock;
use base::time::unix_seconds;
use client::{
    CapabilitySurvey, Client, ClientError, DayRange, DtaCapabilities, DtaError, DtaSelection,
    KeyRole, LogConsistencyError, PermitDate, SurveyWait,
};
use login::settings::LoginMasterKey;
use mpin::server::PermitPolicy;
use wire::ProblemType;
use wire::api::{CustomerStatus, IdentityHex};

use super::state::VerifierContext;

const NEW_KEYS: &str =
    "request new keys with `dta login request --new-keys` (docs/guide/login/new-key.md)";
const OUTDATED_PINS: &str = "restore a later backup, or ask the D-TAs' operators for the current keys (docs/guide/login/third-dta.md)";

pub(super) struct DtaHealthSummary {
    /// What is wrong with each D-TA, if anything.
    pub(super) dtas: BTreeMap<String, Option<String>>,
    /// What to do about a D-TA, if waiting does not help.
    pub(super) remedies: BTreeMap<String, String>,
    /// How many more parties of a group may be down. With two groups, the lower number.
    pub(super) spare: Option<i32>,
    /// Whether too few D-TAs serve a master key whose devices need permits.
    pub(super) too_few_for_permits: bool,
}

impl VerifierContext {
    /// Gathers what the last calls have shown, and logs what changed.
    pub(super) async fn dta_health(&self) -> DtaHealthSummary {
        let mut dtas = BTreeMap::new();
        let mut unasked = Vec::new();
        let mut spares = Vec::new();
        let mut remedies = BTreeMap::new();
        let mut too_few_for_permits = false;

        for (master, client) in self.loaded.masters() {
            // A group's calls succeed without a member, so only the client knows that it failed them.
            let in_calls = BTreeMap::from_iter(client.troubles().await);
            let records = lock(&self.revocation_sync.records);
            let mut serving = Vec::new();
            let record_of = |dta: &String| records.get(&(master.id, dta.clone()));
            let offers = master
                .dtas
                .iter()
                .filter_map(|dta| record_of(dta)?.offer.clone());
            let mut odd = BTreeMap::from_iter(
                CapabilitySurvey::of(client.group(), offers.collect())
                    .odd_ones(required_roles(master)),
            );

            for dta in &master.dtas {
                let trouble = match record_of(dta).and_then(|record| record.outcome.clone()) {
                    Some(_) if odd.contains_key(dta) => odd.remove(dta),
                    Some(Ok(())) => in_calls.get(dta).map(|why| format!("D-TA {dta}: {why}")),
                    Some(Err(why)) => Some(why),
                    None => {
                        unasked.push(dta);
                        Some(format!("D-TA {dta} has not answered yet"))
                    }
                };

                let remedy = record_of(dta).and_then(|record| record.remedy.clone());
                remedies.extend(remedy.map(|remedy| (dta.clone(), remedy)));
                serving.extend(trouble.is_none().then_some(dta.as_str()));
                let known: &mut Option<_> = dtas.entry(dta.clone()).or_default();
                *known = known.take().or(trouble);
            }

            let is_any_down = serving.len() < master.dtas.len();
            let spare = client.group().map(|group| group.spare(serving));
            let are_too_few = spare.map_or(is_any_down, |spare| spare < 0);
            too_few_for_permits |= are_too_few && master.permits == PermitPolicy::Required;
            spares.extend(spare);
        }

        let mut logged = lock(&self.verifier.in_trouble);
        for (dta, trouble) in dtas.iter().filter(|(dta, _)| !unasked.contains(dta)) {
            if logged.insert(dta.clone(), trouble.is_some()) == Some(trouble.is_some()) {
                continue;
            }
            match trouble {
                Some(error) => tracing::warn!(dta, error, "a D-TA is not answering"),
                None => tracing::info!(dta, "a D-TA is answering"),
            }
        }

        DtaHealthSummary {
            dtas,
            remedies,
            spare: spares.into_iter().min(),
            too_few_for_permits,
        }
    }

    /// Logs the members that failed a call, and tries them again. Otherwise one that is back would count as down until
    /// the next enrolment.
    pub(super) async fn retry_failed_members(&self) {
        self.dta_health().await;
        for (master, client) in self.loaded.masters() {
            if client.group().is_none() {
                continue;
            }

            #[expect(
                clippy::let_underscore_must_use,
                reason = "the client records each D-TA's trouble, for the status"
            )]
            let _ = client.authorities(DtaSelection::All).await;
            let gives_its_list = |(dta, _): &(String, String)| {
                let records = lock(&self.revocation_sync.records);
                let record = records.get(&(master.id, dta.clone()));
                record.is_some_and(|record| record.outcome == Some(Ok(())))
            };

            // Only a permit shows that a member issues again. This one is for an identity that no device has.
            if master.permits == PermitPolicy::Required
                && client.troubles().await.iter().any(gives_its_list)
                && let Some(from) = PermitDate::from_unix_seconds(unix_seconds())
            {
                let nobody = [IdentityHex::from_bytes([0; 32])];
                let today = DayRange { from, days: 1 };
                #[expect(
                    clippy::let_underscore_must_use,
                    reason = "the client records each D-TA's trouble, for the status"
                )]
                let _ = client
                    .time_permits(&nobody, today, None, DtaSelection::All)
                    .await;
            }
        }
    }
}

/// What the login's operator must do about this failure, unless it is for the D-TA's operators to fix.
pub(super) fn remedy_for(dta: &str, error: &ClientError) -> Option<String> {
    let ClientError::Dta { source, .. } = error else {
        return None;
    };
    let new_answer = |what: &str| {
        format!(
            "if {dta} has {what}, ask its operator for a new answer file from `dta customer accept`, and pass the \
             file to `dta login change`"
        )
    };

    match &**source {
        DtaError::Log(error) => match **error {
            LogConsistencyError::Keep { .. } => None,
            LogConsistencyError::Checkpoint(_) => Some(new_answer("another HSM")),
            _ => Some(format!(
                "ask the D-TA's operators what has happened. If they have restored or recovered it, run `dta login \
                 accept-log --dta {dta}`"
            )),
        },
        DtaError::Certificate(_) => Some(new_answer("another HSM")),
        DtaError::Tls(_) => Some(new_answer("a certificate from another CA")),
        _ => match error.problem()?.kind() {
            ProblemType::Suspended => Some(suspension_remedy(dta)),
            ProblemType::UnknownKey => Some(format!(
                "check `key_file` in customer.toml. If {dta} has revoked the login service's keys, {NEW_KEYS}"
            )),
            _ => None,
        },
    }
}

/// Whether the D-TA runs, and refuses this signing key or its customer. Waiting for such a D-TA is of no use.
pub(super) fn is_shut_out(error: &ClientError) -> bool {
    let kind = error.problem().map(|problem| problem.kind());
    matches!(kind, Some(ProblemType::UnknownKey | ProblemType::Suspended))
}

/// What a D-TA has said of the login's account there.
#[derive(Default)]
pub(super) struct DtaOfferOutcome {
    /// Set only for a member of a group, whose offer is compared with those of the others.
    pub(super) offer: Option<DtaCapabilities>,
    pub(super) has_answered: bool,
    pub(super) trouble: Option<String>,
    pub(super) remedy: Option<String>,
}

/// Asks a D-TA what it offers. Outside a group, this finds only what no other call would show before an enrolment: that
/// the D-TA has suspended the login, or has lost the key of new devices.
pub(super) async fn fetch_offer(client: &Client, dta: &str, is_current: bool) -> DtaOfferOutcome {
    let survey = client
        .survey(DtaSelection::One(dta), &[], SurveyWait::No)
        .await;
    let offer = survey
        .and_then(CapabilitySurvey::answered)
        .map(|mut survey| survey.offers.pop());
    let is_suspended =
        matches!(&offer, Ok(Some(offer)) if offer.customer.status == CustomerStatus::Suspended);

    let mut offered = DtaOfferOutcome {
        has_answered: offer.is_ok(),
        remedy: is_suspended.then(|| suspension_remedy(dta)),
        ..DtaOfferOutcome::default()
    };
    match offer {
        Ok(offer) if client.group().is_some() => offered.offer = offer,
        Err(error) if client.group().is_some() => {
            offered.trouble = Some(client::failure::describe(&error))
        }
        _ if is_suspended => {
            offered.trouble = Some(format!("D-TA {dta} has suspended this customer"))
        }
        Ok(Some(offer)) if is_current && !offer.has_pinned_key() => {
            offered.trouble = Some(format!(
                "D-TA {dta} no longer has the master key that customer.toml pins; that file may be from before a key split"
            ));
            offered.remedy = Some(OUTDATED_PINS.to_owned());
        }
        _ => {}
    }
    offered
}

fn suspension_remedy(dta: &str) -> String {
    format!(
        "if the login service's keys were stolen, {NEW_KEYS}. If this is a backup from before a key rotation, \
         restore a later one. Otherwise ask the operators of {dta} for the reason"
    )
}

/// The roles that the login uses at the D-TAs of this key.
fn required_roles(master: &LoginMasterKey) -> &'static [KeyRole] {
    match master.permits {
        PermitPolicy::Required => &[KeyRole::Enrol, KeyRole::Revoke, KeyRole::Permit],
        _ => &[KeyRole::Enrol, KeyRole::Revoke],
    }
}
