//! Posts logout tokens to the applications that have a back channel.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use login::Secret;
use login::settings::App;
use tokio::time::{sleep, timeout};

use super::state::{Context, Verifier};
use crate::web::FORM;

/// Any verifier may have ended a session, so each looks this often.
const LOOK_EVERY: Duration = Duration::from_secs(1);
const TAKEN_WITHIN: Duration = Duration::from_secs(5);
/// The limit for one application, so that its backlog holds up no other for long.
const IN_A_ROUND: usize = 20;

pub(super) async fn work(verifier: Arc<Verifier>) {
    loop {
        let context = verifier.context("logout");
        let apps = (context.settings.apps.iter()).filter(|_| verifier.works_for_all());
        let rounds =
            apps.filter_map(|app| Some(context.tell(app, app.backchannel_logout.as_ref()?)));
        if !join_all(rounds).await.contains(&true) {
            sleep(LOOK_EVERY).await;
        }
    }
}

impl Context {
    /// Returns whether more may be due. The first failure ends the round. The store logs its own.
    async fn tell(&self, app: &App, address: &str) -> bool {
        for _ in 0..IN_A_ROUND {
            let Ok(Some(logout)) = self.on_store(|login| login.next_logout(app)) else {
                return false;
            };
            let outcome = self.post(app, address, &logout.token).await;
            if self
                .on_store(|login| login.told(app, &logout, &outcome))
                .is_err()
                || outcome.is_err()
            {
                return false;
            }
        }
        true
    }

    async fn post(&self, app: &App, address: &str, token: &Secret) -> Result<(), String> {
        let mut agent = self.loaded.agent.clone();
        let url = address.parse().map_err(|_| "the address is no URL")?;
        agent.calls_neighbours = app.plain_backchannel;

        let posting = agent.post(&url, FORM, format!("logout_token={}", token.0).into());
        let reply = timeout(TAKEN_WITHIN, posting)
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
