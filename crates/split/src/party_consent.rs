//! A party gains a machine only with the consent of its own holders.
//!
//! Every machine of a party gets the party's threshold share, and anybody can set up a D-TA whose only holder they are.
//! Holders sign only at a dealer. So a party that changes must deal, with a machine that it already has. A new
//! party cannot deal, so it has one machine, and adds others in a later split.

use wire::api::AuthorityIdHex;

use crate::{SplitMember, SplitOrder, SplitRefusal};

impl SplitOrder {
    /// The machines of the party with this number.
    pub fn machines(&self, number: u8) -> impl Iterator<Item = &SplitMember> {
        self.members
            .iter()
            .filter(move |member| member.number == number)
    }

    /// Whether a machine of this party is a dealer, so that holders of the party must sign.
    pub fn party_deals(&self, number: u8) -> bool {
        self.machines(number)
            .any(|machine| self.dealer(machine.authority).is_some())
    }

    /// Whether this D-TA is a member whose party has other machines too.
    pub fn is_one_of_several(&self, authority: AuthorityIdHex) -> bool {
        self.member(authority)
            .is_some_and(|member| self.machines(member.number).count() > 1)
    }

    /// The number that this order gives to a member of a later order, unless that member has gained a node key. An
    /// authority id is public, so a new node key may be another machine that uses the old id.
    pub fn number_with_same_keys(&self, later: &SplitMember) -> Option<u8> {
        let earlier = self.member(later.authority)?;
        later
            .node_keys
            .iter()
            .all(|key| earlier.node_keys.contains(key))
            .then_some(earlier.number)
    }

    /// A dealer's check of every party. `before` is the order that made the current group, if the dealer has it.
    pub(crate) fn check_parties_consent(
        &self,
        before: Option<&SplitOrder>,
    ) -> Result<(), SplitRefusal> {
        let old_number = |member: &SplitMember| Some(before?.member(member.authority)?.number);
        let has_same_keys = |member: &SplitMember| {
            before.is_some_and(|before| before.number_with_same_keys(member).is_some())
        };

        for member in &self.members {
            // A party of one machine has no other to ask. The dealers' holders see that on their screens.
            if !self.is_one_of_several(member.authority)
                || before.is_some_and(|before| self.was_one_party(member.number, before))
            {
                continue;
            }
            if self.is_new_party(member.number, before) {
                return Err(SplitRefusal::for_member(
                    "new-party",
                    member.authority,
                    "its party is new and has several machines, but the party's own holders cannot be asked yet",
                ));
            }

            // The holders of a new machine, or of one with a new node key, cannot speak for a machine that is known.
            let mut may_consent: Vec<_> = self
                .machines(member.number)
                .filter(|machine| {
                    old_number(member).is_none_or(|old| old_number(machine) == Some(old))
                        && (has_same_keys(machine) || !has_same_keys(member))
                })
                .collect();
            if may_consent
                .iter()
                .all(|machine| self.dealer(machine.authority).is_none())
            {
                // An unchanged machine can consent for all machines of its party.
                may_consent.sort_by_key(|machine| {
                    (!has_same_keys(machine), old_number(machine).is_none())
                });
                return Err(must_deal(may_consent.first().unwrap_or(&member)));
            }
        }
        Ok(())
    }

    /// A member that does not deal checks its own party, because dealers of an earlier release do not.
    /// The member may have been restored from a backup, so its `earlier` orders may lack a machine that the party has
    /// gained since. Any dealer of the party therefore counts.
    pub(crate) fn check_own_party_consents<'a>(
        &self,
        own: &SplitMember,
        earlier: impl Iterator<Item = &'a SplitOrder> + Clone,
    ) -> Result<(), SplitRefusal> {
        if !self.is_one_of_several(own.authority)
            || self.party_deals(own.number)
            || earlier
                .clone()
                .any(|before| self.was_one_party(own.number, before))
        {
            return Ok(());
        }

        let unchanged = self.machines(own.number).find(|machine| {
            earlier
                .clone()
                .any(|before| before.number_with_same_keys(machine).is_some())
        });
        Err(must_deal(unchanged.unwrap_or(own)))
    }

    /// Whether no machine of this party has had a part of the key. Without `before`, only a first split shows that.
    fn is_new_party(&self, number: u8, before: Option<&SplitOrder>) -> bool {
        let has_no_old_machine = match before {
            Some(before) => self
                .machines(number)
                .all(|machine| before.member(machine.authority).is_none()),
            None => self.dealers.iter().all(|dealer| dealer.number.is_none()),
        };
        has_no_old_machine && !self.party_deals(number)
    }

    /// Whether all machines of this party were in one party of `before`, with their present node keys.
    fn was_one_party(&self, number: u8, before: &SplitOrder) -> bool {
        (1..=before.parties()).any(|old| {
            self.machines(number)
                .all(|machine| before.number_with_same_keys(machine) == Some(old))
        })
    }
}

/// The refusal names the machine that must deal, so that the customer's tool can suggest the dealers.
fn must_deal(machine: &SplitMember) -> SplitRefusal {
    SplitRefusal::for_member(
        "party-consent",
        machine.authority,
        "it must be a dealer, because its party has a machine or a node key that may be new, and the party's own holders \
         are not asked otherwise",
    )
}
