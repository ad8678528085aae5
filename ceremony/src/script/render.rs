//! Prints a script as plain text in 80 columns, or as one self-contained HTML page with suitable page breaks.

use std::fmt::Write as _;

use base::html::escape_lines;

use super::CeremonyScript;

const COLUMNS: usize = 78;
/// The width of the longest label, "recovery 16".
const HEAD_COLUMNS: usize = 11;
const TEXT_INDENT: usize = HEAD_COLUMNS + 2;
const INTO_A_STRING: &str = "writing into a string does not fail";

#[derive(Clone, Debug)]
pub(crate) struct ScriptSection {
    pub(crate) title: &'static str,
    pub(crate) entries: Vec<ScriptEntry>,
}

#[derive(Clone, Debug)]
pub(crate) enum ScriptEntry {
    /// A sentence.
    Text(String),
    /// Something to bring, do or check, with a box for initials.
    Task { head: String, text: String },
    /// What the screen will show, with a box for initials.
    Screen { head: String, text: String },
    /// A participant with the six words of their key, and a box for initials.
    Person {
        head: String,
        name: String,
        fingerprint: String,
    },
    /// A security risk, set apart from the steps.
    Warning(&'static str),
    /// A line to write on.
    WriteIn(&'static str),
}

/// Something to do, with a box for initials.
pub(super) fn labelled_task(head: impl Into<String>, text: impl Into<String>) -> ScriptEntry {
    ScriptEntry::Task {
        head: head.into(),
        text: text.into(),
    }
}

/// Something to do, with a box for initials and no heading.
pub(crate) fn task(text: impl Into<String>) -> ScriptEntry {
    labelled_task("", text)
}

/// Each possible problem with its remedy, and a line to write on.
pub(crate) fn exception_sheets(sheets: &[(&str, &str)]) -> ScriptSection {
    let mut entries = Vec::new();
    for (what, text) in sheets {
        entries.push(task(format!("{what}. {text}")));
        entries.push(ScriptEntry::WriteIn("when, who, what was done"));
    }
    ScriptSection {
        title: "Exception sheets",
        entries,
    }
}

impl CeremonyScript {
    /// Plain text, 80 columns, with a form feed between sections.
    #[must_use]
    pub fn to_text(&self) -> String {
        let title = wrapped(&self.title, COLUMNS);
        let widest = title.iter().map(|line| line.chars().count()).max();
        let mut text = format!(
            "{}\n{}\n\n",
            title.join("\n"),
            "=".repeat(widest.unwrap_or(0))
        );

        writeln!(text, "{}", self.hash_label).expect(INTO_A_STRING);
        for line in &self.fingerprint {
            writeln!(text, "  {line}").expect(INTO_A_STRING);
        }

        for (number, section) in (1..).zip(&self.sections) {
            let title = format!("{number}. {}", section.title);
            let feed = if number == 1 { "" } else { "\u{c}" };
            write!(text, "{feed}\n{title}\n{}\n\n", "-".repeat(title.len())).expect(INTO_A_STRING);
            for entry in &section.entries {
                text.push_str(&entry.to_text());
            }
        }
        text
    }

    /// One self-contained HTML page.
    #[must_use]
    pub fn to_html(&self) -> String {
        let mut body = format!(
            "<h1>{}</h1>\n<p class=\"hash\"><b>{}</b><br>{}</p>\n",
            escape_lines(&self.title),
            self.hash_label,
            self.fingerprint.join("<br>")
        );

        for (number, section) in (1..).zip(&self.sections) {
            write!(
                body,
                "<section>\n<h2>{number}. {}</h2>\n<table>\n",
                escape_lines(section.title)
            )
            .expect(INTO_A_STRING);
            for entry in &section.entries {
                body.push_str(&entry.to_html());
            }
            body.push_str("</table>\n</section>\n");
        }

        format!(
            "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
             <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n<title>{}</title>\n<style>\n{STYLE}</style>\n</head>\n\
             <body>\n{body}</body>\n</html>\n",
            escape_lines(&self.title)
        )
    }
}

const STYLE: &str = include_str!("script.css");

impl ScriptEntry {
    fn to_text(&self) -> String {
        let boxed = |head: &str, mark: &str, text: &str| {
            let text = format!("{mark}{text}");
            let mut lines = wrapped(&text, COLUMNS - 26);
            let first = lines.remove(0);
            let mut out = format!(
                "{head:>HEAD_COLUMNS$}  {first:<width$} [______]\n",
                width = COLUMNS - 24
            );
            for line in lines {
                writeln!(out, "{:TEXT_INDENT$}{line}", "").expect(INTO_A_STRING);
            }
            out.push('\n');
            out
        };

        match self {
            Self::Text(text) => wrapped(text, COLUMNS).join("\n") + "\n\n",
            Self::Task { head, text } => boxed(head, "", text),
            Self::Screen { head, text } => boxed(head, "> ", text),
            Self::Person {
                head,
                name,
                fingerprint,
            } => {
                let entry = boxed(head, "", &format!("{name}, fingerprint:"));
                format!("{}\n{:TEXT_INDENT$}{fingerprint}\n\n", entry.trim_end(), "")
            }
            Self::Warning(text) => {
                wrapped(&format!("Warning. {text}"), COLUMNS).join("\n") + "\n\n"
            }
            Self::WriteIn(label) => format!("{label:<30} {}\n\n", "_".repeat(COLUMNS - 31)),
        }
    }

    fn to_html(&self) -> String {
        let boxed = |head: &str, class: &str, markup: &str| {
            format!(
                "<tr><td class=\"head\">{}</td><td class=\"{class}\">{markup}</td><td class=\"box\"><span>initials</span></td></tr>\n",
                escape_lines(head)
            )
        };
        let wide = |class: &str, markup: &str| {
            format!("<tr><td colspan=\"3\" class=\"{class}\">{markup}</td></tr>\n")
        };

        match self {
            Self::Text(text) => wide("text", &escape_lines(text)),
            Self::Task { head, text } => boxed(head, "do", &escape_lines(text)),
            Self::Screen { head, text } => boxed(
                head,
                "screen",
                &format!("<samp>{}</samp>", escape_lines(text)),
            ),
            Self::Person {
                head,
                name,
                fingerprint,
            } => {
                let markup = format!(
                    "<b>{}</b><br>fingerprint: <code>{fingerprint}</code>",
                    escape_lines(name)
                );
                boxed(head, "do", &markup)
            }
            Self::Warning(text) => wide(
                "warning",
                &format!("<p><b>Warning.</b> {}</p>", escape_lines(text)),
            ),
            Self::WriteIn(label) => wide("write", &format!("<p>{}:</p>", escape_lines(label))),
        }
    }
}

/// Wraps between words to `width` columns. A word longer than that is split at the end of the line.
fn wrapped(text: &str, width: usize) -> Vec<String> {
    let options =
        textwrap::Options::new(width).word_splitter(textwrap::WordSplitter::NoHyphenation);
    Vec::from_iter(textwrap::wrap(text, options).into_iter().map(String::from))
}
