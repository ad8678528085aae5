//! Checks that a holder's share alone is enough to detect a request that former holders have forged.

use quorum::ManifestChain;

use super::{DoctorTopic, InstanceChecker};

impl InstanceChecker<'_> {
    /// Warns of an unlock set that an earlier release dealt after the initial key ceremony. The D-TA works with such a
    /// set.
    pub(super) fn check_unlock_set(&mut self, chain: &ManifestChain) {
        let epoch = chain.current().unlock.epoch();

        if !chain.is_pinned() {
            self.warn(
                DoctorTopic::Holders,
                format!("the shares of epoch {epoch} are not bound to their manifest, so former holders can deceive a \
                    holder who has no checkpoint (.seen) file"),
                "upgrade the authority to this release, and then run `dta reshare`; the holders can stay the same \
                 (docs/guide/ceremonies/reshare.md)",
            );
        } else if chain.check_pinned().is_err() {
            // One in 16 million of the earlier releases' random ids looks marked.
            self.warn(
                DoctorTopic::Holders,
                format!("the holder set id of epoch {epoch} does not match its manifest, so holders who use this release refuse every request"),
                "have the holders use release 0.5.0 until they have reshared (docs/specification/ceremonies.md)",
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::doctor::{DoctorFinding, FindingLevel};

    /// The findings for a chain of these manifests of the test vector.
    fn findings(names: &[&str]) -> Vec<DoctorFinding> {
        let vector = include_str!("../../../tests/vectors/set_id_v1.json");
        let vector: Value = serde_json::from_str(vector).unwrap();
        let manifest = |name: &&str| serde_json::from_value(vector["manifests"][name].clone());
        let manifests = names.iter().map(|name| manifest(name).unwrap());
        let chain = ManifestChain::verify(manifests.collect()).unwrap();

        let mut visit = InstanceChecker {
            installed: None,
            name: "east".to_owned(),
            directory: "/etc/dta/east".into(),
            outage_level: FindingLevel::Fail,
            findings: Vec::new(),
        };
        visit.check_unlock_set(&chain);
        visit.findings
    }

    #[test]
    fn only_a_later_set_that_does_not_pin_its_manifest_gets_a_warning() {
        assert!(findings(&["genesis"]).is_empty());
        assert!(findings(&["genesis", "reshare", "hsm-added"]).is_empty());

        for (successor, wanted) in [
            (
                "unmarked",
                "the shares of epoch 2 are not bound to their manifest",
            ),
            (
                "false-node",
                "the holder set id of epoch 2 does not match its manifest",
            ),
        ] {
            let [finding] = &findings(&["genesis", successor])[..] else {
                panic!("{successor} should have one finding");
            };
            assert!(finding.level == FindingLevel::Warn);
            assert!(finding.what.starts_with(wanted), "{}", finding.what);
            assert!(finding.remedy.as_ref().unwrap().contains("reshare"));
        }
    }
}
