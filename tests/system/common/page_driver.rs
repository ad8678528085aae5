//! The holder's page as a holder uses it: by the labels on its screens. [`NativePageDriver`] runs its Rust in this process, and
//! `holder_page::browser` runs the built page in a browser.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use holder_page::{FormValue, HolderPageSession, InputKind, ScreenForm};
use quorum::Timestamp;
use serde::{Deserialize, Serialize};

use super::PASSPHRASE;
use super::customer::now;

/// What a holder does to one field.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum FieldEntry {
    Text(String),
    File(PathBuf),
    Tick,
}

pub fn typed(text: &str) -> FieldEntry {
    FieldEntry::Text(text.to_owned())
}

pub fn picked(file: impl AsRef<Path>) -> FieldEntry {
    FieldEntry::File(file.as_ref().to_owned())
}

/// What a holder reads on a screen without opening its details.
#[derive(Debug, Deserialize)]
pub struct ScreenContent {
    pub title: String,
    pub text: String,
    /// The labels of the fields.
    pub labels: Vec<String>,
}

/// Why the page stays on a screen.
#[derive(Debug, Deserialize)]
pub struct ScreenRefusal {
    /// The label of the field that the page marks, if that is on this screen.
    pub label: Option<String>,
    pub text: String,
}

pub trait PageDriver {
    /// Opens the page anew.
    fn open(&mut self);

    /// Fills in the fields with these labels, and presses the screen's button.
    fn submit(&mut self, entries: &[(&str, FieldEntry)]) -> Result<ScreenContent, ScreenRefusal>;

    fn back(&mut self) -> ScreenContent;

    /// Presses "Save `what`", and moves the file into `folder`.
    fn save(&mut self, what: &str, folder: &Path) -> PathBuf;

    /// Opens the page, and chooses a task.
    fn begin(&mut self, task: &str) -> ScreenContent {
        self.open();
        self.submit(&[(task, FieldEntry::Tick)]).expect("a task")
    }
}

/// The page's task for a request with this purpose.
pub fn task_for(purpose: &str) -> &'static str {
    match purpose {
        "unlock" => "Unlock the D-TA",
        "drill" => "Take part in a drill",
        "reshare" => "Take part in a reshare, which creates new shares",
        "hsm-add" => "Agree to adding an HSM",
        "hsm-remove" => "Agree to removing an HSM",
        "split" => "Agree to a split of a customer's key",
        other => panic!("the page has no task for {other}"),
    }
}

/// A request, and all that a holder brings to answer it.
#[derive(Clone, Debug, Default)]
pub struct AnswerTask {
    pub purpose: String,
    pub request: PathBuf,
    pub plan: Option<PathBuf>,
    pub key: PathBuf,
    pub passphrase: String,
    pub share: Option<PathBuf>,
    pub pin: String,
    pub checkpoint_file: Option<PathBuf>,
    /// The manifest's fingerprint, in case the page asks for it.
    pub fingerprint: String,
    pub waived: Vec<String>,
    /// The fingerprints that people would read out, by the labels of their fields.
    pub confirmed_fingerprints: BTreeMap<String, String>,
}

impl AnswerTask {
    pub fn new(purpose: &str, request: PathBuf, key: PathBuf, share: Option<PathBuf>) -> Self {
        Self {
            purpose: purpose.to_owned(),
            request,
            key,
            passphrase: PASSPHRASE.to_owned(),
            share,
            ..Self::default()
        }
    }

    /// The entries of step 2.
    pub fn files(&self) -> Vec<(&'static str, FieldEntry)> {
        let files = [
            ("The request", Some(&self.request)),
            ("The plan that you reviewed", self.plan.as_ref()),
            ("Your key file", Some(&self.key)),
            ("Your share", self.share.as_ref()),
            (
                "Your checkpoint file, if you have one",
                self.checkpoint_file.as_ref(),
            ),
        ];
        let chosen = |(label, file): (_, Option<_>)| Some((label, picked(file?)));
        files.into_iter().filter_map(chosen).collect()
    }

