//! Armour: a request, an answer, a holder's public file or an approval, as text that survives mail, chat, a serial console and a printer.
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
//! [`base::text`] reads through what mail does. Anything else shows in the checksum. It finds accidents only; who wrote the
//! document is for its signature to say.

use base::text::{self, Block, NotText};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest, Sha256};

/// The maximum size of armoured text in bytes, including any text around it.
pub const LONGEST_ARMOUR: usize = 2 * 1024 * 1024;

const COLUMNS: usize = 64;
const CHECKSUM: usize = 8;
const BEGIN: &str = "-----BEGIN DTA ";
const END: &str = "-----END DTA ";
const DASHES: &str = "-----";

/// Which document the armour is around.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Armoured {
    /// What an authority asks its holders: session and manifest chain.
    Request,
    /// What one holder answers: an envelope.
    Answer,
    /// What an authority asks old and new holders in a reshare.
    ChangeRequest,
    ReshareAnswer,
    /// What an authority asks its holders when an HSM comes or goes.
    HsmRequest,
    HsmAnswer,
    /// `NAME.holder.pub`
    Holder,
    Approval,
}

impl Armoured {
    /// Every kind there is.
    pub const ALL: [Self; 8] = [
        Self::Request,
        Self::Answer,
        Self::ChangeRequest,
        Self::ReshareAnswer,
        Self::HsmRequest,
        Self::HsmAnswer,
        Self::Holder,
        Self::Approval,
    ];

    fn title(self) -> &'static str {
        match self {
            Self::Request => "SESSION REQUEST",
            Self::Answer => "SESSION ANSWER",
            Self::ChangeRequest => "RESHARE REQUEST",
            Self::ReshareAnswer => "RESHARE ANSWER",
            Self::HsmRequest => "HSM REQUEST",
            Self::HsmAnswer => "HSM ANSWER",
            Self::Holder => "HOLDER",
            Self::Approval => "APPROVAL",
        }
    }

    /// What a person calls it.
    fn described(self) -> &'static str {
        match self {
            Self::Request => "a request",
            Self::Answer => "an answer",
            Self::ChangeRequest => "a request of a reshare",
            Self::ReshareAnswer => "an answer to a reshare",
            Self::HsmRequest => "a request of a change of HSMs",
            Self::HsmAnswer => "an answer to a change of HSMs",
            Self::Holder => "a holder's public file",
            Self::Approval => "an approval",
        }
    }

    fn label(self) -> &'static str {
        match self {
            Self::Request => "REQUEST",
            Self::Answer => "ANSWER",
            _ => self.title(),
        }
    }

    fn checksum(self, document: &[u8]) -> String {
        let digest = Sha256::new()
            .chain_update(self.label())
            .chain_update([0])
            .chain_update(document)
            .finalize();
        hex::encode(&digest[..CHECKSUM])
    }

    /// Puts the document into armour; the text ends with a line feed.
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

    /// Takes the document of this kind out of a text. Of several in a mail thread the newest counts: the least quoted.
    pub fn read(self, text: &[u8]) -> Result<Vec<u8>, ArmourError> {
        let blocks = ours(text)?;
        let mut wanted = blocks.iter().filter(|block| Self::of(block) == Some(self));
        let block = wanted.next().ok_or_else(|| match blocks.first() {
            None => ArmourError::NoBegin(self.title()),
            Some(other) => ArmourError::OtherKind {
                found: Self::of(other).map_or("something else", Self::described),
                wanted: self.described(),
            },
        })?;
        if wanted.any(|other| other.quoted == block.quoted && other.body != block.body) {
            return Err(ArmourError::Several);
        }
        if !block.is_whole {
            return Err(ArmourError::CutOff);
        }
        if let Some(line) = block.damaged_line {
            return Err(ArmourError::Line(line));
        }
        let parts = block
            .body
            .rsplit_once('=')
            .filter(|(_, checksum)| !checksum.is_empty());
        let (body, checksum) = parts.ok_or(ArmourError::NoChecksum)?;
        let document = STANDARD.decode(body).ok();
        document
            .filter(|document| self.checksum(document) == checksum)
            .ok_or(ArmourError::Mangled)
    }

    /// The same for a document that is also found as bare JSON.
    pub(crate) fn read_or_bare(self, text: &[u8]) -> Result<Vec<u8>, ArmourError> {
        match self.read(text) {
            Err(ArmourError::NoBegin(_)) => Ok(text::unwrapped_json(&text::decode(text)?)
                .as_bytes()
                .to_vec()),
            read => read,
        }
    }

    /// The kind of the newest request in `text`.
    #[must_use]
    pub fn request_in(text: &[u8]) -> Option<Self> {
        let is_request =
            |kind: &Self| matches!(kind, Self::Request | Self::ChangeRequest | Self::HsmRequest);
        ours(text)
            .ok()?
            .iter()
            .filter_map(Self::of)
            .find(is_request)
    }

    fn of(block: &Block) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|kind| block.label.strip_prefix("DTA ") == Some(kind.title()))
    }
}

