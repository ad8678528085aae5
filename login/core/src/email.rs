//! The kinds of email, and the addresses that messages go to and come from.

use base::time::Timestamp;
use mail_builder::MessageBuilder;
use mail_builder::headers::address::Address;
use mail_builder::headers::date::Date;
use mail_builder::headers::raw::Raw;
use mail_builder::mime::MimePart;
use serde::{Deserialize, Serialize};

use crate::api::DeviceView;
use crate::name_normalisation::{is_valid_name, sendable_address};
use crate::records::User;
use crate::settings::{LoginSettings, Origin};
use crate::{Seconds, SecretText, random};

/// `2026-12-25 10:30 UTC`
pub fn format_time(time: Seconds) -> String {
    let text = Timestamp::from_unix_millis(time.unsigned_abs().saturating_mul(1_000)).to_string();
    format!("{} {} UTC", &text[..10], &text[11..16])
}

#[derive(Debug)]
pub struct EmailMessage {
    to: String,
    subject: String,
    body: SecretText,
}

/// `ADDRESS` or `NAME <ADDRESS>`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Sender {
    name: Option<String>,
    address: String,
}

impl EmailMessage {
    pub fn recipient(&self) -> &str {
        &self.to
    }

    /// `None` for a user without a mail address.
    pub fn invitation(
        user: &User,
        url: &SecretText,
        expires: Seconds,
        settings: &LoginSettings,
    ) -> Option<Self> {
        Self::from_template(
            "invitation",
            user,
            settings,
            &[("url", &url.0), ("time", &format_time(expires))],
        )
    }

    /// Announces a new device, which may be an earlier one under a new PIN.
    pub(crate) fn new_device(
        user: &User,
        device: &DeviceView,
        is_change_of_pin: bool,
        url: &str,
        settings: &LoginSettings,
    ) -> Option<Self> {
        let time = format_time(device.enrolled_at);
        Self::from_template(
            if is_change_of_pin { "pin" } else { "device" },
            user,
            settings,
            &[("url", url), ("label", &device.label), ("time", &time)],
        )
    }

    /// The input for `sendmail -t`. The body is not encoded, so that a script can find the invitation in it.
    pub fn render(&self, from: &Sender, now: Seconds) -> SecretText {
        let domain = from.address.rsplit('@').next().unwrap_or_default();
        let encoding = if self.body.0.is_ascii() {
            "7bit"
        } else {
            "8bit"
        };
        let body = MimePart::new("text/plain", self.body.0.as_str()).transfer_encoding(encoding);

        let mut message = MessageBuilder::new()
            .from(Address::new_address(
                from.name.as_deref(),
                from.address.as_str(),
            ))
            .to(self.to.as_str())
            .subject(self.subject.as_str())
            .date(Date::new(now))
            .message_id(format!("{}@{domain}", random::<16>()))
            .header("Auto-Submitted", Raw::new("auto-generated"));
        message.body = Some(body);

        let text = SecretText(message.write_to_string().expect("all of it is text"));
        SecretText(text.0.replace("\r\n", "\n") + "\n")
    }

    fn from_template(
        kind: &str,
        user: &User,
        settings: &LoginSettings,
        more: &[(&str, &str)],
    ) -> Option<Self> {
        let values = [
            &[
                ("name", user.name.as_str()),
                ("site", settings.display_name()),
            ],
            more,
        ]
        .concat();
        let text = |part| {
            settings.translations.render(
                user.language.as_deref(),
                &format!("mail.{kind}.{part}"),
                &values,
            )
        };

        Some(Self {
            to: sendable_address(user.email.as_ref()?)?,
            subject: text("subject"),
            body: SecretText(text("body")),
        })
    }
}

impl Sender {
    pub fn default_for(page: &Origin) -> Self {
        Self {
            name: None,
            address: format!("login@{}", page.host()),
        }
    }
}

impl TryFrom<String> for Sender {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let text = text.trim();
        let (name, address) = match (text.strip_suffix('>'), text.strip_suffix(')')) {
            (Some(rest), _) => rest.rsplit_once('<'),
            (_, Some(rest)) => rest.split_once('(').map(|(address, name)| (name, address)),
            _ => None,
        }
        .unwrap_or(("", text));

        let name = Some(name.trim().trim_matches('"')).filter(|name| !name.is_empty());
        match sendable_address(address.trim()).filter(|_| name.is_none_or(is_valid_name)) {
            Some(address) => Ok(Self {
                name: name.map(str::to_owned),
                address,
            }),
            None => Err("`mail_from` must be an email address, or a name and an address in <>"),
        }
    }
}

/// A number for a text message: `+` and up to 15 digits. Nothing stores it.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct PhoneNumber(String);

impl PhoneNumber {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for PhoneNumber {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let is_number = |digits: &str| {
            (5..=15).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit())
        };
        match text.strip_prefix('+').is_some_and(is_number) {
            true => Ok(Self(text)),
            false => Err(
                "a phone number must be + followed by the country code and number, without spaces",
            ),
        }
    }
}
