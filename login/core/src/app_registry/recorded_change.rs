//! Reads the detail of an event about an application back into values, so that the console can put them into words.
//!
//! The detail has the form `SOURCE: KEY: VALUE; KEY: OLD -> NEW`, with values in JSON. Operators' programs read it too.

use serde_json::{Deserializer, Value};

use super::differences::UNDOES;

#[derive(Debug, PartialEq)]
pub struct RecordedAppChange<'a> {
    /// `console`, `command`, `apply`, `reload` or `start`.
    pub source: &'a str,
    /// Whether adding or removing the application took back a change from elsewhere.
    pub undoes: bool,
    pub settings: Vec<RecordedSetting<'a>>,
}

/// A setting that is not set is `null`. A secret is `"set"` or `"replaced"`.
#[derive(Debug, PartialEq)]
pub struct RecordedSetting<'a> {
    pub key: &'a str,
    /// Only a changed application has earlier values.
    pub old: Option<Value>,
    pub value: Value,
    pub undoes: bool,
}

impl<'a> RecordedAppChange<'a> {
    /// `None` unless all of `detail` is understood, so that nothing of it gets lost.
    pub fn parse(detail: &'a str) -> Option<Self> {
        let (head, mut rest) = detail.split_once(": ")?;
        let source = head.strip_suffix(UNDOES);

        let mut settings = Vec::new();
        while !rest.is_empty() {
            if !settings.is_empty() {
                rest = rest.strip_prefix("; ")?;
            }
            settings.push(take_setting(&mut rest)?);
        }

        Some(Self {
            source: source.unwrap_or(head),
            undoes: source.is_some(),
            settings,
        })
    }
}

fn take_setting<'a>(rest: &mut &'a str) -> Option<RecordedSetting<'a>> {
    let (key, values) = rest.split_once(": ")?;
    *rest = values;

    let first = take_value(rest)?;
    let (old, value) = match take(rest, " -> ") {
        true => (Some(first), take_value(rest)?),
        false => (None, first),
    };
    Some(RecordedSetting {
        key,
        old,
        value,
        undoes: take(rest, UNDOES),
    })
}

fn take_value(rest: &mut &str) -> Option<Value> {
    // The JSON reader would refuse the semicolon that follows `true` or `false`.
    for (word, value) in [
        ("not set", Value::Null),
        ("set", "set".into()),
        ("replaced", "replaced".into()),
        ("true", true.into()),
        ("false", false.into()),
    ] {
        if take(rest, word) {
            return Some(value);
        }
    }

    let mut values = Deserializer::from_str(rest).into_iter::<Value>();
    let value = values.next()?.ok()?;
    *rest = rest.get(values.byte_offset()..)?;
    Some(value)
}

/// Removes `prefix` from `rest`, and returns whether it was there.
fn take(rest: &mut &str, prefix: &str) -> bool {
    let after = rest.strip_prefix(prefix);
    *rest = after.unwrap_or(rest);
    after.is_some()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::app_registry::AppComparison;
    use crate::settings::RegisteredApp;

    #[test]
    fn a_recorded_change_reads_back_whatever_its_values_contain() {
        let old = RegisteredApp {
            id: "wiki".to_owned(),
            secret_sha256: Some(base::sha256(b"old")),
            ..RegisteredApp::default()
        };
        let name = r#"a"; public: true -> "b"#;
        let new = RegisteredApp {
            name: Some(name.to_owned()),
            groups: vec!["x; y".to_owned()],
            phone: true,
            secret_sha256: Some(base::sha256(b"new")),
            ..old.clone()
        };
        let detail = AppComparison::between(&[old], &[new]).differences[0].detail("apply");

        let change = RecordedAppChange::parse(&detail).unwrap();
        let read = change.settings.into_iter();
        assert_eq!(change.source, "apply");
        assert_eq!(
            Vec::from_iter(read.map(|one| (one.key, one.old, one.value))),
            [
                ("groups", Some(json!([])), json!(["x; y"])),
                ("name", Some(json!(null)), json!(name)),
                ("phone", Some(json!(false)), json!(true)),
                ("secret", None, json!("replaced")),
            ]
        );
    }

    #[test]
    fn a_detail_that_is_understood_only_in_part_is_refused() {
        for detail in [
            "",
            "command",
            "command: name",
            "command: name: ",
            "command: name: \"a",
            "command: name: \"a\" -> ",
            "command: name: \"a\" and more",
            "command: phone: true; ",
            "command: secret: settled",
        ] {
            assert_eq!(RecordedAppChange::parse(detail), None, "{detail}");
        }
    }
}
