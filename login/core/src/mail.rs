//! The two kinds of mail. Their texts come from `login/page/words`.

use std::collections::HashMap;

use base::time::Timestamp;
use base64::prelude::{BASE64_STANDARD, Engine};

use crate::names::is_address;
use crate::records::{Device, User};
use crate::settings::Origin;
use crate::{Seconds, Secret};

/// Each language with its file. The first is the default.
pub const LANGUAGES: [(&str, &str); 2] = [
    ("en", include_str!("../../page/words/en.json")),
    ("de", include_str!("../../page/words/de.json")),
];

pub fn words(language: &str) -> Option<&'static str> {
    LANGUAGES
        .iter()
        .find(|(name, _)| *name == language)
        .map(|(_, words)| *words)
}

/// `2026-12-25 10:30 UTC`
pub fn moment(time: Seconds) -> String {
    let text = Timestamp::from_unix_millis(time.unsigned_abs().saturating_mul(1_000)).to_string();
    format!("{} {} UTC", &text[..10], &text[11..16])
}

#[derive(Debug)]
pub struct Mail {
    to: String,
    subject: String,
    body: Secret,
}

impl Mail {
    /// `None` for a user without a mail address.
    pub fn invitation(user: &User, url: &Secret, expires: Seconds, page: &Origin) -> Option<Self> {
        Self::of(
            "invitation",
            user,
            page,
            &[("url", &url.0), ("time", &moment(expires))],
        )
    }

    pub(crate) fn new_device(
        user: &User,
        device: &Device,
        url: &str,
        page: &Origin,
    ) -> Option<Self> {
        Self::of(
            "device",
            user,
            page,
            &[
                ("url", url),
                ("label", &device.label),
                ("time", &moment(device.enrolled_at)),
            ],
        )
    }

    /// The input for `sendmail -t`.
    pub fn message(&self, from: &str) -> Secret {
        let Self { to, subject, body } = self;
        Secret(format!(
            "From: {from}\nTo: {to}\nSubject: {}\nAuto-Submitted: auto-generated\nMIME-Version: 1.0\n\
             Content-Type: text/plain; charset=utf-8\nContent-Transfer-Encoding: 8bit\n\n{}\n",
            header_text(subject),
            body.0
        ))
    }

    fn of(kind: &str, user: &User, page: &Origin, more: &[(&str, &str)]) -> Option<Self> {
        let file = user
            .language
            .as_deref()
            .and_then(words)
            .unwrap_or(LANGUAGES[0].1);
        let words: HashMap<String, String> = serde_json::from_str(file).ok()?;
        let values = [
            &[("name", user.name.as_str()), ("site", page.authority())],
            more,
        ]
        .concat();
        let text = |part| Some(fill(words.get(&format!("mail.{kind}.{part}"))?, &values));
        Some(Self {
            to: user.email.clone().filter(|to| is_address(to))?,
            subject: text("subject")?,
            body: Secret(text("body")?),
        })
    }
}

/// Substitutes in one pass, so braces in a value are not expanded.
fn fill(template: &str, values: &[(&str, &str)]) -> String {
    let value = |name| {
        values
            .iter()
            .find(|(known, _)| *known == name)
            .map_or("", |(_, value)| *value)
    };
    template
        .split(['{', '}'])
        .enumerate()
        .map(|(at, part)| if at % 2 == 0 { part } else { value(part) })
        .collect()
}

/// Encodes by RFC 2047, in words short enough to fit a line.
fn header_text(text: &str) -> String {
    if text.is_ascii() {
        return text.to_owned();
    }
    let letters: Vec<_> = text.chars().collect();
    letters
        .chunks(10)
        .map(|part| {
            format!(
                "=?UTF-8?B?{}?=",
                BASE64_STANDARD.encode(String::from_iter(part))
            )
        })
        .collect::<Vec<_>>()
        .join("\n ")
}
