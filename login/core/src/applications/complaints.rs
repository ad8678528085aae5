//! Events that say why an integration fails, with what was received.

use base::words::counted;

use super::Form;
use super::callers::presented;
use crate::events::What;
use crate::names::{shortened, visible};
use crate::settings::App;
use crate::store::Note;
use crate::{Error, Login, OAuth, Result, budgets};

const LONGEST_DETAIL: usize = 400;
/// No id that people choose is as long as a secret.
const LONGEST_SHOWN_ID: usize = 40;

impl Login<'_> {
    /// A portal was asked for another site.
    pub fn complain_of_host(&self, host: &str) -> Result<()> {
        self.complain(What::WrongHost, None, &format!("Host: {host}"))
    }

    /// Records that a call of an application's server was refused. Of the secret, the event has only its length and
    /// where it was sent.
    pub fn complain_of_call(
        &self,
        authorization: Option<&str>,
        form: &Form,
        error: &Error,
    ) -> Result<()> {
        let Error::OAuth(code, description) = error else {
            return Ok(());
        };

        // A terminal that waits for a person, even in vain, is no failed integration.
        if matches!(
            code,
            OAuth::AuthorizationPending | OAuth::AccessDenied | OAuth::ExpiredToken
        ) {
            return Ok(());
        }

        let (given, place) = presented(authorization, form);
        let id = given.get("client_id");
        let app = id.and_then(|id| self.settings.app(id));
        if *code != OAuth::InvalidClient {
            return self.complain_of(What::CallRefused, app, form, *code, description);
        }

        let detail = match (given.get("client_secret"), app) {
            (_, None) if id.is_some() => return self.complain_of_id(id),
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
                    counted(secret.chars().count(), "character")
                )
            }
        };

        self.complain(What::WrongSecret, app, &detail)
    }

    /// The event has the error's description, and the value of the parameter that the error is about.
    pub(crate) fn complain_of(
        &self,
        what: What,
        app: Option<&App>,
        form: &Form,
        error: OAuth,
        description: &str,
    ) -> Result<()> {
        let sent = match error {
            OAuth::UnknownRedirect | OAuth::OtherRedirect => form.get("redirect_uri"),
            OAuth::InvalidTarget => form.get("resource"),
            _ => None,
        };
        let sent = String::from_iter(sent.map(|value| format!(": {value}")));
        self.complain(what, app, &format!("{description}{sent}"))
    }

    pub(crate) fn complain_of_id(&self, id: Option<&str>) -> Result<()> {
        let detail = match id {
            None => "no client_id".to_owned(),
            // Somebody may have swapped the id and the secret.
            Some(id) if id.len() > LONGEST_SHOWN_ID => format!("a client_id of {} bytes", id.len()),
            Some(id) => format!("client_id: {}", shortened(id)),
        };
        self.complain(What::UnknownApplication, None, &detail)
    }

    /// Records the event if its quota allows. Beyond the quota this only reads, so a flood costs no commit.
    pub(crate) fn complain(&self, what: What, app: Option<&App>, detail: &str) -> Result<()> {
        let client = app.map(|app| app.id.as_str());
        // The query of an address may have a token.
        let detail = detail
            .split_once('?')
            .map_or_else(|| detail.to_owned(), |(before, _)| format!("{before}?..."));
        let detail = String::from_iter(visible(&detail).chars().take(LONGEST_DETAIL));

        let kind = format!("{} {}", what.name(), client.unwrap_or_default());
        let budgets = budgets::complaints(&kind, &detail, &self.network());
        if !self.can_afford(&budgets)? {
            return Ok(());
        }

        self.atomically(|| {
            self.store.lock("the budgets of complaints")?;
            match self.afford(&budgets)? {
                true => self.record(&Note {
                    client,
                    detail: Some(&detail),
                    ..Note::of(what)
                }),
                false => Ok(()),
            }
        })
    }
}
