//! Revocations of one D-TA.

use wire::api::{
    LIFT_PATH, LiftRequest, REVOCATIONS_PATH, RevocationInfo, RevocationList, RevocationQuery,
    RevokeRequest,
};

use super::exchange::Ask;
use super::{By, Dta};
use crate::error::DtaError;
use crate::retry::Repeat;
use crate::revoke::{Revocations, next_page};

impl Dta {
    /// Revokes an identity. Returns the revocation as the D-TA enforces it.
    pub(crate) async fn revoke(
        &self,
        by: &By,
        request: &RevokeRequest,
    ) -> Result<RevocationInfo, DtaError> {
        let ask = Ask::post(REVOCATIONS_PATH, request.to_json());
        Ok(RevocationInfo::parse(&self.call(by, ask).await?.body)?)
    }

    /// Lifts a revocation and returns it.
    pub(crate) async fn lift(
        &self,
        by: &By,
        request: &LiftRequest,
    ) -> Result<RevocationInfo, DtaError> {
        // A repeated request would find nothing to lift.
        let ask = Ask {
            repeat: Repeat::IfNotDone,
            ..Ask::post(LIFT_PATH, request.to_json())
        };
        Ok(RevocationInfo::parse(&self.call(by, ask).await?.body)?)
    }

    /// Fetches all revocations, page by page. Gives up if the future from `too_late` completes before a page arrives.
    pub(crate) async fn revocations<Late: Future<Output = DtaError>>(
        &self,
        by: &By,
        too_late: impl Fn() -> Late,
    ) -> Result<Revocations, DtaError> {
        let mut all = Revocations::default();
        let mut query = RevocationQuery::default();
        for number in 1.. {
            let ask = Ask {
                query: query.to_text(),
                ..Ask::get(REVOCATIONS_PATH)
            };
            let page = tokio::select! {
                biased;
                answer = self.call(by, ask) => RevocationList::parse(&answer?.body)?,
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
