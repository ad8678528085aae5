//! Extracts the texts from an email that somebody has saved whole, with its headers.

use base::text::{self, ZeroizingText};
use mail_parser::{MessageParser, MessagePart, PartKind, html_to_text};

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
            email.parts().for_each(|part| parts.add(part));
        }

        parts
    }

    fn add(&mut self, part: MessagePart<'_>) {
        match part.kind() {
            PartKind::Text => self
                .plain
                .extend(part.text().map(|text| text.into_owned().into())),
            PartKind::Html => self
                .html
                .extend(part.text().map(|html| html_to_text(&html).into())),
            PartKind::Binary | PartKind::InlineBinary => {
                self.plain.extend(text::decode_lossy(&part.decoded()));
            }
            // The parts inside these are listed too.
            PartKind::Multipart | PartKind::Message(_) => {}
        }
    }
}
