//! What each D-TA offers the customer's signing key, and the one rule for whether a member serves.
//!
//! A member **serves** a need if it answers, has not suspended the customer, holds its pinned threshold share, has
//! given the signing key the role, and allows the operation. For permits, its limits must also reach the group's. Those
//! are the limits of the t-th best party, so no single member lowers or raises them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::error::error_chain;
use base::plural::pluralise;
use tokio::time::{Instant, timeout_at};
use wire::api::{
    AuthorityReply, CustomerInfo, CustomerLimits, CustomerStatus, FieldError, KeyRole,
    MAX_CHUNK_PERMITS, PolicyOperation, ThresholdShareInfo,
};

use crate::client::{CallPlan, CallTarget, Client, DtaSelection};
use crate::dta::{CallAuth, DtaClient};
use crate::error::{ClientError, DtaError};
use crate::group::DtaGroup;
use crate::group_call::{CallHealthCategory, GRACE_PERIOD, GroupCall};
use crate::key_combinations::KeySelection;
use crate::revoke::DtaAnswer;

/// What one D-TA says that it offers.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DtaCapabilities {
    /// The D-TA's name in `customer.toml`.
    pub dta: String,
    /// The name that the D-TA gives itself.
    pub name: String,
    /// The D-TA's clock, in Unix seconds.
    pub time: u64,
    /// The customer's record there.
    pub customer: CustomerInfo,
    /// What the customer's policy allows. `None` from a D-TA of an earlier release, which is taken to allow all.
    pub operations: Option<Vec<PolicyOperation>>,
    /// The customer's keys at this D-TA that are threshold shares of a group's key.
    pub parts: Vec<ThresholdShareInfo>,
    has_pinned_key: bool,
}

/// The offers of the D-TAs that answered, and the errors of the others.
#[derive(Debug)]
#[non_exhaustive]
pub struct CapabilitySurvey<'a> {
    group: Option<&'a DtaGroup>,
    /// What each D-TA that answered offers, in the order of `customer.toml`.
    pub offers: Vec<DtaCapabilities>,
    /// The name and error of each other D-TA, in the same order.
    pub absent: Vec<(String, ClientError)>,
}

/// How long a survey of a group waits for the other members, once t parties agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SurveyWait {
    /// Not at all.
    No,
    /// As long as a healthy member may lag, to name the members that do not serve before a call.
    Briefly,
    /// A third of `timeout_seconds`, to report on each.
    ForEach,
}

impl Client {
    /// Asks the D-TAs what they offer. Without a group it waits for all. In a group it waits until t parties serve all
    /// `needs`. If their limits differ, the rest get a third of `timeout_seconds` to settle it.
    ///
    /// # Errors
    /// [`ClientError::UnknownDta`], [`ClientError::NoKey`]. A failure at one D-TA is in [`CapabilitySurvey::absent`].
    pub async fn survey(
        &self,
        source: DtaSelection<'_>,
        needs: &[KeyRole],
        wait: SurveyWait,
    ) -> Result<CapabilitySurvey<'_>, ClientError> {
        Ok(self
            .plan_signed(source, KeySelection::Only)?
            .survey(needs, wait)
            .await)
    }
}

impl<'a> CallPlan<'a> {
    pub(crate) async fn survey(&self, needs: &[KeyRole], wait: SurveyWait) -> CapabilitySurvey<'a> {
        let call =
            |CallTarget { dta, auth, .. }| async move { DtaCapabilities::fetch(&dta, &auth).await };
        let Some(group) = self.group else {
            return CapabilitySurvey::from_answers(None, self.call_all(call).await);
        };

        let mut group_call = GroupCall::start(group, self, CallHealthCategory::Other, call);
        let begun = Instant::now();
        group_call.ask_everyone();

        let straggler_timeout = self.straggler_timeout();
        let mut since = None;
        loop {
            let offers = self
                .targets
                .iter()
                .filter_map(|one| group_call.answer_of(one.dta.name()));
            let so_far = CapabilitySurvey::of(Some(group), offers.cloned().collect());
            let allowed = match wait {
                _ if so_far.spare_among(|offer| offer.not_serving_reason(needs).is_none())
                    < Some(0) =>
                {
                    None
                }
                _ if so_far.could_improve(needs) => Some(straggler_timeout),
                SurveyWait::No => Some(Duration::ZERO),
                SurveyWait::Briefly => Some(GRACE_PERIOD),
                SurveyWait::ForEach => Some(straggler_timeout),
            };

            let has_advanced =
                match allowed.map(|allowed| *since.get_or_insert_with(Instant::now) + allowed) {
                    Some(end) => timeout_at(end, group_call.advance()).await.unwrap_or(false),
                    None => group_call.advance().await,
                };
            if !has_advanced {
                return CapabilitySurvey::from_answers(
                    Some(group),
                    group_call.into_results(begun.elapsed()),
                );
            }
        }
    }
}

