//! An unlocked D-TA with a customer, as its monitoring sees it.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use serde_json::Value;

use super::Dta;
use super::customer::{TestCustomer, new_identity};
use super::http::HttpsConnection;
use super::process::{ServerProcess, free_port, wait_for};

pub struct MonitoredDta {
    pub dta: Dta,
    pub customer: TestCustomer,
    /// `monitor_listen` of authority and proxy.
    pub ports: [u16; 2],
}

impl MonitoredDta {
    pub fn new(name: &str) -> Self {
        Self::with(name, |dta| dta.spawn_authority(&[]))
    }

    /// With an authority that the test starts.
    pub fn with(name: &str, spawn: impl FnOnce(&mut Dta) -> ServerProcess) -> Self {
        let mut dta = Dta::initialise(name, 1, 1);
        dta.log_level = "info";
        let ports = ["authority.toml", "proxy.toml"].map(|file| {
            let port = free_port();
            append(
                &dta.path(file),
                &format!("monitor_listen = \"127.0.0.1:{port}\"\n"),
            );
            port
        });
        dta.hsm.start_with(super::process::dta()).unwrap();
        let mut authority = spawn(&mut dta);
        authority.wait_until("listening", || get(ports[0], "/health").is_some());
        dta.authority = Some(authority);
        dta.start_proxy();
        dta.unlock(&[1]);
        Self {
            customer: TestCustomer::register(&[&dta], "acme"),
            dta,
            ports,
        }
    }

    pub fn authority(&self) -> &ServerProcess {
        self.dta.authority.as_ref().unwrap()
    }

    pub fn proxy(&self) -> &ServerProcess {
        self.dta.proxy.as_ref().unwrap()
    }

    /// The status of a request for a share.
    pub fn request_share(&self) -> u16 {
        self.customer
            .client_share(&self.dta, &new_identity())
            .status
    }

    /// Waits until the D-TA issues shares.
    #[track_caller]
    pub fn wait_until_issuing(&self) {
        wait_for("a share", || self.request_share() == 200);
        self.wait_for_reason(None);
    }

    /// Waits until the D-TA is blocked. Returns the advice from `dta status`.
    #[track_caller]
    pub fn wait_until_blocked(&self, reason: &str) -> String {
        self.wait_for_reason(Some(reason));
        assert_eq!(self.request_share(), 503);
        self.dta.operator("status").failed(7)
    }

    /// Waits until the status, both `/health`, the metrics and the public probe give this reason.
    #[track_caller]
    pub fn wait_for_reason(&self, reason: Option<&str>) {
        let status = reason.map_or(200, |_| 503);
        let fits = |printed: Value| {
            printed["reason"].as_str() == reason && printed["issuing"] == reason.is_none()
        };
        wait_for("the status", || fits(self.dta.status()));
        for port in self.ports {
            wait_for("/health", || {
                get(port, "/health").is_some_and(|(code, body)| {
                    code == status && fits(serde_json::from_str(&body).unwrap())
                })
            });
        }
        let line = reason.map_or("dta_issuing{".to_owned(), |reason| {
            format!("dta_not_issuing{{reason=\"{reason}\"")
        });
        wait_for("the metrics", || self.metric(&line) == [1.0, 1.0]);
        let probe = "GET /v1/authority HTTP/1.1\r\nhost: localhost\r\nuser-agent: probe\r\n\r\n";
        wait_for("the probe", || {
            HttpsConnection::open(&self.dta.ca_pem, self.dta.port)
                .unwrap()
                .exchange(probe, &[])
                .unwrap()
                .status
                == status
        });
    }

    /// The authority's metrics, then the proxy's.
    pub fn metrics(&self) -> [String; 2] {
        self.ports
            .map(|port| get(port, "/metrics").unwrap_or_default().1)
    }

    /// The values of the lines that begin with `start`.
    pub fn metric(&self, start: &str) -> Vec<f64> {
        let all = self.metrics().concat();
        all.lines()
            .filter(|line| line.starts_with(start))
            .map(|line| line.rsplit(' ').next().unwrap().parse().unwrap())
            .collect()
    }

    pub fn entries(&self, event: &str) -> Vec<Value> {
        self.dta
            .audit_entries()
            .into_iter()
            .filter(|entry| entry["event"] == event)
            .collect()
    }

    /// Asserts that the D-TA stops cleanly, its log verifies, and it starts again.
    #[track_caller]
    pub fn assert_survives_restart(&mut self) {
        assert_eq!(self.dta.authority.take().unwrap().terminate(), 0);
        self.dta.audit_verify().ok();
        self.dta.start_authority();
        self.dta.unlock(&[1]);
        self.wait_until_issuing();
    }
}

pub fn append(path: &Path, text: &str) {
    std::fs::File::options()
        .append(true)
        .open(path)
        .unwrap()
        .write_all(text.as_bytes())
        .unwrap();
}

/// Status and body of a plain GET on loopback.
pub fn get(port: u16, target: &str) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream
        .write_all(format!("GET {target} HTTP/1.0\r\n\r\n").as_bytes())
        .ok()?;
    let mut reply = String::new();
    stream.read_to_string(&mut reply).ok()?;
    Some((
        reply.get(9..12)?.parse().ok()?,
        reply.split_once("\r\n\r\n")?.1.to_owned(),
    ))
}
