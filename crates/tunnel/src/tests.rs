use std::sync::Arc;

use mpin::{Day, IdentityPoint, MasterSecret, PermitPoint};
use rustls::pki_types::ServerName;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsConnector;
use wire::api::PermitDate;
use wire::keys::{Algorithm, SigningKey};

use crate::config::{Denied, Peers};
use crate::judge::{Claim, Judge, Refusal};
use crate::own::{Own, self_signed};
use crate::pass::{Name, Pass, today};

fn new_key() -> SigningKey {
    SigningKey::generate(Algorithm::Ed25519).unwrap()
}

fn pass_of(master: &MasterSecret, name: &str, key: &SigningKey, day: u32) -> Pass {
    let name: Name = name.parse().unwrap();
    let identity = name.identity(key.verifying_key());
    let share = master.client_share(&IdentityPoint::hash(mpin::pass::SUITE, &identity));
    let permit = master.time_permit(&PermitPoint::hash(
        mpin::pass::SUITE,
        Day::new(day),
        &identity,
    ));
    Pass {
        name,
        last_day: PermitDate::from_day_number(day).unwrap(),
        point: mpin::pass::Pass::new(&share, &permit).to_compressed(),
    }
}

fn judge_of(master: &MasterSecret) -> Arc<Judge> {
    let allowed = ["broker", "*.plant"].map(|name| name.to_owned().try_into().unwrap());
    let peers = Peers {
        allow: allowed.into(),
        deny: Vec::new(),
        most_connections: 2,
    };
    Arc::new(Judge::new(master.server_share(), peers))
}

#[test]
fn a_pass_is_for_one_name_key_day_and_master_key() {
    let (master, key, day) = (MasterSecret::random().unwrap(), new_key(), 20_000);
    let judge = judge_of(&master);
    let verdict = |pass: &Pass, key: &SigningKey, today| {
        let claim = Claim::of(&self_signed(pass, key).unwrap().0).unwrap();
        judge
            .admit(&claim, today)
            .map_err(|refusal| <&str>::from(&refusal))
            .err()
    };
    let good = pass_of(&master, "a.plant", &key, day);
    let only_the_permit = *master
        .time_permit(&PermitPoint::hash(
            mpin::pass::SUITE,
            Day::new(day),
            &good.name.identity(key.verifying_key()),
        ))
        .to_compressed();
    for forged in [
        Pass {
            name: "b.plant".parse().unwrap(),
            ..good.clone()
        },
        Pass {
            last_day: good.last_day.plus_days(1).unwrap(),
            ..good.clone()
        },
        Pass {
            point: only_the_permit,
            ..good.clone()
        },
        Pass {
            point: [0xc0; 48],
            ..good.clone()
        },
        pass_of(&MasterSecret::random().unwrap(), "a.plant", &key, day),
    ] {
        assert_eq!(verdict(&forged, &key, day), Some("not-genuine"), "{forged}");
    }
    assert_eq!(verdict(&good, &key, day), None);
    let checks = judge.checks.with_label_values::<&str>(&[]);
    let before = checks.get();
    assert_eq!(
        [day - 32, day - 31, day, day + 1].map(|today| verdict(&good, &key, today)),
        [Some("too-long"), None, None, Some("expired")]
    );
    for stranger in ["plant", "aplant", "a.broker"] {
        assert_eq!(
            verdict(&pass_of(&master, stranger, &key, day), &key, day),
            Some("not-allowed")
        );
    }
    assert_eq!(
        checks.get(),
        before,
        "neither a known pass nor a stranger's costs a pairing"
    );
    assert_eq!(verdict(&good, &new_key(), day), Some("not-genuine"));
    // A known pass vouches for no other, not even for a shorter one.
    for last_day in [day, day - 1].map(|day| PermitDate::from_day_number(day).unwrap()) {
        let damaged = Pass {
            point: only_the_permit,
            last_day,
            ..good.clone()
        };
        assert_eq!(verdict(&damaged, &key, day - 1), Some("not-genuine"));
    }
}