impl DtaCapabilities {
    pub(crate) async fn fetch(dta: &Arc<DtaClient>, auth: &CallAuth) -> Result<Self, DtaError> {
        let AuthorityReply {
            info,
            operations,
            parts,
            ..
        } = dta.fetch_authority(auth).await?;
        let customer = info.customer.ok_or_else(|| FieldError {
            field: "customer".to_owned(),
            reason: "is missing, though the request was signed".to_owned(),
        })?;

        let has_pinned_key = customer
            .keys
            .iter()
            .any(|key| dta.pinned().get(&key.key).is_some_and(|pin| pin.is_of(key)));

        Ok(Self {
            dta: dta.name().to_owned(),
            name: info.name,
            time: info.time,
            customer,
            operations,
            parts,
            has_pinned_key,
        })
    }

    /// Whether the D-TA has a master key that `customer.toml` pins.
    pub fn has_pinned_key(&self) -> bool {
        self.has_pinned_key
    }

    /// Why the D-TA cannot serve these needs, whatever the others offer.
    fn not_serving_reason(&self, needs: &[KeyRole]) -> Option<String> {
        if self.customer.status != CustomerStatus::Active {
            return Some("has suspended this customer".to_owned());
        }
        if !self.has_pinned_key {
            return Some("does not serve its pinned threshold share".to_owned());
        }
        needs.iter().find_map(|role| self.role_refusal(*role))
    }

    fn role_refusal(&self, role: KeyRole) -> Option<String> {
        if !self.customer.roles.contains(&role) {
            return Some(format!("has not given the signing key the role `{role}`"));
        }

        let operation = match role {
            KeyRole::Enrol | KeyRole::Ticket => PolicyOperation::ClientShare,
            KeyRole::Permit => PolicyOperation::TimePermit,
            KeyRole::ServerShare => PolicyOperation::ServerShare,
            KeyRole::Revoke | KeyRole::Lift => return None,
        };

        let is_allowed = self.operations.as_ref()?.contains(&operation);
        (!is_allowed).then(|| format!("does not allow the operation `{operation}`"))
    }
}

impl<'a> CapabilitySurvey<'a> {
    /// A survey of offers that were collected one by one.
    pub fn of(group: Option<&'a DtaGroup>, offers: Vec<DtaCapabilities>) -> Self {
        Self {
            group,
            offers,
            absent: Vec::new(),
        }
    }

    fn from_answers(group: Option<&'a DtaGroup>, answers: Vec<DtaAnswer<DtaCapabilities>>) -> Self {
        let mut survey = Self::of(group, Vec::new());
        for (dta, answer) in answers {
            match answer {
                Ok(offer) => survey.offers.push(offer),
                Err(error) => survey.absent.push((dta, error)),
            }
        }
        survey
    }

    /// Returns the survey if all D-TAs have answered, or t parties of a group.
    ///
    /// # Errors
    /// The error of an absent D-TA. In a group a refusal is preferred, because it says more than a failure.
    pub fn answered(mut self) -> Result<Self, ClientError> {
        if self.absent.is_empty() || self.spare_among(|_| true) >= Some(0) {
            return Ok(self);
        }

        let is_refusal = |error: &ClientError| {
            error
                .problem()
                .is_some_and(|problem| !problem.kind().is_failure())
        };
        let refusal = self
            .absent
            .iter()
            .position(|(_, error)| self.group.is_some() && is_refusal(error));
        Err(self.absent.swap_remove(refusal.unwrap_or(0)).1)
    }

    /// Why this member does not serve these needs, as a sentence that names it. `None` if it does.
    pub fn hindrance(&self, offer: &DtaCapabilities, needs: &[KeyRole]) -> Option<String> {
        let falls_short = || {
            let own = offer.customer.limits;
            let all = self.limits().filter(|_| needs.contains(&KeyRole::Permit))?;
            if own.permit_days < all.permit_days {
                return Some(format!(
                    "has a permit window of {}, but the group has {}",
                    own.permit_days,
                    pluralise(all.permit_days, "day")
                ));
            }

            // No client needs more than one chunk at a time.
            let needed = (all.permits_at_once as usize).min(MAX_CHUNK_PERMITS);
            ((own.permits_at_once as usize) < needed).then(|| {
                format!(
                    "issues {} at once, but the group issues {}",
                    pluralise(own.permits_at_once, "permit"),
                    all.permits_at_once
                )
            })
        };

        Some(format!(
            "D-TA {} {}",
            offer.dta,
            offer.not_serving_reason(needs).or_else(falls_short)?
        ))
    }

