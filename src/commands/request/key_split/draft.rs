//! Turns the customer's configuration and the flags into a split order.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use base::error::{ErrorContext, failed, refused, usage};
use base::plural::{pluralise, pluralise_with};
use base::time::unix_seconds;
use base::{Hex, Result};
use cli_support::terminal_io::{self, RequiredInput};
use client::config::{DtaPins, KeyPin};
use client::{
    CapabilitySurvey, Client, Config, DtaCapabilities, DtaGroup, DtaSelection, SurveyWait,
};
use install::registration::RegistrationAnswer;
use mpin::Commitment;
use quorum::FormatVersion1;
use split::{MAX_ORDER_LIFETIME_SECONDS, MemberNodeKey, SplitDealer, SplitMember, SplitOrder};
use toml_edit::{ArrayOfTables, DocumentMut, Table};
use wire::api::{AuthorityIdHex, CommitmentHex, CustomerInfo, KeyVersion};

use super::journal::{SplitFiles, SplitJournal, read_toml};
use super::rounds::with_member_names;
use super::{GroupChangeArgs, SplitArgs};
use crate::commands::device::files::read_server_share;
use crate::commands::request::failure;

const MIN_THRESHOLD: u8 = 2;

const THRESHOLD: RequiredInput = RequiredInput {
    what: "the number of parties that are needed",
    remedy: "pass it with --threshold",
};

/// The new group, as far as it follows from files and flags.
pub(super) struct SplitDraft {
    before: String,
    old: Config,
    /// The key that is split.
    group_key: KeyPin,
    /// `None` if it is a first split without `--threshold`.
    threshold: Option<u8>,
    /// The configuration of the new group's members, without keys, numbers or group.
    members: String,
    /// Each member's name and new number, in the order of `members`.
    numbers: Vec<(String, u8)>,
}

