//! Reads a plan and reports every mistake in it, by line and field.

use std::collections::HashMap;

use base::seal::{SealWay, plain_name};
use base::words::counted;
use mpin::Suite;
use quorum::{ManifestHash, Name, SetId};
use toml::de::DeTable;

use super::reader::{At, Mistake, Reader, Section, parsed};
use super::sets::{self, Moment};
use super::{AnyPlan, Plan, PlanHash, TokenChoice, approvers, check_hsm};
use crate::holder::HolderName;

/// All mistakes in a plan, in line order. Never empty.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the plan has {}: {}", counted(.0.len(), "mistake"), .0.iter().map(Mistake::to_string).collect::<Vec<_>>().join("; "))]
pub struct Mistakes(pub Vec<Mistake>);

impl Mistakes {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some("correct those lines and run `dta ceremony check` again")
    }
}

/// Reads the plan `text`.
///
/// # Errors
/// Every mistake in it, not only the first.
pub fn check(text: &str) -> Result<Plan, Mistakes> {
    check_with(text, |reader, root, text| {
        if let Some(line) = reader.present(root, "change") {
            let message =
                "makes this an HSM change plan, for use with `dta hsm add` or `dta hsm remove`";
            reader.mistake(line, "change", message);
            return None;
        }
        read(reader, root, text)
    })
}

/// Reads a plan of either kind. A plan with `change` adds or removes an HSM.
///
/// # Errors
/// Every mistake in it.
pub fn check_any(text: &str) -> Result<AnyPlan, Mistakes> {
    let (document, _) = DeTable::parse_recoverable(text);
    if document.get_ref().contains_key("change") {
        return check_hsm(text).map(AnyPlan::Hsm);
    }
    check(text).map(|plan| AnyPlan::Ceremony(Box::new(plan)))
}

/// Reads a document with `read` and reports every mistake in it.
pub(super) fn check_with<T>(
    text: &str,
    read: impl FnOnce(&mut Reader<'_>, &Section<'_>, &str) -> Option<T>,
) -> Result<T, Mistakes> {
    let mut reader = Reader::new(text);
    let (document, syntax) = DeTable::parse_recoverable(text);
    for error in syntax {
        let line = error.span().map_or(1, |span| reader.line_of(span));
        reader.mistake(
            line,
            "",
            error.message().lines().collect::<Vec<_>>().join(", "),
        );
    }

    let plan = read(&mut reader, &Section::root(document.get_ref()), text);
    let mistakes = reader.into_mistakes();
    match plan {
        Some(plan) if mistakes.is_empty() => Ok(plan),
        _ => Err(Mistakes(mistakes)),
    }
}

/// Reads every section before giving up, to find all mistakes. `None` means that a mistake was recorded.
fn read(reader: &mut Reader<'_>, root: &Section<'_>, text: &str) -> Option<Plan> {
    reader.only(
        root,
        &[
            "plan",
            "authority",
            "succeeds",
            "follows",
            "suites",
            "unlock",
            "admin",
            "domain",
            "some_hold_two",
            "approval",
            "hsm",
        ],
    );

    let version = read_version(reader, root);
    let authority = reader
        .string(root, "authority")
        .and_then(|name| parsed::<Name>(reader, root.field("authority"), name));
    let succeeds = reader
        .optional_string(root, "succeeds")
        .map(|hash| parsed::<ManifestHash>(reader, root.field("succeeds"), hash));

    let follows = reader.optional_string(root, "follows");
    if let Some(said) = &follows
        && reader.present(root, "admin").is_none()
    {
        let message = "names the admin set that [admin] follows, but the plan has no [admin]";
        reader.mistake(said.line, "follows", message);
    }
    let follows = follows.map(|set| parsed::<SetId>(reader, root.field("follows"), set));

    let suites = read_suites(reader, root);
    let moment = match (&succeeds, &follows) {
        (Some(_), _) => Moment::Succession,
        (None, Some(_)) => Moment::AdminRenewal,
        (None, None) => Moment::Founding,
    };
    let sets = sets::read(reader, root, moment);

    let approval = approvers::read(reader, root, &sets);
    let token = reader
        .table(root, "hsm")
        .and_then(|section| read_token(reader, &section));

    version?;
    let plan = Plan {
        authority: authority?,
        suites: suites?,
        unlock: sets.unlock?,
        admin: sets.admin?,
        domain: sets.domain?,
        some_hold_two: sets.some_hold_two,
        approval: approval?,
        token: token?,
        succeeds: match succeeds {
            Some(hash) => Some(hash?),
            None => None,
        },
        follows: match follows {
            Some(set) => Some(set?),
            None => None,
        },
        hash: PlanHash(base::sha256(text.as_bytes())),
    };

    refuse_look_alikes(reader, text, plan.names());
    Some(plan)
}

