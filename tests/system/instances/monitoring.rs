//! Metrics, alert rules and the dashboard, with a real Prometheus.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::process::Command;

use serde_json::Value;

use crate::common::customer::new_identity;
use crate::common::monitored_dta::{MonitoredDta, append, get};
use crate::common::process::{CommandOutput, ServerProcess, free_port, wait_for};

/// A tool installed by `packaging/scripts/prerequisites.sh tests`.
fn tool(name: &str) -> Command {
    Command::new(format!("target/prometheus/usr/bin/{name}"))
}

pub(crate) fn names_with_prefix(text: &str, start: &str) -> BTreeSet<String> {
    let words = text
        .split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .filter(|word| word.starts_with(start));
    words
        .map(|word| {
            word.trim_end_matches("_bucket")
                .trim_end_matches("_sum")
                .trim_end_matches("_count")
                .to_owned()
        })
        .collect()
}

pub(crate) fn names_in_file(path: &str, start: &str) -> BTreeSet<String> {
    names_with_prefix(&fs::read_to_string(path).unwrap(), start)
}

const REFERENCE: &str = "docs/reference/operations/metrics.md";

/// The metrics that this section of the reference names.
pub(crate) fn metrics_under(heading: &str) -> BTreeSet<String> {
    let page = fs::read_to_string(REFERENCE).unwrap();
    let mut sections = page.split("\n## ");
    let section = sections.find(|section| section.lines().next() == Some(heading));
    names_with_prefix(section.unwrap(), "dta_")
}

/// Every metric has a value either after this, or after [`lock`].
fn worked(name: &str) -> MonitoredDta {
    let instance = MonitoredDta::new(name);
    assert_eq!(instance.request_share(), 200);
    let identity = new_identity();
    instance
        .customer
        .request(&format!("time-permit --identity {identity:?} --days 2"))
        .ok();
    assert_eq!(
        instance
            .customer
            .client_share(&instance.dta, "no identity")
            .problem(),
        "malformed"
    );
    instance
        .dta
        .operator(&format!("backup --out {:?}", instance.dta.arg("backup")))
        .ok();
    instance
}

fn lock(instance: &MonitoredDta) {
    instance.dta.operator("lock").ok();
    instance.wait_for_reason(Some("sealed"));
}

#[test]
fn every_alert_fires_when_it_should_and_not_before() {
    CommandOutput::from(
        tool("promtool")
            .args(["test", "rules", "packaging/monitoring/alerts_test.yml"])
            .output()
            .unwrap(),
    )
    .ok();
    let alerts = names_in_file("packaging/monitoring/alerts.yml", "Dta");
    assert_eq!(
        alerts,
        names_in_file("packaging/monitoring/alerts_test.yml", "Dta")
    );
    for page in [
        REFERENCE,
        "docs/reference/operations/troubleshooting.md",
        "docs/guide/operations/monitoring.md",
    ] {
        assert!(alerts.is_superset(&names_in_file(page, "Dta")), "{page}");
    }
}

