//! The login becomes a new customer, and changes all its keys at once.

use super::fixture::{
    LoginFixture, RIGHT_PIN, SIGN_IN, assert_error_contains, assert_refusal, id_token_keys,
};
use crate::users::UserUpdate;
use crate::{
    DatabaseStartupState, DeviceEndReason, LoginContext, LoginRefusal, MacKey, RevocationListExtent,
};

/// Gives the settings new keys, as `dta login change` gives them to the files.
fn change_keys(fixture: &mut LoginFixture) {
    fixture.rotate();
    let old_key = std::mem::replace(&mut fixture.settings.key, MacKey::derive(b"next"));
    fixture.settings.id_tokens = id_token_keys();
    let previous = fixture.settings.previous.as_mut().unwrap();
    previous.master.dtas.clear();
    previous.old_key = Some(old_key);
}

fn mac_of_alice(fixture: &LoginFixture) -> Vec<sql::SqlValue> {
    let sql = "SELECT mac FROM user WHERE name = 'alice'";
    fixture.sql(sql, &[]).unwrap()
}

#[test]
fn after_new_keys_the_old_ones_open_nothing_and_a_row_under_the_old_row_key_is_forged() {
    let mut fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("alice"));
    let browser = fixture.sign_in(&phone);
    let old_settings = fixture.settings.clone();
    let old_mac = mac_of_alice(&fixture);

    change_keys(&mut fixture);
    fixture.restart().unwrap();
    assert!(fixture.login().account(&browser).unwrap().is_none());
    fixture.settings.previous.as_mut().unwrap().old_key = None;
    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);
    fixture.sign_in(&phone);

    let new_settings = std::mem::replace(&mut fixture.settings, old_settings);
    assert_error_contains(fixture.restart(), "neither the signing key nor");
    fixture.settings = new_settings;
    let put_back = "UPDATE user SET mac = ?1 WHERE name = 'alice'";
    fixture.sql(put_back, &old_mac).unwrap();
    assert_error_contains(fixture.restart(), "of the table `user`");
}

#[test]
fn a_decision_from_before_the_new_row_key_writes_nothing() {
    let mut fixture = LoginFixture::new();
    fixture.invite("alice");
    let old_settings = fixture.settings.clone();
    change_keys(&mut fixture);

    let late = LoginContext::new(fixture.database(), &old_settings, "").unwrap();
    let mut renewing = fixture.login();
    renewing.adopt_keys().unwrap();
    assert_ne!(renewing.era(), late.era());
    assert_refusal(
        late.add_user(&UserUpdate::named("bob")),
        LoginRefusal::Unavailable,
    );

    renewing.add_user(&UserUpdate::named("carol")).unwrap();
    drop((late, renewing));
    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);
    assert_eq!(fixture.login().statistics().unwrap().users, 2);
}

#[test]
fn a_forged_row_is_not_sealed_under_the_new_key() {
    let mut fixture = LoginFixture::new();
    fixture.invite("alice");
    fixture.execute_sql("UPDATE user SET email = 'eve@example.com'");
    let forged = mac_of_alice(&fixture);

    change_keys(&mut fixture);
    assert_error_contains(fixture.login().adopt_keys(), "of the table `user`");
    assert_eq!(mac_of_alice(&fixture), forged);
}

#[test]
fn the_new_customer_revokes_and_blocks_old_devices_and_never_frees_them() {
    let mut fixture = LoginFixture::new();
    let [lost, listed] = ["ann", "ben"].map(|name| fixture.enrol(&fixture.invite(name)));
    change_keys(&mut fixture);
    fixture.restart().unwrap();
    let master = &fixture.settings.master;

    fixture
        .login()
        .remove_or_revoke(lost.name.id(), DeviceEndReason::Lost)
        .unwrap();
    assert_eq!(
        fixture.login().pending_revocations(master).unwrap(),
        [lost.name.id()]
    );
    assert_eq!(fixture.login().statistics().unwrap().owed, 1);

    for named in [&[listed.name.id()][..], &[]] {
        let whole = RevocationListExtent::Complete(fixture.now.get() + 1);
        fixture
            .login()
            .apply_revocation_list(master, "one", named, whole)
            .unwrap();
        assert_refusal(
            fixture.type_pin(&listed, RIGHT_PIN, SIGN_IN),
            LoginRefusal::Revoked,
        );
    }
}
