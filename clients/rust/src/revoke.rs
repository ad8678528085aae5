//! Revokes identities at D-TAs, and lifts revocations.
//!
//! Without a group, a login needs the permits of all D-TAs, so a revocation takes effect as soon as one of them enforces
//! it. In a group it takes k - t + 1 parties: see [`DtaGroup::in_force`](crate::DtaGroup::in_force). Each D-TA is asked
//! separately, so one that is down does not stop the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, Stream, StreamExt};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use wire::api::{
    FieldError, IdentityHex, LiftRevocationRequest, MAX_REVOCATIONS, PermitDate, RevocationInfo,
    RevocationList, RevokeRequest,
};

use crate::client::{CallPlan, CallTarget, Client, DtaSelection, named_result};
use crate::error::{ClientError, DtaError};
use crate::group_call::{CallHealthCategory, GroupCall};
use crate::key_combinations::KeySelection;

/// How long the other members of a group get once a revocation is in force. Each must write it to disk and have its
/// HSM sign.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(2);

/// The revocations of one D-TA.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DtaRevocations {
    /// The revocations whose identities the D-TA knows, sorted by identity.
    pub named: Vec<RevocationInfo>,
    /// How many more it enforces. After a restore, these come from its log, which holds no identities.
    pub unnamed: u64,
}

/// A D-TA's name, with its answer or error.
pub type DtaAnswer<T> = (String, Result<T, ClientError>);

impl Client {
    /// Stops permits for this identity from the given day on, by default today. Each D-TA returns the effective day:
    /// the day after the last permit that it may have issued.
    ///
    /// In a group this returns soon after the revocation is in force. A member that has not answered by then counts as
    /// timed out, and gets the revocation from [`Client::sync_revocations`].
    ///
    /// # Errors
    /// [`ClientError::UnknownDta`], [`ClientError::NoKey`]. A refusal by one D-TA is in that D-TA's answer.
    pub async fn revoke(
        &self,
        identity: &IdentityHex,
        from: Option<PermitDate>,
        source: DtaSelection<'_>,
    ) -> Result<Vec<DtaAnswer<RevocationInfo>>, ClientError> {
        let call_plan = self.plan_signed(source, KeySelection::Only)?;
        let identity = *identity;
        let call = |CallTarget { dta, auth, .. }| async move {
            dta.revoke(&auth, &RevokeRequest { identity, from }).await
        };

        let Some(group) = call_plan.group else {
            return Ok(call_plan.call_all(call).await);
        };

        let mut group_call = GroupCall::start(group, &call_plan, CallHealthCategory::Other, call);
        let begun = Instant::now();
        group_call.ask_everyone();
        while group
            .in_force_by(|dta| Some(group_call.answer_of(dta)?.effective_from))
            .is_none()
            && group_call.advance().await
        {}

        group_call.wait_for_stragglers(STRAGGLER_TIMEOUT).await;
        Ok(group_call.into_results(begun.elapsed()))
    }

    /// Lifts a revocation, so that this identity gets permits again. In a group, every member must lift it, or the
    /// next sync revokes it again.
    ///
    /// # Errors
    /// As [`Client::revoke`].
    pub async fn lift(
        &self,
        identity: &IdentityHex,
        source: DtaSelection<'_>,
    ) -> Result<Vec<DtaAnswer<RevocationInfo>>, ClientError> {
        let request = &LiftRevocationRequest {
            identity: *identity,
        };
        let call = |CallTarget { dta, auth, .. }| async move { dta.lift(&auth, request).await };
        Ok(self
            .plan_signed(source, KeySelection::Only)?
            .call_all(call)
            .await)
    }

    /// Lists the revoked identities at each D-TA. Once t parties of a group have answered, a member that takes more than
    /// a third of `timeout_seconds` for a page counts as timed out.
    ///
    /// # Errors
    /// As [`Client::revoke`].
    pub async fn revocations(
        &self,
        source: DtaSelection<'_>,
    ) -> Result<Vec<DtaAnswer<DtaRevocations>>, ClientError> {
        let call_plan = self.plan_signed(source, KeySelection::Only)?;
        let lists: BTreeMap<_, _> = call_plan.revocation_lists().collect().await;
        let dtas = call_plan.targets.iter().map(|one| &*one.dta);
        Ok(dtas.zip(lists.into_values()).map(named_result).collect())
    }
}

