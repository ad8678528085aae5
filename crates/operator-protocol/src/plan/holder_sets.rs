//! Reads a plan's `[unlock]`, `[admin]` and `[domain]` sets: M, N and the holders of each. Checks who is in two sets.

use std::collections::HashMap;

use base::plural::{pluralise, pluralise_with};
use quorum::{HolderKey, HolderSet, SetKind, Threshold};

use super::toml_reader::{PlanReader, PlanSection, ValueAtLine, read_parsed};
use super::{HolderSetPlan, ONE_ALONE_PHRASE, PlannedHolder, SOME_HOLD_TWO_PHRASE};
use crate::holder::{HolderName, ShareRecipient};

/// The sets as read. An outer `None` means that a mistake was recorded. An inner one means that the plan has no such
/// set.
pub(super) struct ParsedSets {
    pub(super) unlock: Option<HolderSetPlan>,
    pub(super) admin: Option<Option<HolderSetPlan>>,
    pub(super) domain: Option<Option<HolderSetPlan>>,
    /// Whether the plan allows a person to hold shares of two sets.
    pub(super) some_hold_two: bool,
}

impl ParsedSets {
    /// The sets that could be read.
    pub(super) fn iter(&self) -> impl Iterator<Item = (SetKind, &HolderSetPlan)> {
        let admin = self.admin.as_ref().and_then(Option::as_ref);
        let domain = self.domain.as_ref().and_then(Option::as_ref);
        SetKind::ALL
            .into_iter()
            .zip([self.unlock.as_ref(), admin, domain])
            .filter_map(|(kind, set)| Some((kind, set?)))
    }
}

/// Somebody would hold shares of two sets, and the plan does not allow it.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{holder} would be in two holder sets: the planned {} and the current {}",
    .planned.noun(),
    .in_force.noun()
)]
pub struct HolderInTwoSets {
    pub(super) holder: HolderName,
    pub(super) planned: SetKind,
    pub(super) in_force: SetKind,
}

impl HolderInTwoSets {
    #[must_use]
    pub fn remedy(&self) -> &'static str {
        "name somebody else, or add some_hold_two = \"some people hold shares of two sets\" to the plan, above its first table"
    }
}

/// The stage of a D-TA's life that a plan is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PlanStage {
    /// The plan initialises a D-TA, so its sets are the only ones.
    Init,
    /// The plan succeeds a manifest, whose other sets may stay.
    Succession,
    /// The plan replaces an admin set.
    AdminRenewal,
}

/// Reads the three tables and `some_hold_two`.
pub(super) fn read(
    reader: &mut PlanReader<'_>,
    root: &PlanSection<'_>,
    stage: PlanStage,
) -> ParsedSets {
    let phrase = reader.optional_string(root, "some_hold_two");
    if stage == PlanStage::Succession
        && let Some(line) = reader.line_of_key(root, "admin")
    {
        let message = "is allowed only in a plan that initialises a D-TA; use `dta ceremony admin` to change the admin holders later";
        reader.record_mistake(line, "admin", message);
    }

    let unlock = reader.table(root, "unlock");
    let sets = ParsedSets {
        unlock: unlock.and_then(|section| read_set(reader, &section)),
        admin: read_optional(reader, root, SetKind::Admin),
        domain: read_optional(reader, root, SetKind::Domain),
        some_hold_two: phrase.is_some(),
    };

    check_shared_holders(reader, root, &sets, (phrase, stage));
    sets
}

