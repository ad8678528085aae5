//! Tests which users the local sockets serve.

use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;

use server_support::monitoring::{MetricsScrape, MonitoredProcess, SerialScraper};
use server_support::proxy_link::IssuingHealth;

use super::*;
use crate::serve::proxy_link::ProxyLinkServer;
use crate::testing::{AuthorityRig, assert_refused};

struct NoMetrics;

impl MonitoredProcess for NoMetrics {
    const ROLE: &str = "authority";

    async fn health(self: &Arc<Self>) -> IssuingHealth {
        IssuingHealth::from_reason(None)
    }

    async fn measure(self: &Arc<Self>, _: &mut MetricsScrape) {}
}

fn operator_socket(rig: &AuthorityRig) -> OperatorServer {
    let parts = rig.components.as_ref().unwrap();
    OperatorServer {
        controller: Arc::clone(&parts.controller),
        issuer: Arc::clone(&parts.issuer),
        users: AllowedUsers::with_own_user(&[]),
        operators: AllowedUsers::with_own_user(&[]),
    }
}

#[test]
fn a_user_who_is_no_operator_gets_the_status_and_nothing_else() {
    const MONITOR: u32 = 47_119;
    let rig = AuthorityRig::sealed();
    let socket = operator_socket(&rig);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let ask = |op, uid| {
        let line = OperatorSocketRequest {
            id: 1,
            op,
            login_uid: Some(0),
        }
        .to_line();
        runtime.block_on(socket.answer(&line, uid)).result
    };

    ask(OperatorOp::Status {}, MONITOR).unwrap();
    for op in [OperatorOp::ClockConfirm {}, OperatorOp::Lock {}] {
        assert_refused(ask(op.clone(), MONITOR), "may only ask for the status");
        ask(op, 0).unwrap();
    }
}

#[test]
fn a_foreign_user_is_turned_away_from_both_sockets_whatever_their_mode() {
    let rig = AuthorityRig::sealed();
    let parts = rig.components.as_ref().unwrap();
    let directory = tempfile::tempdir_in("/tmp").unwrap();
    std::fs::set_permissions(directory.path(), std::fs::Permissions::from_mode(0o711)).unwrap();

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _inside = runtime.enter();
    let shutdown = ShutdownSignal::on_signals().unwrap();
    let bind = |name| BoundSocket::bind_with(&directory.path().join(name), 0o666).unwrap();
    let proxies = ProxyLinkServer {
        issuer: Arc::clone(&parts.issuer),
        snapshots: parts.snapshots.clone(),
        acks: Arc::clone(&parts.acks),
        metrics: SerialScraper::new(Arc::new(NoMetrics)),
        shutdown: shutdown.clone(),
    };
    runtime.spawn(proxies.serve(bind("proxy"), AllowedUsers::with_own_user(&[]), None));
    runtime.spawn(operator_socket(&rig).serve(bind("operator"), shutdown));

    // Both sockets answer this line: one with its own greeting, the other with a problem.
    let is_answered = |name, uid| {
        let path = directory.path().join(name);
        let caller = std::thread::spawn(move || {
            rustix::thread::set_thread_uid(rustix::process::Uid::from_raw(uid)).unwrap();
            let mut stream = std::os::unix::net::UnixStream::connect(path).unwrap();
            stream
                .write_all(server_support::fast_path::GREETING)
                .is_ok()
                && stream.read_exact(&mut [0]).is_ok()
        });
        caller.join().unwrap()
    };
    for name in ["proxy", "operator"] {
        assert!(is_answered(name, 0), "{name}");
        assert!(!is_answered(name, 47_110), "{name}");
    }
}
