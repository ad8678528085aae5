//! Two tunnels beside two plain rustls relays with certificates of a CA, in turns, on loopback.
#![allow(clippy::unwrap_used, clippy::print_stdout)]

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::files::{self, FileVisibility};
use mpin::pass::SUITE;
use mpin::{Day, IdentityPoint, MasterSecret, PermitPoint};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional_with_sizes};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tunnel::pass::{MachineName, TunnelPass, today};
use wire::api::PermitDate;
use wire::keys::{SignatureAlgorithm, SigningKey};

const ROUNDS: usize = 7;
const MEBIBYTES: usize = 512;
const HANDSHAKES: usize = 500;
/// As in the tunnel.
const BUFFER: usize = 32 << 10;

#[tokio::main]
async fn main() {
    let directory = tempfile::tempdir().unwrap();
    let master = MasterSecret::random().unwrap();
    let sink = serve(async |mut stream| {
        let mut buffer = vec![0; 1 << 16];
        while stream
            .read(&mut buffer)
            .await
            .is_ok_and(|length| length > 0)
        {}
        let _ = stream.write_all(b"!").await;
    })
    .await;
    let monitor = free_address();
    let far = tunnel(directory.path(), &master, "listen", sink, monitor).await;
    let ways = [
        tunnel(directory.path(), &master, "to", far, free_address()).await,
        plain_rustls(sink).await,
    ];

    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        let mut rates = Vec::new();
        for (connections, mebibytes) in [(1, MEBIBYTES), (HANDSHAKES, 0)] {
            for way in ways {
                let began = Instant::now();
                for _ in 0..connections {
                    send(way, mebibytes).await;
                }
                rates.push(connections.max(mebibytes) as f64 / began.elapsed().as_secs_f64());
            }
        }
        rounds.push(rates);
    }
    println!(
        "{:<24}{:>8}{:>14}{:>7}",
        format!("median of {ROUNDS} rounds"),
        "tunnel",
        "plain rustls",
        "ratio"
    );
    for (at, what) in [(0, "MiB a second"), (2, "handshakes a second")] {
        let [ours, plain] = [at, at + 1].map(|column| {
            let mut rates = Vec::from_iter(rounds.iter().map(|rates| rates[column]));
            rates.sort_by(f64::total_cmp);
            rates[ROUNDS / 2]
        });
        println!("{what:<24}{ours:>8.0}{plain:>14.0}{:>7.2}", ours / plain);
    }
    let mut stream = TcpStream::connect(monitor).await.unwrap();
    let mut metrics = String::new();
    stream
        .write_all(b"GET /metrics HTTP/1.1\r\n\r\n")
        .await
        .unwrap();
    stream.read_to_string(&mut metrics).await.unwrap();
    for line in metrics
        .lines()
        .filter(|line| line.starts_with("dta_tunnel") && line.contains("_total"))
    {
        println!("{line}");
    }
}

async fn send(way: SocketAddr, mebibytes: usize) {
    let mut stream = TcpStream::connect(way).await.unwrap();
    let block = vec![7; mebibytes.min(1) << 20];
    for _ in 0..mebibytes {
        stream.write_all(&block).await.unwrap();
    }
    stream.shutdown().await.unwrap();
    stream.read_u8().await.unwrap();
}

fn free_address() -> SocketAddr {
    std::net::TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap()
}

async fn serve<F: Future<Output = ()> + Send + 'static>(
    each: impl Fn(TcpStream) -> F + Send + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            stream.set_nodelay(true).unwrap();
            tokio::spawn(each(stream));
        }
    });
    address
}

async fn connect(to: SocketAddr) -> TcpStream {
    TcpStream::connect(to)
        .await
        .inspect(|stream| stream.set_nodelay(true).unwrap())
        .unwrap()
}

/// Starts a tunnel that is named after its `side`.
async fn tunnel(
    directory: &Path,
    master: &MasterSecret,
    side: &str,
    to: SocketAddr,
    monitor: SocketAddr,
) -> SocketAddr {
    let name = side.parse::<MachineName>().unwrap();
    let key = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
    let day = today() + 1;
    let identity = name.identity(key.verifying_key());
    let share = master.client_share(&IdentityPoint::hash(SUITE, &identity));
    let point = mpin::pass::MachinePass::new(
        &share,
        &master.time_permit(&PermitPoint::hash(SUITE, Day::new(day), &identity)),
    )
    .to_compressed();
    let pass = TunnelPass {
        name,
        last_day: PermitDate::from_day_number(day).unwrap(),
        point,
    };
    let listen = free_address();
    let public = hex::encode(*master.server_share().to_compressed());
    let config = format!(
        "listen = '{listen}'\nto = '{to}'\ntls = '{side}'\nallow = ['listen', 'to']\npublic = '{public}'\n\
         key = '{side}.key'\npass = '{side}.pass'\nmonitor_listen = '{monitor}'"
    );
    let file = |extension| directory.join(side).with_extension(extension);
    for (extension, text) in [
        ("key", key.to_pem().unwrap().to_string()),
        ("pass", pass.to_string()),
        ("toml", config),
    ] {
        files::create(&file(extension), text.as_bytes(), FileVisibility::Secret).unwrap();
    }
    let file = file("toml");
    tokio::spawn(async move { tunnel::serve(&file, &Default::default()).await.unwrap() });
    while TcpStream::connect(monitor).await.is_err() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    listen
}

/// Both ends have Ed25519 certificates, and neither resumes.
async fn plain_rustls(to: SocketAddr) -> SocketAddr {
    let new_key = || rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    let mut ca = rcgen::CertificateParams::default();
    ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let ca = rcgen::CertifiedIssuer::self_signed(ca, new_key()).unwrap();
    let key = new_key();
    let chain = vec![
        rcgen::CertificateParams::new(["peer".to_owned()])
            .unwrap()
            .signed_by(&key, &ca)
            .unwrap()
            .der()
            .clone(),
    ];
    let key = rustls::pki_types::PrivateKeyDer::from(key);
    let mut roots = RootCertStore::empty();
    roots.add(ca.der().clone()).unwrap();

    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let clients =
        WebPkiClientVerifier::builder_with_provider(Arc::new(roots.clone()), Arc::clone(&provider))
            .build()
            .unwrap();
    let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(clients)
        .with_single_cert(chain.clone(), key.clone_key())
        .unwrap();
    server.send_tls13_tickets = 0;
    let acceptor = TlsAcceptor::from(Arc::new(server));
    let far = serve(move |stream| {
        let accepting = acceptor.accept(stream);
        async move {
            let _ = copy_bidirectional_with_sizes(
                &mut accepting.await.unwrap(),
                &mut connect(to).await,
                BUFFER,
                BUFFER,
            )
            .await;
        }
    })
    .await;
    let connector = TlsConnector::from(Arc::new(
        ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)
            .unwrap(),
    ));
    serve(move |mut stream| {
        let connector = connector.clone();
        async move {
            let mut tls = connector
                .connect("peer".try_into().unwrap(), connect(far).await)
                .await
                .unwrap();
            let _ = copy_bidirectional_with_sizes(&mut tls, &mut stream, BUFFER, BUFFER).await;
        }
    })
    .await
}
