//! Reads a plan and reports every mistake in it, by line and field.

use std::collections::HashMap;

use base::hsm_seal::{SealMechanism, normalise_token_name};
use base::plural::pluralise;
use mpin::Suite;
use quorum::{ManifestHash, Name, SetId};
use toml::de::DeTable;

use super::holder_sets::{self, PlanStage};
use super::toml_reader::{PlanMistake, PlanReader, PlanSection, ValueAtLine, parse_value};
use super::{AnyPlan, CeremonyPlan, PlanHash, PlannedHsmToken, approvers, parse_hsm_plan};
use crate::holder::HolderName;

/// All mistakes in a plan, in line order. Never empty.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the plan has {}: {}", pluralise(.0.len(), "mistake"), .0.iter().map(PlanMistake::to_string).collect::<Vec<_>>().join("; "))]
pub struct PlanMistakes(pub Vec<PlanMistake>);

impl PlanMistakes {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some("correct those lines and run `dta ceremony check` again")
    }
}

/// Reads the plan `text`.
///
/// # Errors
/// Every mistake in it, not only the first.
pub fn parse_plan(text: &str) -> Result<CeremonyPlan, PlanMistakes> {
    parse_with(text, |reader, root, text| {
        if let Some(line) = reader.line_of_key(root, "change") {
            let message =
                "makes this an HSM change plan, for use with `dta hsm add` or `dta hsm remove`";
            reader.record_mistake(line, "change", message);
            return None;
        }
        read(reader, root, text)
    })
}

/// Reads a plan of either kind. A plan with `change` adds or removes an HSM.
///
/// # Errors
/// Every mistake in it.
pub fn parse_any_plan(text: &str) -> Result<AnyPlan, PlanMistakes> {
    let (document, _) = DeTable::parse_recoverable(text);
    if document.get_ref().contains_key("change") {
        return parse_hsm_plan(text).map(AnyPlan::Hsm);
    }
    parse_plan(text).map(|plan| AnyPlan::Ceremony(Box::new(plan)))
}

/// Reads a document with `read` and reports every mistake in it.
pub(super) fn parse_with<T>(
    text: &str,
    read: impl FnOnce(&mut PlanReader<'_>, &PlanSection<'_>, &str) -> Option<T>,
) -> Result<T, PlanMistakes> {
    let mut reader = PlanReader::new(text);
    let (document, syntax) = DeTable::parse_recoverable(text);
    for error in syntax {
        let line = error.span().map_or(1, |span| reader.line_of(span));
        reader.record_mistake(
            line,
            "",
            error.message().lines().collect::<Vec<_>>().join(", "),
        );
    }

    let plan = read(&mut reader, &PlanSection::root(document.get_ref()), text);
    let mistakes = reader.into_mistakes();
    match plan {
        Some(plan) if mistakes.is_empty() => Ok(plan),
        _ => Err(PlanMistakes(mistakes)),
    }
}

