//! Applies the flags to the customer's configuration, and asks for what they leave open.

use std::collections::BTreeSet;
use std::path::Path;

use base::Result;
use base::error::{ErrorContext, conflict, failed, refused, usage};
use cli_support::terminal_io::{self, RequiredInput};
use client::config::KeyPin;
use client::key_split::{MIN_THRESHOLD, SplitPlan, key_in_use};
use client::{Config, DtaGroup};
use install::registration::RegistrationAnswer;
use quorum::FormatVersion1;
use toml_edit::{ArrayOfTables, DocumentMut, Table};

use super::journal::{SplitFiles, SplitJournal, read_toml};
use super::{GroupChangeArgs, SplitArgs};
use crate::commands::device::files::read_server_share;

const THRESHOLD: RequiredInput = RequiredInput {
    what: "the number of parties that are needed",
    remedy: "pass it with --threshold",
};

/// The new group, as far as it follows from files and flags.
pub(super) struct SplitDraft {
    before: String,
    plan: SplitPlan,
    /// `None` if it is a first split without `--threshold`.
    threshold: Option<u8>,
    /// The configuration of the new group's members, without keys, numbers or group.
    members: String,
}

impl SplitDraft {
    pub(super) fn new(args: &SplitArgs, files: &SplitFiles) -> Result<Self> {
        let before = files.read()?;
        let change = &args.wish;
        let old = files.parse(&before)?;
        check_flags(args, &old, &key_in_use(&old)?)?;

        let group = old.together.group();
        let mut document: DocumentMut = before.parse().map_err(failed)?;
        document.remove("group");
        let sections = document
            .remove("dta")
            .and_then(|all| all.into_array_of_tables().ok());

        // Each member with its party. The parties get their numbers at the end.
        let mut members: Vec<(Table, usize)> = Vec::new();
        for (at, (section, dta)) in sections.into_iter().flatten().zip(&old.dtas).enumerate() {
            let party = group.and_then(|group| group.number_of(&dta.name));
            members.push((section, party.map_or(at, usize::from)));
        }
        let name_of = |section: &Table| {
            section
                .get("name")
                .and_then(|name| name.as_str())
                .unwrap_or_default()
                .to_owned()
        };

        members.retain(|(section, _)| !change.remove.contains(&name_of(section)));
        for (at, path) in change.add.iter().enumerate() {
            let taken = Vec::from_iter(members.iter().map(|(section, _)| name_of(section)));
            members.push((read_section(path, files, &taken)?, old.dtas.len() + 1 + at));
        }
        for (name, path) in &change.second {
            let beside = members
                .iter()
                .find(|(section, _)| name_of(section) == *name);
            let (_, party) = beside.ok_or_else(|| unknown_member_error("--second", name, &old))?;
            let taken = Vec::from_iter(members.iter().map(|(section, _)| name_of(section)));
            members.push((read_section(path, files, &taken)?, *party));
        }

        let id_of = |section: &Table| {
            section
                .get("authority")
                .and_then(|id| id.as_str())
                .map(str::to_lowercase)
        };
        for (at, (section, _)) in members.iter().enumerate() {
            if members[..at]
                .iter()
                .any(|(other, _)| id_of(other) == id_of(section))
            {
                return Err(
                    conflict(format!("D-TA {} is a member already", name_of(section))).remedy_is(
                        "if the last key split added this D-TA, continue with `dta request split --finish`",
                    ),
                );
            }
        }

        let parties = BTreeSet::from_iter(members.iter().map(|(_, party)| *party));
        let number_of =
            |party: usize| u8::try_from(parties.range(..=party).count()).unwrap_or(u8::MAX);
        let numbers = members
            .iter()
            .map(|(section, party)| (name_of(section), number_of(*party)))
            .collect();

        let mut sections = ArrayOfTables::new();
        for (mut section, _) in members {
            section.remove("keys");
            section.remove("number");
            section.set_position(None);
            sections.push(section);
        }
        document.insert("dta", sections.into());

        let threshold = change.threshold.or(group.map(DtaGroup::threshold));
        Ok(Self {
            before,
            plan: SplitPlan {
                old,
                numbers,
                dealers: change.dealer.clone(),
                gaining: change.second.iter().map(|(name, _)| name.clone()).collect(),
                removed: change.remove.clone(),
            },
            threshold,
            members: document.to_string(),
        })
    }

    /// Whether members and threshold stay as they are.
    pub(super) fn is_renewal(&self, change: &GroupChangeArgs) -> bool {
        let has_same_members =
            change.add.is_empty() && change.second.is_empty() && change.remove.is_empty();
        has_same_members
            && self
                .plan
                .old
                .together
                .group()
                .is_some_and(|group| Some(group.threshold()) == self.threshold)
    }

    /// Whether the split that is under way is this one.
    pub(super) fn matches_journal(&self, journal: &SplitJournal) -> bool {
        let order = &journal.order;
        let members = || journal.names.iter().zip(&journal.order.members);
        let deals = |name| {
            members().any(|(own, member)| own == name && order.dealer(member.authority).is_some())
        };

        self.threshold
            .is_none_or(|threshold| threshold == order.threshold)
            && self
                .plan
                .numbers
                .iter()
                .map(|(name, number)| (name, *number))
                .eq(members().map(|(name, member)| (name, member.number)))
            && self.plan.dealers.iter().all(deals)
    }

