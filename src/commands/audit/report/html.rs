//! Text and tables of the page.

use audit::Timestamp;
use maud::{Html, Output, ToHtml, html};

/// Text from a log or a file. `maud` escapes only markup. This type also replaces the characters that XML forbids or
/// that change the direction of the text.
pub(super) struct UntrustedText<'a>(pub(super) &'a str);

impl ToHtml for UntrustedText<'_> {
    fn append_html_to(&self, page: &mut Output) {
        page.push_already_escaped(&base::html::escape(self.0));
    }
}

/// Formats the time between two moments: `1 d 02 h 03 min 04 s`.
pub(super) fn format_duration(from: Timestamp, to: Timestamp) -> String {
    let seconds = to.unix_millis().saturating_sub(from.unix_millis()) / 1_000;
    format!(
        "{} d {:02} h {:02} min {:02} s",
        seconds / 86_400,
        seconds / 3_600 % 24,
        seconds / 60 % 60,
        seconds % 60
    )
}

/// A table whose cells come from the log. Without rows it shows `when_empty`.
pub(super) fn table(head: &[&str], rows: &[Vec<String>], when_empty: &str) -> Html {
    html! {
        @if !rows.is_empty() {
            table {
                thead { tr { @for name in head { th scope="col" { (name) } } } }
                tbody {
                    @for row in rows {
                        tr { @for cell in row { td class=[class_of(cell)] { (UntrustedText(cell)) } } }
                    }
                }
            }
        } @else if !when_empty.is_empty() {
            p.none { (when_empty) }
        }
    }
}

/// Numbers are aligned to the right. Numbers, short words and times stay on one line.
fn class_of(cell: &str) -> Option<&'static str> {
    let is_of_a_time = |byte: u8| byte.is_ascii_digit() || b"-: ".contains(&byte);
    let is_moment = cell.len() == 19 && cell.bytes().all(is_of_a_time);
    let is_word = cell.len() <= 28 && !cell.contains(' ');

    if !cell.is_empty() && cell.bytes().all(|byte| byte.is_ascii_digit()) {
        Some("number")
    } else {
        (is_word || is_moment).then_some("word")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_becomes_markup_or_turns_the_page_around() {
        let rows = vec![vec!["<b>\u{202e}".to_owned(), "12".to_owned()]];
        let written = table(&["a", "b"], &rows, "none").into_string();
        assert!(
            written
                .contains("<td class=\"word\">&lt;b&gt;\u{fffd}</td><td class=\"number\">12</td>"),
            "{written}"
        );
        assert_eq!(
            table(&["a"], &[], "no <i>").into_string(),
            "<p class=\"none\">no &lt;i&gt;</p>"
        );
    }
}
