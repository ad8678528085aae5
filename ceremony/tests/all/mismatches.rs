//! The verifiers of an initial key ceremony and of a recovery refuse documents with one false statement, even if the
//! node signed it.

use std::fs;
use std::path::Path;
use std::rc::Rc;

use audit::VerifierKey;
use base::Hex;
use base::hsm_seal::SealMechanism;
use ceremony::init::{self, InitDocuments};
use ceremony::recover::{RecoveryDocuments, verify_recovery};
use hsm::harness::SoftHsm;
use operator_protocol::plan::{CeremonyPlan, HolderSetPlan};
use operator_protocol::share_confirmation::SetConfirmation;
use operator_protocol::transcript::{
    CeremonyKind, RecoveryRecord, SignableTranscript, SignedTranscript, Transcript,
};
use quorum::{Epoch, HolderSet, Manifest, SetKind, SignedManifest, Threshold};
use test_ceremony::refusal::{
    RefusalCase, approval_by, assert_each_refused, other_hash, other_name, other_set,
    unknown_holder,
};

use crate::lost_hsm_fixture::{LostHsmFixture, chain_of};

/// What both verifiers check.
const COMMON_MISMATCHES: &[RefusalCase<CeremonyEvidence>] = &[
    ("authority_id:", |it| {
        it.transcript.authority_id = other_hash()
    }),
    ("authority: * manifest", |it| {
        it.transcript.authority = other_name()
    }),
    ("set_id:", |it| it.transcript.set_id = other_set()),
    ("epoch:", |it| it.transcript.epoch = Epoch::new(9)),
    ("m: * manifest", |it| it.transcript.m = 1),
    ("n: * manifest", |it| it.transcript.n = 9),
    ("suites: * manifest", |it| it.transcript.suites.clear()),
    ("token.serial: * manifest", |it| {
        it.transcript.token.serial = other_name()
    }),
    ("token.label: * manifest", |it| {
        it.transcript.token.label = other_name()
    }),
    ("number of nodes:", |it| it.reissue(add_node)),
    ("plan:", |it| it.transcript.plan = Hex([7; 32])),
    ("authority: * plan", |it| it.plan.authority = other_name()),
    ("m: * plan", |it| resize(&mut it.plan.unlock, 1, 3)),
    ("n: * plan", |it| resize(&mut it.plan.unlock, 2, 9)),
    ("token.label: * plan", |it| {
        it.plan.token.label = other_name()
    }),
    ("token.serial: * plan", |it| {
        it.plan.token.serial = other_name()
    }),
    ("sealing method:", |it| {
        it.plan.token.seal = SealMechanism::RsaOaepSha1
    }),
    ("suites: * plan", |it| it.plan.suites.clear()),
    ("holder 2:", |it| {
        it.plan.unlock.holders[1].name = other_name()
    }),
    ("holder 2:", |it| {
        it.plan.unlock.holders[1].sign_key = unknown_holder().public().sign_key
    }),
    ("holder 2:", |it| {
        it.plan.unlock.holders[1].recipient = unknown_holder().public().recipient.clone()
    }),
    ("present:", |it| {
        it.transcript.present[1].name = other_name()
    }),
    ("present:", |it| {
        it.transcript.present[1].sign_key = unknown_holder().public().sign_key
    }),
    ("*too few valid approvals", |it| {
        it.plan.approval = approval_by(&unknown_holder())
    }),
    ("step 2:", |it| it.transcript.steps[1].step = other_name()),
    ("step 2:", |it| it.transcript.steps[1].number = 9),
    ("step * plan has nothing", |it| {
        it.transcript.steps.extend_from_within(..1)
    }),
    ("authority.vkey does not match", |it| {
        it.verifier = VerifierKey::ed25519(it.verifier.origin().clone(), &[9; 32])
    }),
];

