use std::sync::{Arc, Mutex};

use base::files::{self, FileVisibility};
use mpin::{Day, IdentityPoint, MasterSecret, PermitPoint};
use rustls::pki_types::ServerName;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use server_support::config_reload::ServerConfigFile;
use server_support::tcp_listeners::InheritedListeners;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_rustls::TlsConnector;
use wire::api::PermitDate;
use wire::keys::{SignatureAlgorithm, SigningKey};

use crate::config::{DenyRule, PeerPolicy};
use crate::credentials::{
    ALPN_PASS_EXCHANGE, ALPN_RELAY, PassCache, TunnelCredentials, self_signed,
};
use crate::pass::{MachineName, TunnelPass, today};
use crate::pass_verifier::{PassVerifier, PeerClaim, PeerRefusal};
use crate::{Config, Tunnel};

fn new_key() -> SigningKey {
    SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap()
}

fn pass_of(master: &MasterSecret, name: &str, key: &SigningKey, day: u32) -> TunnelPass {
    let name: MachineName = name.parse().unwrap();
    let identity = name.identity(key.verifying_key());
    let share = master.client_share(&IdentityPoint::hash(mpin::pass::SUITE, &identity));
    let permit = master.time_permit(&PermitPoint::hash(
        mpin::pass::SUITE,
        Day::new(day),
        &identity,
    ));
    TunnelPass {
        name,
        last_day: PermitDate::from_day_number(day).unwrap(),
        point: mpin::pass::MachinePass::new(&share, &permit).to_compressed(),
    }
}

fn pass_verifier_for(master: &MasterSecret) -> Arc<PassVerifier> {
    let allowed = ["broker", "*.plant"].map(|name| name.to_owned().try_into().unwrap());
    let peers = PeerPolicy {
        allow: allowed.into(),
        deny: Vec::new(),
        max_connections: 2,
    };
    Arc::new(PassVerifier::new(master.server_share(), peers))
}

#[test]
fn a_pass_is_for_one_name_key_day_and_master_key() {
    let master = MasterSecret::random().unwrap();
    let key = new_key();
    let day = 20_000;
    let verifier = pass_verifier_for(&master);
    let verdict = |pass: &TunnelPass, key: &SigningKey, today| {
        let claim = PeerClaim::from_certificate(&self_signed(pass, key).unwrap().0).unwrap();
        verifier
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
        TunnelPass {
            name: "b.plant".parse().unwrap(),
            ..good.clone()
        },
        TunnelPass {
            last_day: good.last_day.plus_days(1).unwrap(),
            ..good.clone()
        },
        TunnelPass {
            point: only_the_permit,
            ..good.clone()
        },
        TunnelPass {
            point: [0xc0; 48],
            ..good.clone()
        },
        pass_of(&MasterSecret::random().unwrap(), "a.plant", &key, day),
    ] {
        assert_eq!(verdict(&forged, &key, day), Some("not-genuine"), "{forged}");
    }
    assert_eq!(verdict(&good, &key, day), None);
    let checks = verifier.checks.with_label_values::<&str>(&[]);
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
        let damaged = TunnelPass {
            point: only_the_permit,
            last_day,
            ..good.clone()
        };
        assert_eq!(verdict(&damaged, &key, day - 1), Some("not-genuine"));
    }
}

#[test]
fn deny_takes_names_and_keyids_and_nothing_that_only_looks_like_a_key() {
    let key = new_key();
    let other = new_key();
    let key = key.verifying_key();
    let other = other.verifying_key();
    let denied = |text: &str| DenyRule::try_from(text.to_owned());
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
    let verifier = pass_verifier_for(&MasterSecret::random().unwrap());
    let [a, b] = ["a.plant", "b.plant"].map(|name| name.parse::<MachineName>().unwrap());
    for _ in 0..2 {
        let [first, _second, _others] =
            [&a, &a, &b].map(|name| verifier.reserve_connection(name).unwrap());
        assert_eq!(
            verifier.reserve_connection(&a).err(),
            Some(PeerRefusal::PeerFull(a.clone()))
        );
        drop(first);
        let _again = verifier.reserve_connection(&a).unwrap();
        assert!(verifier.reserve_connection(&a).is_err());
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
        assert!(text[..cut].parse::<TunnelPass>().is_err());
    }
    for name in ["", "A", "..", "-a", "a/b", "a b", "ä", &"a".repeat(201)] {
        assert!(
            text.replace("a-1.plant", name)
                .parse::<TunnelPass>()
                .is_err(),
            "{name}"
        );
    }
    let of_p256 = self_signed(
        &pass,
        &SigningKey::generate(SignatureAlgorithm::EcdsaP256Sha256).unwrap(),
    )
    .unwrap()
    .0;
    assert_eq!(
        PeerClaim::from_certificate(&of_p256).err(),
        Some(PeerRefusal::NoPass)
    );
}

