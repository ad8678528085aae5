//! Every request that the terminal's tests refuse, the page refuses too.
//!
//! Whenever [`Dta::dta`] sees `dta answer FILE` refused, the page gets the same request, plan, key,
//! share, secrets, history and clock. It must give no answer, and name the same reason.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use holder::RequestToHolder;
use holder::key_fingerprint::ClaimedKeyOwner;

use super::fingerprints::entry_for;
use super::page_driver::{AnswerTask, NativePageDriver, agree};
use super::process::CommandOutput;
use super::{Dta, PASSPHRASE};

/// The exit code of a refusal.
const REFUSED: i32 = 4;

/// Where the page words a reason itself: a part of the terminal's message, and a part of the page's.
const REWORDED_REASONS: [(&str, &str); 8] = [
    ("not plain text", "which this page cannot read"),
    ("is a saved email", "is a saved email"),
    ("may need a newer dta", "may need a newer page"),
    ("use the same version of dta", "may need a newer page"),
    (
        "`-----BEGIN DTA SESSION REQUEST-----` is missing",
        "There is no request in this text",
    ),
    // The page compares the purpose before anything else, whatever `dta` has found.
    ("", "but you chose"),
    (
        "is not a new holder",
        "The plan does not assign a new share to this key",
    ),
    (
        "is not in the list of holders",
        "it is another holder's share",
    ),
];

/// Fails unless the page refuses what this command has refused.
pub fn assert_page_refuses_too(dta: &Dta, arguments: &[impl AsRef<OsStr>], output: &CommandOutput) {
    if output.code != REFUSED {
        return;
    }
    let Some(task) = answer_task_for(dta, &CommandLine::new(arguments)) else {
        return;
    };

    let page = &mut NativePageDriver {
        clock: Some(dta.now()),
        ..NativePageDriver::default()
    };
    let scratch = tempfile::tempdir().expect("a directory");
    let printed = match task.read(page).and_then(|_| agree(page, scratch.path())) {
        Ok(_) => panic!("the page answers what dta has refused: {task:?}\n{output:?}"),
        Err(refusal) => refusal.text,
    };
    println!("the page refuses too: {printed}");

    let terminal = letters(&format!(
        "{} {}",
        output.stderr.replace("caused by:", ""),
        output.stdout
    ));
    let reason = printed.split(". ").next().expect("a sentence");
    let is_reworded = |(theirs, ours): &(&str, &str)| {
        terminal.contains(&letters(theirs)) && printed.contains(ours)
    };
    assert!(
        terminal.contains(&letters(reason)) || REWORDED_REASONS.iter().any(is_reworded),
        "the page has another reason than dta: {printed}\n{output:?}"
    );
}

/// `None` if the command answers no request or several, or takes a share from paper.
fn answer_task_for(dta: &Dta, line: &CommandLine) -> Option<AnswerTask> {
    let words = Vec::from_iter(line.words.iter().map(String::as_str));
    let ["answer", request] = words[..] else {
        return None;
    };
    let request = PathBuf::from(request);
    let purpose = line.value("--purpose")?;
    let plan = line.file("--plan");

    // The page has no field for paper, and asks for a plan only where the purpose has one.
    let has_plan = matches!(purpose, "reshare" | "hsm-add" | "hsm-remove");
    if line.value("--paper").is_some() || plan.is_some() && !has_plan {
        return None;
    }

    let key = line.file("--holder-key")?;
    let history = line
        .file("--seen")
        .unwrap_or_else(|| key.with_added_extension("seen"));
    let share = line
        .file("--share")
        .or_else(|| share_to_vouch(dta, &request, &key));

    // The page's holder hears the fingerprints of the plan's keys.
    let text = plan.as_ref().and_then(|file| fs::read(file).ok());
    let text = text.and_then(|bytes| holder::plan_approval::decode_plan_text(&bytes).ok());
    let checked = text.and_then(|text| operator_protocol::plan::parse_plan(&text).ok());
    let people = checked
        .as_ref()
        .map(ClaimedKeyOwner::all_in)
        .unwrap_or_default();

    Some(AnswerTask {
        confirmed_fingerprints: people.iter().map(entry_for).collect(),
        plan,
        passphrase: line
            .secret("--passphrase-file")
            .unwrap_or(PASSPHRASE.to_owned()),
        pin: line.secret("--pin-file").unwrap_or_default(),
        checkpoint_file: history.exists().then_some(history),
        waived: line.values("--waive").map(String::from).collect(),
        ..AnswerTask::new(purpose, request, key, share)
    })
}

/// Unlike `dta`, the page demands a share for a change of HSMs and a split. A stranger brings the first holder's.
fn share_to_vouch(dta: &Dta, request: &Path, key: &Path) -> Option<PathBuf> {
    let request = RequestToHolder::parse(&fs::read(request).ok()?).ok()?;
    let number = (1..=dta.holder_count()).find(|number| dta.holder_key(*number) == key);
    matches!(
        request,
        RequestToHolder::Hsms(..) | RequestToHolder::Split(_)
    )
    .then(|| dta.share(number.unwrap_or(1)))
}

/// A message without what differs between the two tools: folders, capitals, line breaks, and the digits of the time.
fn letters(message: &str) -> String {
    let words = message
        .split_whitespace()
        .filter_map(|word| word.rsplit('/').next());
    let letters = words
        .flat_map(str::chars)
        .filter(|letter| letter.is_alphabetic());
    letters.flat_map(char::to_lowercase).collect()
}

/// The arguments of `dta`, where every flag of a holder's answer but `--json` and `--non-interactive` has a value.
struct CommandLine {
    words: Vec<String>,
    flags: Vec<(String, String)>,
}

impl CommandLine {
    fn new(arguments: &[impl AsRef<OsStr>]) -> Self {
        let mut words = Vec::new();
        let mut flags = Vec::new();

        let mut rest = arguments
            .iter()
            .map(|argument| argument.as_ref().display().to_string());
        while let Some(argument) = rest.next() {
            match argument.split_once('=') {
                _ if !argument.starts_with("--") => words.push(argument),
                Some((flag, value)) => flags.push((flag.to_owned(), value.to_owned())),
                None if argument == "--json" || argument == "--non-interactive" => {}
                None => flags.push((argument, rest.next().unwrap_or_default())),
            }
        }
        Self { words, flags }
    }

    fn values(&self, wanted: &'static str) -> impl Iterator<Item = &str> {
        let given = self.flags.iter().filter(move |(flag, _)| flag == wanted);
        given.map(|(_, value)| value.as_str())
    }

    fn value(&self, flag: &'static str) -> Option<&str> {
        self.values(flag).next()
    }

    fn file(&self, flag: &'static str) -> Option<PathBuf> {
        self.value(flag).map(PathBuf::from)
    }

    fn secret(&self, flag: &'static str) -> Option<String> {
        let text = fs::read_to_string(self.file(flag)?).ok()?;
        text.lines().next().map(String::from)
    }
}
