//! Armour: a request, an answer, a holder's public file or an approval, as text that survives email, chat, a serial
//! console and a printer.
//!
//! ```text
//! -----BEGIN DTA SESSION REQUEST-----
//! base64 of the document (RFC 4648, padded), 64 characters a line
//! =16 hex digits: the first 8 bytes of SHA-256 over label, a zero byte and document
//! -----END DTA SESSION REQUEST-----
//! ```
//!
//! The label is `REQUEST` or `ANSWER` for sessions, and the whole title, such as `RESHARE REQUEST` or `HSM ANSWER`, otherwise.
//!
//! The text may be a whole saved email. [`base::text`] undoes the changes that email makes, and the checksum reveals
//! any others. The checksum only detects accidents: the document's signature proves who wrote it.

use base::text::{self, NotPlainText, PemBlock, ZeroizingText};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorum::ManifestChain;
use sha2::{Digest, Sha256};

use crate::saved_email::EmailParts;
use crate::session::SessionDocument;

/// The maximum size of armoured text in bytes, including any text around it.
pub const MAX_ARMOUR_LEN: usize = 2 * 1024 * 1024;
/// What [`ArmourError::OtherKind`] has found if this release does not know the title of the block.
pub const UNKNOWN_KIND: &str = "something else";

const COLUMNS: usize = 64;
const CHECKSUM_LEN: usize = 8;
const BEGIN: &str = "-----BEGIN DTA ";
const END: &str = "-----END DTA ";
const DASHES: &str = "-----";

/// The kind of document inside the armour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArmourKind {
    /// An authority's request to its holders: the session and the manifest chain.
    SessionRequest,
    /// One holder's answer: an envelope.
    SessionAnswer,
    /// An authority's request to the old and new holders in a reshare.
    ReshareRequest,
    ReshareAnswer,
    /// An authority's request to its holders to add or remove an HSM.
    HsmRequest,
    HsmAnswer,
    /// An authority's request to its holders to deal a customer's key to a group.
    SplitRequest,
    SplitAnswer,
    /// Follows a split request: the order that made today's group.
    OldGroup,
    /// `NAME.holder.pub`
    Holder,
    Approval,
    /// A login's request to become a customer.
    LoginRequest,
    LoginAnswer,
    /// A holder's `.history` file.
    KeyHistory,
}

impl ArmourKind {
    pub const ALL: [Self; 14] = [
        Self::SessionRequest,
        Self::SessionAnswer,
        Self::ReshareRequest,
        Self::ReshareAnswer,
        Self::HsmRequest,
        Self::HsmAnswer,
        Self::SplitRequest,
        Self::SplitAnswer,
        Self::OldGroup,
        Self::Holder,
        Self::Approval,
        Self::LoginRequest,
        Self::LoginAnswer,
        Self::KeyHistory,
    ];

