//! Handshakes in memory, with a server that is right but for one point.

use std::sync::Arc;

use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd,
};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{
    ClientConnection, Connection, ServerConfig, ServerConnection, SupportedProtocolVersion,
};
use rustls_pki_types::{PrivateKeyDer, ServerName};

const HOST: &str = "db.example";

struct TlsTestServer {
    certificate: Certificate,
    key: KeyPair,
    version: &'static SupportedProtocolVersion,
}

impl TlsTestServer {
    /// A server whose certificate is marked as a CA's, as `openssl req -x509` makes it. Only our own rules accept it.
    fn self_signed(name: &str, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let key = KeyPair::generate().unwrap();
        let mut params = ca_named(name);
        change(&mut params);
        Self {
            certificate: params.self_signed(&key).unwrap(),
            key,
            version: &TLS13,
        }
    }

    /// Runs the handshake of a client that has `trusted` in its `ca_file`.
    fn meet(&self, trusted: &Certificate, host: &'static str) -> Result<(), rustls::Error> {
        let provider = default_provider();
        let key = PrivateKeyDer::Pkcs8(self.key.serialize_der().into());
        let key = provider.key_provider.load_private_key(key)?;
        let own = CertifiedKey::new(vec![self.certificate.der().clone()], key);
        let server = ServerConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[self.version])?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
        let client = super::client_config(Some(&trusted.pem())).unwrap();
        let host = ServerName::try_from(host).unwrap();

        let mut speaker = Connection::from(ClientConnection::new(Arc::new(client), host)?);
        let mut hearer = Connection::from(ServerConnection::new(Arc::new(server))?);
        while speaker.is_handshaking() || hearer.is_handshaking() {
            let mut sent = Vec::new();
            speaker.write_tls(&mut sent).unwrap();
            let mut unread = &sent[..];
            while !unread.is_empty() {
                hearer.read_tls(&mut unread).unwrap();
                hearer.process_new_packets()?;
            }
            std::mem::swap(&mut speaker, &mut hearer);
        }
        Ok(())
    }
}

fn ca_named(name: &str) -> CertificateParams {
    let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
    params
        .distinguished_name
        .push(DnType::CommonName, "common.example");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

#[track_caller]
fn assert_error_contains(outcome: Result<(), rustls::Error>, text: &str) {
    let message = format!("{:?}", outcome.unwrap_err());
    assert!(message.contains(text), "{message} lacks {text:?}");
}

#[test]
fn a_server_needs_the_listed_certificate_its_key_and_tls_1_3() {
    let mut server = TlsTestServer::self_signed(HOST, |_| ());
    let twin = TlsTestServer::self_signed(HOST, |_| ());
    server.meet(&server.certificate, HOST).unwrap();
    assert_error_contains(twin.meet(&server.certificate, HOST), "is not in `ca_file`");

    server.version = &TLS12;
    assert_error_contains(server.meet(&server.certificate, HOST), "PeerIncompatible");

    server.version = &TLS13;
    server.key = twin.key;
    assert_error_contains(server.meet(&server.certificate, HOST), "BadSignature");
}

#[test]
fn a_listed_certificate_counts_only_in_its_time() {
    let expired =
        TlsTestServer::self_signed(HOST, |params| params.not_after = date_time_ymd(2020, 1, 1));
    let early =
        TlsTestServer::self_signed(HOST, |params| params.not_before = date_time_ymd(3000, 1, 1));
    for server in [expired, early] {
        assert_error_contains(server.meet(&server.certificate, HOST), "is valid only from");
    }
}

#[test]
fn a_listed_certificate_counts_only_for_its_names() {
    for (name, covered, other) in [
        (HOST, "DB.example", "db2.example"),
        // The common name counts only without an alternative name of the host's kind.
        (HOST, HOST, "common.example"),
        ("192.0.2.1", "common.example", "192.0.2.2"),
        ("*.db.example", "one.db.example", "one.two.db.example"),
        ("*.db.example", "one.db.example", HOST),
    ] {
        let server = TlsTestServer::self_signed(name, |_| ());
        server.meet(&server.certificate, covered).unwrap();
        assert_error_contains(
            server.meet(&server.certificate, other),
            &format!("not for {other}"),
        );
    }

    let server = TlsTestServer::self_signed("*.0.2.1", |_| ());
    assert_error_contains(
        server.meet(&server.certificate, "192.0.2.1"),
        "not for 192.0.2.1",
    );
}

#[test]
fn an_issued_certificate_needs_the_listed_ca_and_the_hosts_name() {
    let [ca, twin] = [(); 2].map(|()| TlsTestServer::self_signed("ca.example", |_| ()));
    let issuer = Issuer::new(ca_named("ca.example"), ca.key);
    let key = KeyPair::generate().unwrap();
    let params = CertificateParams::new(vec![HOST.to_owned()]).unwrap();
    let server = TlsTestServer {
        certificate: params.signed_by(&key, &issuer).unwrap(),
        key,
        version: &TLS13,
    };

    server.meet(&ca.certificate, HOST).unwrap();
    assert_error_contains(server.meet(&twin.certificate, HOST), "is not trusted here");
    assert_error_contains(
        server.meet(&ca.certificate, "db2.example"),
        "not for db2.example",
    );
}

#[test]
fn a_server_on_the_network_cannot_decline_tls() {
    let address = "postgres://dta@db.example/login".parse().unwrap();
    let ca = TlsTestServer::self_signed(HOST, |_| ()).certificate.pem();
    let server = crate::PostgresConnectOptions::new(&address, None, Some(&ca), 1).unwrap();
    assert_eq!(
        server.hosts[0].1.get_ssl_mode(),
        tokio_postgres::config::SslMode::Require
    );
}
