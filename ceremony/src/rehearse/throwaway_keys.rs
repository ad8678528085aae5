//! Stand-ins: to rehearse a ceremony on an existing D-TA, the tool needs a throw-away D-TA with the same setup.
//!
//! Everybody in the current manifest or the plan gets a throw-away key under their own name. This module writes a plan
//! that initialises the stand-in D-TA with these keys. It then points the rehearsed plan at that D-TA, and changes
//! nothing else in it.

use std::collections::HashSet;

use operator_protocol::holder::{HolderName, HolderPublicKeys};
use operator_protocol::plan::{
    ApprovalPlan, CeremonyPlan, HolderSetPlan, PlanTemplateError, PlanTemplateInput,
    PlannedHsmToken, SOME_HOLD_TWO_PHRASE, TemplateHolderSet, template,
};
use quorum::{HolderKey, HolderSet, Manifest, ManifestHash, SetKind};
use toml::{Table, Value};

use crate::keys::{HolderSecrets, HolderSecretsError};

/// A throw-away key for each person, looked up by their real key.
#[derive(Debug)]
pub(crate) struct ThrowawayKeys(Vec<(HolderKey, HolderSecrets)>);

impl ThrowawayKeys {
    /// Creates keys for the current holders, and for the plan's holders and approvers.
    ///
    /// # Errors
    /// When the random number generator fails.
    pub(crate) fn generate(
        plan: &CeremonyPlan,
        in_force: &Manifest,
    ) -> Result<Self, HolderSecretsError> {
        let rosters = in_force.sets().flat_map(|(_, set)| set.roster());
        let rosters = rosters.filter_map(|holder| Some((holder.sign_key, name_of(&holder.name)?)));
        let planned = plan
            .sets()
            .flat_map(|(_, set): (_, &HolderSetPlan)| &set.holders);
        let planned = planned.map(|holder| (holder.sign_key, holder.name.clone()));
        let approvers = plan.approval.iter().flat_map(approvers);

        let mut known = HashSet::new();
        let people = rosters.chain(planned).chain(approvers);
        people
            .filter(|(key, _)| known.insert(*key))
            .map(|(key, name)| Ok((key, HolderSecrets::generate(&name)?)))
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// All throw-away keys, starting with the current holders'.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &HolderSecrets> {
        self.0.iter().map(|(_, key)| key)
    }

    /// The plan that initialises a stand-in D-TA on `token`, with the same names and the same M of N as this manifest.
    ///
    /// # Errors
    /// [`PlanTemplateError`], which a valid manifest never causes.
    pub(crate) fn init_plan(
        &self,
        in_force: &Manifest,
        token: &PlannedHsmToken,
    ) -> Result<String, PlanTemplateError> {
        let unlock = self.public_keys(&in_force.unlock);
        let domain = in_force.set(SetKind::Domain);
        let of_domain = domain.map(|set| self.public_keys(set)).unwrap_or_default();

        let text = template(PlanTemplateInput {
            authority: &in_force.authority,
            m: in_force.unlock.threshold().m(),
            holders: &unlock,
            // The admin set plays no part in creating a successor manifest.
            admin: None,
            domain: domain.map(|set| TemplateHolderSet {
                m: set.threshold().m(),
                holders: &of_domain,
            }),
            approvers: &[],
            token,
        })?;

        let some_hold_two = of_domain.iter().any(|holder| unlock.contains(holder));
        Ok(match some_hold_two {
            true => format!("some_hold_two = {SOME_HOLD_TWO_PHRASE:?}\n{text}"),
            false => text,
        })
    }

    /// Rewrites the valid plan `text` to use the stand-in D-TA's manifest, people and token.
    #[must_use]
    pub(crate) fn rewrite_plan(
        &self,
        text: &str,
        succeeds: &ManifestHash,
        token: &PlannedHsmToken,
    ) -> String {
        const CHECKED: &str = "the plan was checked";
        let mut plan: Table = toml::from_str(text).expect(CHECKED);
        plan.insert("succeeds".to_owned(), Value::String(succeeds.to_string()));

        for (section, people) in [
            ("unlock", "holders"),
            ("domain", "holders"),
            ("approval", "approvers"),
        ] {
            let section = plan.get_mut(section).and_then(Value::as_table_mut);
            let people = section.and_then(|section| section.get_mut(people)?.as_array_mut());
            for person in people.into_iter().flatten() {
                self.replace_keys(person.as_table_mut().expect(CHECKED))
                    .expect(CHECKED);
            }
        }

        let hsm = plan.get_mut("hsm").and_then(Value::as_table_mut);
        let hsm = hsm.expect(CHECKED);
        hsm.remove("seal");
        for (key, value) in [
            ("token_label", &token.label),
            ("token_serial", &token.serial),
        ] {
            hsm.insert(key.to_owned(), Value::String(value.clone()));
        }

        plan.to_string()
    }

