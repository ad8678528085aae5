//! What the authority takes from holders during a reshare, and what it needs to finish.

use base::Hex;
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use operator_protocol::approval::VerifiedApprovals;
use operator_protocol::change::reshare::confirmations::slot_message;
use operator_protocol::change::reshare::{
    AcceptedHolderMessage, CONFIRMATION_PURPOSE, CompletedReshare, ConfirmationWaiver,
    MAX_ENCRYPTED_KEY_LEN, NewShareConfirmation, OneTimeKey, ReshareDealing, ReshareError,
    ReshareStateMachine, WAIVER_PURPOSE,
};
use operator_protocol::share_confirmation::SetConfirmation;
use operator_protocol::testing::*;
use quorum::{FormatVersion1, HolderShare, Manifest, ManifestSignature, SetKind};
use test_support::assert_refused;
use test_support::valid_input::{ValidInput, set_field};

use crate::changes::other_manifest;
use crate::sessions::{SECOND, envelope};

#[test]
fn nothing_is_dealt_on_the_approvals_of_another_plan() {
    let instance = InMemoryInstance::initialise();
    let mut draft = instance.draft(instance.plan());
    draft.plan.approval = approved_by(["xena", "yara"]);
    let approved =
        VerifiedApprovals::check_numbered(&draft.plan, &draft.request().approvals).unwrap();

    let valid = ValidInput::new(draft.plan, |it| {
        ReshareDealing::deal(it, &approved, &instance.chain, &mut UnwrapErr(SysRng)).map(drop)
    });
    valid.but("approved a different plan", |it| it.hash.0 = Hex([9; 32]));
}

#[test]
fn a_consent_needs_the_share_and_the_signature_of_one_holder() {
    let instance = InMemoryInstance::initialise();
    let draft = instance.draft(instance.plan());
    let old = instance.chain.current();
    let good = draft.manifest.sign(&old.unlock, &key("alice")).unwrap();

    let valid = ValidInput::new(good.clone(), |it| {
        consent(&mut draft.begin(), &instance.share(1), it)
    });
    let invalid = "the consent of alice is not a valid signature";
    valid.but(invalid, |it| it.index = index(2));
    valid.but(invalid, |it| it.name = name("bob"));
    valid.but(invalid, |it| {
        *it = old.sign(&old.unlock, &key("alice")).unwrap()
    });

    let new_share = draft.unlock.share(1, &instance.chain);
    assert_refused(
        consent(&mut draft.begin(), &new_share, &good),
        "belongs to another set",
    );
    let misnamed = HolderShare {
        holder: name("bob"),
        ..instance.share(1)
    };
    assert_refused(
        consent(&mut draft.begin(), &misnamed, &good),
        "no holder bob with index 1",
    );
}

#[test]
fn a_confirmation_is_bound_to_its_manifest_set_and_holder() {
    let instance = InMemoryInstance::initialise();
    let draft = instance.draft(instance.plan());
    let old = instance.chain.current();
    let new = &draft.manifest;

    let valid = ValidInput::new(confirmation(new, "alice"), |it| draft.begin().confirm(it));
    valid.but("belongs to a different reshare", |it| {
        *it = confirmation(old, "alice")
    });
    valid.but("no holder bob", |it| it.holder = name("bob"));
    valid.but("not signed", |it| {
        it.signature = confirmation(old, "alice").signature
    });
    valid.but("not signed", |it| {
        it.signature = waiver(new, 1, 1).signature
    });

    let valid = ValidInput::new(domain_confirmation(new, "dora"), |it| {
        draft.begin().confirm_domain(it)
    });
    valid.but("no holder fay", |it| it.name = name("fay"));
    valid.but("not signed", |it| *it = domain_confirmation(old, "dora"));

    let mut plan = instance.plan();
    plan.domain = None;
    let kept = instance.draft(plan);
    let needless = domain_confirmation(&kept.manifest, "dora");
    assert_refused(
        kept.begin().confirm_domain(&needless),
        "does not create a recovery quorum",
    );
}

