//! Text and tables of the page. A table escapes its cells, because they come from the log.

use std::fmt::Write;

use audit::Timestamp;
use base::html::escape;

/// Formats a time for people, in UTC: `2026-11-20 18:48:00`.
pub(super) fn moment(time: Timestamp) -> String {
    time.to_string()[..19].replace('T', " ")
}

/// A table with a trusted head and cells from the log. Without rows it shows `when_empty`.
pub(super) fn table(head: &[&str], rows: &[Vec<String>], when_empty: &str) -> String {
    if rows.is_empty() {
        return format!("<p class=\"none\">{}</p>\n", escape(when_empty));
    }
    let mut out = String::from("<table>\n<thead><tr>");
    for name in head {
        let _ = write!(out, "<th scope=\"col\">{}</th>", escape(name));
    }
    out.push_str("</tr></thead>\n<tbody>\n");
    for row in rows {
        out.push_str("<tr>");
        for cell in row {
            let is_number = !cell.is_empty() && cell.bytes().all(|byte| byte.is_ascii_digit());
            let is_word = cell.len() <= 28 && !cell.contains(' ') || is_moment(cell);
            let class = match (is_number, is_word) {
                (true, _) => " class=\"number\"",
                (false, true) => " class=\"word\"",
                (false, false) => "",
            };
            let _ = write!(out, "<td{class}>{}</td>", escape(cell));
        }
        out.push_str("</tr>\n");
    }
    out.push_str("</tbody>\n</table>\n");
    out
}

/// Whether the cell is a time, which must stay on one line despite its space.
fn is_moment(cell: &str) -> bool {
    let is_part = |byte: u8| byte.is_ascii_digit() || b"-: ".contains(&byte);
    cell.len() == 19 && cell.bytes().all(is_part)
}

/// A section of the page.
pub(super) fn section(id: &str, title: &str, content: &str) -> String {
    format!("<section id=\"{id}\">\n<h2>{title}</h2>\n{content}</section>\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_becomes_markup() {
        let rows = vec![vec!["<b>".to_owned(), "12".to_owned()]];
        let written = table(&["a", "b"], &rows, "none");
        assert!(
            written.contains("<td class=\"word\">&lt;b&gt;</td><td class=\"number\">12</td>"),
            "{written}"
        );
        assert_eq!(
            table(&["a"], &[], "no <i>"),
            "<p class=\"none\">no &lt;i&gt;</p>\n"
        );
    }
}
