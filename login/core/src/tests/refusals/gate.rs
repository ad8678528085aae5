//! The gate and the mint refuse a flow that mixes up users, devices, applications or keys.

use mpin::MasterSecret;

use super::{kim, rewrite_device};
use crate::access::{AccessFlow, AdmittedDevice, Inviter};
use crate::ids::SessionId;
use crate::records::{AuthorizationParams, SessionlessApproval};
use crate::tests::api_tokens::enable_apis;
use crate::tests::fixture::{assert_error_contains, assert_refusal, master_of};
use crate::tests::flow_helpers::{app, text};
use crate::{DeviceState, LoginRefusal, Result, SecretText};

const MIXED_UP: &str = "does not match the access check";

type Mint<'a> = &'a dyn Fn(&AdmittedDevice<'_, '_>) -> Result<()>;

#[test]
fn the_facts_must_be_of_the_named_user_and_of_that_users_device() {
    let (fixture, phone, _) = kim();
    let kim = phone.name.user();
    let ann = fixture.user("ann").id;
    let login = fixture.login();
    let check = |read, named| {
        let facts = login.store.facts(phone.name.id(), read).unwrap();
        login.check_facts(&fixture.settings.master, facts, named)
    };

    check(kim, kim).unwrap();
    assert_refusal(check(ann, kim), LoginRefusal::Removed);
    assert_refusal(check(ann, ann), LoginRefusal::Removed);
}

#[test]
fn a_recognised_device_enters_only_a_flow_that_is_on_and_uses_its_master_key() {
    let (mut fixture, phone, _) = kim();
    fixture.settings.miracl = Some(master_of(&MasterSecret::random().unwrap()));
    let enter = |id, flow| {
        fixture.login().with_user_lock(phone.name.user(), |locked| {
            let who = locked.recognise(&fixture.settings.master, phone.name.id())?;
            who.enter(app(id, &fixture), flow).map(drop)
        })
    };

    enter("shop", AccessFlow::Sign).unwrap();
    assert_refusal(enter("shop", AccessFlow::Miracl), LoginRefusal::Removed);
    for (flow, why) in [
        (AccessFlow::Refresh, LoginRefusal::NotFound),
        (AccessFlow::Phone, LoginRefusal::UnknownPhoneCode),
        (AccessFlow::Terminal, LoginRefusal::UnknownPhoneCode),
        (AccessFlow::Sign, LoginRefusal::StaleRequest),
        (AccessFlow::Password, LoginRefusal::NoPasswords),
        (AccessFlow::Api, LoginRefusal::NotFound),
        (AccessFlow::Introspect, LoginRefusal::NotFound),
        (AccessFlow::Miracl, LoginRefusal::UnknownApplication),
        (AccessFlow::MiraclSign, LoginRefusal::UnknownApplication),
    ] {
        assert_refusal(enter("console", flow), why);
    }
}

#[test]
fn the_mint_makes_each_thing_only_for_its_own_flow() {
    let (mut fixture, phone, browser) = kim();
    fixture.settings.miracl = Some(fixture.settings.master.clone());
    let code = fixture.silent_code(&browser, "shop", "openid").unwrap();
    let tokens = fixture.tokens(&browser, "shop", "openid");
    let login = fixture.login();
    let code = || login.find_code(&code).unwrap().unwrap();
    let chain = || {
        login
            .find_refresh_chain(text(&tokens["refresh_token"]))
            .unwrap()
            .unwrap()
    };
    let asked = |via| AuthorizationParams {
        via,
        ..AuthorizationParams::default()
    };
    let sid = SessionId::new_standalone();
    let mint_for = |flow, mint: Mint<'_>| {
        login.with_user_lock(phone.name.user(), |locked| {
            mint(&locked.admit(phone.name.id(), app("shop", &fixture), flow)?)
        })
    };

    let mints: [(AccessFlow, Mint<'_>); 7] = [
        (AccessFlow::Phone, &|who| who.issue_approval().map(drop)),
        (AccessFlow::Code, &|who| {
            who.issue_code(asked(None), sid, 0).map(drop)
        }),
        (AccessFlow::Code, &|who| who.exchange_code(code()).map(drop)),
        (AccessFlow::Refresh, &|who| {
            who.refresh_tokens(chain(), &[]).map(drop)
        }),
        (AccessFlow::Miracl, &|who| {
            who.issue_miracl_token().map(drop)
        }),
        (AccessFlow::MiraclSign, &|who| {
            who.issue_certificate("07").map(drop)
        }),
        (AccessFlow::Terminal, &|who| {
            who.approve_device_code(
                &SecretText::random_long(),
                asked(Some(SessionlessApproval::Terminal)),
            )
        }),
    ];
    for (own, mint) in mints {
        assert_error_contains(mint_for(AccessFlow::Password, mint), MIXED_UP);
        mint_for(own, mint).unwrap();
    }

    // A browser's flow gets no device code, even for a browser's request.
    assert_error_contains(
        mint_for(AccessFlow::Code, &|who| {
            who.approve_device_code(&SecretText::random_long(), asked(None))
        }),
        MIXED_UP,
    );
}