#[test]
fn the_metrics_count_what_happened_are_documented_and_name_nobody() {
    let instance = worked("counted");
    assert_eq!(instance.metric("dta_split_unfinished_seconds"), [0.0]);
    let unlocked = instance.metrics();
    lock(&instance);
    assert_eq!(instance.metric("dta_issued_total"), [1.0, 0.0, 2.0]);
    assert_eq!(
        instance.metric(r#"dta_refused_total{operation="client-share",problem="malformed""#),
        [1.0]
    );
    assert!(instance.metric("dta_backup_age_seconds")[0].is_finite());
    let texts = [unlocked, instance.metrics()].concat();
    for text in &texts {
        fs::write(instance.dta.path("metrics"), text).unwrap();
        CommandOutput::from(
            tool("promtool")
                .args(["check", "metrics"])
                .stdin(File::open(instance.dta.path("metrics")).unwrap())
                .output()
                .unwrap(),
        )
        .ok();
        assert!(
            !text.contains("acme") && !text.contains("holder-1"),
            "{text}"
        );
    }
    // Only a D-TA that `dta init` has laid out has a backup folder. `maintenance` reads those three.
    let of_the_folder =
        " dta_backup_folder_age_seconds dta_backup_copy_age_seconds dta_backup_outdated";
    let served = names_with_prefix(&(texts.concat() + of_the_folder), "dta_");
    assert_eq!(served, metrics_under("Metrics"));
    // Another test checks the login's table against what the login service serves.
    assert!(
        (&served | &metrics_under("The login service's metrics"))
            .is_superset(&names_in_file("packaging/monitoring/alerts.yml", "dta_"))
    );
}

#[test]
fn prometheus_answers_every_query_of_the_dashboard_and_raises_the_alert() {
    let mut instance = worked("scraped");

    // The manual's targets for a D-TA.
    let guide = fs::read_to_string("docs/guide/operations/monitoring.md").unwrap();
    let labels = "labels: {process: authority, __metrics_path__: /authority/metrics}";
    assert!(guide.contains(labels));
    let proxy = [format!("127.0.0.1:{}", instance.ports[1])];
    let targets = serde_json::json!([
        { "targets": proxy },
        { "targets": proxy, "labels": { "process": "authority", "__metrics_path__": "/authority/metrics" } },
    ]);
    let config = serde_json::json!({
        "global": { "scrape_interval": "2s", "evaluation_interval": "1s" },
        "rule_files": [fs::canonicalize("packaging/monitoring/alerts.yml").unwrap()],
        "scrape_configs": [{ "job_name": "dta", "static_configs": targets }],
    });
    fs::write(instance.dta.path("prometheus.yml"), config.to_string()).unwrap();
    let mut command = tool("prometheus");
    let port = free_port();
    command.args([
        "--config.file",
        &instance.dta.arg("prometheus.yml"),
        "--storage.tsdb.path",
        &instance.dta.arg("tsdb"),
        "--web.listen-address",
        &format!("127.0.0.1:{port}"),
    ]);
    let mut prometheus = ServerProcess::start(command, &instance.dta.path("prometheus.log"));
    let dashboard: Value =
        serde_json::from_slice(&fs::read("packaging/monitoring/dashboard.json").unwrap()).unwrap();
    let targets = dashboard["panels"]
        .as_array()
        .unwrap()
        .iter()
        .flat_map(|panel| panel["targets"].as_array().unwrap());
    let mut answers = |query: &str, wanted: &str| {
        let escaped: String = query
            .replace("$instance", ".*")
            .bytes()
            .map(|byte| format!("%{byte:02x}"))
            .collect();
        prometheus.wait_until(query, || {
            get(port, &format!("/api/v1/query?query={escaped}"))
                .is_some_and(|(_, body)| body.contains(wanted))
        });
    };
    let login = metrics_under("The login service's metrics");
    for target in targets
        .clone()
        .filter(|target| !target["expr"].to_string().contains("(result)"))
    {
        assert!(
            target["legendFormat"].to_string().contains("{{instance}}"),
            "{target}"
        );
    }
    let queries = targets.map(|target| target["expr"].as_str().unwrap());
    let (once_locked, at_work): (Vec<_>, Vec<_>) =
        queries.partition(|query| query.contains("dta_not_issuing"));
    for query in at_work {
        // No login runs here. Another test checks the login's table against what it serves.
        let of_login =
            &names_with_prefix(query, "dta_login") | &names_with_prefix(query, "dta_portal");
        assert!(login.is_superset(&of_login), "{query}");
        answers(
            query,
            if of_login.is_empty() {
                "\"value\""
            } else {
                "\"success\""
            },
        );
    }
    lock(&instance);
    for query in once_locked
        .into_iter()
        .chain([r#"ALERTS{alertname="DtaSealed"}"#])
    {
        answers(query, "\"value\"");
    }

    assert_eq!(instance.dta.authority.take().unwrap().terminate(), 0);
    for query in [
        r#"ALERTS{alertname="DtaDown", process="authority"}"#,
        r#"ALERTS{alertname="DtaAuthorityUnreachable", role="proxy"}"#,
    ] {
        answers(query, "\"value\"");
    }
}

#[test]
fn without_checkpoints_every_probe_fails_and_a_customer_can_still_revoke() {
    let mut instance = MonitoredDta::with("unsigned", |dta| {
        append(&dta.path("authority.toml"), "max_unsigned_seconds = 1\n");
        dta.spawn_authority(&[])
    });
    instance.dta.hsm.kill();
    wait_for("a refusal", || instance.request_share() == 503);
    instance.wait_until_blocked("unsigned");
    assert_eq!(instance.metric("dta_hsm_up"), [0.0]);
    instance
        .customer
        .request(&format!("revoke --identity {:?}", new_identity()))
        .ok();
    instance
        .dta
        .hsm
        .start_with(crate::common::process::dta())
        .unwrap();
    instance.wait_until_issuing();
    wait_for("the entry", || {
        instance
            .entries("outage")
            .iter()
            .any(|outage| outage["reason"] == "unsigned")
    });
}
