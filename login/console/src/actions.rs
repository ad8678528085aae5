//! The action that a submitted form asks for. The console shows and carries out the same value, so the two cannot
//! differ.

use login::administration::{AdminAppRequest, AdminUserRequest};
use login::applications::FormParams;
use login::help_desk::{HelpDeskChange, UserDetails};

use crate::app_fields;

#[derive(Clone)]
pub(crate) enum ConsoleAction {
    Add {
        user: UserDetails,
        groups: Vec<String>,
        by_mail: bool,
    },
    /// A change to a user that the help desk may make too.
    Change {
        name: String,
        change: HelpDeskChange,
    },
    User {
        name: String,
        request: AdminUserRequest,
        /// The version of the user that the form's page showed.
        seen: Option<String>,
    },
    App {
        id: String,
        request: AdminAppRequest,
        /// The version of the application that the form's page showed.
        seen: Option<String>,
    },
    /// Ends the alarm for the unknown requests up to this number.
    Acknowledge(u64),
    /// Mails an invitation to those who have not enrolled.
    Remind,
}

impl ConsoleAction {
    /// `None` if no form of the console leads to `path`.
    pub(crate) fn from_form(path: &str, form: &FormParams) -> Option<Self> {
        let field = |name| form.get(name).unwrap_or_default().trim().to_owned();
        let is_ticked = |name| form.get(name).is_some();
        let seen = || form.get("seen").map(str::to_owned);
        let change = |change| Self::Change {
            name: field("name"),
            change,
        };
        let user = |name, request, seen| Self::User {
            name,
            request,
            seen,
        };
        let app = |request, seen| Self::App {
            id: field("id"),
            request,
            seen,
        };
        let newcomer = || UserDetails {
            name: field("name"),
            full_name: field("full_name"),
            email: field("email"),
        };

        Some(match path {
            "/add" => Self::Add {
                user: newcomer(),
                groups: app_fields::lines(&field("member_of"))
                    .map(str::to_owned)
                    .collect(),
                by_mail: is_ticked("mail"),
            },
            "/invite" => change(HelpDeskChange::Invite {
                by_mail: is_ticked("mail"),
            }),
            "/disable" => change(HelpDeskChange::Disable),
            "/enable" => change(HelpDeskChange::Enable),
            "/address" => change(HelpDeskChange::ConfirmAddress(field("email"))),
            "/end-session" => change(HelpDeskChange::EndSession(field("session"))),
            "/end-sessions" => change(HelpDeskChange::EndAllSessions),
            "/revoke" => change(HelpDeskChange::Revoke {
                device: form.get("device")?.to_owned(),
                lost: is_ticked("lost"),
                keep: form.values_with_prefix("keep-"),
            }),
            "/keep" => change(HelpDeskChange::Keep(form.get("device")?.to_owned())),
            "/describe" => user(
                field("user"),
                AdminUserRequest::Describe(newcomer()),
                seen(),
            ),
            // No page with this form shows what came through the help desk. Only the review does.
            "/join" => user(field("name"), AdminUserRequest::Join(field("group")), None),
            "/leave" => user(field("name"), AdminUserRequest::Leave(field("group")), None),
            "/remove" => user(field("name"), AdminUserRequest::Remove, seen()),
            "/app/add" => app(
                AdminAppRequest::Add {
                    public: is_ticked("public"),
                    terms: app_fields::parse_form(form),
                },
                None,
            ),
            "/app" => app(
                AdminAppRequest::Change {
                    seen: field("seen"),
                    terms: app_fields::parse_form(form),
                },
                None,
            ),
            "/app/secret" => app(AdminAppRequest::NewSecret, seen()),
            "/app/remove" => app(AdminAppRequest::Remove, seen()),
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

    /// The name of the user whom the action invites.
    pub(crate) fn invitee(&self) -> Option<&str> {
        match self {
            Self::Add { user, .. } => Some(&user.name),
            Self::Change {
                name,
                change: HelpDeskChange::Invite { .. },
            } => Some(name),
            _ => None,
        }
    }

    pub(crate) fn asks_for_email(&self) -> bool {
        matches!(
            self,
            Self::Add { by_mail: true, .. }
                | Self::Change {
                    change: HelpDeskChange::Invite { by_mail: true },
                    ..
                }
        )
    }

    /// Records the `version` of the user or application that the review page showed. The version on the form's own page
    /// takes precedence, since its fields would undo a later change.
    pub(crate) fn with_reviewed_version(mut self, version: Option<&str>) -> Self {
        if let Self::User { seen, .. } | Self::App { seen, .. } = &mut self {
            *seen = seen.take().or(version.map(str::to_owned));
        }
        self
    }
}
