//! What a device presents with a PIN: its answer, its purpose and its signature of a text.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::EcdsaKeyPair;
use base::Hex;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use serde_json::json;

use super::{kim, rewrite_device};
use crate::api::{
    AdmissionCheckRequest, AdmissionPurpose, BeginLoginRequest, FinishLoginRequest, PinPurpose,
    signed_text,
};
use crate::secrets::MacLabel;
use crate::tests::fixture::{RIGHT_PIN, SIGN_IN, assert_refusal, new_key};
use crate::tests::flow_helpers::{app, jwt_part, new_browser, request_form, signature, text};
use crate::tests::forged_values::repacked;
use crate::{DeviceState, LoginRefusal};

#[test]
fn a_login_begins_only_for_today_and_for_a_purpose_that_the_device_may_have() {
    let (fixture, phone, browser) = kim();
    let login = fixture.login();
    let today = login.today();
    let begin = |day, purpose| {
        let begin = BeginLoginRequest {
            device: phone.name.clone(),
            purpose,
            day: Some(day),
            u: Hex([0; 48]),
        };
        login.begin_login(begin, &browser)
    };

    begin(today, SIGN_IN).unwrap();
    assert_refusal(begin(today - 1, SIGN_IN), LoginRefusal::Expired);
    assert_refusal(begin(today + 1, SIGN_IN), LoginRefusal::Expired);
    assert_refusal(begin(today, PinPurpose::Move), LoginRefusal::Malformed);

    rewrite_device(&fixture, &phone, |device| {
        device.state = DeviceState::Revoked
    });
    assert_refusal(begin(today, SIGN_IN), LoginRefusal::Revoked);
}

#[test]
fn an_answer_is_counted_only_unaltered_in_its_browser_and_while_its_device_has_attempts() {
    let (fixture, phone, _) = kim();
    let browser = new_browser();
    let request = fixture.request(&browser, "shop", &[]).ok();
    let answer = fixture
        .answer_at(&browser, &phone, RIGHT_PIN, PinPurpose::SignIn { request })
        .unwrap();
    let count = |answer: &FinishLoginRequest| fixture.login().count_answer(answer, &browser);

    let v = fixture.answer(&phone, RIGHT_PIN, SIGN_IN).unwrap().v;
    assert_refusal(
        count(&FinishLoginRequest {
            v,
            ..answer.clone()
        }),
        LoginRefusal::BadSignature,
    );
    let login = repacked(&fixture, MacLabel::Login, &answer.login, |pending| {
        pending["purpose"] = json!(PinPurpose::AddDevice)
    });
    assert_refusal(
        count(&FinishLoginRequest {
            login,
            ..answer.clone()
        }),
        LoginRefusal::BadSignature,
    );
    assert_refusal(
        fixture.login().count_answer(&answer, &new_browser()),
        LoginRefusal::StaleRequest,
    );

    let count_at = |state, wrong_in_a_row| {
        rewrite_device(&fixture, &phone, |device| {
            device.state = state;
            device.wrong_in_a_row = wrong_in_a_row;
        });
        count(&answer)
    };
    assert_refusal(count_at(DeviceState::Revoked, 0), LoginRefusal::Revoked);
    assert_refusal(count_at(DeviceState::Active, 3), LoginRefusal::Locked);
    count_at(DeviceState::Active, 2).unwrap();
}

#[test]
fn a_login_id_that_names_another_user_is_refused_though_its_device_has_signed_it() {
    let (fixture, phone, _) = kim();
    let mut answer = fixture.answer(&phone, RIGHT_PIN, SIGN_IN).unwrap();
    let ann = fixture.user("ann").id;

    // The proof is for the genuine id, so the control gets as far as the proof.
    for (user, why) in [
        (ann, LoginRefusal::BadSignature),
        (phone.name.user(), LoginRefusal::BadProof),
    ] {
        answer.login = repacked(&fixture, MacLabel::Login, &answer.login, |pending| {
            pending["user"] = json!(user)
        });
        let pending = &jwt_part(&answer.login, 0)[1];
        let u = text(&pending["u"]).parse().unwrap();
        let y = text(&pending["y"]).parse().unwrap();
        let signed = signed_text(&answer.login, &phone.name.identity(), &u, &y, &answer.v);
        answer.signature = Hex(sign(&phone.key, &signed));
        assert_refusal(fixture.finish(&answer), why);
    }
}

#[test]
fn a_wrong_proof_spends_its_challenge() {
    let (fixture, phone, _) = kim();
    let answer = fixture.answer(&phone, RIGHT_PIN, SIGN_IN).unwrap();
    let proof = Some(Hex([0; 64]));

    assert_refusal(
        fixture.finish(&FinishLoginRequest {
            proof,
            ..answer.clone()
        }),
        LoginRefusal::BadProof,
    );
    assert_refusal(fixture.finish(&answer), LoginRefusal::Expired);
}

