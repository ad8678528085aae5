//! The console's socket: what a member of the help desk can request through it. [`login::help_desk`] decides each
//! request, by the member's own access token.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use login::help_desk::{HelpDeskChange, MemberCredentials, UserDetails};
use login::imports::ImportChanges;
use login::invitations::Invitation;
use login::settings::HelpDesk;
use login::{
    Error, EventFilter, LoginRefusal, Result, Seconds, SecretText, UserFilter, UserStatusFilter,
};
use serde::{Deserialize, Serialize};

use super::administration;
use super::operator::{self, LoginOperatorResponse, deliver_invitations};
use super::state::{VerifierContext, VerifierServer};

/// Room for an application with as many rules as it may have.
pub(super) const MAX_REQUEST_LEN: usize = 2 << 20;
/// The limit on users, events or days in one response.
pub(super) const MAX_ROWS: u16 = 500;
/// The HTTP status for a request that needs a fresh PIN.
pub const NEEDS_PIN_STATUS: u16 = 428;
/// The header field with a [change's id](login::change_receipts).
pub const CHANGE_ID_HEADER: &str = "idempotency-key";

/// A request's body.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HelpDeskRequestBody {
    pub order: HelpDeskRequest,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum HelpDeskRequest {
    /// Returns a [`ConsoleMembership`].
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
    ToReview,
    Events {
        name: Option<String>,
        most: u32,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        filter: Option<EventFilter>,
    },
    /// Returns how many users a search finds on all its pages.
    Count {
        text: String,
        only: Option<UserStatusFilter>,
    },
    /// Returns an [`operator::InvitationOutcome`].
    Add {
        user: UserDetails,
        /// Only an administrator may give any.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        groups: Vec<String>,
        by_mail: bool,
    },
    /// Returns an [`operator::InvitationOutcome`] for an invitation, and otherwise the user.
    Change {
        name: String,
        change: HelpDeskChange,
    },
    Administer(administration::ConsoleAdminRequest),
    /// Returns the [`login::change_receipts::ChangeReceipt`] for the id in [`CHANGE_ID_HEADER`], or `null`.
    Receipt,
}

