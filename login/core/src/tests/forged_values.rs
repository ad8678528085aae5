//! Somebody has the signing key and a backup, and so can pack any value.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{EcdsaKeyPair, KeyPair};
use base::Hex;
use serde_json::{Value, json};

use super::fixture::{LoginFixture, REDIRECT_URI, RIGHT_PIN, TestPhone, assert_refusal, new_key};
use super::flow_helpers::{form, new_browser};
use crate::api::{FinishLoginRequest, PinPurpose, signed_text};
use crate::cluster_members::VerifierDetails;
use crate::ids::SessionId;
use crate::secrets::MacLabel;
use crate::settings::RegisteredApp;
use crate::{DAY, HOUR, LoginRefusal, MINUTE, SecretText};

/// Changes a packed value, and gives it a valid MAC and a later expiry.
pub(super) fn repacked(
    fixture: &LoginFixture,
    label: MacLabel<'_>,
    packed: &str,
    change: impl FnOnce(&mut Value),
) -> String {
    let key = fixture.login().era_key();
    let mut value = key.unpack(label, packed, 0).unwrap();
    change(&mut value);
    key.pack(label, &value, fixture.now.get() + DAY)
}

/// An answer with the right PIN, whose login id names `key` and `mpin_id`, and which `key` has signed.
fn answer_by(
    fixture: &LoginFixture,
    phone: &TestPhone,
    key: &EcdsaKeyPair,
    mpin_id: Option<Hex<32>>,
) -> FinishLoginRequest {
    let day = fixture.login().today();
    let identity = phone.name.identity();
    let point = mpin::PermitPoint::hash(mpin::Suite::Ro, mpin::Day::new(day), &identity);
    let permit = Hex(*phone.secret.time_permit(&point).to_compressed());
    let pin = mpin::Pin::new(RIGHT_PIN).unwrap();
    let device = page::build_device(
        &identity,
        &phone.token,
        &pin,
        Some(page::DailyTimePermit { day, permit }),
    )
    .unwrap();
    let pass = device.begin().unwrap();
    let u = Hex(pass.u().to_compressed());
    let challenge = <mpin::ChallengeScalar>::random().unwrap();
    let y = Hex(challenge.to_be_bytes());

    let genuine = fixture
        .answer(phone, RIGHT_PIN, PinPurpose::AddDevice)
        .unwrap();
    let login = repacked(fixture, MacLabel::Login, &genuine.login, |pending| {
        pending["public_key"] = json!(hex::encode(key.public_key()));
        pending["mpin_id"] = json!(mpin_id);
        pending["u"] = json!(u);
        pending["y"] = json!(y);
    });

    let proof = Some(Hex(pass.proof(login.as_bytes()).to_bytes()));
    let v = Hex(pass.respond(&challenge).unwrap().to_compressed());
    let signed = signed_text(&login, &identity, &u, &y, &v);
    let signature = key.sign(&SystemRandom::new(), signed.as_bytes()).unwrap();
    FinishLoginRequest {
        login,
        v,
        proof,
        signature: Hex(signature.as_ref().try_into().unwrap()),
    }
}

#[test]
fn a_forged_login_id_needs_the_devices_own_key_and_costs_its_owner_no_attempt() {
    let fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("ann"));
    let mpin_id = Some(phone.name.mpin_id);
    let finish =
        |key: &EcdsaKeyPair, mpin_id| fixture.finish(&answer_by(&fixture, &phone, key, mpin_id));

    assert_refusal(finish(&new_key(), mpin_id), LoginRefusal::BadSignature);
    // The rows of the verifiers have no MAC, so none of them may switch the check off.
    let old = VerifierDetails::default();
    (fixture.login().record_heartbeat("two", "0.6.0", &old)).unwrap();
    assert_refusal(finish(&new_key(), None), LoginRefusal::Expired);
    assert_eq!(finish(&phone.key, mpin_id).unwrap().accepted.wrong, 0);
}