/// A warning about a set that is valid but risky.
pub(super) fn threshold_notice(kind: SetKind, set: &HolderSetPlan) -> Option<String> {
    let m = set.threshold.m();
    let n = set.threshold.n();
    let (privilege, prefix) = match kind {
        SetKind::Unlock => ("can unlock the D-TA", ""),
        SetKind::Admin => ("can act as the HSM's security officer", "Admin set: "),
        SetKind::Domain => ("can recover the D-TA from a backup", "Recovery quorum: "),
    };

    if n == 1 {
        let only = &set.holders[0].name;
        Some(format!(
            "{prefix}{only} alone {privilege}. If that one share is lost, nobody can."
        ))
    } else if m == 1 {
        Some(format!(
            "{prefix}Any one of the {n} holders {privilege} alone."
        ))
    } else if m == n {
        Some(format!(
            "{prefix}All {n} shares are needed: if one is lost, nobody {privilege}."
        ))
    } else {
        None
    }
}

/// A holder's name, key and recipient, normalised for comparison.
pub(super) fn identity_fields(holder: &PlannedHolder) -> [(&'static str, String); 3] {
    [
        ("name", holder.name.as_str().to_lowercase()),
        ("sign_key", holder.sign_key.to_string()),
        ("recipient", holder.recipient.to_string()),
    ]
}

/// "holder 2" of the unlock set, "admin holder 2", "recovery holder 2".
pub(super) fn holder_label(kind: SetKind, number: usize) -> String {
    match kind {
        SetKind::Unlock => format!("holder {number}"),
        kind => format!("{} holder {number}", kind.adjective()),
    }
}

fn read_optional(
    reader: &mut PlanReader<'_>,
    root: &PlanSection<'_>,
    kind: SetKind,
) -> Option<Option<HolderSetPlan>> {
    if reader.line_of_key(root, kind.as_str()).is_none() {
        return Some(None);
    }
    let section = reader.table(root, kind.as_str())?;
    read_set(reader, &section).map(Some)
}

/// A person may be in two sets only if the plan explicitly allows it. No plan can allow one person to open both the
/// unlock set and the admin set.
fn check_shared_holders(
    reader: &mut PlanReader<'_>,
    root: &PlanSection<'_>,
    sets: &ParsedSets,
    (phrase, stage): (Option<ValueAtLine<&str>>, PlanStage),
) {
    let mut seen: HashMap<(&str, String), (SetKind, usize, &HolderName)> = HashMap::new();
    let mut twice = Vec::new();
    for (kind, set) in sets.iter() {
        for (holder, number) in set.holders.iter().zip(1..) {
            let fields = identity_fields(holder);
            if let Some((first, key)) = fields
                .iter()
                .find_map(|both| Some((*seen.get(both)?, both.0)))
                .filter(|((other, ..), _)| *other != kind)
            {
                twice.push((kind, number, key, first));
            }

            for both in fields {
                seen.entry(both).or_insert((kind, number, &holder.name));
            }
        }
    }

    match phrase {
        Some(phrase) if phrase.value != SOME_HOLD_TWO_PHRASE => {
            let message = format!("must read exactly {SOME_HOLD_TWO_PHRASE:?}");
            reader.record_mistake(phrase.line, "some_hold_two", message);
        }
        // After the initial key ceremony, the other set may be a current one. Only the D-TA's manifest and its chain of
        // admin sets list those.
        Some(phrase) if twice.is_empty() && stage == PlanStage::Init => {
            let message = "is allowed only if a person is in two holder sets; remove it";
            reader.record_mistake(phrase.line, "some_hold_two", message);
        }
        Some(_) => {}
        None => {
            for (kind, number, key, (other, first, name)) in twice {
                let (line, path) = holder_location(reader, root, kind, number);
                let message = format!(
                    "is the same as for {} ({name}), so one person is in two sets; name somebody else, or add \
                     some_hold_two = {SOME_HOLD_TWO_PHRASE:?} above the first table",
                    holder_label(other, first)
                );
                reader.record_mistake(line, format!("{path}.{key}"), message);
            }
        }
    }

    if let (Some(unlock), Some(Some(admin))) = (&sets.unlock, &sets.admin) {
        report_shared_quorum(reader, root, unlock, admin);
    }
}

/// A person who can unlock and is also the security officer can take the HSM's keys and use them.
fn report_shared_quorum(
    reader: &mut PlanReader<'_>,
    root: &PlanSection<'_>,
    unlock: &HolderSetPlan,
    admin: &HolderSetPlan,
) {
    if let Some(overlap) = shared_quorum_size(unlock, admin) {
        let m_unlock = unlock.threshold.m();
        let m_admin = admin.threshold.m();
        let line = reader.line_of_key(root, "admin").unwrap_or(1);
        let message = format!(
            "has {} of the unlock set. With unlock M = {m_unlock} and admin M = {m_admin} these people could reach \
             the quorum of both sets alone, which is never allowed",
            pluralise(overlap, "holder")
        );
        reader.record_mistake(line, "admin.holders", message);
    }
}

/// The first holder in `planned` who is also in a current set, matched by name, signing key or recipient.
pub(super) fn first_in_both<'p>(
    planned: &'p HolderSetPlan,
    in_force: &HolderSet,
) -> Option<&'p HolderName> {
    let holds = |holder: &&PlannedHolder| {
        in_force.roster().iter().any(|current| {
            let same_name =
                current.name.as_str().to_lowercase() == holder.name.as_str().to_lowercase();
            same_name
                || current.sign_key == holder.sign_key
                || current.recipient == holder.recipient.to_recipient()
        })
    };
    Some(&planned.holders.iter().find(holds)?.name)
}