#[tokio::test]
async fn a_copied_certificate_is_of_no_use_without_its_key_and_no_session_is_resumed() {
    let master = MasterSecret::random().unwrap();
    let key = new_key();
    let verifier = pass_verifier_for(&master);
    let pass = pass_of(&master, "broker", &key, today() + 1);
    let own = TunnelCredentials::new(pass.clone(), &key, &verifier).unwrap();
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
            .with_custom_certificate_verifier(verifier.clone());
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

/// A machine with a new key, whose pass is from `master`.
fn machine(master: &MasterSecret, name: &str, verifier: &Arc<PassVerifier>) -> TunnelCredentials {
    let key = new_key();
    TunnelCredentials::new(pass_of(master, name, &key, today() + 1), &key, verifier).unwrap()
}

#[tokio::test]
async fn each_end_demands_a_genuine_pass_of_the_other_over_tls_1_3() {
    let [master, forger] = [(); 2].map(|()| MasterSecret::random().unwrap());
    let verifier = pass_verifier_for(&master);
    let [genuine, forged] = [&master, &forger].map(|by| machine(by, "broker", &verifier));
    let [anonymous, old] = [&rustls::version::TLS13, &rustls::version::TLS12].map(|version| {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = rustls::ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[version])
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(verifier.clone())
            .with_no_client_auth();
        TlsConnector::from(Arc::new(config))
    });

    for (client, server, said) in [
        (&genuine.connector, &genuine, "None, None"),
        (&forged.connector, &genuine, "NotGenuine"),
        (&genuine.connector, &forged, "NotGenuine"),
        (&anonymous, &genuine, "NoCertificatesPresented"),
        (&old, &genuine, "ProtocolVersion"),
    ] {
        let (near, far) = tokio::io::duplex(1 << 16);
        let name = ServerName::try_from("any").unwrap();
        let (client, server) =
            tokio::join!(client.connect(name, near), server.acceptor.accept(far));
        let errors = format!("{:?}, {:?}", client.err(), server.err());
        assert!(errors.contains(said), "{errors}");
    }
}

#[test]
fn a_certificate_with_two_passes_has_none() {
    let key = new_key();
    let pass = pass_of(&MasterSecret::random().unwrap(), "broker", &key, 20_000);
    let signer = rcgen::KeyPair::from_pem(&key.to_pem().unwrap()).unwrap();

    for (count, refusal) in [(1, None), (2, Some(PeerRefusal::NoPass))] {
        let mut content = rcgen::CertificateParams::default();
        content.subject_alt_names =
            vec![rcgen::SanType::URI(pass.to_string().try_into().unwrap()); count];
        assert_eq!(
            PeerClaim::from_certificate(content.self_signed(&signer).unwrap().der()).err(),
            refusal
        );
    }
}

#[tokio::test]
async fn an_admitted_peer_is_dismissed_once_it_has_expired_or_is_denied() {
    let master = MasterSecret::random().unwrap();
    let verifier = pass_verifier_for(&master);
    let [expired, current] = [today() - 1, today() + 1].map(|day| {
        let key = new_key();
        let claim = PeerClaim {
            pass: pass_of(&master, "broker", &key, day),
            key: key.verifying_key().clone(),
        };
        verifier.admit(&claim, day).unwrap();
        claim
    });
    let dismissal = async |claim: &PeerClaim| {
        let at_once = tokio::time::timeout(
            std::time::Duration::ZERO,
            verifier.wait_until_refused(claim),
        );
        at_once.await.ok()
    };

    assert_eq!(dismissal(&current).await, None);
    assert!(matches!(
        dismissal(&expired).await,
        Some(PeerRefusal::Expired(..))
    ));

    verifier.set_identity(current.identity());
    assert!(matches!(
        verifier.admit(&current, today()),
        Err(PeerRefusal::Itself(_))
    ));

    verifier.set_peers(PeerPolicy {
        allow: vec!["broker".to_owned().try_into().unwrap()],
        deny: vec![DenyRule::Key(current.key.keyid())],
        max_connections: 2,
    });
    assert!(matches!(
        dismissal(&current).await,
        Some(PeerRefusal::Denied(_))
    ));
}

