//! Reads a plan named on the command line.
//!
//! The file has [two forms](holder::plan_approval). The first is used unless it is not a valid plan or a signed document names
//! the second. The same form is then checked, shown and carried out.

use std::path::{Path, PathBuf};

use base::files::FileError;
use base::{Error, ExitKind, Hash, Result, files, sha256, text};
use cli_support::output::print_json;
use cli_support::terminal_io::{self, print_wrapped};
use operator_protocol::approval::VerifiedApprovals;
use operator_protocol::holder::{HolderPublicKeys, MAX_PUBLIC_FILE_LEN};
use operator_protocol::plan::{
    self, AnyPlan, Approvable, CeremonyPlan, HsmChangePlan, MAX_PLAN_LEN, PlanMistakes,
};
use serde_json::json;

use super::approvals;

pub struct PlanFile<'a> {
    pub(crate) path: &'a Path,
    /// The form of the text that is used.
    pub text: String,
}

impl<'a> PlanFile<'a> {
    pub fn read(path: &'a Path) -> Result<Self> {
        let bytes = files::read(path, MAX_PLAN_LEN)?;
        let text =
            holder::plan_approval::decode_plan_text(&bytes).map_err(|what| FileError::NotText {
                path: path.to_owned(),
                what,
            })?;
        Ok(Self { path, text })
    }

    /// Selects the form that most of these approvals are for.
    pub fn read_approved(path: &'a Path, approvals: &[PathBuf]) -> Result<Self> {
        let file = Self::read(path)?;
        let mut found = Vec::new();
        for path in approvals {
            found.extend(approvals::find(path)?.0);
        }
        Ok(file.select_form(|hash| {
            found
                .iter()
                .filter(|(_, signed)| signed.approval.plan == hash)
                .count()
        }))
    }

    /// Selects the form whose hash is in this transcript.
    pub fn matching_transcript(self, transcript: &str) -> Self {
        self.select_form(|hash| transcript.matches(&hash.to_string()).count())
    }

    /// The authority's text, if it differs from the file only in how it was saved.
    pub(crate) fn matching_request(mut self, asked: &str) -> Self {
        if holder::plan_approval::is_same_but_for_formatting(asked, &self.text) {
            asked.clone_into(&mut self.text);
        }
        self
    }

    pub(crate) fn tidied(&self) -> Self {
        Self {
            path: self.path,
            text: text::tidy_and_trim(&self.text).to_string(),
        }
    }

    /// A notice for people who compare hashes, if an editor has re-saved the file.
    pub fn notice(&self) -> Option<String> {
        let tidied = self.tidied();
        (tidied.text != self.text).then(|| format!(
            "This file has Windows line endings, a byte-order mark or stray spaces, which change its hash. Without \
             them the hash is {}. If the others read out that hash, approve with --tidy.", tidied.hash()))
    }

    pub fn plan(&self, json: bool) -> Result<CeremonyPlan> {
        self.parse_with(json, plan::parse_plan)
    }

    pub(crate) fn any_plan(&self, json: bool) -> Result<AnyPlan> {
        self.parse_with(json, plan::parse_any_plan)
    }

    pub(crate) fn hsm_plan(&self, json: bool) -> Result<HsmChangePlan> {
        self.parse_with(json, plan::parse_hsm_plan)
    }

    fn hash(&self) -> Hash {
        sha256(self.text.as_bytes())
    }

    fn select_form(self, count: impl Fn(Hash) -> usize) -> Self {
        let tidied = self.tidied();
        if count(tidied.hash()) > count(self.hash()) {
            tidied
        } else {
            self
        }
    }

    /// Parses the plan with `check`. Prints any mistakes, one to a line.
    fn parse_with<T>(&self, json: bool, check: fn(&str) -> Result<T, PlanMistakes>) -> Result<T> {
        let path = self.path.display();
        let mistakes = match check(&self.text) {
            Ok(plan) => return Ok(plan),
            Err(_) if holder::plan_approval::is_saved_email(&self.text) => {
                return Err(Error::new(
                    ExitKind::Refused,
                    format!("{path} is a saved email, and not a plan"),
                )
                .remedy_is(
                    "save the plan that is attached to it, whose name ends in .toml, and read it",
                ));
            }
            Err(mistakes) => mistakes,
        };

        if json {
            let list = mistakes
                .0
                .iter()
                .map(|m| json!({"line": m.line, "field": m.field, "message": m.message}));
            print_json(&json!({ "mistakes": list.collect::<Vec<_>>() }))?;
        } else {
            for mistake in &mistakes.0 {
                terminal_io::print_diagnostic("", &format!("{path}: {mistake}"));
            }
        }

        let count = mistakes.0.len();
        let noun = if count == 1 { "mistake" } else { "mistakes" };
        Err(
            Error::new(ExitKind::Refused, format!("{path} has {count} {noun}"))
                .with_remedy(mistakes.remedy()),
        )
    }
}

/// Prints warnings about a plan that is otherwise valid.
pub fn print_notices(notices: &[String]) {
    for notice in notices {
        print_wrapped("note: ", notice);
    }
}

/// Reads and checks the approvals. Reports invalid ones even if there are enough without them.
pub fn read_approvals(paths: &[PathBuf], plan: &impl Approvable) -> Result<VerifiedApprovals> {
    let given = approvals::read(paths, |signed| {
        signed.approval.plan.as_bytes() == plan.hash().as_bytes()
    })?;

    let approved = VerifiedApprovals::check(plan, given)?;
    for bad in approved.rejected() {
        terminal_io::print_diagnostic("not counted: ", &bad.to_string());
    }
    Ok(approved)
}

/// Reads the public files of the people whom a plan names.
pub fn read_public_files(paths: &[PathBuf]) -> Result<Vec<HolderPublicKeys>> {
    paths.iter().map(|path| read_public(path)).collect()
}

fn read_public(path: &Path) -> Result<HolderPublicKeys> {
    HolderPublicKeys::parse(&files::read(path, MAX_PUBLIC_FILE_LEN)?).map_err(|error| {
        let remedy = error.remedy();
        Error::new(
            ExitKind::Refused,
            PublicFileError {
                path: path.to_owned(),
                source: error,
            },
        )
        .with_remedy(remedy)
    })
}

#[derive(Debug, thiserror::Error)]
#[error("cannot use {}", path.display())]
struct PublicFileError {
    path: PathBuf,
    source: operator_protocol::holder::HolderPublicFileError,
}