#[test]
fn no_pin_is_right_if_its_master_key_is_gone_before_the_pairing() {
    let (mut fixture, phone, browser) = kim();
    let answer = fixture.answer(&phone, RIGHT_PIN, SIGN_IN).unwrap();
    let counted = fixture.login().count_answer(&answer, &browser).unwrap();

    fixture.rotate();
    fixture.settings.previous = None;
    assert_refusal(
        fixture.login().count_answer(&answer, &browser),
        LoginRefusal::Removed,
    );
    assert_refusal(
        fixture.conclude(counted),
        LoginRefusal::WrongPin { left: 2 },
    );
}

#[test]
fn a_request_that_names_a_user_takes_nobody_elses_session_pin_phone_or_signature() {
    let (fixture, kim, kims_browser) = kim();
    let ann = fixture.enrol_user("ann", &[]);
    let login = fixture.login();
    let tokens = fixture.tokens(&kims_browser, "shop", "openid");
    let hint = ("id_token_hint", text(&tokens["id_token"]));
    let mut browser = new_browser();
    fixture.sign_in_at(&mut browser, &ann).unwrap();

    let request = fixture.request(&browser, "shop", &[hint]).unwrap();
    assert!(
        login
            .describe_request(&request, &browser)
            .unwrap()
            .onward
            .is_none()
    );
    let (code, _) = login
        .request_phone_approval(&request, &browser, "")
        .unwrap();

    let details = ("authorization_details", r#"[{"type":"sign","text":"Pay"}]"#);
    let pushed = request_form("shop", &[hint, details, ("nonce", "n")]);
    let pushed = login.push_request(app("shop", &fixture), &pushed).unwrap();
    let to_sign = fixture
        .request(
            &browser,
            "shop",
            &[("request_uri", text(&pushed["request_uri"]))],
        )
        .unwrap();
    let mut claims = login
        .describe_request(&to_sign, &browser)
        .unwrap()
        .signing
        .unwrap();
    claims["sub"] = json!(kim.name.user());

    for purpose in [
        PinPurpose::SignIn {
            request: Some(request),
        },
        PinPurpose::Approve { code },
        PinPurpose::Sign {
            request: to_sign.clone(),
            signature: signature(&kim, &claims),
        },
    ] {
        assert_refusal(
            fixture.answer_at(&browser, &ann, RIGHT_PIN, purpose.clone()),
            LoginRefusal::OtherUser,
        );
        fixture
            .answer_at(&browser, &kim, RIGHT_PIN, purpose)
            .unwrap();
    }
    let admission = AdmissionCheckRequest {
        device: ann.name,
        wanted: AdmissionPurpose::Sign { request: to_sign },
    };
    assert_refusal(
        login.precheck_admission(&admission, &browser),
        LoginRefusal::OtherUser,
    );
}

#[test]
fn a_signed_text_needs_the_devices_key_our_header_and_exactly_our_claims() {
    let (mut fixture, phone, _) = kim();
    let (browser, purpose) = fixture.begin_signing(&phone, "shop").unwrap();
    let PinPurpose::Sign {
        request,
        signature: genuine,
    } = purpose
    else {
        unreachable!()
    };
    let present = |signature| {
        fixture.answer_at(
            &browser,
            &phone,
            RIGHT_PIN,
            PinPurpose::Sign {
                request: request.clone(),
                signature,
            },
        )
    };
    let parts = Vec::from_iter(genuine.split('.'));
    let jws = |key: &EcdsaKeyPair, header: &str| {
        let signed = format!("{header}.{}", parts[1]);
        format!("{signed}.{}", BASE64.encode(sign(key, &signed)))
    };

    present(jws(&phone.key, parts[0])).unwrap();
    assert_refusal(
        present(jws(&new_key(), parts[0])),
        LoginRefusal::BadSignature,
    );
    let other_header = BASE64.encode(r#"{"alg":"ES256","typ":"JWT"}"#);
    assert_refusal(
        present(jws(&phone.key, &other_header)),
        LoginRefusal::BadSignature,
    );
    for (name, value) in [
        ("iss", json!("https://other.example")),
        ("sub", json!(fixture.user("ann").id)),
        ("amount", json!(1)),
    ] {
        let mut claims = jwt_part(&genuine, 1);
        claims[name] = value;
        assert_refusal(
            present(signature(&phone, &claims)),
            LoginRefusal::BadSignature,
        );
    }

    fixture.settings.apps[0].may_sign = false;
    assert_refusal(
        fixture.login().describe_request(&request, &browser),
        LoginRefusal::StaleRequest,
    );
}

fn sign(key: &EcdsaKeyPair, text: &str) -> [u8; 64] {
    let signature = key.sign(&SystemRandom::new(), text.as_bytes()).unwrap();
    signature.as_ref().try_into().unwrap()
}
