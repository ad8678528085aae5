//! The action that a submitted form asks for. The console shows and carries out the same value, so the two cannot
//! differ.

use login::administration::{AppOrder, UserOrder};
use login::applications::Form;
use login::help_desk::{Change, Newcomer};

use crate::terms;

#[derive(Clone)]
pub(crate) enum Asked {
    Add {
        user: Newcomer,
        by_mail: bool,
    },
    /// A change to a user that the help desk may make too.
    Change {
        name: String,
        change: Change,
    },
    User {
        name: String,
        order: UserOrder,
        /// The version of the user that the form's page showed.
        seen: Option<String>,
    },
    App {
        id: String,
        order: AppOrder,
        /// The version of the application that the form's page showed.
        seen: Option<String>,
    },
    /// Ends the alarm for the unknown requests up to this number.
    Acknowledge(u64),
    /// Mails an invitation to those who have not enrolled.
    Remind,
}

impl Asked {
    /// `None` if no form of the console leads to `path`.
    pub(crate) fn of(path: &str, form: &Form) -> Option<Self> {
        let field = |name| form.get(name).unwrap_or_default().trim().to_owned();
        let is_ticked = |name| form.get(name).is_some();
        let seen = || form.get("seen").map(str::to_owned);
        let change = |change| Self::Change {
            name: field("name"),
            change,
        };
        let user = |name, order, seen| Self::User { name, order, seen };
        let app = |order, seen| Self::App {
            id: field("id"),
            order,
            seen,
        };
        let newcomer = || Newcomer {
            name: field("name"),
            full_name: field("full_name"),
            email: field("email"),
        };

        Some(match path {
            "/add" => Self::Add {
                user: newcomer(),
                by_mail: is_ticked("mail"),
            },
            "/invite" => change(Change::Invite {
                by_mail: is_ticked("mail"),
            }),
            "/disable" => change(Change::Disable),
            "/enable" => change(Change::Enable),
            "/address" => change(Change::ConfirmAddress(field("email"))),
            "/end-session" => change(Change::EndSession(field("session"))),
            "/end-sessions" => change(Change::EndAllSessions),
            "/revoke" => change(Change::Revoke {
                device: form.get("device")?.to_owned(),
                lost: is_ticked("lost"),
            }),
            "/describe" => user(field("user"), UserOrder::Describe(newcomer()), seen()),
            // No page with this form shows what came through the help desk. Only the review does.
            "/join" => user(field("name"), UserOrder::Join(field("group")), None),
            "/leave" => user(field("name"), UserOrder::Leave(field("group")), None),
            "/remove" => user(field("name"), UserOrder::Remove, seen()),
            "/app/add" => app(
                AppOrder::Add {
                    public: is_ticked("public"),
                    terms: terms::of(form),
                },
                None,
            ),
            "/app" => app(
                AppOrder::Change {
                    seen: field("seen"),
                    terms: terms::of(form),
                },
                None,
            ),
            "/app/secret" => app(AppOrder::NewSecret, seen()),
            "/app/remove" => app(AppOrder::Remove, seen()),
            "/acknowledge" => Self::Acknowledge(field("last").parse().ok()?),
            "/remind" => Self::Remind,
            _ => return None,
        })
    }

    /// The name of the user whom the action concerns, unless it adds one.
    pub(crate) fn user(&self) -> Option<&str> {
        match self {
            Self::Change { name, .. } | Self::User { name, .. } => Some(name),
            Self::Add { .. } | Self::App { .. } | Self::Acknowledge(_) | Self::Remind => None,
        }
    }

    /// Records the `version` of the user or application that the review page showed. The version on the form's own page
    /// takes precedence, since its fields would undo a later change.
    pub(crate) fn reviewed(mut self, version: Option<&str>) -> Self {
        if let Self::User { seen, .. } | Self::App { seen, .. } = &mut self {
            *seen = seen.take().or(version.map(str::to_owned));
        }
        self
    }
}
