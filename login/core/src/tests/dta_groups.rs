//! What changes when any t of the D-TAs are enough.

use base::Hex;
use base::hpke::{self, HpkePrivateKey};
use mpin::group::LagrangeWeight;
use mpin::server::PermitPolicy;
use mpin::{DeviceToken, Identity, IdentityPoint, MasterSecret, Pin, ShareStatement};
use page::{DeviceEnrolment, EncryptedEnrolmentShare, EnrolmentShares, NumberedShare, SUITE};
use serde_json::json;

use super::fixture::LoginFixture;
use crate::api::DeviceName;
use crate::settings::LoginMasterKey;
use crate::{DeviceEndReason, RevocationListExtent};

/// A key that any 2 of 3 parts give, and a device that enrols under it.
struct ThresholdKeyFixture {
    whole: MasterSecret,
    parts: Vec<MasterSecret>,
    key: HpkePrivateKey,
    identity: Identity,
}

impl ThresholdKeyFixture {
    fn new() -> Self {
        let whole = MasterSecret::random().unwrap();
        Self {
            parts: whole.deal(&LagrangeWeight::one(), 2, 3).unwrap().values,
            whole,
            key: HpkePrivateKey::derive(&[7; 32]),
            identity: Identity::from_bytes([9; 32]),
        }
    }

    fn good(&self, number: u8) -> NumberedShare {
        self.made_with(number, &self.parts[usize::from(number) - 1])
    }

    fn wrong(&self, number: u8) -> NumberedShare {
        self.made_with(number, &MasterSecret::random().unwrap())
    }

    fn made_with(&self, number: u8, secret: &MasterSecret) -> NumberedShare {
        let point = IdentityPoint::hash(SUITE, &self.identity);
        let share = secret.client_share(&point);
        let proof = secret
            .prove(&[ShareStatement::client_share(&point, &share)], b"context")
            .unwrap();
        let reply = json!({ "share": hex::encode(share.to_compressed()), "proof": hex::encode(proof.to_bytes()) });
        let sealed = hpke::seal(
            &self.key.public(),
            b"info",
            reply.to_string().as_bytes(),
            &[],
        )
        .unwrap();
        let sealed = EncryptedEnrolmentShare {
            dta: format!("d{number}"),
            commitment: Hex(self.parts[usize::from(number) - 1]
                .commitment()
                .to_compressed()),
            context: b"context".to_vec(),
            info: b"info".to_vec(),
            enc: Hex(sealed.enc),
            ciphertext: sealed.ciphertext,
        };
        NumberedShare { number, sealed }
    }

    /// Goes through JSON, as the verifier's reply does.
    fn enrol(&self, shares: Vec<NumberedShare>) -> Result<DeviceEnrolment, String> {
        let commitment = Hex(self.whole.commitment().to_compressed());
        let reply = json!(EnrolmentShares::Group {
            threshold: 2,
            commitment,
            shares
        });
        assert!(reply["shares"][0]["number"].is_u64() && reply["shares"][0]["dta"].is_string());
        let shares = serde_json::from_str(&reply.to_string()).unwrap();
        page::extract_token(&self.key, &shares, &self.identity, &Pin::new(1234).unwrap())
            .map_err(|error| error.to_string())
    }
}

#[test]
fn the_page_gets_the_whole_keys_token_whichever_member_lies_and_names_it() {
    let group = ThresholdKeyFixture::new();
    let point = IdentityPoint::hash(SUITE, &group.identity);
    let token = DeviceToken::extract(
        group.whole.client_share(&point),
        &point,
        &Pin::new(1234).unwrap(),
    )
    .unwrap();
    for liar in 0..=3 {
        let share = |number| {
            if number == liar {
                group.wrong(number)
            } else {
                group.good(number)
            }
        };
        let enrolled = group.enrol((1..=3).map(share).collect()).unwrap();
        assert_eq!(enrolled.token.to_compressed(), token.to_compressed());
        assert_eq!(enrolled.wrong.len(), usize::from(liar > 0));
        assert_eq!(enrolled.wrong.len() + enrolled.verified.len(), 3);
        assert!(
            enrolled
                .wrong
                .iter()
                .all(|why| why.starts_with(&format!("the share of D-TA d{liar}: ")))
        );
    }
}

#[test]
fn the_page_refuses_too_few_good_numbers_and_threshold_shares_of_another_key() {
    let mut group = ThresholdKeyFixture::new();
    let message = group
        .enrol(vec![group.good(1), group.good(1), group.wrong(2)])
        .err()
        .unwrap();
    assert!(
        message
            .starts_with("good shares of 2 parties are needed, but 1 came; the share of D-TA d2: "),
        "{message}"
    );
    group.whole = MasterSecret::random().unwrap();
    let message = group
        .enrol(vec![group.good(1), group.good(2)])
        .err()
        .unwrap();
    assert_eq!(message, "the members' commitments do not give the group's");
}

#[test]
fn a_split_keeps_the_masters_id_and_needs_the_whole_server_share() {
    let ThresholdKeyFixture { whole, parts, .. } = ThresholdKeyFixture::new();
    let master = |share: &MasterSecret, pins: &[MasterSecret], of_group| {
        let pins = pins
            .iter()
            .map(|pin| (String::new(), pin.commitment()))
            .collect();
        LoginMasterKey::new(share.server_share(), pins, of_group, PermitPolicy::Required)
            .map(|master| master.id)
    };
    let before = master(&whole, std::slice::from_ref(&whole), None).unwrap();
    assert_eq!(
        master(&whole, &parts, Some(whole.commitment())),
        Some(before)
    );
    assert_eq!(master(&parts[0], &parts, Some(whole.commitment())), None);
}

#[test]
fn only_what_was_revoked_here_is_pending_again() {
    let fixture = LoginFixture::new();
    let [lost, listed, replaced] =
        ["ann", "bob", "eve"].map(|name| fixture.enrol(&fixture.invite(name)).name.id());
    let login = fixture.login();
    let master = &fixture.settings.master;
    login
        .revoke(&fixture.user("ann"), &[], DeviceEndReason::Lost)
        .unwrap();
    login
        .revoke(&fixture.user("eve"), &[], DeviceEndReason::Replaced)
        .unwrap();
    login
        .apply_revocation_list(
            master,
            "one",
            &[listed],
            RevocationListExtent::Complete(crate::Seconds::MAX),
        )
        .unwrap();
    assert_eq!(login.confirmed_revocations(master).unwrap(), []);
    login.confirm_revocations(&[lost]).unwrap();
    assert_eq!(login.confirmed_revocations(master).unwrap(), [lost]);
    login
        .requeue_revocations(&[lost, listed, replaced])
        .unwrap();
    assert_eq!(login.pending_revocations(master).unwrap(), [lost]);
}

#[test]
fn an_invitation_knows_its_second_attempt() {
    let fixture = LoginFixture::new();
    let code = fixture.invite("ann");
    let user = fixture.user("ann").id;
    let attempts = [(); 2].map(|()| {
        let device = DeviceName::new(user, vec![4; 65]);
        fixture
            .login()
            .enrol(&code, &device, "phone")
            .unwrap()
            .is_repeated
    });
    assert_eq!(attempts, [false, true]);
}