/// Refuses look-alike names. Two plain names, such as `burn` and `bum`, pass, because plans already carried out must
/// stay valid.
fn refuse_look_alikes<'p>(
    reader: &mut Reader<'_>,
    text: &str,
    names: impl Iterator<Item = &'p HolderName>,
) {
    let mut seen = HashMap::new();
    for name in names {
        let first = *seen.entry(name.looks()).or_insert(name);
        if first != name && !(first.is_plain() && name.is_plain()) {
            let at = text.rfind(&format!("\"{name}\"")).unwrap_or(0);
            let message = format!(
                "{name} looks like {first} but uses different characters; rename one of them"
            );
            reader.mistake(reader.line_of(at..at), "name", message);
        }
    }
}

pub(super) fn read_version(reader: &mut Reader<'_>, root: &Section<'_>) -> Option<()> {
    let version = reader.integer(root, "plan")?;
    if version.value == 1 {
        return Some(());
    }

    reader.mistake(
        version.line,
        "plan",
        format!(
            "is version {}; this tool supports only version 1",
            version.value
        ),
    );
    None
}

fn read_suites(reader: &mut Reader<'_>, root: &Section<'_>) -> Option<Vec<Suite>> {
    let names = reader.strings(root, "suites")?;
    let mut suites = Vec::new();
    for At { value, line } in names {
        match value.parse::<Suite>() {
            Ok(suite) if suites.contains(&suite) => {
                reader.mistake(line, "suites", format!("names {value} twice"));
            }
            Ok(suite) => suites.push(suite),
            Err(_) => reader.mistake(
                line,
                "suites",
                format!("names the unknown suite {value:?}; expected RO, NU or MILAGRO"),
            ),
        }
    }

    Some(suites)
}

pub(super) fn read_token(reader: &mut Reader<'_>, section: &Section<'_>) -> Option<TokenChoice> {
    let of_the_machine = ["pin", "pin_file", "so_pin", "slot", "module"];
    for secret in of_the_machine {
        if let Some(found) = reader.present(section, secret) {
            let message = "belongs in hsm.toml on the machine, never in a plan that people review";
            reader.mistake(found, section.field(secret), message);
        }
    }
    reader.only_but(
        section,
        &["token_label", "token_serial", "seal"],
        &of_the_machine,
    );

    let mut field = |key| {
        let text = reader.string(section, key)?;
        let plain = plain_name(text.value);
        if plain.is_empty() || text.value.len() > 64 {
            reader.mistake(
                text.line,
                section.field(key),
                "must have 1 to 64 characters",
            );
            return None;
        }
        Some(plain)
    };

    let label = field("token_label");
    let serial = field("token_serial");
    let seal = match reader.optional_string(section, "seal") {
        Some(way) => parsed(reader, section.field("seal"), way)?,
        None => SealWay::AesGcm,
    };

    Some(TokenChoice {
        label: label?,
        serial: serial?,
        seal,
    })
}
