//! The console's socket: what a member of the help desk can request through it. [`login::help_desk`] decides each
//! request, by the member's own access token.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use login::help_desk::{Badge, Change, Newcomer};
use login::ids::Maker;
use login::imports::Changes;
use login::settings::HelpDesk;
use login::{Error, EventFilter, Refusal, Result, Seconds, Secret, UserFilter};
use serde::{Deserialize, Serialize};

use super::administration;
use super::operator::{self, Answer, deliver};
use super::state::Verifier;

/// Room for an application with as many rules as it may have.
pub(super) const LONGEST_ORDER: usize = 2 << 20;
/// The limit on users, events or days in one response.
pub(super) const MOST_ROWS: u16 = 500;
/// The HTTP status for a request that needs a fresh PIN.
pub const NEEDS_PIN: u16 = 428;

/// A request's body.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sent {
    pub order: Order,
    /// Stands in for `[help_desk]` of `verifier.toml`, but only for a caller that could use the operator socket anyway.
    pub help_desk: Option<HelpDesk>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Order {
    /// Returns a [`Membership`].
    Enter,
    // These return what an operator's request of the same name does.
    Status,
    Days(u16),
    Search {
        text: String,
        most: u32,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        filter: Option<UserFilter>,
    },
    Show(String),
    Events {
        name: Option<String>,
        most: u32,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        filter: Option<EventFilter>,
    },
    /// Returns an [`operator::Outcome`].
    Add {
        user: Newcomer,
        by_mail: bool,
    },
    /// Returns an [`operator::Outcome`] for an invitation, and otherwise the user.
    Change {
        name: String,
        change: Change,
    },
    Administer(administration::Order),
}

#[derive(Serialize, Deserialize)]
pub struct Membership {
    pub name: String,
    /// Without `admin_group`, which a console of an earlier release does not know. That group is among the protected ones.
    pub desk: HelpDesk,
    #[serde(default)]
    pub administers: bool,
    #[serde(default)]
    pub admin_group: Option<String>,
    /// The names of the applications, by their ids.
    #[serde(default)]
    pub apps: BTreeMap<String, String>,
    /// When an import last set the users' groups, if the next one will do so too.
    #[serde(default)]
    pub groups_imported_at: Option<Seconds>,
}

/// Beside the operator socket: `console.sock` for `operator.sock`.
pub fn socket_beside(operator_socket: &Path) -> PathBuf {
    let name = operator_socket.file_name().unwrap_or_default();
    let name = name.to_string_lossy();
    operator_socket.with_file_name(match name.contains("operator") {
        true => name.replacen("operator", "console", 1),
        false => format!("{name}.console"),
    })
}

/// The status and the text of a refusal.
pub(super) type Declined = (u16, String);

pub(super) async fn answer(
    verifier: &Arc<Verifier>,
    is_an_operator: bool,
    token: Option<Secret>,
    body: &[u8],
) -> std::result::Result<Answer, Declined> {
    let Sent { order, help_desk } = serde_json::from_slice(body).map_err(|_| {
        let text = "the verifier does not recognise this order; restart it and the console after an upgrade";
        (500, text.to_owned())
    })?;

    let configured = verifier.context("").loaded.settings.help_desk.clone();
    let desk = configured.or(help_desk.filter(|_| is_an_operator));
    let desk = desk.ok_or((500, "verifier.toml has no `[help_desk]`".to_owned()))?;
    let token = token.ok_or((401, String::new()))?;
    let badge = Badge {
        desk: &desk,
        token: &token,
    };

    carry_out(verifier, badge, order)
        .await
        .map_err(|error| match error {
            Error::Refused(Refusal::NotAllowed) => {
                let only = format!(
                    "the console is only for members of the group {}",
                    desk.group
                );
                (403, only)
            }
            Error::Refused(Refusal::StaleRequest) => (NEEDS_PIN, String::new()),
            Error::Refused(refusal) if refusal.status() < 500 => (401, refusal.to_string()),
            Error::Mistake(text) => (409, text),
            other => (500, other.to_string()),
        })
}

async fn carry_out(verifier: &Arc<Verifier>, badge: Badge<'_>, order: Order) -> Result<Answer> {
    // A change checks the token again, in its own transaction.
    let member = verifier
        .context("console")
        .decide(|login| login.member(badge))?;
    let context = &verifier.context(&format!("console {}", member.name));

    let reading = match order {
        Order::Enter => {
            let mut desk = badge.desk.clone();
            let admin_group = desk.admin_group.take();
            let administers = admin_group.iter().any(|group| member.is_in(group));
            desk.protected_groups.extend(admin_group.clone());
            let apps = context.settings.apps.iter();
            let apps = apps.map(|app| (app.id.clone(), app.title().to_owned()));
            return Ok(Answer::Membership(Membership {
                name: member.name,
                desk,
                administers,
                admin_group,
                apps: apps.collect(),
                groups_imported_at: context.on_store(|login| login.groups_imported_at())?,
            }));
        }
        Order::Administer(order) => {
            return administration::carry_out(context, badge, order).map(Answer::Administration);
        }
        Order::Status => operator::Order::Status,
        Order::Days(count) => operator::Order::Days(count.min(MOST_ROWS)),
        Order::Search { text, most, filter } => operator::Order::Search {
            text,
            filter,
            most: most.min(MOST_ROWS.into()),
        },
        Order::Show(name) => operator::Order::Show(name),
        Order::Events { name, most, filter } => operator::Order::Events {
            name,
            filter,
            most: most.min(MOST_ROWS.into()),
        },
        Order::Add { user, by_mail } => {
            let made = context.on_store(|login| login.add_for(badge, &user, by_mail))?;
            let changes = Changes {
                added: vec![user.name],
                ..Changes::default()
            };
            return deliver(context, (changes, vec![made]), None).await;
        }
        Order::Change { name, change } => {
            let made = context
                .on_store(|login| login.change_for(badge, login.named(&name)?.id, &change))?;
            if let Some(made) = made {
                let is_own = matches!(made.maker, Maker::Member { id, .. } if id == member.id);
                return match deliver(context, (Changes::default(), vec![made]), None).await? {
                    // The invitation bears the name of whoever gave the address, so only that mailbox may get it.
                    Answer::Outcome(sent) if !is_own && sent.invitations[0].mail_failed => {
                        Err(Error::Mistake(
                            "the mail could not be sent; try again, or invite with a QR code"
                                .to_owned(),
                        ))
                    }
                    answer => Ok(answer),
                };
            }

            if matches!(change, Change::Revoke { .. }) {
                context.pay_revocations().await?;
            }
            operator::Order::Show(name)
        }
    };

    operator::carry_out(context, reading).await
}
