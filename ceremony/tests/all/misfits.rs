//! The verifiers of a founding and of a recovery refuse papers with one false statement, even if the node signed it.

use std::fs;
use std::path::Path;
use std::rc::Rc;

use audit::VerifierKey;
use base::Hex;
use base::seal::SealWay;
use ceremony::found::{self, FoundingPapers};
use ceremony::recover::{RecoveryPapers, verify_recovery};
use hsm::harness::SoftHsm;
use operator_protocol::confirmation::SetConfirmation;
use operator_protocol::plan::{Plan, SetPlan};
use operator_protocol::transcript::{
    Account, CeremonyKind, RecoveryRecord, SignedTranscript, Transcript,
};
use quorum::{Epoch, Manifest, SetDescription, SetKind, SignedManifest, Threshold};
use test_ceremony::refusal::{
    Row, approval_by, assert_each_refused, other, other_hash, other_set, stranger,
};

use crate::lost::{Lost, chain_of};

/// What both verifiers check.
const OF_BOTH: &[Row<Papers>] = &[
    ("authority_id:", |it| it.told.authority_id = other_hash()),
    ("authority: * manifest", |it| it.told.authority = other()),
    ("set_id:", |it| it.told.set_id = other_set()),
    ("epoch:", |it| it.told.epoch = Epoch::new(9)),
    ("m: * manifest", |it| it.told.m = 1),
    ("n: * manifest", |it| it.told.n = 9),
    ("suites: * manifest", |it| it.told.suites.clear()),
    ("token.serial: * manifest", |it| {
        it.told.token.serial = other()
    }),
    ("token.label: * manifest", |it| {
        it.told.token.label = other()
    }),
    ("number of nodes:", |it| it.reissue(add_node)),
    ("plan:", |it| it.told.plan = Hex([7; 32])),
    ("authority: * plan", |it| it.plan.authority = other()),
    ("m: * plan", |it| resize(&mut it.plan.unlock, 1, 3)),
    ("n: * plan", |it| resize(&mut it.plan.unlock, 2, 9)),
    ("token.label: * plan", |it| it.plan.token.label = other()),
    ("token.serial: * plan", |it| it.plan.token.serial = other()),
    ("sealing method:", |it| {
        it.plan.token.seal = SealWay::RsaOaepSha1
    }),
    ("suites: * plan", |it| it.plan.suites.clear()),
    ("holder 2:", |it| it.plan.unlock.holders[1].name = other()),
    ("holder 2:", |it| {
        it.plan.unlock.holders[1].sign_key = stranger().public().sign_key
    }),
    ("holder 2:", |it| {
        it.plan.unlock.holders[1].recipient = stranger().public().recipient.clone()
    }),
    ("present:", |it| it.told.present[1].name = other()),
    ("present:", |it| {
        it.told.present[1].sign_key = stranger().public().sign_key
    }),
    ("*too few valid approvals", |it| {
        it.plan.approval = approval_by(&stranger())
    }),
    ("step 2:", |it| it.told.steps[1].step = other()),
    ("step 2:", |it| it.told.steps[1].number = 9),
    ("step * plan has nothing", |it| {
        it.told.steps.extend_from_within(..1)
    }),
    ("authority.vkey does not match", |it| {
        it.verifier = VerifierKey::ed25519(it.verifier.origin().clone(), &[9; 32])
    }),
];

const OF_A_FOUNDING: &[Row<Papers>] = &[
    ("the manifest does not verify", |it| {
        it.manifest.signatures.truncate(2)
    }),
    ("*a ceremony after the founding", |it| {
        it.told.ceremony = CeremonyKind::Recovery
    }),
    ("manifest_hash:", |it| it.told.manifest_hash = other_hash()),
    ("sets: * plan", |it| it.plan.domain = None),
    ("sets.set_id:", |it| it.told.sets[1].set_id = other_set()),
    ("sets.epoch:", |it| it.told.sets[1].epoch = Epoch::new(9)),
    ("sets.m: * manifest", |it| it.told.sets[1].m = 1),
    ("sets.n: * manifest", |it| it.told.sets[1].n = 9),
    ("sets.m: * plan", |it| {
        resize(it.plan.domain.as_mut().unwrap(), 3, 3)
    }),
];

const OF_A_RECOVERY: &[Row<Papers>] = &[
    ("*not from a recovery", |it| {
        it.told.ceremony = CeremonyKind::Init
    }),
    ("*not from a recovery", |it| {
        it.reissue(|manifest| manifest.authorised_by = None)
    }),
    ("*not among the 2 manifests", |it| {
        it.told.manifest_hash = other_hash()
    }),
    ("recovery.predecessor: * plan", |it| {
        it.plan.succeeds = Some(other_hash())
    }),
    ("recovery.predecessor: * manifest", |it| {
        it.plan.succeeds = Some(other_hash());
        it.recovery().predecessor = other_hash();
    }),
    ("recovery.domain_set: * the manifest", |it| {
        it.recovery().domain_set = other_set()
    }),
    ("recovery.domain_set: * the new manifest", |it| {
        it.reissue(replace_domain_set)
    }),
    ("recovery.authorised:", |it| {
        it.recovery().authorised[0].name = other()
    }),
];