impl CallPlan<'_> {
    /// Asks each D-TA for its list, and yields the answers as they come. Once t parties of a group have given theirs, a
    /// member gets [`CallPlan::straggler_timeout`] for each further page, and the deadline of one call for all of them.
    pub(crate) fn revocation_lists(
        &self,
    ) -> impl Stream<Item = (usize, Result<DtaRevocations, DtaError>)> {
        let listed = Arc::new(watch::Sender::new(Vec::<&str>::new()));
        let each = self
            .targets
            .iter()
            .enumerate()
            .map(|(at, CallTarget { dta, auth, .. })| {
                let listed = Arc::clone(&listed);
                async move {
                    let after_the_others = |time| {
                        let mut listed = listed.subscribe();
                        async move {
                            let _ = listed
                                .wait_for(|names| self.are_t_parties(names.iter().copied()))
                                .await;
                            sleep(time).await;
                            DtaError::Timeout(time)
                        }
                    };

                    let list = tokio::select! {
                        biased;
                        list = dta.revocations(auth, || after_the_others(self.straggler_timeout())) => list,
                        late = after_the_others(dta.deadline()) => Err(late),
                    };

                    if list.is_ok() {
                        listed.send_modify(|names| names.push(dta.name()));
                    }
                    (at, list)
                }
            });

        FuturesUnordered::from_iter(each)
    }
}

/// Twice the pages that the 50,000 revocations of one customer fill.
const MAX_PAGES: usize = 100;

/// The identity after which the next page begins, or `None` after the last page. A page must start where the request
/// asked, and its cursor must be its own last entry. Otherwise a D-TA could keep the client asking for ever, or pass
/// off part of the list as all of it. Pages are numbered from 1.
pub(crate) fn next_page(
    number: usize,
    asked_after: Option<IdentityHex>,
    page: &RevocationList,
) -> Result<Option<IdentityHex>, FieldError> {
    if page.revocations.len() > MAX_REVOCATIONS || number >= MAX_PAGES && page.next.is_some() {
        return Err(FieldError {
            field: "revocations".to_owned(),
            reason: format!("expected at most {MAX_PAGES} pages of {MAX_REVOCATIONS}"),
        });
    }

    let mut after = asked_after;
    for info in &page.revocations {
        if after.is_some_and(|after| info.identity <= after) {
            return Err(FieldError {
                field: "revocations".to_owned(),
                reason: "expected identities in ascending order, starting after the requested one"
                    .to_owned(),
            });
        }
        after = Some(info.identity);
    }

    let last = page.revocations.last().map(|info| info.identity);
    match page.next {
        Some(next) if Some(next) != last => Err(FieldError {
            field: "next".to_owned(),
            reason: "expected the last identity on this page; the list does not advance".to_owned(),
        }),
        next => Ok(next),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(identities: &[u8], next: Option<u8>) -> RevocationList {
        let identity = |byte: u8| IdentityHex::from_bytes([byte; 32]);
        let info = |byte: &u8| RevocationInfo {
            identity: identity(*byte),
            effective_from: "2026-11-20".parse().unwrap(),
            revoked_at: 0,
            not_enforced_against: Vec::new(),
        };
        RevocationList {
            total: 9,
            unnamed: 0,
            next: next.map(identity),
            revocations: identities.iter().map(info).collect(),
        }
    }

    #[test]
    fn a_list_whose_next_page_does_not_go_on_is_refused() {
        let after = |byte: u8| Some(IdentityHex::from_bytes([byte; 32]));
        assert_eq!(next_page(1, None, &page(&[1, 2], Some(2))), Ok(after(2)));
        assert_eq!(
            next_page(1, after(2), &page(&[3, 4], Some(4))),
            Ok(after(4))
        );
        assert_eq!(next_page(1, after(4), &page(&[5], None)), Ok(None));
        assert_eq!(next_page(1, None, &page(&[], None)), Ok(None));
        for (asked, identities, next, field) in [
            (None, &[1, 2][..], Some(1), "next"),
            (None, &[1, 2], Some(3), "next"),
            (after(2), &[], Some(2), "next"),
            (after(2), &[], Some(3), "next"),
            (after(2), &[1, 2], Some(2), "revocations"),
            (after(2), &[2, 3], Some(3), "revocations"),
            (None, &[2, 1], Some(1), "revocations"),
            (None, &[1, 1], Some(1), "revocations"),
        ] {
            let error = next_page(1, asked, &page(identities, next)).unwrap_err();
            assert_eq!(error.field, field, "{identities:?} {next:?}");
        }
    }

    #[test]
    fn a_list_that_is_longer_than_any_d_ta_holds_is_refused() {
        assert_eq!(next_page(MAX_PAGES, None, &page(&[1], None)), Ok(None));
        for (number, page) in [
            (MAX_PAGES, page(&[1], Some(1))),
            (1, page(&[1; 1001], None)),
        ] {
            let error = next_page(number, None, &page).unwrap_err();
            assert_eq!(error.reason, "expected at most 100 pages of 1000");
        }
    }
}