    fn title(self) -> &'static str {
        match self {
            Self::SessionRequest => "SESSION REQUEST",
            Self::SessionAnswer => "SESSION ANSWER",
            Self::ReshareRequest => "RESHARE REQUEST",
            Self::ReshareAnswer => "RESHARE ANSWER",
            Self::HsmRequest => "HSM REQUEST",
            Self::HsmAnswer => "HSM ANSWER",
            Self::SplitRequest => "SPLIT REQUEST",
            Self::SplitAnswer => "SPLIT ANSWER",
            Self::OldGroup => "OLD GROUP",
            Self::Holder => "HOLDER",
            Self::Approval => "APPROVAL",
            Self::LoginRequest => "LOGIN REQUEST",
            Self::LoginAnswer => "LOGIN ANSWER",
            Self::KeyHistory => "KEY HISTORY",
        }
    }

    /// The kind's name in messages.
    fn description(self) -> &'static str {
        match self {
            Self::SessionRequest => "a request",
            Self::SessionAnswer => "an answer",
            Self::ReshareRequest => "a reshare request",
            Self::ReshareAnswer => "a reshare answer",
            Self::HsmRequest => "an HSM change request",
            Self::HsmAnswer => "an HSM change answer",
            Self::SplitRequest => "a split request",
            Self::SplitAnswer => "a split answer",
            Self::OldGroup => "the second half of a split request",
            Self::Holder => "a holder's public file",
            Self::Approval => "an approval",
            Self::LoginRequest => "a login service's request",
            Self::LoginAnswer => "a D-TA's answer to a login service",
            Self::KeyHistory => "a key history",
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::SessionRequest => "REQUEST",
            Self::SessionAnswer => "ANSWER",
            _ => self.title(),
        }
    }

    fn checksum(self, document: &[u8]) -> String {
        let digest = Sha256::new()
            .chain_update(self.label())
            .chain_update([0])
            .chain_update(document)
            .finalize();
        hex::encode(&digest[..CHECKSUM_LEN])
    }

    /// Wraps the document in armour. The text ends with a line feed.
    #[must_use]
    pub fn write(self, document: &[u8]) -> String {
        let body = STANDARD.encode(document);
        let mut text = format!("{BEGIN}{}{DASHES}\n", self.title());
        for line in body.as_bytes().chunks(COLUMNS) {
            text.extend(line.iter().copied().map(char::from));
            text.push('\n');
        }

        let checksum = self.checksum(document);
        text.push_str(&format!("={checksum}\n{END}{}{DASHES}\n", self.title()));
        text
    }

    /// Like [`ArmourKind::write`], after three sentences for the holder who gets this request. No parser trusts those
    /// sentences.
    pub(crate) fn write_request(
        self,
        document: &[u8],
        session: &SessionDocument,
        chain: &ManifestChain,
    ) -> String {
        // A name may have any punctuation, but it must not begin a block.
        let name = chain
            .current()
            .authority
            .as_str()
            .replace("-BEGIN", " BEGIN");
        let occasion = match session.restored_from {
            Some(_) => " after a restore from a backup",
            None => "",
        };

        format!(
            "The D-TA {name} asks you, as a holder, {}{occasion}.\n\
             Answer only if you were told to expect this, and before {}.\n\
             Give this text to your own dta-holder.html, or to `dta answer`.\n\n{}",
            session.purpose.requested_action(),
            session.expires,
            self.write(document)
        )
    }

    /// Extracts the document of this kind from a text. If an email thread has several, takes the least quoted one,
    /// which is the newest.
    pub fn read(self, text: &[u8]) -> Result<Vec<u8>, ArmourError> {
        self.read_block(text).map_err(|error| match error {
            // Markup between the lines is no damage that sending the text again would cure.
            _ if is_block_in_web_page(text) => NotPlainText::Document("a web page (HTML)").into(),
            error => error,
        })
    }

    fn read_block(self, text: &[u8]) -> Result<Vec<u8>, ArmourError> {
        let blocks = find_dta_blocks(text)?;
        let mut wanted = blocks
            .iter()
            .filter(|block| Self::from_block(block) == Some(self));
        let block = wanted.next().ok_or_else(|| match blocks.first() {
            None => ArmourError::NoBegin(self.title()),
            Some(other) => ArmourError::OtherKind {
                found: Self::from_block(other).map_or(UNKNOWN_KIND, Self::description),
                wanted: self.description(),
            },
        })?;

        if wanted.any(|other| other.quote_depth == block.quote_depth && other.body != block.body) {
            return Err(ArmourError::SeveralBlocks);
        }
        if !block.is_complete {
            return Err(ArmourError::Truncated);
        }
        if let Some(line) = block.damaged_line {
            return Err(ArmourError::DamagedLine(line));
        }

        let parts = block
            .body
            .rsplit_once('=')
            .filter(|(_, checksum)| !checksum.is_empty());
        let (body, checksum) = parts.ok_or(ArmourError::NoChecksum)?;

        let document = STANDARD.decode(body).ok();
        document
            .filter(|document| self.checksum(document) == checksum)
            .ok_or(ArmourError::ChecksumMismatch)
    }

    /// Reads the document from its armour, or as bare JSON.
    pub(crate) fn read_or_bare(self, text: &[u8]) -> Result<Vec<u8>, ArmourError> {
        match self.read(text) {
            Err(ArmourError::NoBegin(_)) => {
                Ok(text::unwrap_json(&text::decode(text)?).as_bytes().to_vec())
            }
            read => read,
        }
    }

    /// The kind of the newest request in `text`.
    #[must_use]
    pub fn request_in(text: &[u8]) -> Option<Self> {
        let is_request = |kind: &Self| {
            matches!(
                kind,
                Self::SessionRequest | Self::ReshareRequest | Self::HsmRequest | Self::SplitRequest
            )
        };

        find_dta_blocks(text)
            .ok()?
            .iter()
            .filter_map(Self::from_block)
            .find(is_request)
    }

    fn from_block(block: &PemBlock) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|kind| block.label.strip_prefix("DTA ") == Some(kind.title()))
    }
}

/// Whether the text is an email with a block that was saved as HTML.
fn is_block_in_web_page(text: &[u8]) -> bool {
    text::decode_lossy(text).is_ok_and(|text| {
        let start = text.trim_start().get(..5).unwrap_or_default();
        let is_html = ["<!doc", "<html", "<head", "<meta", "<body"]
            .iter()
            .any(|tag| tag.eq_ignore_ascii_case(start));
        is_html && text.contains("-----BEGIN")
    })
}

