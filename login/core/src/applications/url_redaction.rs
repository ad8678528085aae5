//! Removes secrets from a URL that an event shows.
//!
//! Applications sometimes percent-encode a URL more than once, so delimiters are recognised at any encoding depth.

use std::ops::Range;

use hex::FromHex;

/// One byte of a text after percent-decoding.
struct DecodedByte {
    value: u8,
    /// Where it is in the text.
    span: Range<usize>,
}

impl DecodedByte {
    /// How many times it was encoded: 0 for `@`, 1 for `%40`, 2 for `%2540`.
    fn encoding_depth(&self) -> usize {
        self.span.len() / 2
    }
}

/// Replaces the user information, the path parameters, the query and the fragment of a URL in `text` with dots.
pub(super) fn redact_url(text: &str) -> String {
    let decoded = percent_decode(text);

    match (userinfo_span(&decoded), parameters_start(&decoded)) {
        (None, None) => text.to_owned(),
        (None, Some(end)) => format!("{}...", &text[..end]),
        (Some(user), None) => format!("{}...{}", &text[..user.start], &text[user.end..]),
        (Some(user), Some(end)) if end <= user.end => {
            format!("{}...", &text[..user.start.min(end)])
        }
        (Some(user), Some(end)) => format!("{}...{}...", &text[..user.start], &text[user.end..end]),
    }
}

/// Percent-decodes each byte repeatedly, until it is no longer an escape sequence.
fn percent_decode(text: &str) -> Vec<DecodedByte> {
    let bytes = text.as_bytes();
    let hex_at = |at: usize| {
        let [byte] = <[u8; 1]>::from_hex(bytes.get(at..at + 2)?).ok()?;
        Some(byte)
    };

    let mut decoded = Vec::new();
    let mut start = 0;
    while let Some(mut value) = bytes.get(start).copied() {
        let mut end = start + 1;
        while let Some(inner) = hex_at(end).filter(|_| value == b'%') {
            value = inner;
            end += 2;
        }
        decoded.push(DecodedByte {
            value,
            span: start..end,
        });
        start = end;
    }
    decoded
}

/// The userinfo of RFC 3986: the text between `://` and the last `@` before the path.
fn userinfo_span(decoded: &[DecodedByte]) -> Option<Range<usize>> {
    let is_scheme_end = |bytes: &[DecodedByte]| bytes.iter().map(|byte| &byte.value).eq(b"://");
    let rest = &decoded[decoded.windows(3).position(is_scheme_end)? + 3..];

    // In `kim:a%2Fb@host`, the slash is part of the password, because it is encoded more deeply than the `@`.
    let mut delimiter_depth = usize::MAX;
    let mut end = None;
    for byte in rest {
        match byte.value {
            b'/' | b'?' | b'#' => delimiter_depth = delimiter_depth.min(byte.encoding_depth()),
            b'@' if byte.encoding_depth() < delimiter_depth => end = Some(byte.span.start),
            _ => {}
        }
    }
    Some(rest.first()?.span.start..end?)
}

/// The position after the first delimiter of a query, a fragment or a path parameter such as `;jsessionid=`.
fn parameters_start(decoded: &[DecodedByte]) -> Option<usize> {
    decoded
        .windows(2)
        .find(|pair| match pair[0].value {
            b'?' | b'#' => true,
            // The sentence around the URL may have a semicolon too.
            b';' => pair[1].value != b' ',
            _ => false,
        })
        .map(|pair| pair[0].span.end)
}

#[cfg(test)]
mod tests {
    use super::redact_url;

    /// Percent-encodes all punctuation that is not in `safe`, as URL libraries do.
    fn encode(text: &str, safe: &str) -> String {
        let escape = |c: char| match c.is_ascii_punctuation() && !safe.contains(c) {
            true => format!("%{:02X}", u32::from(c)),
            false => c.to_string(),
        };
        text.chars().map(escape).collect()
    }

    #[test]
    fn secrets_are_removed_however_the_url_was_encoded() {
        for (sent, shown) in [
            ("https://a.example/cb?token=x", "https://a.example/cb?..."),
            ("https://a.example/cb#token=x", "https://a.example/cb#..."),
            ("https://a.example/;jsessionid=x", "https://a.example/;..."),
            ("https://kim:p@ss@a.example/", "https://...@a.example/"),
            ("https://kim:p%2fss@a.example/", "https://...@a.example/"),
            ("https://kim:p%3Fss@a.example/", "https://..."),
            ("https://kim:x@a.example/?t=x", "https://...@a.example/?..."),
            ("https://É.example?to=kim@b", "https://É.example?..."),
            ("app:/cb?next=https://kim:x@b", "app:/cb?..."),
            ("https://a.example/@kim", "https://a.example/@kim"),
        ] {
            for safe in [".", "./", "./:"] {
                let (mut sent, mut shown) = (sent.to_owned(), shown.to_owned());
                for _ in 0..4 {
                    assert_eq!(redact_url(&sent), shown);
                    (sent, shown) = (encode(&sent, safe), encode(&shown, safe));
                }
            }
        }
    }

    #[test]
    fn other_text_is_unchanged() {
        for text in ["", "://", "100%", "%4", "%É%25", "no client_id; kim@a"] {
            assert_eq!(redact_url(text), text);
        }
    }
}