#[test]
fn the_mint_redeems_a_code_only_for_the_device_and_the_application_that_were_admitted() {
    let (mut fixture, phone, browser) = kim();
    enable_apis(&mut fixture);
    let own = phone.name.id();
    let other = fixture.add_device(&phone).name.id();
    let code = fixture.silent_code(&browser, "shop", "openid").unwrap();
    let login = fixture.login();
    let redeem = |device, client, device_at_api, flow_at_api| {
        login.with_user_lock(phone.name.user(), |locked| {
            let admitted = locked.admit(device, app(client, &fixture), AccessFlow::Code)?;
            let api = locked.admit(device_at_api, app("wiki", &fixture), flow_at_api)?;
            let issued = admitted.exchange_code(login.find_code(&code)?.unwrap())?;
            issued.for_audience(Some(api), &[]).map(drop)
        })
    };

    assert_error_contains(redeem(other, "shop", own, AccessFlow::Api), MIXED_UP);
    assert_error_contains(redeem(own, "wiki", own, AccessFlow::Api), MIXED_UP);
    assert_error_contains(redeem(own, "shop", other, AccessFlow::Api), MIXED_UP);
    assert_error_contains(redeem(own, "shop", own, AccessFlow::Code), MIXED_UP);
    redeem(own, "shop", own, AccessFlow::Api).unwrap();
}

#[test]
fn the_gate_itself_refuses_an_inviter_without_the_right() {
    let (fixture, phone, _) = kim();
    let ask = |inviter: Inviter<'_>| {
        fixture.login().with_user_lock(phone.name.user(), |locked| {
            locked.invitable(&inviter).map(drop)
        })
    };

    ask(Inviter::Operator).unwrap();
    assert_refusal(ask(Inviter::Mail), LoginRefusal::UnknownCode);
    assert_refusal(
        ask(Inviter::App(app("shop", &fixture))),
        LoginRefusal::UnknownCode,
    );
}

#[test]
fn whatever_outlives_the_end_of_its_device_is_refused_at_its_use() {
    let (fixture, phone, browser) = kim();
    let tokens = fixture.tokens(&browser, "shop", "openid");
    let login = fixture.login();

    for state in [
        DeviceState::Locked,
        DeviceState::Removed,
        DeviceState::Revoked,
        DeviceState::Active,
    ] {
        rewrite_device(&fixture, &phone, |device| device.state = state);
        let works = [
            login.account(&browser).unwrap().is_some(),
            fixture.silent_code(&browser, "shop", "openid").is_some(),
            login.end_own_session(&browser, "unknown").is_ok(),
            login.claims_for(&tokens).is_ok(),
            login.request_refresh("shop", &tokens, "").is_ok(),
            login.stored_permit(&phone.name, login.today()).is_ok(),
            login.key_move_status(&phone.name).is_ok(),
        ];
        assert_eq!(works, [state == DeviceState::Active; 7], "{state:?}");
    }
}
