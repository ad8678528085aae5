//! Fixtures for the tests of a change of keys.

use login::Seconds;
use login_server::verifier::Config;
use serde_json::{Value, json};

use crate::guided::key_change_record::KeyChangeRecord;
use crate::testing::{TestMachine, signing_key};

/// The configuration of a machine with the keys of this number, after `change` has replaced its first text by its second.
pub(super) fn config(number: u32, change: [&str; 2]) -> Config {
    let text = format!(
        "issuer = 'https://login.example'
         portal_socket = 'portal.sock'
         operator_socket = 'operator.sock'
         state_dir = 'state'
         customer = 'customer.toml'
         server_share = 'server-share-{number}'
         id_token_keys = []
         database = {{ url = 'postgres://verifier@db.example/login' }}
         previous = {{ customer = 'old.toml', server_share = 'old', last_day = 2999-01-01, detached = true }}"
    );
    toml::from_str(&text.replace(change[0], change[1])).unwrap()
}

/// Requests new keys for the machine's login service.
pub(super) fn request_keys(machine: &TestMachine) -> KeyChangeRecord {
    let key = signing_key();
    machine.write("etc/dta/login/request.txt", "");
    KeyChangeRecord::create(&machine.instance("login"), 2, machine.request(&key), &key).unwrap()
}

/// An alarm about one request that was signed with `keyid`.
pub(super) fn alarm(keyid: &str, at: Seconds) -> Value {
    let request =
        json!({ "number": 1, "dta": "east", "index": 1, "at": at, "what": "", "keyid": keyid });
    let account = json!({ "dta": "east", "is_second_machine": false });
    json!({ "found": 1, "unknown": [request], "unchecked": {}, "accounts": [account] })
}
