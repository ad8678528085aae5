//! What the page shows at one time.

use std::fmt::Display;

use holder::ReviewLine;
use operator_protocol::fingerprint;
use serde::{Serialize, Serializer};

use crate::{ScreenError, ScreenForm};

/// One screen of the holder's page. The script draws its parts in this order.
#[derive(Debug, Serialize)]
pub struct PageScreen {
    pub title: String,
    #[serde(serialize_with = "with_words")]
    pub lines: Vec<ReviewLine>,
    pub downloads: Vec<FileDownload>,
    pub fields: Vec<ScreenField>,
    /// What the button answers. It stands directly above the button.
    pub question: Option<&'static str>,
    /// The last screen of a visit has no button, and the script then ends the worker.
    pub button: Option<&'static str>,
    /// What the page says while it works on this screen's form.
    pub progress: &'static str,
    pub can_go_back: bool,
}

/// A file that the holder can save.
#[derive(Clone, Debug, Serialize)]
pub struct FileDownload {
    /// What the file is, as in "Save your answer".
    pub label: String,
    /// What to do with the file.
    pub hint: &'static str,
    pub name: String,
    pub text: String,
    /// Whether the holder may want to paste it into a message instead.
    pub is_message: bool,
}

#[derive(Debug, Serialize)]
pub struct ScreenField {
    pub name: String,
    pub label: String,
    pub hint: &'static str,
    pub kind: InputKind,
    /// The heading under which a field is folded away, because few holders need it.
    pub fold: Option<&'static str>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum InputKind {
    File,
    Text,
    Paragraph,
    Secret,
    Checkbox,
    /// Each value with its label.
    Choice(Vec<(&'static str, &'static str)>),
}

/// A screen, and what takes its form.
pub(crate) struct PageStep {
    pub(crate) screen: PageScreen,
    pub(crate) on_submit: Option<Box<SubmitHandler>>,
}

type SubmitHandler = dyn Fn(&ScreenForm) -> Result<PageStep, ScreenError>;

impl PageScreen {
    pub(crate) fn new(title: impl Display) -> Self {
        Self {
            title: title.to_string(),
            lines: Vec::new(),
            downloads: Vec::new(),
            fields: Vec::new(),
            question: None,
            button: None,
            progress: "Checking.",
            can_go_back: true,
        }
    }

    pub(crate) fn with_text(self, text: impl Display) -> Self {
        self.with_lines([ReviewLine::text(text)])
    }

    pub(crate) fn with_lines(mut self, lines: impl IntoIterator<Item = ReviewLine>) -> Self {
        self.lines.extend(lines);
        self
    }

    pub(crate) fn with_download(mut self, download: FileDownload) -> Self {
        self.downloads.push(download);
        self
    }

    pub(crate) fn with_field(self, field: ScreenField) -> Self {
        self.with_fields([field])
    }

    pub(crate) fn with_fields(mut self, fields: impl IntoIterator<Item = ScreenField>) -> Self {
        self.fields.extend(fields);
        self
    }

    pub(crate) fn with_question(self, question: &'static str) -> Self {
        Self {
            question: Some(question),
            ..self
        }
    }

    pub(crate) fn with_progress(self, progress: &'static str) -> Self {
        Self { progress, ..self }
    }

    pub(crate) fn without_way_back(self) -> Self {
        Self {
            can_go_back: false,
            ..self
        }
    }

    pub(crate) fn on_submit(
        mut self,
        button: &'static str,
        next: impl Fn(&ScreenForm) -> Result<PageStep, ScreenError> + 'static,
    ) -> PageStep {
        self.button = Some(button);
        PageStep {
            screen: self,
            on_submit: Some(Box::new(next)),
        }
    }

    /// Ends the visit with this screen.
    pub(crate) fn into_last_step(self) -> PageStep {
        PageStep {
            screen: self.without_way_back(),
            on_submit: None,
        }
    }
}

impl FileDownload {
    /// A file that the holder keeps. All our files are text.
    pub(crate) fn file(label: impl Display, name: String, contents: &[u8]) -> Self {
        Self {
            label: label.to_string(),
            hint: "",
            name,
            text: String::from_utf8_lossy(contents).into_owned(),
            is_message: false,
        }
    }

    /// A text that the holder sends to the operator.
    pub(crate) fn message(label: &str, name: String, contents: &[u8]) -> Self {
        Self {
            is_message: true,
            ..Self::file(label, name, contents)
        }
    }

    pub(crate) fn hint(self, hint: &'static str) -> Self {
        Self { hint, ..self }
    }
}

impl ScreenField {
    pub(crate) fn new(kind: InputKind, name: impl Display, label: impl Display) -> Self {
        Self {
            name: name.to_string(),
            label: label.to_string(),
            hint: "",
            kind,
            fold: None,
        }
    }

    pub(crate) fn file(name: impl Display, label: impl Display) -> Self {
        Self::new(InputKind::File, name, label)
    }

    pub(crate) fn secret(name: impl Display, label: impl Display) -> Self {
        Self::new(InputKind::Secret, name, label)
    }

    pub(crate) fn choice(
        name: &str,
        label: &str,
        options: Vec<(&'static str, &'static str)>,
    ) -> Self {
        Self::new(InputKind::Choice(options), name, label)
    }

    pub(crate) fn hint(self, hint: &'static str) -> Self {
        Self { hint, ..self }
    }

    pub(crate) fn folded_under(self, heading: &'static str) -> Self {
        Self {
            fold: Some(heading),
            ..self
        }
    }
}

/// Spells out what a terminal abbreviates, and gives each hash the rows of words that people read out.
fn with_words<S: Serializer>(lines: &[ReviewLine], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(lines.iter().map(|line| {
        let mut json = serde_json::json!(line);
        match line {
            ReviewLine::Hash { label, hash } => {
                json["label"] = expand_label(label).into();
                json["words"] = fingerprint::lines_from_hash(&hash.0).into();
            }
            ReviewLine::Text { label, text } => {
                json["label"] = expand_label(label).into();
                json["text"] = text.replace("  <- you", " (you)").into();
            }
            ReviewLine::Note { .. } | ReviewLine::Detail { .. } => {}
        }
        json
    }))
}

/// A terminal has room for only one word in a label.
fn expand_label(label: &str) -> &str {
    match label.trim() {
        "until" => "Answer before",
        "plan" | holder::plan_approval::PLAN_FINGERPRINT => {
            "The plan's fingerprint. Compare it by telephone with the other holders or approvers."
        }
        "succeeds" => "It replaces the manifest",
        "manifest" => "The manifest's fingerprint.",
        "next" => "The next manifest's fingerprint.",
        "split" => "The split proposal's fingerprint.",
        _ => label,
    }
}
