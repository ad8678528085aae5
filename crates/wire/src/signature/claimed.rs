//! The claimed sender of a request, before verification.

use super::RequestParts;
use super::base::single_field;
use super::shape::SIGNATURE_INPUT;

/// The unverified key id of a request, or `None` if it has no readable one.
///
/// Use it only to choose the queue in which the request waits for its signature check.
pub fn claimed_keyid(parts: &RequestParts<'_>) -> Option<String> {
    let field = single_field(&parts.headers, SIGNATURE_INPUT).ok()??;
    // A text search is enough, because the verifier parses the field later. In a request that it accepts, this text
    // cannot occur anywhere else.
    let (_, rest) = field.split_once(";keyid=\"")?;
    Some(rest.split_once('"')?.0.to_owned())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn claimed(headers: &[(&str, &str)]) -> Option<String> {
        let headers = headers.iter();
        claimed_keyid(&RequestParts {
            method: "POST",
            path: "/",
            query: None,
            headers: headers
                .map(|(name, value)| (*name, value.as_bytes()))
                .collect(),
        })
    }

    #[test]
    fn the_key_id_is_read_from_a_request_that_proves_nothing() {
        let input = r#"dta=("@method");created=1;keyid="acme-1""#;
        assert_eq!(claimed(&[("signature-input", input)]).unwrap(), "acme-1");
    }

    #[test]
    fn a_request_that_names_no_key_or_two_is_a_strangers() {
        let input = r#"dta=("@method");keyid="acme-1""#;
        assert_eq!(claimed(&[]), None);
        for unreadable in [
            "",
            "dta",
            r#"dta=("@method")"#,
            r#"dta=("@method");keyid=7"#,
        ] {
            assert_eq!(
                claimed(&[("signature-input", unreadable)]),
                None,
                "{unreadable}"
            );
        }
        let twice = [("signature-input", input), ("signature-input", input)];
        assert_eq!(claimed(&twice), None);
    }
}