    /// Each member of a group that does not serve these needs, with a sentence that says why.
    pub fn odd_ones(&self, needs: &[KeyRole]) -> Vec<(String, String)> {
        let offers = self.offers.iter().filter(|_| self.group.is_some());
        let hindered =
            offers.filter_map(|offer| Some((offer.dta.clone(), self.hindrance(offer, needs)?)));
        let absent = self
            .absent
            .iter()
            .map(|(dta, error)| (dta.clone(), error_chain(error)));
        hindered.chain(absent).collect()
    }

    /// How many more parties may be down. Negative if too few serve these needs, and `None` without a group.
    pub fn spare(&self, needs: &[KeyRole]) -> Option<i32> {
        self.spare_among(|offer| self.hindrance(offer, needs).is_none())
    }

    /// The limits for permits: those of the t-th best party that gives permits, or without a group the lowest. `None` if
    /// too few parties give any.
    pub fn limits(&self) -> Option<CustomerLimits> {
        let days = self.threshold_value(|_| true, |limits| limits.permit_days)?;
        Some(CustomerLimits {
            permit_days: days,
            // The same t parties must meet both limits.
            permits_at_once: self.threshold_value(
                |limits| limits.permit_days >= days,
                |limits| limits.permits_at_once,
            )?,
        })
    }

    /// The roles that the customer seems to need: those that t parties would serve if every absent member did.
    /// Enrolment and permits are needed every day, so for those one member that offers them is enough.
    pub fn usual_needs(&self) -> Vec<KeyRole> {
        let is_needed = |role: &KeyRole| {
            let giving = || {
                self.offers
                    .iter()
                    .filter(|offer| offer.role_refusal(*role).is_none())
                    .map(|offer| offer.dta.as_str())
            };
            let absent = self.absent.iter().map(|(dta, _)| dta.as_str());
            let are_enough = self
                .group
                .is_some_and(|group| group.spare(giving().chain(absent)) >= 0);
            giving().next().is_some()
                && (are_enough || matches!(role, KeyRole::Enrol | KeyRole::Permit))
        };

        KeyRole::ALL.iter().copied().filter(is_needed).collect()
    }

    /// The highest value that t parties reach, among the members that give permits and whose limits `count`.
    fn threshold_value(
        &self,
        counts: impl Fn(CustomerLimits) -> bool,
        value: fn(CustomerLimits) -> u32,
    ) -> Option<u32> {
        let Some(group) = self.group else {
            return self
                .offers
                .iter()
                .map(|offer| value(offer.customer.limits))
                .min();
        };

        let mut of_parties = BTreeMap::new();
        for offer in self
            .permit_issuers()
            .filter(|offer| counts(offer.customer.limits))
        {
            let best = of_parties.entry(group.number_of(&offer.dta)).or_insert(0);
            *best = value(offer.customer.limits).max(*best);
        }

        let mut values = Vec::from_iter(of_parties.into_values());
        values.sort_unstable();
        values
            .into_iter()
            .nth_back(usize::from(group.threshold()) - 1)
    }

    fn permit_issuers(&self) -> impl Iterator<Item = &DtaCapabilities> {
        self.offers
            .iter()
            .filter(|offer| offer.not_serving_reason(&[KeyRole::Permit]).is_none())
    }

    /// Whether a further answer could raise the limits, because one member already offers more.
    fn could_improve(&self, needs: &[KeyRole]) -> bool {
        let limits = self.limits().filter(|_| needs.contains(&KeyRole::Permit));
        limits.is_some_and(|all| {
            let mut offered = self.permit_issuers().map(|offer| offer.customer.limits);
            offered.any(|own| {
                own.permit_days > all.permit_days || own.permits_at_once > all.permits_at_once
            })
        })
    }

    fn spare_among(&self, counts: impl Fn(&DtaCapabilities) -> bool) -> Option<i32> {
        let counted = self.offers.iter().filter(|offer| counts(offer));
        Some(self.group?.spare(counted.map(|offer| offer.dta.as_str())))
    }
}
