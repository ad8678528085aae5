//! Events that say why an integration fails, with what was received.

use base::plural::pluralise;

use super::FormParams;
use super::client_auth::presented_credentials;
use super::url_redaction::redact_url;
use crate::events::LoginEventKind;
use crate::name_normalisation::{shorten, strip_invisible};
use crate::settings::RegisteredApp;
use crate::store::NewLoginEvent;
use crate::{Error, LoginContext, OAuthErrorCode, Result, quotas};

const MAX_DETAIL_LEN: usize = 400;
/// No id that people choose is as long as a secret that we generate.
const MAX_SHOWN_ID_LEN: usize = 40;

impl LoginContext<'_> {
    /// A portal was asked for another host.
    pub fn record_wrong_host(&self, host: &str) -> Result<()> {
        self.record_integration_error(LoginEventKind::WrongHost, None, &format!("Host: {host}"))
    }

    /// Records that a call of an application's server was refused. Of the secret, the event has only its length and
    /// where it was sent.
    pub fn record_refused_call(
        &self,
        authorization: Option<&str>,
        form: &FormParams,
        error: &Error,
    ) -> Result<()> {
        let Error::OAuth(code, description) = error else {
            return Ok(());
        };

        // A terminal that waits for a person, even in vain, is no failed integration.
        if matches!(
            code,
            OAuthErrorCode::AuthorizationPending
                | OAuthErrorCode::AccessDenied
                | OAuthErrorCode::ExpiredToken
        ) {
            return Ok(());
        }

        let (given, place) = presented_credentials(authorization, form);
        let id = given.get("client_id");
        let app = id.and_then(|id| self.settings.app(id));
        if *code != OAuthErrorCode::InvalidClient {
            return self.record_oauth_error(
                LoginEventKind::CallRefused,
                app,
                form,
                *code,
                description,
            );
        }

        let detail = match (given.get("client_secret"), app) {
            (_, None) if id.is_some() => return self.record_unknown_client(id),
            (None, _) => "no secret".to_owned(),
            (Some(_), Some(app)) if app.public => {
                format!("a secret {place}, but the application is public")
            }
            (Some(secret), Some(app)) if app.has_secret(secret.trim()) => {
                format!("the right secret {place}, with a blank or a line feed around it")
            }
            (Some(secret), _) => {
                format!(
                    "a secret of {} {place}",
                    pluralise(secret.chars().count(), "character")
                )
            }
        };

        self.record_integration_error(LoginEventKind::WrongSecret, app, &detail)
    }

    /// The event has the error's description, and the value of the parameter that the error is about.
    pub(crate) fn record_oauth_error(
        &self,
        event_kind: LoginEventKind,
        app: Option<&RegisteredApp>,
        form: &FormParams,
        error: OAuthErrorCode,
        description: &str,
    ) -> Result<()> {
        let sent = match error {
            OAuthErrorCode::UnknownRedirect | OAuthErrorCode::OtherRedirect => {
                form.get("redirect_uri")
            }
            OAuthErrorCode::InvalidTarget => form.get("resource"),
            _ => None,
        };
        let sent = String::from_iter(sent.map(|value| format!(": {value}")));
        self.record_integration_error(event_kind, app, &format!("{description}{sent}"))
    }

    pub(crate) fn record_unknown_client(&self, id: Option<&str>) -> Result<()> {
        let detail = match id {
            None => "no client_id".to_owned(),
            // Somebody may have swapped the id and the secret.
            Some(id) if id.len() > MAX_SHOWN_ID_LEN || self.is_client_secret(id) => {
                format!("a client_id of {} bytes", id.len())
            }
            Some(id) => format!("client_id: {}", shorten(id)),
        };
        self.record_integration_error(LoginEventKind::UnknownApplication, None, &detail)
    }

    /// An operator can register the hash of a secret of any length.
    fn is_client_secret(&self, text: &str) -> bool {
        let hash = base::sha256(text.trim().as_bytes());
        let mut apps = self.settings.apps.iter();
        apps.any(|app| app.has_secret_hash(&hash))
    }

    /// Records the event if its quota allows. Beyond the quota this only reads, so a flood costs no commit.
    pub(crate) fn record_integration_error(
        &self,
        event_kind: LoginEventKind,
        app: Option<&RegisteredApp>,
        detail: &str,
    ) -> Result<()> {
        let client = app.map(|app| app.id.as_str());
        let detail = redact_url(detail);
        let detail = String::from_iter(strip_invisible(&detail).chars().take(MAX_DETAIL_LEN));

        let kind = format!("{} {}", event_kind.name(), client.unwrap_or_default());
        let quotas = quotas::integration_errors(&kind, &detail, &self.network());
        if !self.has_quota(&quotas)? {
            return Ok(());
        }

        self.atomically(|| {
            self.store.lock("the budgets of complaints")?;
            match self.try_spend(&quotas)? {
                true => self.record(&NewLoginEvent {
                    client,
                    detail: Some(&detail),
                    ..NewLoginEvent::new(event_kind)
                }),
                false => Ok(()),
            }
        })
    }
}