impl SplitDraft {
    pub(super) fn new(args: &SplitArgs, files: &SplitFiles) -> Result<Self> {
        let before = files.read()?;
        let change = &args.wish;
        let old = files.parse(&before)?;
        let group_key = key_in_use(&old)?;
        check_flags(args, &old)?;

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
                    usage(format!("D-TA {} is a member already", name_of(section))).remedy_is(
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
            old,
            group_key,
            threshold,
            members: document.to_string(),
            numbers,
        })
    }

    /// Whether members and threshold stay as they are.
    pub(super) fn is_renewal(&self, change: &GroupChangeArgs) -> bool {
        let has_same_members =
            change.add.is_empty() && change.second.is_empty() && change.remove.is_empty();
        has_same_members
            && self
                .old
                .together
                .group()
                .is_some_and(|group| Some(group.threshold()) == self.threshold)
    }

    /// Whether the split that is under way is this one.
    pub(super) fn matches_journal(&self, journal: &SplitJournal, dealers: &[String]) -> bool {
        let order = &journal.order;
        let members = || journal.names.iter().zip(&journal.order.members);
        let deals = |name| {
            members().any(|(own, member)| own == name && order.dealer(member.authority).is_some())
        };

        self.threshold
            .is_none_or(|threshold| threshold == order.threshold)
            && self
                .numbers
                .iter()
                .map(|(name, number)| (name, *number))
                .eq(members().map(|(name, member)| (name, member.number)))
            && dealers.iter().all(deals)
    }

    /// Asks every member about itself, and makes the order. `last` is when the order before it was made.
    pub(super) async fn into_journal(
        self,
        args: &SplitArgs,
        files: &SplitFiles,
        last: Option<u64>,
    ) -> Result<SplitJournal> {
        let numbers: Vec<_> = self.numbers.iter().map(|(_, number)| *number).collect();
        let check = |threshold| {
            let checked = mpin::group::check_numbers(threshold, &numbers);
            checked.map_err(|error| {
                usage(error).remedy_is("choose another --threshold, or other members")
            })
        };
        check(self.threshold.unwrap_or(MIN_THRESHOLD))?;

        let config = files.parse(&self.members)?;
        let pins: Vec<_> = config
            .dtas
            .iter()
            .map(|dta| (dta.authority, node_keys(dta)))
            .collect();

        let client = Client::new(config).map_err(failure::client)?;
        // This also verifies that each member knows its keys.
        let survey = client.survey(DtaSelection::All, &[], SurveyWait::No).await;
        let survey = survey
            .and_then(CapabilitySurvey::answered)
            .map_err(failure::client);
        let survey = survey.context(
            "a key split requires every member to be available; use --remove to exclude a member that is permanently gone",
        )?;

        let customers = survey
            .offers
            .iter()
            .map(|offer| (offer.dta.clone(), offer.customer.clone()));
        let customers = BTreeMap::from_iter(customers);
        self.check_permit_windows(&pins, &customers)?;

        let threshold = match self.threshold {
            Some(threshold) => threshold,
            None => self.choose_threshold(&survey.offers)?,
        };
        check(threshold)?;

        let members =
            self.numbers
                .iter()
                .zip(pins)
                .map(|((name, number), (authority, node_keys))| SplitMember {
                    authority,
                    customer: customers[name].id.clone(),
                    node_keys,
                    number: *number,
                });

        let mut id = [0; 16];
        getrandom::fill(&mut id).map_err(failed)?;
        // Members tell the newer of two splits by this time.
        let created = unix_seconds().max(last.map_or(0, |last| last + 1));
        let order = SplitOrder {
            id: Hex(id),
            created,
            expires: created + MAX_ORDER_LIFETIME_SECONDS,
            suite: self.group_key.suite,
            threshold,
            commitment: commitment_hex(self.group_key.commitment),
            members: members.collect(),
            dealers: self.select_dealers(&args.wish, &customers)?,
        };

        let names: Vec<_> = self.numbers.into_iter().map(|(name, _)| name).collect();
        order
            .check()
            .map_err(|refusal| refused(with_member_names(&refusal.to_string(), &order, &names)))?;

        Ok(SplitJournal {
            v: FormatVersion1,
            order,
            names,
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

    /// The threshold of a first split without `--threshold`. If there is a choice, a person is asked.
    fn choose_threshold(&self, offers: &[DtaCapabilities]) -> Result<u8> {
        let parties = self
            .numbers
            .iter()
            .map(|(_, number)| *number)
            .max()
            .unwrap_or(0);
        let all = u8::try_from(self.old.dtas.len()).unwrap_or(u8::MAX);
        let current = self
            .threshold_before_rotation(offers)
            .map_or(all, |before| before.clamp(MIN_THRESHOLD, parties));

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

    /// If each D-TA has created its pinned key after a threshold share, the threshold of that share's group. No D-TA
    /// can lower it alone.
    fn threshold_before_rotation(&self, offers: &[DtaCapabilities]) -> Option<u8> {
        let of_one = |dta: &DtaPins| {
            let pinned = dta.keys.keys().next()?;
            let offer = offers.iter().find(|offer| offer.dta == dta.name)?;
            Some(
                offer
                    .parts
                    .iter()
                    .rfind(|part| part.key < *pinned)?
                    .threshold,
            )
        };

        self.old
            .dtas
            .iter()
            .map(of_one)
            .collect::<Option<Vec<_>>>()?
            .into_iter()
            .max()
    }

    /// Refuses a new member whose permit window is shorter than the others'. It would underestimate how long the old
    /// group's permits may last.
    fn check_permit_windows(
        &self,
        pins: &[(AuthorityIdHex, Vec<MemberNodeKey>)],
        customers: &BTreeMap<String, CustomerInfo>,
    ) -> Result {
        // A rebuilt member may well have its old name.
        let is_old = |name: &str| {
            let mut members = self.numbers.iter().zip(pins);
            members.any(|((own, _), (id, _))| {
                own == name && self.old.dtas.iter().any(|dta| dta.authority == *id)
            })
        };

        let days = |customer: &CustomerInfo| customer.limits.permit_days;
        let old = customers.iter().filter(|(name, _)| is_old(name));
        let longest = old.map(|(_, customer)| days(customer)).max().unwrap_or(0);
        match customers.iter().find(|(name, customer)| !is_old(name) && days(customer) < longest) {
            None => Ok(()),
            Some((name, customer)) => Err(refused(format!(
                "the check `permit-window` failed for D-TA {name}: it issues time permits for {}, but the other \
                 D-TAs issue them for up to {longest}", pluralise(days(customer), "day")))
            .remedy_is("ask that D-TA's operator to set the same policy as at the other D-TAs, with `dta customer policy set`")),
        }
    }

    /// All of today's D-TAs, or t parties of a group that serve their pinned threshold shares. A party that gains a
    /// machine is always among them, because only a dealer asks its holders.
    fn select_dealers(
        &self,
        change: &GroupChangeArgs,
        customers: &BTreeMap<String, CustomerInfo>,
    ) -> Result<Vec<SplitDealer>> {
        let group = self.old.together.group();
        let chosen = &change.dealer;
        // Each dealer with its party's new number.
        let mut dealers: Vec<(SplitDealer, Option<u8>)> = Vec::new();
        for dta in self
            .old
            .dtas
            .iter()
            .filter(|dta| chosen.is_empty() || chosen.contains(&dta.name))
        {
            let (key, pin) = only_key(dta)?;
            let number = group.and_then(|group| group.number_of(&dta.name));
            let dealer = SplitDealer {
                authority: dta.authority,
                key,
                commitment: commitment_hex(pin.commitment),
                number,
            };

            let mut served = customers
                .get(&dta.name)
                .into_iter()
                .flat_map(|customer| &customer.keys);
            if !served.any(|one| (one.key, one.commitment) == (key, dealer.commitment)) {
                if group.is_some() && chosen.is_empty() {
                    continue;
                }
                return Err(refused(format!("the check `own-key` failed for D-TA {}: it does not serve its pinned key {key}", dta.name))
                    .remedy_is("`dta request key` shows what each D-TA serves"));
            }

            if number.is_none() || dealers.iter().all(|(other, _)| other.number != number) {
                dealers.push((dealer, self.number_of(&dta.name)));
            }
        }

        let needed = group.map_or(dealers.len(), |group| group.threshold().into());
        if dealers.len() < needed {
            let what = format!(
                "{}, but the new group has only {} that can do so",
                pluralise_with(
                    needed,
                    "party must redistribute its threshold share",
                    "parties must redistribute their threshold shares"
                ),
                dealers.len()
            );
            return Err(refused(what).remedy_is("keep more members in the group, or specify more dealers with --dealer; you can remove a dealer later, in a second key split"));
        }

        let mut required = BTreeSet::new();
        for (name, _) in &change.second {
            let party = self.number_of(name);
            let is_new_party =
                self.old.dtas.iter().all(|dta| {
                    change.remove.contains(&dta.name) || self.number_of(&dta.name) != party
                });
            // A new party cannot deal, so none of its holders would sign.
            if is_new_party {
                return Err(refused(format!(
                    "the check `new-party` failed for D-TA {name}: a new party joins with one machine"
                ))
                .remedy_is("leave out --second, and add that machine in a later split, which the party's holders sign"));
            }
            if dealers.iter().all(|(_, number)| *number != party) {
                return Err(refused(format!(
                    "the check `party-consent` failed for D-TA {name}: its party gains a machine, which its holders \
                     must approve, but none of its machines is a dealer"
                ))
                .remedy_is(
                    "if you use --dealer, name that D-TA too. If it has no threshold share, run a split without \
                     --second first",
                ));
            }
            required.insert(party);
        }
        // The members also require a party with several machines to deal if it has a new node key. The configuration
        // does not show that, so the customer names the dealer.
        for party in chosen.iter().map(|name| self.number_of(name)) {
            let machines = self
                .numbers
                .iter()
                .filter(|(_, number)| Some(*number) == party);
            if machines.count() > 1 {
                required.insert(party);
            }
        }

        dealers.sort_by_key(|(_, party)| !required.contains(party));
        dealers.truncate(needed.max(required.len()));
        Ok(dealers.into_iter().map(|(dealer, _)| dealer).collect())
    }

    /// The number of a member's party in the new group.
    fn number_of(&self, name: &str) -> Option<u8> {
        let (_, number) = self.numbers.iter().find(|(own, _)| own == name)?;
        Some(*number)
    }
}

/// Refuses flags that do not fit the configuration, and a first split whose finish might wipe a key that devices need.
fn check_flags(args: &SplitArgs, old: &Config) -> Result {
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
            .remedy_is("run the first key split without this flag; a second split can then remove a member"));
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
        Some(path) => read_server_share(path)?.verify(&key_in_use(old)?.commitment).map_err(|_| {
            refused(format!("{} is not the server share of the key that the configuration pins", path.display()))
                .remedy_is("use the configuration and the server share that your servers use")
        }),
        None if is_first && !args.new => Err(usage("the first key split requires --server-share or --new")
            .remedy_is("pass the server share that your servers use, or --new if no device is enrolled under this key")),
        None => Ok(()),
    }
}

fn key_in_use(config: &Config) -> Result<KeyPin> {
    if let Some(group) = config.together.group() {
        return Ok(KeyPin {
            suite: group.suite(),
            commitment: group.commitment(),
        });
    }
    if config.together.names().next().is_some() {
        return Err(
            usage("the key cannot be split while the configuration has a [together] table").remedy_is(
                "finish the key rotation first, or run the split with a second configuration file that pins only the new keys",
            ),
        );
    }

    let pins = config
        .dtas
        .iter()
        .map(|dta| Ok(only_key(dta)?.1))
        .collect::<Result<Vec<_>>>()?;
    if pins.iter().any(|pin| pin.suite != pins[0].suite) {
        return Err(
            usage("the pinned keys have different suites").remedy_is("pin keys of one suite")
        );
    }

    let commitment = Commitment::combine(&Vec::from_iter(pins.iter().map(|pin| pin.commitment)));
    Ok(KeyPin {
        suite: pins[0].suite,
        commitment: commitment.map_err(refused)?,
    })
}

fn only_key(dta: &DtaPins) -> Result<(KeyVersion, KeyPin)> {
    match Vec::from_iter(&dta.keys)[..] {
        [(key, pin)] => Ok((*key, *pin)),
        ref keys => Err(usage(format!(
            "the configuration pins {} keys of D-TA {}, but a key split requires exactly one",
            keys.len(),
            dta.name
        ))
        .remedy_is("keep only the [dta.keys.VERSION] table of the key to split")),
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

fn node_keys(dta: &DtaPins) -> Vec<MemberNodeKey> {
    std::iter::once(&dta.node_key)
        .chain(&dta.more_node_keys)
        .cloned()
        .map(MemberNodeKey)
        .collect()
}

fn commitment_hex(commitment: Commitment) -> CommitmentHex {
    CommitmentHex::from_bytes(commitment.to_compressed())
}
