//! Revocations of one D-TA.

use wire::api::{
    LIFT_PATH, LiftRevocationRequest, REVOCATIONS_PATH, RevocationInfo, RevocationList,
    RevocationQuery, RevokeRequest,
};

use super::exchange::DtaCall;
use super::{CallAuth, DtaClient};
use crate::error::DtaError;
use crate::retry::RetryMode;
use crate::revoke::{DtaRevocations, next_page};

impl DtaClient {
    /// Revokes an identity. Returns the revocation as the D-TA enforces it.
    pub(crate) async fn revoke(
        &self,
        auth: &CallAuth,
        request: &RevokeRequest,
    ) -> Result<RevocationInfo, DtaError> {
        let api_call = DtaCall::post(REVOCATIONS_PATH, request.to_json());
        Ok(RevocationInfo::parse(
            &self.call(auth, api_call).await?.body,
        )?)
    }

    /// Lifts a revocation and returns it.
    pub(crate) async fn lift(
        &self,
        auth: &CallAuth,
        request: &LiftRevocationRequest,
    ) -> Result<RevocationInfo, DtaError> {
        // A repeated request would find nothing to lift.
        let api_call = DtaCall {
            repeat: RetryMode::IfNotDone,
            ..DtaCall::post(LIFT_PATH, request.to_json())
        };
        Ok(RevocationInfo::parse(
            &self.call(auth, api_call).await?.body,
        )?)
    }

    /// Fetches all revocations, page by page. Gives up if the future from `too_late` completes before a page arrives.
    pub(crate) async fn revocations<Late: Future<Output = DtaError>>(
        &self,
        auth: &CallAuth,
        too_late: impl Fn() -> Late,
    ) -> Result<DtaRevocations, DtaError> {
        let mut all = DtaRevocations::default();
        let mut query = RevocationQuery::default();
        for number in 1.. {
            let api_call = DtaCall {
                query: query.to_text(),
                ..DtaCall::get(REVOCATIONS_PATH)
            };
            let page = tokio::select! {
                biased;
                answer = self.call(auth, api_call) => RevocationList::parse(&answer?.body)?,
                late = too_late() => return Err(late),
            };

            query.after = next_page(number, query.after, &page)?;
            all.named.extend(page.revocations);
            all.unnamed = page.unnamed;
            if query.after.is_none() {
                break;
            }
        }
        Ok(all)
    }
}
