//! What only an administrator can request through the console's socket. [`login::administration`] decides each request.

use std::cell::Cell;
use std::collections::BTreeMap;

use login::administration::{AppOrder, Ordered, Reminded, UserOrder};
use login::help_desk::Badge;
use login::registry::KnownApps;
use login::settings::{App, Origin};
use login::{Error, Event, Result, Secret, User};
use serde::{Deserialize, Serialize};
use sql::block_in_place;

use super::help_desk::MOST_ROWS;
use super::standing::Occasion;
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
    User {
        name: String,
        order: UserOrder,
        /// The version of the user that the administrator was shown.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        seen: Option<String>,
    },
    /// Mails an invitation to those who have not enrolled. Returns a [`Reminded`].
    Remind,
    /// Ends the alarm for the unknown requests up to this number. Returns nothing.
    Acknowledge(u64),
    /// Returns [`App`]s, without the hashes of their secrets.
    Apps,
    /// Returns an [`Application`].
    ShowApp(String),
    /// Returns the new [`Credentials`].
    App {
        id: String,
        order: AppOrder,
        /// The [`Application::version`] that the administrator was shown.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        seen: Option<String>,
    },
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
    /// Whether MIRACL's client gets its tokens, which depends on the other applications too.
    #[serde(default)]
    pub takes_stock_clients: bool,
    /// Changes with every setting, and with the secret. A verifier of 0.4.0 gives none.
    #[serde(default)]
    pub version: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub struct Credentials {
    pub issuer: Origin,
    /// The new client secret, if the request has generated one.
    pub secret: Option<Secret>,
    pub warnings: Vec<String>,
}

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Answer {
    Nothing,
    Groups(BTreeMap<String, u32>),
    Members(Vec<User>),
    Changed(Box<Changed>),
    Reminded(Reminded),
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
        Order::User { name, order, seen } => context.on_store(|login| {
            let user = login.named(&name)?;
            let warnings = match &order {
                UserOrder::Join(group) => login.doubts_about(std::slice::from_ref(group))?,
                _ => Vec::new(),
            };
            let user = login.administer(badge, user.id, &order, seen.as_deref())?;
            Ok(Answer::Changed(Box::new(Changed { user, warnings })))
        })?,
        Order::Remind => {
            let reminded = context.on_store(|login| login.remind_newcomers(badge))?;
            context.verifier.post.send_replace(());
            Answer::Reminded(reminded)
        }
        Order::Acknowledge(last) => {
            context.on_store(|login| login.acknowledge_for(badge, last))?;
            Answer::Nothing
        }
        Order::Apps => Answer::Apps(settings.apps.iter().map(App::without_secret).collect()),
        Order::ShowApp(id) => context.on_store(|login| {
            let unknown = || Error::Mistake(format!("there is no application {id:?}"));
            let app = settings.app(&id).ok_or_else(unknown)?;
            Ok(Answer::Application(Box::new(Application {
                app: app.without_secret(),
                version: Some(app.version_with_secret()),
                warnings: login.doubts_about_settings(Some(&id))?,
                failed_calls: login.failed_calls(app, FAILED_CALLS)?,
                takes_stock_clients: settings.stock.is_some()
                    && settings.stock_apps().any(|one| one.id == id),
            })))
        })?,
        Order::App { id, order, seen } => {
            let Ordered { secret, .. } = order_app(context, badge, &id, &order, seen.as_deref())?;
            // The change is made, so its secret must be shown whatever happens now.
            let changed = context.verifier.context(&context.address);
            let warnings = changed.on_store(|login| login.doubts_about_settings(Some(&id)));
            Answer::Credentials(Credentials {
                issuer: settings.issuer.clone(),
                secret,
                warnings: warnings.unwrap_or_default(),
            })
        }
    })
}

/// Makes the change in the database, and puts it in force at this verifier.
fn order_app(
    context: &Context,
    badge: Badge<'_>,
    id: &str,
    order: &AppOrder,
    seen: Option<&str>,
) -> Result<Ordered> {
    let made = Cell::new(None);
    let make = |known: &KnownApps| {
        made.set(Some(context.on_store(|login| {
            login.order_app(known, badge, id, order, seen)
        })?));
        Ok(())
    };

    let stepped = context.noting(block_in_place(|| {
        context.verifier.step(Occasion::Order(&make), None)
    }));

    match (made.take(), stepped) {
        (Some(ordered), Ok(())) => Ok(ordered),
        (Some(ordered), Err(error)) => {
            tracing::error!(%error, id, "the change of this application takes effect when the database works again");
            Ok(ordered)
        }
        (None, stepped) => Err(stepped.expect_err("the step has called the order")),
    }
}