/// How many people are in both `admin` and `unlock`, if they are enough to open both sets.
pub(crate) fn shared_quorum_size(unlock: &HolderSetPlan, admin: &HolderSetPlan) -> Option<usize> {
    let of_unlock: Vec<_> = unlock.holders.iter().flat_map(identity_fields).collect();
    let in_both = |holder: &&PlannedHolder| {
        identity_fields(holder)
            .iter()
            .any(|one| of_unlock.contains(one))
    };
    let overlap = admin.holders.iter().filter(in_both).count();
    let enough = unlock.threshold.m().max(admin.threshold.m());
    (overlap >= usize::from(enough)).then_some(overlap)
}

/// The line and field path of a holder that was read without a mistake.
fn holder_location(
    reader: &mut PlanReader<'_>,
    root: &PlanSection<'_>,
    kind: SetKind,
    number: usize,
) -> (usize, String) {
    let path = format!("{kind}.holders[{number}]");
    let section = reader.table(root, kind.as_str());
    let tables = section.and_then(|section| reader.tables(&section, "holders"));
    let line = tables.and_then(|tables| tables.get(number - 1).map(PlanSection::line));
    (line.unwrap_or(1), path)
}

fn read_set(reader: &mut PlanReader<'_>, section: &PlanSection<'_>) -> Option<HolderSetPlan> {
    reader.report_unknown_keys(section, &["m", "n", "one_alone", "copies", "holders"]);

    let m = reader.integer(section, "m");
    let n = reader.integer(section, "n");
    let one_alone = reader.optional_string(section, "one_alone");
    let holders = reader.tables(section, "holders").map(|tables| {
        let count = tables.len();
        let holders: Vec<_> = tables
            .iter()
            .map(|table| read_holder(reader, table))
            .collect();
        report_duplicates(reader, &tables, &holders);
        (count, holders)
    });

    let threshold = read_threshold(reader, section, m?, n?);
    if let Some((count, _)) = &holders
        && n?.value != *count as u64
    {
        reader.record_mistake(
            n?.line,
            section.field_path("n"),
            format!(
                "is {}, but {} listed",
                n?.value,
                pluralise_with(count, "holder is", "holders are")
            ),
        );
    }

    check_one_alone(reader, section, m?, n?, one_alone);
    let copies = read_copies(reader, section);

    Some(HolderSetPlan {
        threshold: threshold?,
        copies: copies?,
        holders: holders?.1.into_iter().collect::<Option<_>>()?,
    })
}