#[test]
fn each_false_statement_about_a_founding_is_named() {
    let lost = Rc::new(Lost::new());
    let valid = Papers {
        told: read_transcript(&lost.report.transcript),
        manifest: lost.backup.chain().manifests()[0].clone(),
        plan: lost.machine.plan.clone(),
        verifier: read_verifier(&lost.report.verifier_key),
        lost,
    };

    let verify = |it: &Papers| {
        found::verify(FoundingPapers {
            transcript: &it.signed_on(&it.lost.machine.hsm),
            manifest: &it.manifest,
            plan: &it.plan,
            verifier: Some(&it.verifier),
        })
    };
    assert_each_refused(&valid, verify, &[OF_BOTH, OF_A_FOUNDING].concat());
}

#[test]
fn each_false_statement_about_a_recovery_is_named() {
    let lost = Rc::new(Lost::new());
    let recovered = lost.recover("b").unwrap();
    let valid = Papers {
        told: read_transcript(&recovered.transcript),
        manifest: chain_of(&recovered).manifests()[1].clone(),
        plan: lost.plan.clone(),
        verifier: read_verifier(&recovered.verifier_key),
        lost,
    };

    let verify = |it: &Papers| {
        let mut chain = it.lost.backup.chain().clone();
        chain.append(it.manifest.clone()).unwrap();
        verify_recovery(RecoveryPapers {
            transcript: &it.signed_on(&it.lost.spare),
            chain: &chain,
            plan: &it.plan,
            verifier: Some(&it.verifier),
        })
    };
    assert_each_refused(&valid, verify, &[OF_BOTH, OF_A_RECOVERY].concat());
}

#[derive(Clone)]
struct Papers {
    lost: Rc<Lost>,
    told: Transcript,
    manifest: SignedManifest,
    plan: Plan,
    verifier: VerifierKey,
}

impl Papers {
    fn recovery(&mut self) -> &mut RecoveryRecord {
        self.told.recovery.as_mut().unwrap()
    }

    fn signed_on(&self, hsm: &SoftHsm) -> SignedTranscript {
        let signature = hsm
            .client()
            .sign(self.told.node.as_str(), &self.told.signed_bytes());
        SignedTranscript {
            transcript: self.told.clone(),
            signature: Hex(signature.unwrap().try_into().unwrap()),
        }
    }

    /// Changes the manifest, and has the same seats sign and confirm it again.
    fn reissue(&mut self, change: fn(&mut Manifest)) {
        let manifest = &mut self.manifest.manifest;
        change(manifest);
        let hash = manifest.hash();

        let kind = manifest.authorised_by.unwrap_or(SetKind::Unlock);
        let signers = self.lost.backup.chain().genesis().set(kind).unwrap();
        for signature in &mut self.manifest.signatures {
            let holder = signers.holder(signature.index).unwrap();
            let key = self.lost.machine.key(holder.name.as_str());
            *signature = manifest.sign(signers, key.signing_key()).unwrap();
        }
        self.manifest.node_signature = None;

        self.told.manifest_hash = hash;
        let Some(recovery) = &mut self.told.recovery else {
            self.told.authority_id = hash.into();
            return;
        };
        let set = (SetKind::Unlock, &manifest.unlock);
        for (word, key) in recovery
            .confirmations
            .iter_mut()
            .zip(&self.lost.new_holders)
        {
            *word = SetConfirmation::sign(hash, set, key.signing_key()).unwrap();
        }
    }
}

fn add_node(manifest: &mut Manifest) {
    manifest.node_keys.extend_from_within(..);
    manifest.node_keys[1].node = other();
}

/// Gives the domain set to the new unlock holders.
fn replace_domain_set(manifest: &mut Manifest) {
    let unlock = &manifest.unlock;
    let set = SetDescription::new(
        other_set(),
        unlock.epoch(),
        unlock.threshold(),
        unlock.roster().to_vec(),
        unlock.commitments().clone(),
    );
    manifest.domain.as_mut().unwrap().set = set.unwrap();
}

fn resize(set: &mut SetPlan, m: u8, n: u8) {
    set.threshold = Threshold::new(m, n).unwrap();
}

fn read_transcript(path: &Path) -> Transcript {
    SignedTranscript::parse(&fs::read(path).unwrap())
        .unwrap()
        .transcript
}

fn read_verifier(path: &Path) -> VerifierKey {
    VerifierKey::from_file(&fs::read_to_string(path).unwrap()).unwrap()
}
