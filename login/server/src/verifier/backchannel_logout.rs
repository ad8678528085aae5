//! Posts logout tokens to the applications that have a back channel.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use login::SecretText;
use login::settings::RegisteredApp;
use tokio::time::{sleep, timeout};

use super::state::{VerifierContext, VerifierServer};
use crate::http_client::FORM;

/// Any verifier may have ended a session, so each looks this often.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const POST_TIMEOUT: Duration = Duration::from_secs(5);
/// The limit for one application, so that its backlog holds up no other for long.
const MAX_LOGOUTS_PER_ROUND: usize = 20;

pub(super) async fn run(verifier: Arc<VerifierServer>) {
    loop {
        let context = verifier.context("logout");
        let apps = (context.settings.apps.iter()).filter(|_| verifier.may_run_shared_jobs());
        let rounds = apps
            .filter_map(|app| Some(context.send_logouts(app, app.backchannel_logout.as_ref()?)));
        if !join_all(rounds).await.contains(&true) {
            sleep(POLL_INTERVAL).await;
        }
    }
}

impl VerifierContext {
    /// Returns whether more may be due. The first failure ends the round. The store logs its own.
    async fn send_logouts(&self, app: &RegisteredApp, address: &str) -> bool {
        for _ in 0..MAX_LOGOUTS_PER_ROUND {
            let Ok(Some(logout)) = self.run_blocking(|login| login.next_logout(app)) else {
                return false;
            };
            let outcome = self.post_logout_token(app, address, &logout.token).await;
            if self
                .run_blocking(|login| login.record_logout_outcome(app, &logout, &outcome))
                .is_err()
                || outcome.is_err()
            {
                return false;
            }
        }
        true
    }

    async fn post_logout_token(
        &self,
        app: &RegisteredApp,
        address: &str,
        token: &SecretText,
    ) -> Result<(), String> {
        let mut agent = self.loaded.agent.clone();
        let url = address
            .parse()
            .map_err(|_| "the address is not a valid URL")?;
        agent.allows_private_http = app.plain_backchannel;

        let posting = agent.post(&url, FORM, format!("logout_token={}", token.0).into());
        let reply = timeout(POST_TIMEOUT, posting)
            .await
            .map_err(|_| "no answer in 5 seconds")?;

        match reply.map_err(|error| error.to_string())?.status() {
            status if status.is_success() => Ok(()),
            status => Err(format!(
                "{}{} answered {status}",
                url.origin().ascii_serialization(),
                url.path()
            )),
        }
    }
}
