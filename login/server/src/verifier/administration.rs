//! What only an administrator can request through the console's socket. [`login::administration`] decides each request.

use std::cell::Cell;
use std::collections::BTreeMap;

use login::administration::{
    AdminAppRequest, AdminUserRequest, AppRequestOutcome, ReminderOutcome,
};
use login::app_registry::KnownApps;
use login::help_desk::MemberCredentials;
use login::settings::{Origin, RegisteredApp};
use login::{Error, LoginEvent, Result, SecretText, User};
use serde::{Deserialize, Serialize};
use sql::block_in_place;

use super::cluster_sync::ClusterSyncTrigger;
use super::help_desk::MAX_ROWS;
use super::state::VerifierContext;

const MAX_FAILED_CALLS: u32 = 30;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum ConsoleAdminRequest {
    /// Returns the number of members of each group.
    Groups,
    /// Returns [`User`]s.
    Members {
        group: String,
        /// What to search the members for.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        text: String,
        skip: u32,
        most: u32,
    },
    /// Returns a [`UserChangeResponse`].
    User {
        name: String,
        order: AdminUserRequest,
        /// The version of the user that the administrator was shown.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        seen: Option<String>,
    },
    /// Mails an invitation to those who have not enrolled. Returns a [`ReminderOutcome`].
    Remind,
    /// Ends the alarm for the unknown requests up to this number. Returns nothing.
    Acknowledge(u64),
    /// Returns [`RegisteredApp`]s, without the hashes of their secrets.
    Apps,
    /// Returns an [`AppDetails`].
    ShowApp(String),
    /// Returns the new [`AppCredentials`].
    App {
        id: String,
        order: AdminAppRequest,
        /// The [`AppDetails::version`] that the administrator was shown.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        seen: Option<String>,
    },
}

#[derive(Serialize, Deserialize)]
pub struct UserChangeResponse {
    pub user: User,
    pub warnings: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub struct AppDetails {
    pub app: RegisteredApp,
    pub warnings: Vec<String>,
    pub failed_calls: Vec<LoginEvent>,
    /// Whether MIRACL's client gets its tokens, which needs `stock_clients` too.
    #[serde(default)]
    pub takes_stock_clients: bool,
    /// Changes with every setting, and with the secret.
    pub version: String,
}

#[derive(Serialize, Deserialize)]
pub struct AppCredentials {
    pub issuer: Origin,
    /// The new client secret, if the request has generated one.
    pub secret: Option<SecretText>,
    pub warnings: Vec<String>,
}

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum ConsoleAdminResponse {
    Nothing,
    Groups(BTreeMap<String, u32>),
    Members(Vec<User>),
    Changed(Box<UserChangeResponse>),
    Reminded(ReminderOutcome),
    Apps(Vec<RegisteredApp>),
    Application(Box<AppDetails>),
    Credentials(AppCredentials),
}

pub(super) fn execute(
    context: &VerifierContext,
    credentials: MemberCredentials<'_>,
    request: ConsoleAdminRequest,
) -> Result<ConsoleAdminResponse> {
    context.run_blocking(|login| login.ensure_admin(credentials))?;

    let settings = &context.settings;
    Ok(match request {
        ConsoleAdminRequest::Groups => {
            ConsoleAdminResponse::Groups(context.run_blocking(|login| login.groups())?)
        }
        ConsoleAdminRequest::Members {
            group,
            text,
            skip,
            most: limit,
        } => {
            let limit = limit.min(MAX_ROWS.into());
            ConsoleAdminResponse::Members(
                context.run_blocking(|login| login.group_members(&group, &text, skip, limit))?,
            )
        }
        ConsoleAdminRequest::User {
            name,
            order: request,
            seen,
        } => context.run_blocking(|login| {
            let user = login.require_user(&name)?;
            let was_invited = login.open_invitation(&user)?.is_some();
            let mut warnings = match &request {
                AdminUserRequest::Join(group) => {
                    login.group_warnings(std::slice::from_ref(group))?
                }
                _ => Vec::new(),
            };
            let user = login.administer_user(credentials, user.id, &request, seen.as_deref())?;
            if was_invited && login.open_invitation(&user)?.is_none() {
                warnings.push(format!(
                    "this has cancelled the invitation of {}; invite them again",
                    user.name
                ));
            }
            Ok(ConsoleAdminResponse::Changed(Box::new(
                UserChangeResponse { user, warnings },
            )))
        })?,
        ConsoleAdminRequest::Remind => {
            let reminded = context.run_blocking(|login| login.remind_newcomers(credentials))?;
            context.verifier.outbox_wake.send_replace(());
            ConsoleAdminResponse::Reminded(reminded)
        }
        ConsoleAdminRequest::Acknowledge(last) => {
            context.run_blocking(|login| login.acknowledge_as_admin(credentials, last))?;
            ConsoleAdminResponse::Nothing
        }
        ConsoleAdminRequest::Apps => ConsoleAdminResponse::Apps(
            settings
                .apps
                .iter()
                .map(RegisteredApp::without_secret)
                .collect(),
        ),
        ConsoleAdminRequest::ShowApp(id) => context.run_blocking(|login| {
            let unknown = || Error::Mistake(format!("there is no application {id:?}"));
            let app = settings.app(&id).ok_or_else(unknown)?;
            Ok(ConsoleAdminResponse::Application(Box::new(AppDetails {
                app: app.without_secret(),
                version: app.version_with_secret(),
                warnings: login.settings_warnings(Some(&id))?,
                failed_calls: login.failed_calls(app, MAX_FAILED_CALLS)?,
                takes_stock_clients: settings.miracl.is_some() && app.stock,
            })))
        })?,
        ConsoleAdminRequest::App {
            id,
            order: request,
            seen,
        } => {
            let AppRequestOutcome { secret, .. } =
                change_app(context, credentials, &id, &request, seen.as_deref())?;
            // The change is made, so its secret must be shown whatever happens now.
            let changed = context.verifier.context(&context.address);
            let warnings = changed.run_blocking(|login| login.settings_warnings(Some(&id)));
            ConsoleAdminResponse::Credentials(AppCredentials {
                issuer: settings.issuer.clone(),
                secret,
                warnings: warnings.unwrap_or_default(),
            })
        }
    })
}

/// Makes the change in the database, and puts it in force at this verifier.
fn change_app(
    context: &VerifierContext,
    credentials: MemberCredentials<'_>,
    id: &str,
    request: &AdminAppRequest,
    seen: Option<&str>,
) -> Result<AppRequestOutcome> {
    let made = Cell::new(None);
    let make = |known: &KnownApps| {
        made.set(Some(context.run_blocking(|login| {
            login.administer_app(known, credentials, id, request, seen)
        })?));
        Ok(())
    };

    let stepped = context.record_if_failed(block_in_place(|| {
        context
            .verifier
            .synchronise(ClusterSyncTrigger::AdminRequest(&make), None)
    }));

    match (made.take(), stepped) {
        (Some(outcome), Ok(())) => Ok(outcome),
        (Some(outcome), Err(error)) => {
            tracing::error!(%error, id, "the change of this application takes effect when the database works again");
            Ok(outcome)
        }
        (None, stepped) => Err(stepped.expect_err("the step has called the order")),
    }
}