/// A tunnel with these settings that has room for one connection, and does not listen yet.
fn tunnel_in(folder: &TempDir, master: &MasterSecret, settings: &str) -> base::Result<Arc<Tunnel>> {
    let path = folder.path().join("tunnel.toml");
    let text = format!("allow = ['broker']\npublic = ''\nkey = 'key'\npass = 'pass'\n{settings}");
    files::replace(&path, text.as_bytes(), FileVisibility::Public).unwrap();
    let (file, config) = ServerConfigFile::<Config>::open(path)?;

    let verifier = pass_verifier_for(master);
    Ok(Arc::new(Tunnel {
        credentials: Mutex::new(Arc::new(machine(master, "broker", &verifier))),
        last_pass: PassCache::for_config(file.path()),
        connection_slots: Arc::new(Semaphore::new(1)),
        metrics: Default::default(),
        is_stale: false.into(),
        file,
        config,
        verifier,
    }))
}

#[test]
fn the_plain_side_is_opened_to_other_hosts_only_on_purpose() {
    let folder = TempDir::new().unwrap();
    let master = MasterSecret::random().unwrap();
    let settings = "tls = 'to'\nto = 'broker.example:1'\nlisten = '192.0.2.1:1'\n";

    let refusal = tunnel_in(&folder, &master, settings).err().unwrap();
    assert!(
        refusal
            .to_string()
            .contains("authenticated as this machine")
    );
    tunnel_in(
        &folder,
        &master,
        &format!("{settings}anybody_may_connect = true"),
    )
    .unwrap();
}

#[test]
fn an_older_pass_does_not_replace_a_newer_one() {
    let folder = TempDir::new().unwrap();
    let master = MasterSecret::random().unwrap();
    let settings = "tls = 'listen'\nto = 'broker.example:1'\nlisten = '192.0.2.1:1'";
    let tunnel = tunnel_in(&folder, &master, settings).unwrap();
    let key = new_key();

    for (offered, kept) in [(20_001, 20_001), (20_000, 20_001), (20_002, 20_002)] {
        let pass = pass_of(&master, "broker", &key, offered);
        tunnel.update_credentials(TunnelCredentials::new(pass, &key, &tunnel.verifier).unwrap());
        assert_eq!(tunnel.credentials().pass.last_day.day_number(), kept);
    }

    // The tunnel now knows itself by the new key.
    let own = PeerClaim {
        pass: tunnel.credentials().pass.clone(),
        key: key.verifying_key().clone(),
    };
    assert!(matches!(
        tunnel.verifier.admit(&own, 20_000),
        Err(PeerRefusal::Itself(_))
    ));
}

#[tokio::test]
async fn a_peer_reaches_the_service_only_if_it_asks_to_and_there_is_room() {
    let service = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let to = service.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = service.accept().await {
            stream.write_u8(1).await.unwrap();
        }
    });

    let folder = TempDir::new().unwrap();
    let master = MasterSecret::random().unwrap();
    let settings = format!("tls = 'listen'\nto = '{to}'\nlisten = '127.0.0.1:0'");
    let tunnel = tunnel_in(&folder, &master, &settings).unwrap();
    let listeners = InheritedListeners::default()
        .or_bind(Some(tunnel.config.listen))
        .await
        .unwrap();
    let address = listeners.addresses().next().unwrap();
    tokio::spawn(async move { tunnel.accept(listeners).await });

    let peer = machine(&master, "a.plant", &pass_verifier_for(&master));
    let mut open = Vec::new();
    for (protocol, is_carried) in [
        (ALPN_PASS_EXCHANGE, false),
        (ALPN_RELAY, true),
        (ALPN_RELAY, false),
    ] {
        let tcp = TcpStream::connect(address).await.unwrap();
        let connector = peer.connector.with_alpn(vec![protocol.to_vec()]);
        let mut tls = connector
            .connect(ServerName::from(address.ip()), tcp)
            .await
            .unwrap();
        assert_eq!(tls.read_u8().await.is_ok(), is_carried);
        open.push(tls);
    }
}