#[test]
fn a_forged_approval_gets_no_code() {
    let mut fixture = LoginFixture::new();
    fixture.settings.apps[0].phone = true;
    let bank = RegisteredApp {
        id: "bank".to_owned(),
        ..fixture.settings.apps[0].clone()
    };
    fixture.settings.apps.push(bank);
    let [ann, eve] = ["ann", "eve"].map(|name| fixture.enrol(&fixture.invite(name)));
    let screen = new_browser();
    let [at_shop, at_bank] = ["shop", "bank"].map(|client| {
        let asked = form(&[
            ("client_id", client),
            ("response_type", "code"),
            ("scope", "openid"),
            ("redirect_uri", REDIRECT_URI),
        ]);
        let url = fixture.login().authorize(&asked, &screen).unwrap().url();
        url.0.split_once("#request=").unwrap().1.to_owned()
    });

    // Eve approves her own screen, and then changes what she has got for it.
    let approve = || {
        let (code, _) = fixture
            .login()
            .request_phone_approval(&at_shop, &screen, "Firefox")
            .unwrap();
        let approved =
            fixture.type_pin(&eve, RIGHT_PIN, PinPurpose::Approve { code: code.clone() });
        let digits = approved.unwrap().accepted.code.unwrap();
        fixture
            .login()
            .confirm_digits(&at_shop, &screen, &code, &digits)
            .unwrap()
            .0
    };
    let onward = |genuine: &str, request: &str, changes: Value| {
        let forged = repacked(&fixture, MacLabel::Onward, genuine, |value| {
            value[0] = json!(crate::random::<32>());
            value[2] = json!(request);
            for (name, changed) in changes.as_object().unwrap() {
                value[3]["Once"][0][name] = changed.clone();
            }
        });
        fixture.login().continue_to_app(&forged, &screen)
    };

    let genuine = approve();
    for (request, changes) in [
        (
            &at_shop,
            json!({ "user": ann.name.user(), "device": ann.name.id() }),
        ),
        (&at_shop, json!({ "user": ann.name.user() })),
        (&at_shop, json!({ "began": fixture.now.get() + DAY })),
        (&at_bank, json!({})),
    ] {
        assert_refusal(onward(&genuine, request, changes), LoginRefusal::SignedOut);
    }
    let without_approval = json!({ "user": ann.name.user(), "device": ann.name.id(), "sid": null });
    assert_refusal(
        onward(&genuine, &at_shop, without_approval),
        LoginRefusal::StaleRequest,
    );
    assert!(onward(&genuine, &at_shop, json!({})).is_ok());

    let late = approve();
    fixture.advance_clock(12 * MINUTE);
    assert_refusal(onward(&late, &at_shop, json!({})), LoginRefusal::SignedOut);
}

#[test]
fn a_forged_token_gets_no_quick_code() {
    let mut fixture = LoginFixture::new();
    fixture.settings.miracl = Some(fixture.settings.master.clone());
    let [ann, eve] = ["ann", "eve"].map(|name| fixture.enrol(&fixture.invite(name)));

    // MIRACL's client gets such an approval for Eve's right PIN.
    let approve = || {
        let login = fixture.login();
        let approval = login.with_user_lock(eve.name.user(), |locked| {
            let who = locked.recognise(&fixture.settings.master, eve.name.id())?;
            who.issue_approval()
        });
        approval.unwrap()
    };
    let quick_code = |sid: SessionId, phone: &TestPhone| {
        let login = fixture.login();
        let named = (sid, phone.name.id(), phone.name.user());
        let expires = fixture.now.get() + DAY;
        let token = login.era_key().pack(MacLabel::QuickCode, &named, expires);
        login.miracl_quick_code(&SecretText(token)).map(drop)
    };

    let genuine = approve();
    assert_refusal(quick_code(genuine, &ann), LoginRefusal::Expired);
    assert_refusal(
        quick_code(SessionId::new_standalone(), &eve),
        LoginRefusal::Expired,
    );
    quick_code(genuine, &eve).unwrap();
    assert_refusal(quick_code(genuine, &eve), LoginRefusal::Expired);

    let late = approve();
    fixture.advance_clock(12 * MINUTE);
    assert_refusal(quick_code(late, &eve), LoginRefusal::Expired);
}

#[test]
fn a_backup_has_nothing_from_which_the_signing_key_makes_an_invitations_code() {
    let fixture = LoginFixture::new();
    let ann = fixture.user("ann").id;
    let letter = fixture
        .login()
        .invite(ann, HOUR, true)
        .unwrap()
        .email_id
        .unwrap();
    let has_letter = |copy: Vec<u8>| String::from_utf8_lossy(&copy).contains(&letter.to_string());

    assert!(!has_letter(fixture.backup()));
    assert!(has_letter(fixture.dump()));
}
