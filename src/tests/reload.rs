//! Changes each key of each server's configuration. A reload must apply the key, or else name it and keep its old value.
//!
//! The HSM process and the console apply no key, and name any that changes. `tests/system` reloads real processes.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::fs;

use base::config::field_names;
use login_server::{portal, verifier};
use server_support::config_reload::{ReloadableConfig, ServerConfigFile};
use toml::Table;

/// A file that a server starts with, and new values for its keys.
struct ReloadCase<'a> {
    file: &'a str,
    applied: &'a str,
    waiting: &'a str,
}

fn change_each_key<T: ReloadableConfig + Debug>(all: &[ReloadCase<'_>]) {
    let mut covered = BTreeSet::new();
    for changes in all {
        let old: Table = changes.file.parse().unwrap();
        for (values, waits) in [(changes.applied, false), (changes.waiting, true)] {
            for (key, value) in values.parse::<Table>().unwrap() {
                let mut new = old.clone();
                new.insert(key.clone(), value);

                let waiting = waits.then_some(key.as_str());
                reload::<T>(&old, &new, waiting);
                // For most keys, the way back removes the line.
                reload::<T>(&new, &old, waiting);
                covered.insert(key);
            }
        }
    }

    for key in field_names::<T>().iter().chain(T::RELOADABLE_KEYS) {
        assert!(
            covered.contains(*key),
            "decide whether a reload applies `{key}`, and add it to this test"
        );
    }
}

fn reload<T: ReloadableConfig + Debug>(old: &Table, new: &Table, waiting: Option<&str>) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("server.toml");
    let start = |table: &Table| {
        fs::write(&path, table.to_string()).unwrap();
        let (file, config) = ServerConfigFile::<T>::open(path.clone()).unwrap();
        (file, format!("{config:?}"))
    };
    let (file, before) = start(old);
    let (_, restarted) = start(new);
    assert_ne!(before, restarted, "the test changes nothing");

    let reread = file.reload().unwrap();
    let in_force = if waiting.is_some() { before } else { restarted };
    assert_eq!(reread.needs_restart, waiting.as_slice(), "{new}");
    assert_eq!(format!("{:?}", reread.config), in_force);
}

#[test]
fn a_reload_applies_or_names_each_key_of_each_configuration() {
    change_each_key::<authority::Config>(&[ReloadCase {
        file: include_str!("../../docs/samples/authority.toml"),
        applied: "
            session_minutes = 7
            max_unsigned_seconds = 7
            drill_days = 7
            audit_shard = 'day'
            audit_shard_mib = 7",
        waiting: "
            state_dir = 'new'
            hsm_socket = 'new'
            other_hsm_sockets = ['new']
            operator_socket = 'new'
            proxy_socket = 'new'
            proxy_listen = '127.0.0.1:7'
            proxy_tls_cert = 'new'
            proxy_tls_key = 'new'
            proxy_ca = 'new'
            anchor_dir = 'new'
            public_authority = 'new.example'
            operator_users = ['root']
            monitor_users = ['root']
            proxy_users = ['root']
            monitor_listen = '127.0.0.1:7'",
    }]);

    change_each_key::<proxy::Config>(&[ReloadCase {
        file: concat!(
            "monitor_listen = '127.0.0.1:1'\n",
            include_str!("../../docs/samples/proxy.toml")
        ),
        applied: "
            public_authority = 'new.example'
            tls_cert = 'new'
            tls_key = 'new'
            authority_socket = 'new'
            authority_address = 'new.example:7'
            authority_ca = 'new'
            authority_cert = 'new'
            authority_key = 'new'
            max_connections = 7
            max_connections_per_address = 7
            request_memory_mib = 7
            handshake_seconds = 7
            header_seconds = 7
            body_seconds = 7
            idle_seconds = 7",
        waiting: "
            listen = '127.0.0.1:7'
            monitor_listen = '127.0.0.1:7'
            monitor_callers = ['127.0.0.1']",
    }]);

    change_each_key::<portal::Config>(&[
        ReloadCase {
            file: include_str!("../../docs/samples/portal.toml"),
            applied: "
                serves = ['people']
                tls_cert = 'new'
                tls_key = 'new'
                allow_tls12 = true
                verifier_socket = 'new'
                behind = { proxies = ['127.0.0.1'], header = 'X' }
                internal = { names = ['new'], callers = ['127.0.0.1'] }
                requests_per_minute = 7
                max_connections = 7
                max_connections_per_address = 7",
            waiting: "
                listen = '127.0.0.1:7'
                monitor_listen = '127.0.0.1:7'",
        },
        ReloadCase {
            file: "
                listen = '127.0.0.1:1'
                monitor_listen = '127.0.0.1:2'
                verifier_socket = 'old'
                behind = { proxies = ['127.0.0.1'], header = 'X' }",
            applied: "plain_http = true",
            waiting: "monitor_callers = ['127.0.0.1']",
        },
    ]);

    change_each_key::<verifier::Config>(&[ReloadCase {
        file: concat!(
            "
                monitor_listen = '127.0.0.1:1'
                stock_customer = 'old'
                stock_server_share = 'old'
                previous = { customer = 'old', server_share = 'old', last_day = 2030-01-01 }\n",
            include_str!("../../docs/samples/verifier.toml")
        ),
        applied: "
            issuer = 'https://new.example'
            page = 'https://new.example'
            portal_users = ['root']
            customer = 'new'
            server_share = 'new'
            previous = { customer = 'old', server_share = 'old', last_day = 2030-01-07 }
            id_token_keys = ['new']
            pin_digits = 7
            permits = 'off'
            session_idle_minutes = 7
            session_hours = 7
            refresh_days = 7
            refresh_idle_days = 7
            application_ca_file = 'new'
            site_name = 'new'
            logo = 'new'
            help_contact = 'new'
            words.en.'code.how' = 'new'
            event_days = 7
            log_events = true
            verify_at = 'https://new.example/'
            mail_command = ['new']
            mail_from = 'new@example.com'
            sms_command = ['new']
            phone_networks = ['127.0.0.1']
            third_factor = true
            mail_recovery = true
            mails_per_hour = 7
            require_proof = false
            stock_clients = true
            stock_customer = 'new'
            stock_server_share = 'new'
            help_desk.group = 'new'
            app = []",
        waiting: "
            portal_socket = 'new'
            operator_socket = 'new'
            state_dir = 'new'
            database.url = 'postgres://verifier@new.example/login'
            monitor_listen = '127.0.0.1:7'
            monitor_callers = ['127.0.0.1']",
    }]);

    change_each_key::<tunnel::Config>(&[ReloadCase {
        file: include_str!("../../docs/samples/tunnel.toml"),
        applied: "
            allow = ['new']
            deny = ['new']
            max_connections_per_peer = 7
            key = 'new'
            pass = 'new'
            ca_file = 'new'",
        waiting: "
            listen = '127.0.0.1:7'
            to = 'new.example:7'
            tls = 'listen'
            public = 'new'
            anybody_may_connect = true
            max_connections = 7
            monitor_listen = '127.0.0.1:7'",
    }]);
}
