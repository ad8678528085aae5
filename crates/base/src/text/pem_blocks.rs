//! Blocks between `-----BEGIN LABEL-----` and `-----END LABEL-----`: PEM, age's armour and ours.

use zeroize::Zeroizing;

use super::{NotPlainText, ZeroizingText, decode_lossy, strip_email_quoting, tidy};

/// The most blocks to look for in one text. A bundle of all public root certificates has a sixth as many.
const MAX_BLOCKS: usize = 1_000;

/// One block found in a text.
pub struct PemBlock {
    pub label: String,
    /// The content between the BEGIN and END lines, without white space and quoting.
    pub body: ZeroizingText,
    /// How many levels of email quoting the block has.
    pub quote_depth: usize,
    /// Whether the END line is present.
    pub is_complete: bool,
    /// The first line with a non-base64 character, counted from 1 in the whole text.
    pub damaged_line: Option<usize>,
}

/// The blocks of a text. Line breaks are ignored, so a block may be rewrapped or on one line.
pub fn find_blocks(text: &str) -> Vec<PemBlock> {
    let text = tidy(text);
    let mut pieces = text.split("-BEGIN");
    let mut before = pieces.next().unwrap_or_default();
    let mut line = 1;

    let block = |piece| {
        line += before.matches('\n').count();
        let quote_depth = before
            .chars()
            .rev()
            .take_while(|c| *c != '\n')
            .filter(|c| *c == '>')
            .count();
        before = piece;
        PemBlock::read(piece, line, quote_depth)
    };

    pieces.take(MAX_BLOCKS).filter_map(block).collect()
}

/// Restores the armour of an age file to the only form that age accepts. Leaves anything else for age to check.
pub fn restore_age_armour(bytes: &[u8]) -> Result<Zeroizing<Vec<u8>>, NotPlainText> {
    if bytes.starts_with(b"age-encryption.org/") {
        return Ok(bytes.to_vec().into());
    }

    let armour = find_blocks(&decode_lossy(bytes)?)
        .iter()
        .filter(|block| block.label == "AGE ENCRYPTED FILE")
        .min_by_key(|block| block.quote_depth)
        .map(PemBlock::to_pem);
    Ok(armour
        .as_ref()
        .map_or(bytes, |pem| pem.as_bytes())
        .to_vec()
        .into())
}

impl PemBlock {
    /// A block to be written. `body` is base64.
    pub fn new(label: &str, body: ZeroizingText) -> Self {
        Self {
            label: label.to_owned(),
            body,
            quote_depth: 0,
            is_complete: true,
            damaged_line: None,
        }
    }

    /// `piece` follows the word `BEGIN`, which is on `line`.
    fn read(piece: &str, line: usize, quote_depth: usize) -> Option<Self> {
        let (label, rest) = split_label(piece)?;
        let (inside, end) = rest.split_once("-END").unwrap_or((rest, ""));

        let mut body = ZeroizingText::new(String::with_capacity(inside.len()));
        let mut damaged_line = None;

        for (number, line) in
            (line..).zip(inside.trim_matches('-').lines().map(strip_email_quoting))
        {
            let start = body.len();
            body.extend(line.split_whitespace());
            if body[start..].contains(|c: char| !c.is_ascii_alphanumeric() && !"+/=".contains(c)) {
                damaged_line.get_or_insert(number);
            }
        }

        let is_complete = split_label(end).is_some_and(|(last, _)| last == label);
        Some(Self {
            label,
            body,
            quote_depth,
            is_complete,
            damaged_line,
        })
    }

    /// The block in the strict form of RFC 7468, for libraries that accept nothing else.
    pub fn to_pem(&self) -> ZeroizingText {
        let mut pem = ZeroizingText::new(String::with_capacity(
            2 * (self.body.len() + self.label.len()) + 64,
        ));
        pem.extend(["-----BEGIN ", &self.label, "-----"]);

        for (at, character) in self.body.chars().enumerate() {
            if at % 64 == 0 {
                pem.push('\n');
            }
            pem.push(character);
        }

        if self.is_complete {
            pem.extend(["\n-----END ", &self.label, "-----\n"]);
        }
        pem
    }
}

/// The label up to the next dash, and what follows it.
fn split_label(text: &str) -> Option<(String, &str)> {
    let (label, rest) = text
        .split_once('-')
        .filter(|(label, _)| label.len() <= 64)?;
    let words: Vec<_> = label
        .lines()
        .map(strip_email_quoting)
        .flat_map(str::split_whitespace)
        .collect();
    Some((words.join(" "), rest))
}