#[test]
fn deny_takes_names_and_keyids_and_nothing_that_only_looks_like_a_key() {
    let (key, other) = (new_key(), new_key());
    let (key, other) = (key.verifying_key(), other.verifying_key());
    let denied = |text: &str| Denied::try_from(text.to_owned());
    let covers =
        |text: &str, name: &str, key| denied(text).unwrap().covers(&name.parse().unwrap(), key);
    let by_key = format!("key:{}", key.keyid());
    assert!(covers(&by_key, "a", key) && !covers(&by_key, "a", other));
    assert!(covers("*.old", "a.old", key) && !covers("a", "b", key));
    let in_hex = key.to_hex();
    for text in [&in_hex, &format!("key:{in_hex}"), &by_key[..25], "Key", ""] {
        assert!(denied(text).unwrap_err().contains("keyid of 22"), "{text}");
    }
}

#[test]
fn each_peer_has_its_own_seats_and_gets_them_back() {
    let judge = judge_of(&MasterSecret::random().unwrap());
    let [a, b] = ["a.plant", "b.plant"].map(|name| name.parse::<Name>().unwrap());
    for _ in 0..2 {
        let [first, _second, _others] = [&a, &a, &b].map(|name| judge.seat(name).unwrap());
        assert_eq!(judge.seat(&a).err(), Some(Refusal::PeerFull(a.clone())));
        drop(first);
        let _again = judge.seat(&a).unwrap();
        assert!(judge.seat(&a).is_err());
    }
}

#[test]
fn only_whole_passes_are_read() {
    let pass = pass_of(
        &MasterSecret::random().unwrap(),
        "a-1.plant",
        &new_key(),
        20_000,
    );
    let text = pass.to_string();
    assert!(text.starts_with("dta-machine:a-1.plant/2024-10-04/"));
    assert_eq!(text.parse(), Ok(pass.clone()));
    for cut in 0..text.len() {
        assert!(text[..cut].parse::<Pass>().is_err());
    }
    for name in ["", "A", "..", "-a", "a/b", "a b", "ä", &"a".repeat(201)] {
        assert!(
            text.replace("a-1.plant", name).parse::<Pass>().is_err(),
            "{name}"
        );
    }
    let of_p256 = self_signed(
        &pass,
        &SigningKey::generate(Algorithm::EcdsaP256Sha256).unwrap(),
    )
    .unwrap()
    .0;
    assert_eq!(Claim::of(&of_p256).err(), Some(Refusal::NoPass));
}

#[tokio::test]
async fn a_copied_certificate_is_of_no_use_without_its_key_and_no_session_is_resumed() {
    let (master, key) = (MasterSecret::random().unwrap(), new_key());
    let (judge, pass) = (
        judge_of(&master),
        pass_of(&master, "broker", &key, today() + 1),
    );
    let own = Own::new(pass.clone(), &key, &judge).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let connector = |signer: &SigningKey| {
        let signer = provider
            .key_provider
            .load_private_key(self_signed(&pass, signer).unwrap().1)
            .unwrap();
        let shown = CertifiedKey::new(vec![self_signed(&pass, &key).unwrap().0], signer);
        let config = rustls::ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .unwrap();
        let config = config
            .dangerous()
            .with_custom_certificate_verifier(judge.clone());
        TlsConnector::from(Arc::new(
            config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(shown))),
        ))
    };
    let meet = async |connector: &TlsConnector| {
        let (near, far) = tokio::io::duplex(1 << 16);
        let (client, server) = tokio::join!(
            connector.connect(ServerName::try_from("any").unwrap(), near),
            own.acceptor.accept(far)
        );
        let mut server = server.map_err(|error| error.to_string())?;
        server.write_all(b"x").await.unwrap();
        client.unwrap().read_u8().await.unwrap();
        Ok::<_, String>(server.get_ref().1.handshake_kind())
    };
    let honest = connector(&key);
    for _ in 0..2 {
        assert_eq!(meet(&honest).await, Ok(Some(rustls::HandshakeKind::Full)));
    }
    assert!(
        meet(&connector(&new_key()))
            .await
            .unwrap_err()
            .contains("BadSignature")
    );
}