    /// Asks every member about itself, and makes the order. `last` is when the order before it was made.
    pub(super) async fn into_journal(
        self,
        files: &SplitFiles,
        last: Option<u64>,
    ) -> Result<SplitJournal> {
        let plan = self.plan;
        plan.check_threshold(self.threshold.unwrap_or(MIN_THRESHOLD))?;
        let survey = plan.survey(files.parse(&self.members)?).await?;
        let threshold = match self.threshold {
            Some(threshold) => threshold,
            None => choose_threshold(plan.parties(), plan.current_threshold(&survey))?,
        };

        Ok(SplitJournal {
            v: FormatVersion1,
            order: plan.order(survey, threshold, last)?,
            names: plan.names(),
            before: self.before,
            members: self.members,
            openings: Vec::new(),
            dealings: Vec::new(),
            readies: Vec::new(),
            is_written: false,
            is_finished: false,
            last: None,
        })
    }
}

/// The threshold of a first split without `--threshold`. If there is a choice, a person is asked.
fn choose_threshold(parties: u8, current: u8) -> Result<u8> {
    if parties <= MIN_THRESHOLD {
        return Ok(current);
    }

    let what = format!(
        "The threshold is how many of the {parties} parties are needed. That many parties together can \
         impersonate your users, and the rest may be down. The current threshold is {current}."
    );
    terminal_io::print_diagnostic("", &what);
    loop {
        match terminal_io::ask(
            &format!("Threshold, {MIN_THRESHOLD} to {parties}: "),
            THRESHOLD,
        )?
        .parse()
        {
            Ok(threshold) if (MIN_THRESHOLD..=parties).contains(&threshold) => {
                return Ok(threshold);
            }
            _ => terminal_io::print_error(&"that is not a number in this range", None),
        }
    }
}

/// Refuses flags that do not fit the configuration, and a first split whose finish might wipe a key that devices need.
fn check_flags(args: &SplitArgs, old: &Config, key: &KeyPin) -> Result {
    let change = &args.wish;
    let is_first = old.together.group().is_none();
    for (flag, names) in [("--remove", &change.remove), ("--dealer", &change.dealer)] {
        if let Some(name) = names
            .iter()
            .find(|name| old.dtas.iter().all(|dta| dta.name != **name))
        {
            return Err(unknown_member_error(flag, name, old));
        }
        if is_first && !names.is_empty() {
            return Err(usage(format!(
                "{flag} cannot be used in a first split, in which every D-TA distributes its key and remains a member"
            ))
            .remedy_is(
                "if a D-TA is lost or compromised, get a new key without it (a login service: `dta login request \
                 --new-keys`). Otherwise split without this flag first; a second split can remove a member",
            ));
        }
    }

    if let Some(name) = change
        .dealer
        .iter()
        .find(|name| change.remove.contains(name))
    {
        return Err(
            usage(format!("{name} cannot both be a dealer and be removed"))
                .remedy_is("keep the member as a dealer now, and remove it in a second key split"),
        );
    }

    match &args.server_share {
        Some(path) => read_server_share(path)?.verify(&key.commitment).map_err(|_| {
            refused(format!("{} is not the server share of the key that the configuration pins", path.display()))
                .remedy_is("use the configuration and the server share that your servers use")
        }),
        None if is_first && !args.new => Err(usage("the first key split requires --server-share or --new")
            .remedy_is("pass the server share that your servers use, or --new if no device is enrolled under this key")),
        None => Ok(()),
    }
}

/// The one `[[dta]]` section of a file. Its paths are relative to the configuration, which it will be part of.
///
/// The file may be an answer from `dta customer accept`. That D-TA gets a name that is not `taken`.
fn read_section(path: &Path, files: &SplitFiles, taken: &[String]) -> Result<Table> {
    let mut document = match RegistrationAnswer::from_file(path)? {
        Some(answer) => {
            let section = answer.install_section(files.directory(), taken)?;
            let file = toml::Table::from_iter([("dta".to_owned(), vec![section].into())]);
            file.to_string().parse().map_err(failed)?
        }
        None => read_toml(path)?,
    };

    document.retain(|key, _| key == "dta");
    let unusable = format!("{} is not the [[dta]] section of one D-TA", path.display());
    files
        .parse(&document.to_string())
        .context(unusable.clone())?;

    let sections = document
        .remove("dta")
        .and_then(|all| all.into_array_of_tables().ok());
    match <[_; 1]>::try_from(Vec::from_iter(sections.into_iter().flatten())) {
        Ok([mut section]) => {
            section.decor_mut().set_prefix("\n");
            Ok(section)
        }
        Err(_) => Err(usage(unusable).remedy_is("put each D-TA's section into a file of its own")),
    }
}

fn unknown_member_error(flag: &str, name: &str, old: &Config) -> base::Error {
    let known: Vec<_> = old.dtas.iter().map(|dta| dta.name.as_str()).collect();
    usage(format!("{flag}: no member is named {name:?}"))
        .remedy_is(format!("the configured D-TAs are: {}", known.join(", ")))
}