    /// Goes as far as "Read, and agree".
    pub fn read(&self, page: &mut dyn PageDriver) -> Result<ScreenContent, ScreenRefusal> {
        page.begin(task_for(&self.purpose));
        page.submit(&self.files())?;

        let waiver = |name| format!("{name} need not confirm the new share");
        let waivers = Vec::from_iter(self.waived.iter().map(waiver));
        let mut entries = vec![("Your passphrase", typed(&self.passphrase))];
        entries.extend(
            waivers
                .iter()
                .map(|label| (label.as_str(), FieldEntry::Tick)),
        );
        let mut shown = page.submit(&entries)?;

        while shown.title.starts_with("Step 3 of 5") {
            let text_for = |label: &str| match label {
                "The share's PIN" => typed(&self.pin),
                "The fingerprint (24 words)" => typed(&self.fingerprint),
                person => typed(
                    self.confirmed_fingerprints
                        .get(person)
                        .map_or("", String::as_str),
                ),
            };
            let labels = shown.labels.iter().map(String::as_str);
            let entries = Vec::from_iter(labels.map(|label| (label, text_for(label))));
            shown = page.submit(&entries)?;
        }
        assert_eq!(shown.title, "Step 4 of 5: Read, and agree");
        Ok(shown)
    }

    /// Reads and agrees. Saves the answer beside the key.
    pub fn answer(&self, page: &mut dyn PageDriver) -> Result<SavedAnswerFiles, ScreenRefusal> {
        self.read(page)?;
        agree(page, self.key.parent().expect("a key's folder"))
    }
}

/// What a holder has saved for one request.
#[derive(Debug)]
pub struct SavedAnswerFiles {
    pub answer: PathBuf,
    /// A holder who has never brought a share gets none.
    pub checkpoint_file: Option<PathBuf>,
    pub new_shares: Vec<PathBuf>,
    pub key_history: Option<PathBuf>,
}

/// Goes on from "Read, and agree" to the end. New shares get no PIN.
pub fn agree(page: &mut dyn PageDriver, folder: &Path) -> Result<SavedAnswerFiles, ScreenRefusal> {
    let mut shown = page.submit(&[])?;
    let mut new_shares = Vec::new();
    if shown.title == "Step 4 of 5: Choose a PIN, if you want one" {
        shown = page.submit(&[])?;
    }
    if shown.title.starts_with("Step 4 of 5: Save") {
        let copies = save_copies(shown, page, folder);
        shown = page.submit(&Vec::from_iter(
            copies
                .iter()
                .map(|(label, file)| (label.as_str(), picked(file))),
        ))?;
        new_shares.extend(copies.into_iter().map(|(_, file)| file));
    }

    assert_eq!(shown.title, "Step 5 of 5: Send your answer to the operator");
    let has_history = !shown
        .text
        .contains("the first time that you answer with a share");
    let key_history = new_shares.pop_if(|file| file.extension().is_some_and(|it| it == "history"));
    Ok(SavedAnswerFiles {
        key_history,
        answer: page.save("your answer", folder),
        checkpoint_file: has_history.then(|| page.save("your checkpoint file", folder)),
        new_shares,
    })
}

/// Saves each copy of the new shares, and then the key history. Returns it with the label of the field that asks for it again.
pub fn save_copies(
    shown: ScreenContent,
    page: &mut dyn PageDriver,
    folder: &Path,
) -> Vec<(String, PathBuf)> {
    let save = |label: String| {
        let file = page.save(label.trim_start_matches("The saved file of "), folder);
        (label, file)
    };
    shown.labels.into_iter().map(save).collect()
}

/// The page without its script.
#[derive(Default)]
pub struct NativePageDriver {
    pub session: HolderPageSession,
    /// The holder's clock, in seconds since 1970, unless it shows the right time.
    pub clock: Option<u64>,
}

