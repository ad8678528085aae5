//! Makes the order of a split: asks the new group's members about themselves, and selects the dealers.

use std::collections::{BTreeMap, BTreeSet};

use base::error::{ErrorContext, failed, refused, usage};
use base::plural::{pluralise, pluralise_with};
use base::time::unix_seconds;
use base::{Hex, Result};
use mpin::Commitment;
use split::{MAX_ORDER_LIFETIME_SECONDS, MemberNodeKey, SplitDealer, SplitMember, SplitOrder};
use wire::api::{CommitmentHex, CustomerInfo, KeyVersion};

use super::rounds::with_member_names;
use crate::config::{DtaPins, KeyPin};
use crate::failure::from_client_error;
use crate::{CapabilitySurvey, Client, Config, DtaCapabilities, DtaSelection, SurveyWait};

pub const MIN_THRESHOLD: u8 = 2;

/// The group that a customer wants.
pub struct SplitPlan {
    /// The configuration before the split.
    pub old: Config,
    /// The name of each member of the new group, and the number of its party.
    pub numbers: Vec<(String, u8)>,
    /// The dealers that the customer has chosen, if any.
    pub dealers: Vec<String>,
    /// The members whose party gains a machine.
    pub gaining: Vec<String>,
    /// The D-TAs that leave the group.
    pub removed: Vec<String>,
}

/// What the new group's members have said about themselves.
pub struct MemberSurvey {
    members: Vec<SplitMember>,
    offers: Vec<DtaCapabilities>,
    /// The customer's record at each member, by the member's name.
    customers: BTreeMap<String, CustomerInfo>,
}

impl SplitPlan {
    /// How many parties the new group has.
    pub fn parties(&self) -> u8 {
        self.numbers
            .iter()
            .map(|(_, number)| *number)
            .max()
            .unwrap_or(0)
    }

    /// The names of the new group's members.
    pub fn names(&self) -> Vec<String> {
        self.numbers.iter().map(|(name, _)| name.clone()).collect()
    }

    /// Refuses a threshold that these parties cannot have.
    pub fn check_threshold(&self, threshold: u8) -> Result {
        let numbers = Vec::from_iter(self.numbers.iter().map(|(_, number)| *number));
        mpin::group::check_numbers(threshold, &numbers)
            .map(drop)
            .map_err(|error| usage(error).remedy_is("choose another --threshold, or other members"))
    }

    /// Asks every member about itself. `config` lists the members in the order of [`Self::numbers`].
    pub async fn survey(&self, config: Config) -> Result<MemberSurvey> {
        let pins = Vec::from_iter(
            config
                .dtas
                .iter()
                .map(|dta| (dta.authority, node_keys(dta))),
        );
        let client = Client::new(config).map_err(from_client_error)?;

        // This also verifies that each member knows its keys.
        let offers = client
            .survey(DtaSelection::All, &[], SurveyWait::No)
            .await
            .and_then(CapabilitySurvey::answered)
            .map_err(from_client_error)
            .context(
                "a key split requires every member to be available; use --remove to exclude a member that is permanently gone",
            )?
            .offers;

        let customers = BTreeMap::from_iter(
            offers
                .iter()
                .map(|offer| (offer.dta.clone(), offer.customer.clone())),
        );
        let members = self
            .numbers
            .iter()
            .zip(pins)
            .map(|((name, number), (authority, node_keys))| SplitMember {
                authority,
                customer: customers[name].id.clone(),
                node_keys,
                number: *number,
            })
            .collect();

        let survey = MemberSurvey {
            members,
            offers,
            customers,
        };
        self.check_permit_windows(&survey)?;
        Ok(survey)
    }

    /// How many parties protect a key that has not been split yet.
    pub fn current_threshold(&self, survey: &MemberSurvey) -> u8 {
        match self.threshold_before_rotation(&survey.offers) {
            Some(before) => before.clamp(MIN_THRESHOLD, self.parties()),
            None => u8::try_from(self.old.dtas.len()).unwrap_or(u8::MAX),
        }
    }

    /// Makes the order. `last` is when the order before it was made.
    pub fn order(
        &self,
        survey: MemberSurvey,
        threshold: u8,
        last: Option<u64>,
    ) -> Result<SplitOrder> {
        self.check_threshold(threshold)?;
        let group_key = key_in_use(&self.old)?;

        let mut id = [0; 16];
        getrandom::fill(&mut id).map_err(failed)?;
        // Members tell the newer of two splits by this time.
        let created = unix_seconds().max(last.map_or(0, |last| last + 1));
        let order = SplitOrder {
            id: Hex(id),
            created,
            expires: created + MAX_ORDER_LIFETIME_SECONDS,
            suite: group_key.suite,
            threshold,
            commitment: commitment_hex(group_key.commitment),
            members: survey.members,
            dealers: self.select_dealers(&survey.customers)?,
        };

        order.check().map_err(|refusal| {
            refused(with_member_names(
                &refusal.to_string(),
                &order,
                &self.names(),
            ))
        })?;
        Ok(order)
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
    fn check_permit_windows(&self, survey: &MemberSurvey) -> Result {
        let customers = &survey.customers;
        // A rebuilt member may well have its old name.
        let is_old = |name: &str| {
            let mut members = self.numbers.iter().zip(&survey.members);
            members.any(|((own, _), member)| {
                own == name
                    && self
                        .old
                        .dtas
                        .iter()
                        .any(|dta| dta.authority == member.authority)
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
        customers: &BTreeMap<String, CustomerInfo>,
    ) -> Result<Vec<SplitDealer>> {
        let group = self.old.together.group();
        let chosen = &self.dealers;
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
        for name in &self.gaining {
            let party = self.number_of(name);
            let is_new_party =
                self.old.dtas.iter().all(|dta| {
                    self.removed.contains(&dta.name) || self.number_of(&dta.name) != party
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

/// The key that a split of this configuration distributes.
pub fn key_in_use(config: &Config) -> Result<KeyPin> {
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