    fn public_keys(&self, set: &HolderSet) -> Vec<HolderPublicKeys> {
        let roster = set.roster().iter();
        let publics = roster.filter_map(|holder| self.stand_in(&holder.sign_key));
        publics.map(|key| key.public().clone()).collect()
    }

    fn stand_in(&self, of: &HolderKey) -> Option<&HolderSecrets> {
        let mut people = self.0.iter();
        people.find_map(|(key, stand_in)| (key == of).then_some(stand_in))
    }

    /// Replaces a person's keys with throw-away keys. `None` if the person is unknown.
    fn replace_keys(&self, person: &mut Table) -> Option<()> {
        let own: HolderKey = person.get("sign_key")?.as_str()?.parse().ok()?;
        let stand_in = self.stand_in(&own)?.public();
        let keys = [
            ("sign_key", stand_in.sign_key.to_string()),
            ("recipient", stand_in.recipient.to_string()),
        ];
        for (name, key) in keys {
            if let Some(value) = person.get_mut(name) {
                *value = Value::String(key);
            }
        }
        Some(())
    }
}

/// Every holder in a manifest came from a plan, and plans accept only valid holder names.
fn name_of(name: &quorum::Name) -> Option<HolderName> {
    name.as_str().parse().ok()
}

fn approvers(approval: &ApprovalPlan) -> impl Iterator<Item = (HolderKey, HolderName)> {
    let approvers = approval.approvers.iter();
    approvers.map(|approver| (approver.sign_key, approver.name.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::reshare::testing::plan_with_domain;
    use crate::testing::DtaWithHolders;
    use operator_protocol::change::ChangePlan;
    use operator_protocol::change::reshare::HolderSetChange;
    use operator_protocol::plan::parse_plan;

    fn holder(name: &str) -> HolderSecrets {
        HolderSecrets::generate(&name.parse().unwrap()).unwrap()
    }

    fn token() -> PlannedHsmToken {
        PlannedHsmToken {
            label: "throw-away".to_owned(),
            serial: "0123456789abcdef".to_owned(),
            seal: Default::default(),
        }
    }

    #[test]
    fn the_plan_changes_the_same_of_the_d_ta_that_stands_in() {
        let dealt = DtaWithHolders::new(2, 3);
        let in_force = dealt.chain.current();
        let stays = dealt.holders[0].duplicate();
        let domain = [holder("gina").public().clone()];
        let new = [stays, holder("dave")];
        let text = plan_with_domain(&dealt, (2, &new), Some((1, &domain)));
        let plan = parse_plan(&text).unwrap();
        let stand_ins = ThrowawayKeys::generate(&plan, in_force).unwrap();
        assert_eq!(stand_ins.keys().count(), 5, "nobody has two");

        let founding = parse_plan(&stand_ins.init_plan(in_force, &token()).unwrap()).unwrap();
        assert_eq!(founding.unlock.threshold, in_force.unlock.threshold());
        assert_eq!(
            (&founding.authority, &founding.token),
            (&plan.authority, &token())
        );

        // Pretend that it was founded: only the keys matter here.
        let mut other = in_force.clone();
        other.unlock = founding
            .unlock
            .to_holder_set(
                in_force.unlock.set_id(),
                in_force.unlock.epoch(),
                in_force.unlock.commitments().clone(),
            )
            .unwrap();
        let turned = parse_plan(&stand_ins.rewrite_plan(&text, &other.hash(), &token())).unwrap();
        turned.check_against(&other).unwrap();
        assert_eq!(turned.token, token());
        let said = |plan, manifest| {
            let changes = HolderSetChange::planned(plan, manifest);
            changes
                .iter()
                .map(HolderSetChange::to_string)
                .collect::<Vec<_>>()
        };
        assert_eq!(said(&turned, &other), said(&plan, in_force));
        let own = |plan: &CeremonyPlan| {
            let holders = plan.sets().flat_map(|(_, set)| set.holders.clone());
            holders
                .map(|holder| holder.sign_key)
                .collect::<HashSet<_>>()
        };
        assert!(own(&turned).is_disjoint(&own(&plan)), "no own key is used");
    }
}
