//! Waits for a proxy to learn that its authority is back, that it is unlocked, or which keys are registered.
//!
//! Until then the proxy refuses requests, with `Retry-After` if the caller is not at fault. The waits allow for a slow
//! machine.

use std::time::{Duration, Instant};

use super::customer::{RequestDraft, TestCustomer};
use super::http::{HttpResponse, HttpsConnection};
use super::{Dta, write_private};

const PROXY_TIMEOUT: Duration = Duration::from_secs(60);

impl Dta {
    /// Waits until the proxy, if one runs, knows that the authority is unlocked.
    #[track_caller]
    pub fn wait_for_the_proxy(&self) {
        if !self
            .proxy
            .as_ref()
            .is_some_and(super::process::ServerProcess::is_running)
        {
            return;
        }
        let head = format!(
            "GET /v1/authority HTTP/1.1\r\nhost: {}\r\n\r\n",
            self.public_authority()
        );
        self.ask_until("serves", 200, || {
            let mut connection = HttpsConnection::open(&self.ca_pem, self.port).ok()?;
            connection.exchange(&head, &[]).ok()
        });
    }

    /// Stops the proxy, adds these lines to its configuration and starts it again.
    #[track_caller]
    pub fn restart_proxy_with(&mut self, lines: &str) {
        if let Some(mut proxy) = self.proxy.take() {
            proxy.terminate();
        }
        let path = self.path("proxy.toml");
        let config = std::fs::read_to_string(&path).expect("our own configuration");
        write_private(&path, &format!("{config}{lines}"));
        self.start_proxy();
        self.wait_for_the_proxy();
    }

    #[track_caller]
    fn ask_until(&self, what: &str, status: u16, ask: impl Fn() -> Option<HttpResponse>) {
        let begun = Instant::now();
        loop {
            let answer = ask();
            if answer
                .as_ref()
                .is_some_and(|answer| answer.status == status)
            {
                return;
            }
            assert!(
                begun.elapsed() < PROXY_TIMEOUT,
                "the proxy never {what}: {answer:?}\n{}\n{}",
                self.proxy_log(),
                self.authority_log()
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// The proxy's log so far.
    pub fn proxy_log(&self) -> String {
        self.proxy
            .iter()
            .for_each(super::process::ServerProcess::flush_log);
        std::fs::read_to_string(self.path("proxy.log")).unwrap_or_default()
    }
}

impl TestCustomer {
    /// Waits until the proxy, if one runs, knows this customer's key. Makes no request that is logged.
    #[track_caller]
    pub fn wait_until_known(&self, dta: &Dta) {
        if !dta
            .proxy
            .as_ref()
            .is_some_and(super::process::ServerProcess::is_running)
        {
            return;
        }
        dta.ask_until("knew the key", 200, || {
            let mut draft = self.draft(dta, "/v1/authority", &serde_json::Value::Null);
            draft = RequestDraft {
                method: "GET",
                body: Vec::new(),
                ..draft
            };
            Some(self.send(dta, &draft))
        });
    }
}