/// The blocks that `dta` wrote, the least quoted first.
fn ours(text: &[u8]) -> Result<Vec<Block>, ArmourError> {
    if text.len() > LONGEST_ARMOUR {
        return Err(ArmourError::TooLong(text.len()));
    }
    let mut blocks = text::blocks(&text::decode(text)?);
    blocks.retain(|block| block.label.starts_with("DTA "));
    blocks.sort_by_key(|block| block.quoted);
    Ok(blocks)
}

/// What is wrong with an armoured text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ArmourError {
    /// More than [`LONGEST_ARMOUR`] bytes.
    #[error("the text has {0} bytes; at most {LONGEST_ARMOUR} are read")]
    TooLong(usize),
    #[error(transparent)]
    NotText(#[from] NotText),
    #[error("there is no line `-----BEGIN DTA {0}-----`")]
    NoBegin(&'static str),
    #[error("this is {found}, where {wanted} is expected")]
    OtherKind {
        found: &'static str,
        wanted: &'static str,
    },
    /// The text ends, or goes on, where the last line of the armour should be.
    #[error("the end of the block is missing: it was cut off")]
    CutOff,
    #[error("there is more than one block")]
    Several,
    #[error("the checksum line before the end of the block is missing")]
    NoChecksum,
    /// A line that cannot be of armour; its number in the text, from 1.
    #[error("line {0} is damaged: it has a character that does not belong there")]
    Line(usize),
    #[error("the block was changed on its way: its checksum does not fit")]
    Mangled,
}

impl ArmourError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::OtherKind { .. } => {
                "`dta answer` reads requests; `dta session submit`, or `--submit` of the ceremony, reads answers"
            }
            Self::Several => "put each block into a file of its own",
            Self::TooLong(_) => "check that this is the file you meant",
            _ => "have the whole block sent again, best as an attachment",
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn refusal(text: &str) -> String {
        Armoured::Request
            .read(text.as_bytes())
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn the_armour_is_pinned() {
        assert_eq!(
            Armoured::Answer.write(&[7; 61]),
            "-----BEGIN DTA SESSION ANSWER-----\n\
             BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcH\n\
             BwcHBwcHBwcHBwcHBw==\n\
             =f04ab934cb1e8793\n\
             -----END DTA SESSION ANSWER-----\n"
        );
    }

    #[test]
    fn what_mail_does_to_a_text_is_read_through() {
        let text = Armoured::Request.write(&[9; 200]);
        let quoted: String = text.lines().map(|l| format!("> > {l}  \r\n\r\n")).collect();
        let mail = format!("Dear Bob,\r\nplease answer.\r\n\r\n{quoted}-- \r\nAlice\r\n");
        assert_eq!(Armoured::Request.read(mail.as_bytes()).unwrap(), [9; 200]);
    }

    #[test]
    fn every_kind_of_damage_is_said() {
        let text = Armoured::Request.write(&[9; 200]);
        assert_eq!(
            refusal(""),
            "there is no line `-----BEGIN DTA SESSION REQUEST-----`"
        );
        assert_eq!(
            refusal(&Armoured::ReshareAnswer.write(b"x")),
            "this is an answer to a reshare, where a request is expected"
        );
        assert_eq!(
            refusal("-----BEGIN DTA LUNCH-----\n"),
            "this is something else, where a request is expected"
        );
        assert_eq!(
            refusal(&Armoured::Answer.write(b"x")),
            "this is an answer, where a request is expected"
        );
        assert_eq!(
            refusal(&text[..text.len() - 40]),
            "the end of the block is missing: it was cut off"
        );
        assert_eq!(
            refusal(&format!("{text}{}", Armoured::Request.write(b"x"))),
            "there is more than one block"
        );
        assert_eq!(
            refusal(&text.replacen("CQkJ", "CQ=J", 1)),
            "the block was changed on its way: its checksum does not fit"
        );
        assert_eq!(
            refusal(&text.replacen("CQkJ", "CQ\u{2019}J", 1)),
            "line 2 is damaged: it has a character that does not belong there"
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
            refusal(&" ".repeat(LONGEST_ARMOUR + 1)),
            "the text has 2097153 bytes; at most 2097152 are read"
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn any_document_comes_back_and_any_lost_or_changed_character_is_noticed(
            document in proptest::collection::vec(any::<u8>(), 1..400),
            at in any::<prop::sample::Index>(),
        ) {
            let text = Armoured::Request.write(&document);
            prop_assert!(text.lines().all(|line| line.len() <= COLUMNS));
            prop_assert_eq!(&Armoured::Request.read(text.as_bytes()).unwrap(), &document);
            let at = at.index(text.len());
            let mut changed = text.clone().into_bytes();
            changed[at] = if changed[at] == b'A' { b'B' } else { b'A' };
            let mut lost = text.clone().into_bytes();
            // Dashes and white space may come and go; they never change the document.
            let is_layout = b"- \n".contains(&lost.remove(at));
            for read in [changed, lost].iter().flat_map(|text| Armoured::Request.read(text)) {
                prop_assert!(is_layout && read == document);
            }
        }
    }
}