#[derive(Serialize, Deserialize)]
pub struct ConsoleMembership {
    pub name: String,
    /// Without `admin_group`. That group is among the protected ones.
    pub desk: HelpDesk,
    pub administers: bool,
    pub admin_group: Option<String>,
    /// The names of the applications, by their ids.
    pub apps: BTreeMap<String, String>,
    /// When an import last set the users' groups, if the next one will do so too.
    pub groups_imported_at: Option<Seconds>,
    /// Whether the verifier has a `mail_command`.
    pub sends_email: bool,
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
pub(super) type HelpDeskRefusal = (u16, String);

pub(super) async fn answer(
    verifier: &Arc<VerifierServer>,
    token: Option<SecretText>,
    change_id: Option<SecretText>,
    body: &[u8],
) -> std::result::Result<LoginOperatorResponse, HelpDeskRefusal> {
    let HelpDeskRequestBody { order: request } = serde_json::from_slice(body).map_err(|_| {
        let text = "the verifier does not recognise this command; restart the verifier and the console after an upgrade";
        (500, text.to_owned())
    })?;

    let desk = verifier.context("").loaded.settings.help_desk.clone();
    let desk = desk.ok_or((500, "verifier.toml has no `[help_desk]`".to_owned()))?;
    let token = token.ok_or((401, String::new()))?;
    let credentials = MemberCredentials {
        desk: &desk,
        token: &token,
        change_id: change_id.as_ref(),
    };

    execute(verifier, credentials, request)
        .await
        .map_err(|error| match error.without_advice() {
            Error::Refused(LoginRefusal::NotAllowed) => {
                let only = format!(
                    "the console is only for members of the group {}",
                    desk.group
                );
                (403, only)
            }
            Error::Refused(LoginRefusal::StaleRequest) => (NEEDS_PIN_STATUS, String::new()),
            Error::Refused(refusal) if refusal.status() < 500 => (401, refusal.to_string()),
            Error::Mistake(text) | Error::Exists(text) => (409, text.clone()),
            other => (500, other.to_string()),
        })
}

async fn execute(
    verifier: &Arc<VerifierServer>,
    credentials: MemberCredentials<'_>,
    request: HelpDeskRequest,
) -> Result<LoginOperatorResponse> {
    // A change checks the token again, in its own transaction.
    let member = verifier
        .context("console")
        .decide(|login| login.authenticate_member(credentials))?;
    let context = &verifier.context(&format!("console {}", member.name));

    let reading = match request {
        HelpDeskRequest::Enter => {
            let mut desk = credentials.desk.clone();
            let admin_group = desk.admin_group.take();
            let administers = admin_group.iter().any(|group| member.is_in(group));
            desk.protected_groups.extend(admin_group.clone());
            let apps = context.settings.apps.iter();
            let apps = apps.map(|app| (app.id.clone(), app.title().to_owned()));
            return Ok(LoginOperatorResponse::Membership(ConsoleMembership {
                name: member.name,
                desk,
                administers,
                admin_group,
                apps: apps.collect(),
                groups_imported_at: context.run_blocking(|login| login.groups_imported_at())?,
                sends_email: context.settings.sends_email,
            }));
        }
        HelpDeskRequest::Administer(request) => {
            return administration::execute(context, credentials, request)
                .map(LoginOperatorResponse::Administration);
        }
        HelpDeskRequest::Receipt => {
            let receipt = context.run_blocking(|login| login.change_receipt(credentials))?;
            return Ok(LoginOperatorResponse::Receipt(receipt));
        }
        HelpDeskRequest::Count { text, only } => {
            let count = context.run_blocking(|login| login.count_users(&text, only))?;
            return Ok(LoginOperatorResponse::Count(count));
        }
        HelpDeskRequest::Status => operator::LoginOperatorRequest::Status,
        HelpDeskRequest::Days(count) => operator::LoginOperatorRequest::Days(count.min(MAX_ROWS)),
        HelpDeskRequest::Search {
            text,
            most: limit,
            filter,
        } => operator::LoginOperatorRequest::Search {
            text,
            filter,
            most: limit.min(MAX_ROWS.into()),
        },
        HelpDeskRequest::ToReview => operator::LoginOperatorRequest::ToReview,
        HelpDeskRequest::Show(name) => operator::LoginOperatorRequest::Show(name),
        HelpDeskRequest::Events {
            name,
            most: limit,
            filter,
        } => operator::LoginOperatorRequest::Events {
            name,
            filter,
            most: limit.min(MAX_ROWS.into()),
        },
        HelpDeskRequest::Add {
            user,
            groups,
            by_mail,
        } => {
            let (warnings, made) = context.run_blocking(|login| {
                let warnings = login.group_warnings(&groups)?;
                let made = login.add_user_as_member(credentials, &user, &groups, by_mail)?;
                Ok((warnings, made))
            })?;
            let changes = ImportChanges {
                added: vec![user.name],
                warnings,
                ..ImportChanges::default()
            };
            return deliver_invitations(context, (changes, vec![made]), None).await;
        }
        HelpDeskRequest::Change { name, change } => {
            let made = context.run_blocking(|login| {
                login.change_user_as_member(credentials, login.require_user(&name)?.id, &change)
            })?;
            if let Some(made) = made {
                return deliver_to_user(context, made).await;
            }

            if matches!(change, HelpDeskChange::Revoke { .. }) {
                context.send_pending_revocations().await?;
            }
            operator::LoginOperatorRequest::Show(name)
        }
    };

    operator::execute(context, reading).await
}

async fn deliver_to_user(
    context: &VerifierContext,
    made: Invitation,
) -> Result<LoginOperatorResponse> {
    let user = made.user.id;
    let invited_by = made.invited_by.clone();
    let is_for_mailbox_only = made.is_for_mailbox_only;

    match deliver_invitations(context, (ImportChanges::default(), vec![made]), None).await? {
        LoginOperatorResponse::Outcome(sent)
            if is_for_mailbox_only && sent.invitations[0].mail_failed =>
        {
            context.run_blocking(|login| login.cancel_invitation(user, &invited_by))?;
            Err(Error::Mistake(
                "the email could not be sent, and earlier invitations no longer work; try again, or invite with a QR code"
                    .to_owned(),
            ))
        }
        answer => Ok(answer),
    }
}