#[test]
fn a_waiver_is_bound_to_its_manifest_its_signer_and_the_absent_holder() {
    let instance = InMemoryInstance::initialise();
    let draft = instance.draft(instance.plan());
    let new = &draft.manifest;
    let valid = ValidInput::new(waiver(new, 2, 1), |it| draft.begin().waive(it));

    valid.but("belongs to a different reshare", |it| {
        *it = waiver(instance.chain.current(), 2, 1)
    });
    valid.but("no holder erin", |it| it.holder = name("erin"));
    valid.but("not signed", |it| it.signer = index(2));
    valid.but("not signed", |it| {
        it.signature = waiver(new, 3, 1).signature
    });
    // Erin has this index only in the new set.
    valid.but("not signed", |it| *it = waiver(new, 2, 3));
}

#[test]
fn a_share_for_hardware_waits_for_one_well_formed_key_of_its_holder() {
    let instance = InMemoryInstance::initialise();
    let mut plan = instance.plan();
    plan.unlock = two_of(&["alice", "yuki"]);
    plan.domain = Some(two_of(&["dora", "yuki"]));
    let draft = instance.draft(plan);
    let new = &draft.manifest;
    let good = OneTimeKey {
        v: FormatVersion1,
        manifest: new.hash(),
        sign_key: key("yuki").public(),
        recipient: recipient("once").to_recipient(),
        sealed: recipient("hardware").encrypt(b"the secret half").unwrap(),
    };
    let sign = |it: &OneTimeKey, who: &str| it.clone().sign(&key(who));

    let valid = ValidInput::new(good.clone(), |it| {
        draft.begin().accept_one_time_key(&sign(it, "yuki"))
    });
    valid.but("belongs to a different reshare", |it| {
        it.manifest = other_manifest()
    });
    valid.but("does not belong to a new holder who needs", |it| {
        it.sign_key = key("alice").public()
    });
    valid.but("its public key", |it| {
        it.recipient = recipient("yuki").to_recipient()
    });
    valid.but("its private key", |it| it.sealed.insert(0, 'x'));
    valid.but("its private key", |it| it.sealed.push('\u{1b}'));
    valid.but("its private key", |it| {
        it.sealed.push_str(&"x".repeat(MAX_ENCRYPTED_KEY_LEN))
    });

    let mut reshare = draft.begin();
    let of_unlock = confirmation(new, "yuki");
    let of_domain = domain_confirmation(new, "yuki");
    assert_refused(
        reshare.accept_one_time_key(&sign(&good, "alice")),
        "not signed by yuki",
    );
    assert_refused(
        reshare.confirm(&of_unlock),
        "have not submitted a one-time key",
    );
    assert_refused(
        reshare.confirm_domain(&of_domain),
        "have not submitted a one-time key",
    );
    assert_refused(reshare.waive(&waiver(new, 2, 1)), "cannot be waived");

    reshare.accept_one_time_key(&sign(&good, "yuki")).unwrap();
    reshare.confirm(&of_unlock).unwrap();
    reshare.confirm_domain(&of_domain).unwrap();

    let second = OneTimeKey {
        recipient: recipient("twice").to_recipient(),
        ..good
    };
    assert_refused(
        reshare.accept_one_time_key(&sign(&second, "yuki")),
        "already submitted",
    );
}

