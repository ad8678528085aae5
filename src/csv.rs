//! CSV (RFC 4180) for spreadsheets. A spreadsheet must never read logged text as a formula.

/// One line, ending in CR LF. Only the fields that need it go through [`quote`].
pub(crate) fn line<'a>(fields: impl IntoIterator<Item = &'a str>) -> String {
    let field = |text: &str| match is_formula(text) || text.contains([',', '"', '\r', '\n']) {
        true => quote(text),
        false => text.to_owned(),
    };
    Vec::from_iter(fields.into_iter().map(field)).join(",") + "\r\n"
}

/// A field in quotation marks. One that a spreadsheet would treat as a formula is prefixed with an apostrophe.
pub(crate) fn quote(text: &str) -> String {
    let guard = if is_formula(text) { "'" } else { "" };
    format!("\"{guard}{}\"", text.replace('"', "\"\""))
}

fn is_formula(text: &str) -> bool {
    text.starts_with(['=', '+', '-', '@', '\t', '\r', '\n', '＝', '＋', '－', '＠'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_quoted_where_they_must_be_and_nowhere_else() {
        assert_eq!(
            line(["plain", "a,b", "say \"no\"", "two\nlines", ""]),
            "plain,\"a,b\",\"say \"\"no\"\"\",\"two\nlines\",\r\n"
        );
    }

    #[test]
    fn no_field_is_a_formula() {
        for text in [
            "=1+1", "+1", "-1", "@SUM(A1)", "\t=1", "\r=1", "\n=1", "＝1",
        ] {
            let written = line([text]);
            assert!(written.starts_with("\"'"), "{text:?}: {written}");
        }
        assert_eq!(line(["a=1", "5-1"]), "a=1,5-1\r\n");
    }
}