/// Reads every section before giving up, to find all mistakes. `None` means that a mistake was recorded.
fn read(reader: &mut PlanReader<'_>, root: &PlanSection<'_>, text: &str) -> Option<CeremonyPlan> {
    reader.report_unknown_keys(
        root,
        &[
            "plan",
            "authority",
            "succeeds",
            "forget_backups_before",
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
        .and_then(|name| parse_value::<Name>(reader, root.field_path("authority"), name));
    let succeeds = reader
        .optional_string(root, "succeeds")
        .map(|hash| parse_value::<ManifestHash>(reader, root.field_path("succeeds"), hash));

    let forget = (reader.line_of_key(root, "forget_backups_before"))
        .and_then(|_| reader.integer(root, "forget_backups_before"));
    if let (Some(epoch), None) = (&forget, &succeeds) {
        reader.record_mistake(
            epoch.line,
            "forget_backups_before",
            "belongs only in the plan of a reshare",
        );
    }

    let follows = reader.optional_string(root, "follows");
    if let Some(set_id) = &follows
        && reader.line_of_key(root, "admin").is_none()
    {
        let message = "identifies the admin set to replace, but the plan has no [admin] table";
        reader.record_mistake(set_id.line, "follows", message);
    }
    let follows = follows.map(|set| parse_value::<SetId>(reader, root.field_path("follows"), set));

    let suites = read_suites(reader, root);
    let stage = match (&succeeds, &follows) {
        (Some(_), _) => PlanStage::Succession,
        (None, Some(_)) => PlanStage::AdminRenewal,
        (None, None) => PlanStage::Init,
    };
    let sets = holder_sets::read(reader, root, stage);

    let approval = approvers::read(reader, root, &sets);
    let token = reader
        .table(root, "hsm")
        .and_then(|section| read_token(reader, &section));

    version?;
    let plan = CeremonyPlan {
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
        forget_backups_before: forget.map(|epoch| epoch.value),
        follows: match follows {
            Some(set) => Some(set?),
            None => None,
        },
        hash: PlanHash(base::sha256(text.as_bytes())),
        text: text.to_owned(),
    };

    report_look_alikes(reader, text, plan.names());
    Some(plan)
}

/// Refuses look-alike names. Two plain names, such as `burn` and `bum`, pass, because plans already carried out must
/// stay valid.
fn report_look_alikes<'p>(
    reader: &mut PlanReader<'_>,
    text: &str,
    names: impl Iterator<Item = &'p HolderName>,
) {
    let mut seen = HashMap::new();
    for name in names {
        let first = *seen.entry(name.confusable_skeleton()).or_insert(name);
        if first != name && !(first.is_plain() && name.is_plain()) {
            let at = text.rfind(&format!("\"{name}\"")).unwrap_or(0);
            let message = format!(
                "{name} looks like {first} but uses different characters; rename one of them"
            );
            reader.record_mistake(reader.line_of(at..at), "name", message);
        }
    }
}

pub(super) fn read_version(reader: &mut PlanReader<'_>, root: &PlanSection<'_>) -> Option<()> {
    let version = reader.integer(root, "plan")?;
    if version.value == 1 {
        return Some(());
    }

    reader.record_mistake(
        version.line,
        "plan",
        format!(
            "is version {}; this tool supports only version 1",
            version.value
        ),
    );
    None
}

fn read_suites(reader: &mut PlanReader<'_>, root: &PlanSection<'_>) -> Option<Vec<Suite>> {
    let names = reader.strings(root, "suites")?;
    let mut suites = Vec::new();
    for ValueAtLine { value, line } in names {
        match value.parse::<Suite>() {
            Ok(suite) if suites.contains(&suite) => {
                reader.record_mistake(line, "suites", format!("names {value} twice"));
            }
            Ok(suite) => suites.push(suite),
            Err(_) => reader.record_mistake(
                line,
                "suites",
                format!("names the unknown suite {value:?}; expected RO, NU or MILAGRO"),
            ),
        }
    }

    Some(suites)
}

pub(super) fn read_token(
    reader: &mut PlanReader<'_>,
    section: &PlanSection<'_>,
) -> Option<PlannedHsmToken> {
    let machine_keys = ["pin", "pin_file", "so_pin", "slot", "module"];
    for secret in machine_keys {
        if let Some(found) = reader.line_of_key(section, secret) {
            let message = "belongs in hsm.toml on the machine, never in a plan that people review";
            reader.record_mistake(found, section.field_path(secret), message);
        }
    }
    reader.report_unknown_keys_except(
        section,
        &["token_label", "token_serial", "seal"],
        &machine_keys,
    );

    let mut field = |key| {
        let text = reader.string(section, key)?;
        let plain = normalise_token_name(text.value);
        if plain.is_empty() || text.value.len() > 64 {
            reader.record_mistake(
                text.line,
                section.field_path(key),
                "must have 1 to 64 characters",
            );
            return None;
        }
        Some(plain)
    };

    let label = field("token_label");
    let serial = field("token_serial");
    let seal = match reader.optional_string(section, "seal") {
        Some(way) => parse_value(reader, section.field_path("seal"), way)?,
        None => SealMechanism::AesGcm,
    };

    Some(PlannedHsmToken {
        label: label?,
        serial: serial?,
        seal,
    })
}