impl NativePageDriver {
    fn shown(&self) -> ScreenContent {
        let screen = self.session.screen();
        let json = serde_json::to_value(screen).expect("a screen is JSON");
        let lines = json["lines"].as_array().into_iter().flatten();
        let parts = lines
            .filter(|line| line["kind"] != "detail")
            .flat_map(|line| {
                let words = line["words"].as_array().into_iter().flatten();
                [&line["label"], &line["text"]].into_iter().chain(words)
            });
        let parts = Vec::from_iter(
            parts
                .filter_map(|part| part.as_str())
                .chain(screen.question),
        );

        ScreenContent {
            title: screen.title.clone(),
            text: Vec::from_iter(parts.join(" ").split_whitespace()).join(" "),
            labels: screen
                .fields
                .iter()
                .map(|field| field.label.clone())
                .collect(),
        }
    }

    /// The name of the field with this label, and the value that the script would send.
    fn value(&self, label: &str, entry: &FieldEntry) -> (String, FormValue) {
        let fields = &self.session.screen().fields;
        if let [field] = &fields[..]
            && let InputKind::Choice(options) = &field.kind
        {
            let (value, _) = options
                .iter()
                .find(|(_, text)| *text == label)
                .expect("an option");
            return (field.name.clone(), FormValue::Text((*value).to_owned()));
        }

        let field = fields.iter().find(|field| field.label == label);
        let field = field.unwrap_or_else(|| panic!("no field {label:?} in {:?}", self.shown()));
        let value = match entry {
            FieldEntry::Text(text) => FormValue::Text(text.clone()),
            FieldEntry::Tick => FormValue::Text("on".to_owned()),
            FieldEntry::File(path) => FormValue::File {
                name: path.file_name().expect("a file").display().to_string(),
                bytes: fs::read(path).unwrap_or_else(|error| panic!("{}: {error}", path.display())),
            },
        };
        (field.name.clone(), value)
    }
}

impl PageDriver for NativePageDriver {
    fn open(&mut self) {
        self.session = HolderPageSession::default();
    }

    fn submit(&mut self, entries: &[(&str, FieldEntry)]) -> Result<ScreenContent, ScreenRefusal> {
        let form = ScreenForm {
            now: Timestamp::from_unix_seconds(self.clock.unwrap_or_else(now)).expect("a time"),
            values: entries
                .iter()
                .map(|(label, entry)| self.value(label, entry))
                .collect(),
        };
        let Err(problem) = self.session.submit(&form) else {
            return Ok(self.shown());
        };
        assert_helps(&problem.text);

        let mut fields = self.session.screen().fields.iter();
        let field = fields.find(|field| Some(&field.name) == problem.field.as_ref());
        Err(ScreenRefusal {
            label: field.map(|field| field.label.clone()),
            text: problem.text,
        })
    }

    fn back(&mut self) -> ScreenContent {
        self.session.go_back();
        self.shown()
    }

    fn save(&mut self, what: &str, folder: &Path) -> PathBuf {
        let mut downloads = self.session.screen().downloads.iter();
        let download = downloads.find(|download| download.label == what);
        let download = download.unwrap_or_else(|| panic!("no {what:?} in {:?}", self.shown()));

        let file = folder.join(&download.name);
        super::write_private(&file, &download.text);
        file
    }
}

/// Every refusal in every test has a sentence that says what to do, and names neither a flag nor a command.
#[track_caller]
fn assert_helps(text: &str) {
    const VERBS: [&str; 11] = [
        "Ask ",
        "Choose ",
        "Correct ",
        "Do not ",
        "Get ",
        "Go back",
        "Have ",
        "Otherwise do not ",
        "Save ",
        "Type ",
        "Use ",
    ];
    let advises = |sentence: &str| VERBS.iter().any(|verb| sentence.starts_with(verb));
    assert!(
        text.ends_with('.') && text.split(". ").any(advises),
        "no advice in: {text}"
    );

    let is_flag = |rest: &str| rest.starts_with(|first: char| first.is_ascii_lowercase());
    let names_a_flag = text.split("--").skip(1).any(is_flag);
    assert!(
        !names_a_flag && !text.contains("`dta "),
        "for a terminal: {text}"
    );
}
