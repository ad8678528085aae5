//! The texts of the page and the mails: those of `login/page/words`, and the operator's.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Each language with its file. The first is the default, and stands in for texts that another lacks.
pub const LANGUAGES: [(&str, &str); 2] = [
    ("en", include_str!("../../page/words/en.json")),
    ("de", include_str!("../../page/words/de.json")),
];
/// The forms that a text with a `{count}` can have, by the Unicode rules of its language.
const PLURALS: [&str; 5] = ["zero", "one", "two", "few", "many"];
/// A line of a mail has at most 998 bytes, with what is filled in.
const MAX_LINE_LEN: usize = 600;
/// The page fetches all of the operator's texts before each login.
const MAX_BYTES: usize = 256 << 10;

type MessagesByKey = BTreeMap<String, String>;

static BUILT_IN: LazyLock<BTreeMap<&str, MessagesByKey>> = LazyLock::new(|| {
    let read = |(language, file)| {
        (
            language,
            serde_json::from_str(file).expect("a test reads the words"),
        )
    };
    LANGUAGES.map(read).into()
});

/// The operator's translations: `[words.LANGUAGE]` of `verifier.toml`.
///
/// The `Debug` output, with this type's name, goes into the digest by which verifiers compare their settings.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(try_from = "BTreeMap<String, Value>")]
pub struct Words(BTreeMap<String, MessagesByKey>);

impl Words {
    pub fn languages(&self) -> Vec<&str> {
        let further = self
            .0
            .keys()
            .map(String::as_str)
            .filter(|language| !BUILT_IN.contains_key(language));
        LANGUAGES
            .iter()
            .map(|(language, _)| *language)
            .chain(further)
            .collect()
    }

    pub(crate) fn has_language(&self, language: &str) -> bool {
        self.languages().contains(&language)
    }

    /// Fills the placeholders in one pass, so braces in a value are not expanded.
    pub(crate) fn render(
        &self,
        language: Option<&str>,
        key: &str,
        values: &[(&str, &str)],
    ) -> String {
        let languages = language.into_iter().chain([LANGUAGES[0].0]);
        let mut texts = languages
            .flat_map(|language| [self.0.get(language), BUILT_IN.get(language)])
            .flatten();

        let value = |name| {
            values
                .iter()
                .find(|(known, _)| *known == name)
                .map_or("", |(_, value)| *value)
        };

        let parts = texts
            .find_map(|texts| texts.get(key))
            .map_or("", String::as_str)
            .split(['{', '}']);
        parts
            .enumerate()
            .map(|(at, part)| if at % 2 == 0 { part } else { value(part) })
            .collect()
    }
}

impl TryFrom<BTreeMap<String, Value>> for Words {
    type Error = String;

    fn try_from(tables: BTreeMap<String, Value>) -> Result<Self, String> {
        if serde_json::json!(tables).to_string().len() > MAX_BYTES {
            return Err(format!("`words` can have at most {} KiB", MAX_BYTES >> 10));
        }

        let read = |(language, table): (String, Value)| {
            if !is_language(&language) {
                return Err(format!(
                    "{language:?} in `words` is not a language such as fr"
                ));
            }
            let mut texts = MessagesByKey::new();
            flatten("", table, &mut texts).map_err(|why| format!("[words.{language}]: {why}"))?;
            Ok((language, texts))
        };

        tables
            .into_iter()
            .map(read)
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

/// A code of ISO 639.
pub(crate) fn is_language(text: &str) -> bool {
    (2..=3).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_lowercase())
}

/// TOML makes tables of a key with dots, unless it is in quotes.
fn flatten(key: &str, value: Value, texts: &mut MessagesByKey) -> Result<(), String> {
    match value {
        Value::Object(table) => table.into_iter().try_for_each(|(name, value)| {
            flatten(
                format!("{key}.{name}").trim_start_matches('.'),
                value,
                texts,
            )
        }),
        Value::String(text) => check(key, &text).map(|()| drop(texts.insert(key.to_owned(), text))),
        _ => Err(format!("{key:?} must be text")),
    }
}

fn check(key: &str, text: &str) -> Result<(), String> {
    let stem = key
        .rsplit_once('.')
        .filter(|(_, form)| PLURALS.contains(form))
        .map_or(key, |(stem, _)| stem);
    let model = BUILT_IN[LANGUAGES[0].0].get(stem).ok_or_else(|| {
        format!("there is no text {key:?}; /words/en.json at the portal lists the valid keys")
    })?;

    let known = placeholders(model);
    let used = placeholders(text);
    if !used.is_subset(&known) || text.matches('{').count() != text.matches('}').count() {
        return Err(format!(
            "{key:?} can use only the placeholders of {model:?}"
        ));
    }
    if known.contains("url") && !used.contains("url") {
        return Err(format!("{key:?} must contain {{url}}"));
    }

    let is_line = |line: &str| line.len() <= MAX_LINE_LEN && !line.contains(char::is_control);
    match (key.ends_with(".body") && text.lines().all(is_line)) || is_line(text) {
        true => Ok(()),
        false => Err(format!(
            "{key:?} must be plain text, in lines of at most {MAX_LINE_LEN} bytes; only an email's body can have several lines"
        )),
    }
}

fn placeholders(text: &str) -> BTreeSet<&str> {
    text.split(['{', '}']).skip(1).step_by(2).collect()
}