/// One copy of each share, unless the plan says otherwise.
fn read_copies(reader: &mut PlanReader<'_>, section: &PlanSection<'_>) -> Option<u8> {
    if reader.line_of_key(section, "copies").is_none() {
        return Some(1);
    }

    let copies = reader.integer(section, "copies")?;
    match u8::try_from(copies.value) {
        Ok(few @ 1..=9) => Some(few),
        _ => {
            let message = format!("is {}; expected 1 to 9 copies of each share", copies.value);
            reader.record_mistake(copies.line, section.field_path("copies"), message);
            None
        }
    }
}

fn read_threshold(
    reader: &mut PlanReader<'_>,
    section: &PlanSection<'_>,
    m: ValueAtLine<u64>,
    n: ValueAtLine<u64>,
) -> Option<Threshold> {
    let max = u64::from(Threshold::MAX_HOLDERS);
    if n.value == 0 || n.value > max {
        reader.record_mistake(
            n.line,
            section.field_path("n"),
            format!("is {}; N must be 1 to {max}", n.value),
        );
    }

    if m.value == 0 {
        reader.record_mistake(
            m.line,
            section.field_path("m"),
            "is 0; M must be at least 1",
        );
    } else if m.value > n.value {
        let message = format!(
            "is {}, more than the {}; M must not be more than N",
            m.value,
            pluralise(n.value, "holder")
        );
        reader.record_mistake(m.line, section.field_path("m"), message);
    }

    Threshold::new(u8::try_from(m.value).ok()?, u8::try_from(n.value).ok()?).ok()
}

fn check_one_alone(
    reader: &mut PlanReader<'_>,
    section: &PlanSection<'_>,
    m: ValueAtLine<u64>,
    n: ValueAtLine<u64>,
    phrase: Option<ValueAtLine<&str>>,
) {
    let needed = m.value == 1 && n.value > 1;
    match phrase {
        None if needed => {
            let message = format!(
                "is 1 of {}: confirm this with one_alone = {ONE_ALONE_PHRASE:?}, or raise m",
                n.value
            );
            reader.record_mistake(m.line, section.field_path("m"), message);
        }
        Some(phrase) if !needed => {
            reader.record_mistake(
                phrase.line,
                section.field_path("one_alone"),
                "is allowed only if M = 1 and there are several holders; remove it",
            );
        }
        Some(phrase) if phrase.value != ONE_ALONE_PHRASE => {
            reader.record_mistake(
                phrase.line,
                section.field_path("one_alone"),
                format!("must read exactly {ONE_ALONE_PHRASE:?}"),
            );
        }
        _ => {}
    }
}

fn read_holder(reader: &mut PlanReader<'_>, section: &PlanSection<'_>) -> Option<PlannedHolder> {
    reader.report_unknown_keys(section, &["name", "sign_key", "recipient"]);
    let name = read_parsed::<HolderName>(reader, section, "name");
    let sign_key = read_parsed::<HolderKey>(reader, section, "sign_key");
    let recipient = read_parsed::<ShareRecipient>(reader, section, "recipient");

    Some(PlannedHolder {
        name: name?,
        sign_key: sign_key?,
        recipient: recipient?,
    })
}

/// Refuses two holders with the same name, signing key or recipient. They are the same person, or a mistake.
fn report_duplicates(
    reader: &mut PlanReader<'_>,
    tables: &[PlanSection<'_>],
    holders: &[Option<PlannedHolder>],
) {
    let mut seen: HashMap<(&str, String), (usize, &HolderName)> = HashMap::new();
    for (at, holder) in holders.iter().enumerate() {
        let Some(holder) = holder else { continue };
        for (key, value) in identity_fields(holder) {
            match seen.get(&(key, value.clone())) {
                Some((first, name)) => {
                    let message = format!(
                        "is the same as for holder {first} ({name}); each holder needs their own"
                    );
                    reader.record_mistake(tables[at].line(), tables[at].field_path(key), message);
                }
                None => {
                    seen.insert((key, value), (at + 1, &holder.name));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