#[test]
fn a_reshare_finishes_only_in_time_with_all_answers_and_with_shares_that_open() {
    let instance = InMemoryInstance::initialise();
    let course = ReshareScenario {
        draft: instance.draft(instance.plan()),
        consents: vec![1, 3],
        confirmed: vec!["alice", "bob"],
        domain_confirmed: vec!["dora", "fay"],
        waived: vec![3],
        waived_by: vec![1, 2],
        is_late: false,
    };
    let valid = ValidInput::new(course, |it| it.finish(&instance));

    valid.but("expired", |it| it.is_late = true);
    valid.but("must consent", |it| it.consents = vec![1, 1]);
    valid.but("not confirmed by erin", |it| it.waived_by = vec![1, 1]);
    valid.but("not confirmed by fay", |it| {
        it.domain_confirmed = vec!["dora", "dora"]
    });
    valid.but("must confirm their own", |it| {
        it.confirmed = vec!["alice"];
        it.waived = vec![2, 3];
    });

    // All answers are there, but the dealer has gone wrong.
    valid.but("does not verify", |it| it.draft.manifest.admin = None);
    valid.but("new share 3 is not valid", |it| {
        it.draft.unlock.shares[2] = instance.share(3).encode()
    });
    valid.but("new share 1 is not valid", |it| {
        it.draft.domain.as_mut().unwrap().shares.reverse()
    });
    valid.but("do not match the recovery quorum's key", |it| {
        set_field(&mut it.draft.manifest, "/domain/public_key", Hex([9; 32]))
    });
}

/// Who answers a reshare before it is finished. The numbers are indexes of shares.
#[derive(Clone)]
struct ReshareScenario {
    draft: ReshareDraft,
    consents: Vec<u8>,
    confirmed: Vec<&'static str>,
    domain_confirmed: Vec<&'static str>,
    waived: Vec<u8>,
    waived_by: Vec<u8>,
    is_late: bool,
}

impl ReshareScenario {
    fn finish(&self, instance: &InMemoryInstance) -> Result<CompletedReshare, ReshareError> {
        let new = &self.draft.manifest;
        let mut reshare = self.draft.begin();

        for &number in &self.consents {
            let share = instance.share(number);
            let signature = new.sign(&instance.unlock.set, &key(share.holder.as_str()));
            consent(&mut reshare, &share, &signature.unwrap()).unwrap();
        }
        for who in &self.confirmed {
            reshare.confirm(&confirmation(new, who)).unwrap();
        }
        for who in &self.domain_confirmed {
            reshare
                .confirm_domain(&domain_confirmation(new, who))
                .unwrap();
        }
        for &absent in &self.waived {
            for &signer in &self.waived_by {
                reshare.waive(&waiver(new, absent, signer)).unwrap();
            }
        }

        let end = reshare.deadline();
        reshare.finish(if self.is_late { end } else { end - SECOND })
    }
}

fn consent(
    reshare: &mut ReshareStateMachine,
    share: &HolderShare,
    signature: &ManifestSignature,
) -> Result<AcceptedHolderMessage, ReshareError> {
    let envelope = envelope(reshare.session(), share);
    let now = reshare.deadline() - SECOND;
    reshare.consent(&envelope, signature, now)
}

fn confirmation(manifest: &Manifest, who: &str) -> NewShareConfirmation {
    let holder = manifest.unlock.holder_by_key(&key(who).public()).unwrap();
    NewShareConfirmation {
        v: FormatVersion1,
        manifest: manifest.hash(),
        index: holder.index,
        holder: name(who),
        signature: key(who).sign(
            CONFIRMATION_PURPOSE,
            &slot_message(&manifest.hash(), holder.index),
        ),
    }
}

fn domain_confirmation(manifest: &Manifest, who: &str) -> SetConfirmation {
    let set = manifest.set(SetKind::Domain).unwrap();
    SetConfirmation::sign(manifest.hash(), (SetKind::Domain, set), &key(who)).unwrap()
}

/// Both indexes are looked up in `manifest`.
fn waiver(manifest: &Manifest, absent: u8, signer: u8) -> ConfirmationWaiver {
    let absent = manifest.unlock.holder(index(absent)).unwrap();
    let signer = manifest.unlock.holder(index(signer)).unwrap();
    ConfirmationWaiver {
        v: FormatVersion1,
        manifest: manifest.hash(),
        index: absent.index,
        holder: absent.name.clone(),
        signer: signer.index,
        signature: key(signer.name.as_str()).sign(
            WAIVER_PURPOSE,
            &slot_message(&manifest.hash(), absent.index),
        ),
    }
}
