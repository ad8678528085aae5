//! Extracts the texts from an email that somebody has saved whole, with its headers.

use base::text::{self, ZeroizingText};
use mail_parser::decoders::html::html_to_text;
use mail_parser::{Message, MessageParser, PartType};

/// A text with more parts is not taken apart. Each level of nesting needs one, so this bounds the depth too.
const MAX_MIME_PARTS: usize = 200;

/// The decoded parts of an email, and of the emails that it forwards.
#[derive(Default)]
pub(crate) struct EmailParts {
    /// Plain text, and the attachments that are text.
    pub(crate) plain: Vec<ZeroizingText>,
    /// The HTML parts, without their markup.
    pub(crate) html: Vec<ZeroizingText>,
}

impl EmailParts {
    /// Splits a MIME email into its parts. Any other text has none.
    pub(crate) fn parse(text: &str) -> Self {
        let count = |field: &[u8]| {
            let windows = text.as_bytes().windows(field.len());
            windows.filter(|it| it.eq_ignore_ascii_case(field)).count()
        };

        let types = count(b"content-type");
        let mut parts = Self::default();
        if (types > 0 || count(b"content-transfer-encoding") > 0)
            && types <= MAX_MIME_PARTS
            && let Some(email) = MessageParser::default().parse(text.trim_start())
        {
            parts.add(&email);
        }

        parts
    }

    fn add(&mut self, email: &Message<'_>) {
        for part in &email.parts {
            match &part.body {
                PartType::Text(text) => self.plain.push(text.to_string().into()),
                PartType::Html(html) => self.html.push(html_to_text(html).into()),
                PartType::Binary(bytes) | PartType::InlineBinary(bytes) => {
                    self.plain.extend(text::decode_lossy(bytes));
                }
                PartType::Message(forwarded) => self.add(forwarded),
                PartType::Multipart(_) => {}
            }
        }
    }
}
