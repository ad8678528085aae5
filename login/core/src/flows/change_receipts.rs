//! A change from the console is made once, however often the console sends it.
//!
//! The console gives each change a random id, and sends the same id with each repetition. After a failure it asks for
//! the change's receipt, which only that id opens.

use serde::{Deserialize, Serialize};

use super::help_desk::{FRESH_PIN_WINDOW, MemberCredentials};
use crate::access::ConsoleMember;
use crate::invitations::Invitation;
use crate::settings::Origin;
use crate::{DAY, Error, LoginContext, Result, Seconds, SecretText};

/// How long a repetition is recognised.
pub const CHANGE_ID_LIFETIME: Seconds = DAY;

/// Says that a change was made, with what the member would otherwise never see.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ChangeReceipt {
    /// There is nothing to show, or it may no longer be shown.
    Made,
    Invitation {
        name: String,
        email: Option<String>,
        expires: Seconds,
        url: SecretText,
    },
    ClientSecret {
        issuer: Origin,
        app: String,
        secret: SecretText,
    },
}

impl From<&Invitation> for ChangeReceipt {
    fn from(invitation: &Invitation) -> Self {
        // An emailed link is only for its mailbox, and the outbox sends it even after a crash.
        if invitation.email_id.is_some() {
            return Self::Made;
        }

        Self::Invitation {
            name: invitation.user.name.clone(),
            email: invitation.user.email.clone(),
            expires: invitation.expires,
            url: invitation.url.clone(),
        }
    }
}

impl<'a> MemberCredentials<'a> {
    fn require_change_id(self) -> Result<&'a SecretText> {
        (self.change_id).ok_or_else(|| Error::Mistake("the change has no id".to_owned()))
    }
}

impl LoginContext<'_> {
    /// The receipt of this member's change with the id in `credentials`. `None` if that change has not been made.
    pub fn change_receipt(
        &self,
        credentials: MemberCredentials<'_>,
    ) -> Result<Option<ChangeReceipt>> {
        let id = credentials.require_change_id()?;
        self.with_member(credentials, None, |member| {
            let member = member.user().id.to_string();
            let Some(made) = self.find_receipt(&["change", &member, &id.0], id)? else {
                return Ok(None);
            };
            let latest = self.find_receipt(&["latest change", &member], id)?;
            Ok(Some(latest.unwrap_or(made)))
        })
    }

    /// The last step in a change's transaction. It refuses a repetition, which rolls that back.
    pub(super) fn record_change(
        &self,
        member: &ConsoleMember<'_>,
        credentials: MemberCredentials<'_>,
        receipt: &ChangeReceipt,
    ) -> Result<()> {
        let id = credentials.require_change_id()?;
        let member = member.user().id.to_string();
        let name = ["change", &member, &id.0];
        if self.find_receipt::<ChangeReceipt>(&name, id)?.is_some() {
            return Err(Error::Mistake("this change was made before".to_owned()));
        }
        self.leave_receipt(&name, id, &ChangeReceipt::Made, CHANGE_ID_LIFETIME)?;

        // The member's next change may end the secret. And it must be no easier to see again than to replace.
        self.leave_receipt(&["latest change", &member], id, receipt, FRESH_PIN_WINDOW)
    }
}