/// The blocks that `dta` wrote, the least quoted first.
fn find_dta_blocks(text: &[u8]) -> Result<Vec<PemBlock>, ArmourError> {
    if text.len() > MAX_ARMOUR_LEN {
        return Err(ArmourError::TooLong(text.len()));
    }

    let among = |texts: &[ZeroizingText]| {
        let blocks = texts.iter().flat_map(|text| text::find_blocks(text));
        Vec::from_iter(blocks.filter(|block| block.label.starts_with("DTA ")))
    };
    let whole = text::decode_lossy(text)?;
    let EmailParts { plain, html } = EmailParts::parse(&whole);

    // An HTML part repeats the text part, and has lost its quoting.
    let found = [plain, html, vec![whole]]
        .into_iter()
        .map(|texts| among(&texts));
    let mut found = found.filter(|blocks| !blocks.is_empty());

    let mut blocks = found.next().unwrap_or_default();
    blocks.sort_by_key(|block| block.quote_depth);
    Ok(blocks)
}

/// What is wrong with an armoured text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ArmourError {
    /// More than [`MAX_ARMOUR_LEN`] bytes.
    #[error("the text is {0} bytes long; the limit is {MAX_ARMOUR_LEN}")]
    TooLong(usize),
    #[error(transparent)]
    NotText(#[from] NotPlainText),
    #[error("the line `-----BEGIN DTA {0}-----` is missing")]
    NoBegin(&'static str),
    #[error("this is {found}, but {wanted} is expected")]
    OtherKind {
        found: &'static str,
        wanted: &'static str,
    },
    /// The last line of the armour is not where it should be.
    #[error("the end of the block is missing: it was cut off")]
    Truncated,
    #[error("there is more than one block")]
    SeveralBlocks,
    #[error("the checksum line before the end of the block is missing")]
    NoChecksum,
    /// A line that is not valid armour, with its number in the text, from 1.
    #[error("line {0} is damaged: it contains an invalid character")]
    DamagedLine(usize),
    #[error("the block was changed in transit: its checksum does not match")]
    ChecksumMismatch,
}

impl ArmourError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::OtherKind { .. } => {
                "pass a request file to `dta answer`. Put a holder's answer file beside its request, and repeat the \
                 command that wrote the request, such as `dta unlock --remote-holders`"
            }
            Self::SeveralBlocks => "put each block in a separate file",
            Self::NotText(NotPlainText::Document(_)) => {
                "paste the block into a plain text file, or save the email's attachment"
            }
            Self::TooLong(_) => "check that this is the file you meant",
            _ => "ask for the whole block again, preferably as an attachment",
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn refusal(text: &str) -> String {
        ArmourKind::SessionRequest
            .read(text.as_bytes())
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn the_armour_is_pinned() {
        assert_eq!(
            ArmourKind::SessionAnswer.write(&[7; 61]),
            "-----BEGIN DTA SESSION ANSWER-----\n\
             BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcH\n\
             BwcHBwcHBwcHBwcHBw==\n\
             =f04ab934cb1e8793\n\
             -----END DTA SESSION ANSWER-----\n"
        );
    }

    #[test]
    fn what_email_does_to_a_text_is_read_through() {
        let text = ArmourKind::SessionRequest.write(&[9; 200]);
        let quoted: String = text.lines().map(|l| format!("> > {l}  \r\n\r\n")).collect();
        let mail = format!("Dear Bob,\r\nplease answer.\r\n\r\n{quoted}-- \r\nAlice\r\n");
        let in_latin_1 = [b"Gr\xfc\xdf Gott!\r\n", mail.as_bytes()].concat();
        for mail in [mail.into_bytes(), in_latin_1] {
            assert_eq!(ArmourKind::SessionRequest.read(&mail).unwrap(), [9; 200]);
        }
    }

    #[test]
    fn a_saved_email_is_read_in_any_part_and_any_transfer_encoding() {
        let text = ArmourKind::SessionRequest.write(&[9; 200]);
        let part = |kind: &str, encoding: &str, body: &str| {
            format!("Content-Type: {kind}\nContent-Transfer-Encoding: {encoding}\n\n{body}\n")
        };
        let several = |name: &str, parts: &[&str]| {
            let parts = parts.iter().map(|part| format!("--{name}\n{part}"));
            let head = format!("Content-Type: multipart/mixed; boundary={name}\n\n");
            format!("{head}{}--{name}--\n", String::from_iter(parts))
        };
        let in_base64 = |kind: &str, bytes: &[u8]| part(kind, "base64", &STANDARD.encode(bytes));
        let plain = part("text/plain", "7bit", &text);
        let hello = part("text/plain", "7bit", "Hello");
        let html = text.replace('\n', "<br>\n").replace('=', "&#61;");
        let html = part("text/html", "7bit", &format!("<div>{html}</div>"));
        let marked = format!("\u{feff}{text}");
        let utf16 = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
        let attached = in_base64("application/octet-stream", text.as_bytes());
        let soft = text.replace('=', "=3D").replace("-----B", "--=\n---B");
        let forwarded = format!("Content-Type: message/rfc822\n\nFrom: a@example.com\n{attached}");
        for body in [
            several("a", &[&plain, &html]),
            several("a", &[&hello, &html]),
            several("a", &[&several("b", &[&hello]), &attached]),
            several("a", &[&plain, &attached]),
            several(
                "a",
                &[&hello, &in_base64("application/octet-stream", &utf16)],
            ),
            several("a", &[&hello, &forwarded]),
            in_base64("text/plain; charset=utf-8", text.as_bytes()),
            part("text/plain", "quoted-printable", &soft),
            html.clone(),
        ] {
            let mail = format!("From: kim@example.com\nMIME-Version: 1.0\n{body}");
            for mail in [mail.replace('\n', "\r\n"), mail] {
                assert_eq!(
                    ArmourKind::SessionRequest.read(mail.as_bytes()),
                    Ok(vec![9; 200]),
                    "{mail}"
                );
            }
        }
        let other = in_base64(
            "text/plain",
            ArmourKind::SessionRequest.write(b"x").as_bytes(),
        );
        assert_eq!(
            refusal(&several("a", &[&plain, &other])),
            "there is more than one block"
        );
        let deep = "Content-Type: message/rfc822\n\n".repeat(60_000) + &text;
        assert_eq!(
            ArmourKind::SessionRequest.read(deep.as_bytes()),
            Ok(vec![9; 200])
        );
    }

    #[test]
    fn every_kind_of_damage_is_said() {
        let text = ArmourKind::SessionRequest.write(&[9; 200]);
        assert_eq!(
            refusal(""),
            "the line `-----BEGIN DTA SESSION REQUEST-----` is missing"
        );
        assert_eq!(
            refusal(&ArmourKind::ReshareAnswer.write(b"x")),
            "this is a reshare answer, but a request is expected"
        );
        assert_eq!(
            refusal("-----BEGIN DTA LUNCH-----\n"),
            "this is something else, but a request is expected"
        );
        assert_eq!(
            refusal(&ArmourKind::SessionAnswer.write(b"x")),
            "this is an answer, but a request is expected"
        );
        assert_eq!(
            refusal(&text[..text.len() - 40]),
            "the end of the block is missing: it was cut off"
        );
        assert_eq!(
            refusal(&format!("{text}{}", ArmourKind::SessionRequest.write(b"x"))),
            "there is more than one block"
        );
        assert_eq!(
            refusal(&text.replacen("CQkJ", "CQ=J", 1)),
            "the block was changed in transit: its checksum does not match"
        );
        assert_eq!(
            refusal(&text.replacen("CQkJ", "CQ\u{2019}J", 1)),
            "line 2 is damaged: it contains an invalid character"
        );
        let without: String = text
            .lines()
            .filter(|line| !line.starts_with('='))
            .map(|line| format!("{line}\n"))
            .collect();
        assert_eq!(
            refusal(&without),
            "the checksum line before the end of the block is missing"
        );
        assert_eq!(
            refusal(&" ".repeat(MAX_ARMOUR_LEN + 1)),
            "the text is 2097153 bytes long; the limit is 2097152"
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn any_document_comes_back_and_any_lost_or_changed_character_is_noticed(
            document in proptest::collection::vec(any::<u8>(), 1..400),
            at in any::<prop::sample::Index>(),
        ) {
            let text = ArmourKind::SessionRequest.write(&document);
            prop_assert!(text.lines().all(|line| line.len() <= COLUMNS));
            prop_assert_eq!(&ArmourKind::SessionRequest.read(text.as_bytes()).unwrap(), &document);
            let at = at.index(text.len());
            let mut changed = text.clone().into_bytes();
            changed[at] = if changed[at] == b'A' { b'B' } else { b'A' };
            let mut lost = text.clone().into_bytes();
            // Adding or losing dashes and white space never changes the document.
            let is_layout = b"- \n".contains(&lost.remove(at));
            for read in [changed, lost].iter().flat_map(|text| ArmourKind::SessionRequest.read(text)) {
                prop_assert!(is_layout && read == document);
            }
        }
    }
}
