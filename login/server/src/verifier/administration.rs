//! What only an administrator can order through the console's socket. [`login::administration`] decides each order.

use std::collections::BTreeMap;

use login::administration::{AppOrder, UserOrder};
use login::help_desk::Badge;
use login::registry::AppChange;
use login::settings::{App, Origin};
use login::{Error, Event, Result, Secret, User};
use serde::{Deserialize, Serialize};

use super::help_desk::MOST_ROWS;
use super::operator::change_apps;
use super::state::Context;

const FAILED_CALLS: u32 = 30;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Order {
    /// Returns the number of members of each group.
    Groups,
    /// Returns [`User`]s.
    Members { group: String, skip: u32, most: u32 },
    /// Returns a [`Changed`].
    User { name: String, order: UserOrder },
    /// Returns [`App`]s, without the hashes of their secrets.
    Apps,
    /// Returns an [`Application`].
    ShowApp(String),
    /// Returns the new [`Credentials`].
    App { id: String, order: AppOrder },
}

#[derive(Serialize, Deserialize)]
pub struct Changed {
    pub user: User,
    pub warnings: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub struct Application {
    pub app: App,
    pub warnings: Vec<String>,
    pub failed_calls: Vec<Event>,
}

#[derive(Serialize, Deserialize)]
pub struct Credentials {
    pub issuer: Origin,
    /// Only if the order has made one.
    pub secret: Option<Secret>,
    pub warnings: Vec<String>,
}

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Answer {
    Groups(BTreeMap<String, u32>),
    Members(Vec<User>),
    Changed(Box<Changed>),
    Apps(Vec<App>),
    Application(Box<Application>),
    Credentials(Credentials),
}

pub(super) fn carry_out(context: &Context, badge: Badge<'_>, order: Order) -> Result<Answer> {
    context.on_store(|login| login.expect_administrator(badge))?;
    let settings = &context.settings;
    Ok(match order {
        Order::Groups => Answer::Groups(context.on_store(|login| login.groups())?),
        Order::Members { group, skip, most } => {
            let most = most.min(MOST_ROWS.into());
            Answer::Members(context.on_store(|login| login.members(&group, skip, most))?)
        }
        Order::User { name, order } => context.on_store(|login| {
            let user = login.named(&name)?;
            let warnings = match &order {
                UserOrder::Join(group) => [
                    login.doubts_about(std::slice::from_ref(group))?,
                    login.doubts_about_promoting(badge, &user, group)?,
                ]
                .concat(),
                _ => Vec::new(),
            };
            let user = login.administer(badge, user.id, &order)?;
            Ok(Answer::Changed(Box::new(Changed { user, warnings })))
        })?,
        Order::Apps => Answer::Apps(settings.apps.iter().map(App::without_secret).collect()),
        Order::ShowApp(id) => context.on_store(|login| {
            let unknown = || Error::Mistake(format!("there is no application {id:?}"));
            let app = settings.app(&id).ok_or_else(unknown)?;
            Ok(Answer::Application(Box::new(Application {
                app: app.without_secret(),
                warnings: login.doubts_about(&app.groups)?,
                failed_calls: login.failed_calls(app, FAILED_CALLS)?,
            })))
        })?,
        Order::App { id, order } => {
            let allowed = context.on_store(|login| login.allow_app_order(badge, &id, &order))?;
            let groups = allowed
                .command
                .new
                .as_ref()
                .map_or(&[][..], |new| &new.groups);
            let warnings = context.on_store(|login| login.doubts_about(groups))?;
            change_apps(context, AppChange::Command(&allowed.command))?;
            // The change is in force, so its secret must be shown whatever happens now.
            if let Err(error) = context.on_store(|login| login.note_app_order(&allowed)) {
                tracing::error!(%error, id, by = context.address, "cannot record the change of an application");
            }
            Answer::Credentials(Credentials {
                issuer: settings.issuer.clone(),
                secret: allowed.secret,
                warnings,
            })
        }
    })
}
