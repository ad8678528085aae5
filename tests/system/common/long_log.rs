//! Writes entries directly into a D-TA's log. Going through its sockets would take hours.

use std::time::Duration;

use audit::{AuditLog, LogOptions};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::Value;
use state::StateDir;

use super::Dta;

impl Dta {
    /// The event of the last entry of any of these kinds.
    pub fn last_event(&self, events: &[&str]) -> Value {
        let mut entry = self
            .audit_entries()
            .into_iter()
            .rfind(|entry| events.iter().any(|event| entry["event"] == *event))
            .unwrap();
        entry
            .as_object_mut()
            .unwrap()
            .retain(|name, _| !["v", "index", "time"].contains(&name.as_str()));
        entry
    }

    /// Appends the events to the log of an authority that was killed while unlocked, and has the HSM sign them.
    pub fn append_to_the_log(&self, events: impl IntoIterator<Item = Value>) {
        let vkey = std::fs::read_to_string(self.path("out/authority.vkey")).unwrap();
        let options = LogOptions {
            anchor_dir: Some(self.path("anchor")),
            max_wait: Duration::from_secs(60),
            ..LogOptions::default()
        };
        let (log, _) = AuditLog::open(
            &self.path("state/audit"),
            &vkey.trim().parse().unwrap(),
            options,
        )
        .unwrap();
        let appends = stream::iter(events)
            .map(|event| log.append(serde_json::from_value(event).unwrap()))
            .buffered(512);
        tokio::runtime::Runtime::new()
            .unwrap()
            .block_on(appends.try_for_each(async |_| Ok(())))
            .unwrap();
        let state = StateDir::open(&self.path("state")).unwrap();
        let label = state.chain().current().node_keys[0].node.to_string();
        log.checkpoint(|text| self.hsm.client().sign(&label, text))
            .unwrap();
        assert!(log.wait_for_tiles(Duration::from_secs(600)));
    }
}