const INIT_MISMATCHES: &[RefusalCase<CeremonyEvidence>] = &[
    ("the manifest does not verify", |it| {
        it.manifest.signatures.truncate(2)
    }),
    ("*a later ceremony than the initial key ceremony", |it| {
        it.transcript.ceremony = CeremonyKind::Recovery
    }),
    ("manifest_hash:", |it| {
        it.transcript.manifest_hash = other_hash()
    }),
    ("sets: * plan", |it| it.plan.domain = None),
    ("sets.set_id:", |it| {
        it.transcript.sets[1].set_id = other_set()
    }),
    ("sets.epoch:", |it| {
        it.transcript.sets[1].epoch = Epoch::new(9)
    }),
    ("sets.m: * manifest", |it| it.transcript.sets[1].m = 1),
    ("sets.n: * manifest", |it| it.transcript.sets[1].n = 9),
    ("sets.m: * plan", |it| {
        resize(it.plan.domain.as_mut().unwrap(), 3, 3)
    }),
];

const RECOVERY_MISMATCHES: &[RefusalCase<CeremonyEvidence>] = &[
    ("*not from a recovery", |it| {
        it.transcript.ceremony = CeremonyKind::Init
    }),
    ("*not from a recovery", |it| {
        it.reissue(|manifest| manifest.authorised_by = None)
    }),
    ("*not among the 2 manifests", |it| {
        it.transcript.manifest_hash = other_hash()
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
        it.recovery().authorised[0].name = other_name()
    }),
];

#[test]
fn each_false_statement_about_an_initial_ceremony_is_named() {
    let lost = Rc::new(LostHsmFixture::new());
    let valid = CeremonyEvidence {
        transcript: read_transcript(&lost.report.transcript),
        manifest: lost.backup.chain().manifests()[0].clone(),
        plan: lost.machine.plan.clone(),
        verifier: read_verifier(&lost.report.verifier_key),
        lost,
    };

    let verify = |it: &CeremonyEvidence| {
        init::verify(InitDocuments {
            transcript: &it.signed_on(&it.lost.machine.hsm),
            manifest: &it.manifest,
            plan: &it.plan,
            verifier: Some(&it.verifier),
        })
    };
    assert_each_refused(
        &valid,
        verify,
        &[COMMON_MISMATCHES, INIT_MISMATCHES].concat(),
    );
}

#[test]
fn each_false_statement_about_a_recovery_is_named() {
    let lost = Rc::new(LostHsmFixture::new());
    let recovered = lost.recover("b").unwrap();
    let valid = CeremonyEvidence {
        transcript: read_transcript(&recovered.transcript),
        manifest: chain_of(&recovered).manifests()[1].clone(),
        plan: lost.plan.clone(),
        verifier: read_verifier(&recovered.verifier_key),
        lost,
    };

    let verify = |it: &CeremonyEvidence| {
        let mut chain = it.lost.backup.chain().clone();
        chain.append(it.manifest.clone()).unwrap();
        verify_recovery(RecoveryDocuments {
            transcript: &it.signed_on(&it.lost.spare),
            chain: &chain,
            plan: &it.plan,
            verifier: Some(&it.verifier),
        })
    };
    assert_each_refused(
        &valid,
        verify,
        &[COMMON_MISMATCHES, RECOVERY_MISMATCHES].concat(),
    );
}

#[derive(Clone)]
struct CeremonyEvidence {
    lost: Rc<LostHsmFixture>,
    transcript: Transcript,
    manifest: SignedManifest,
    plan: CeremonyPlan,
    verifier: VerifierKey,
}

impl CeremonyEvidence {
    fn recovery(&mut self) -> &mut RecoveryRecord {
        self.transcript.recovery.as_mut().unwrap()
    }

    fn signed_on(&self, hsm: &SoftHsm) -> SignedTranscript {
        let signature = hsm.client().sign(
            self.transcript.node.as_str(),
            &self.transcript.signed_bytes(),
        );
        SignedTranscript {
            transcript: self.transcript.clone(),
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

        self.transcript.manifest_hash = hash;
        let Some(recovery) = &mut self.transcript.recovery else {
            self.transcript.authority_id = hash.into();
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
    manifest.node_keys[1].node = other_name();
}

/// Gives the recovery quorum to the new unlock holders.
fn replace_domain_set(manifest: &mut Manifest) {
    let unlock = &manifest.unlock;
    let set = HolderSet::new(
        other_set(),
        unlock.epoch(),
        unlock.threshold(),
        unlock.roster().to_vec(),
        unlock.commitments().clone(),
    );
    manifest.domain.as_mut().unwrap().set = set.unwrap();
}

fn resize(set: &mut HolderSetPlan, m: u8, n: u8) {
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
