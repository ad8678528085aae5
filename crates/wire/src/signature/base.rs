//! Builds the signature base (RFC 9421 section 2.5), and reads the header fields that go into it.

use super::MAX_FIELD_LEN;
use super::structured_fields::{CoveredComponent, SignatureInput};

/// Builds the signature base: one line for each covered component, then `@signature-params`. `value` returns a
/// component's value, or `None` if it has none.
///
/// # Errors
/// The identifier of a component that has no value.
pub(super) fn signature_base<'v>(
    input: &SignatureInput<'_>,
    value: impl Fn(&CoveredComponent<'_>) -> Option<std::borrow::Cow<'v, str>>,
) -> Result<String, String> {
    let mut base = String::with_capacity(1_280);
    for component in &input.components {
        let value = value(component).ok_or_else(|| component.serialize())?;
        component.push(&mut base);
        base.extend([": ", &value, "\n"]);
    }

    base.push_str("\"@signature-params\": ");
    input.push_params(&mut base);
    Ok(base)
}

/// The value of `@query`: with its `?`, and `?` alone if there is none (section 2.2.7).
pub(super) fn query_component(query: Option<&str>) -> String {
    format!("?{}", query.unwrap_or_default())
}

/// The value of a header field that must occur on at most one line.
///
/// Refuses folded lines, control characters, non-ASCII bytes, and leading or trailing space, because intermediaries
/// handle them inconsistently.
///
/// # Errors
/// What is wrong with the field.
pub(crate) fn single_field<'a>(
    headers: &[(&'a str, &'a [u8])],
    name: &str,
) -> Result<Option<&'a str>, String> {
    let mut lines = headers
        .iter()
        .filter(|(found, _)| found.eq_ignore_ascii_case(name));
    let Some((_, value)) = lines.next() else {
        return Ok(None);
    };

    if lines.next().is_some() {
        return Err(format!("header field `{name}` occurs more than once"));
    }
    if value.len() > MAX_FIELD_LEN {
        return Err(format!(
            "header field `{name}` is longer than {MAX_FIELD_LEN} bytes"
        ));
    }

    // Unlike `all`, a fold looks at many bytes at once.
    let is_visible = (value.iter()).fold(true, |all, byte| all & (b' '..=b'~').contains(byte));
    match std::str::from_utf8(value) {
        Ok(text) if is_visible && !text.is_empty() && text.trim() == text => Ok(Some(text)),
        _ => Err(format!(
            "header field `{name}` must be visible ASCII on one line, not empty, with no leading or trailing space"
        )),
    }
}
