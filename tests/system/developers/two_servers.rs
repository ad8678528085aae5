//! The example of `mpin::two_servers`: two server processes, each with the share of one D-TA, and an unchanged device.

#[allow(dead_code, reason = "this program has a `main` of its own")]
#[path = "../../../crates/mpin/examples/two_servers.rs"]
mod example;

use std::process::Command;

use crate::common::Dta;
use crate::common::customer::TestCustomer;
use crate::common::process::{CommandOutput, ServerProcess, free_port};

const ARGUMENTS: &str = "DTA_TEST_TWO_SERVERS";

/// The example's process, for [`start`].
#[test]
#[ignore = "another test runs it as a child process"]
fn one_of_two_servers() {
    let line = std::env::var(ARGUMENTS).unwrap();
    example::run(&Vec::from_iter(line.split(' ').map(String::from))).unwrap();
}

/// Starts the example with the share of this D-TA alone.
fn start(customer: &TestCustomer, dta: &Dta, place: &str, rest: &str) -> ServerProcess {
    let name = &dta.name;
    let fetch = format!("dta request server-share --dta {name} --out {name}.share");
    customer.sh(&fetch).ok();
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args([
            "--exact",
            "--ignored",
            "developers::two_servers::one_of_two_servers",
            "--nocapture",
        ])
        .env(ARGUMENTS, format!("{place} {name}.share {name} {rest}"))
        .current_dir(customer.path("."));
    let log = customer.path(&format!("{name}.log"));
    let mut server = ServerProcess::start(command, &log);
    server.wait_until("listening", || {
        std::fs::read_to_string(&log).is_ok_and(|printed| printed.contains("listening on"))
    });
    server
}

fn logs_in_mistypes_and_is_locked(customer: &TestCustomer, servers: [(&Dta, &str); 2]) {
    let address = format!("127.0.0.1:{}", free_port());
    let [(front, its_place), (back, place)] = servers;
    let _back = start(customer, back, place, "pair.sock");
    let _front = start(customer, front, its_place, &format!("pair.sock {address}"));
    let enrol = "umask 077; printf 904711 >pin; printf 117409 >wrong
        dta device enroll --config customer.toml --id alice --device alice.device --pin-file pin";
    customer.sh(enrol).ok();
    let log_in = |pin: &str| -> CommandOutput {
        let flags = "--device alice.device --config customer.toml";
        customer.sh(&format!(
            "dta device login {flags} --server {address} --pin-file {pin}"
        ))
    };
    let mistype = |times| {
        for _ in 0..times {
            assert!(log_in("wrong").failed(4).contains("wrong PIN"));
        }
    };
    mistype(2);
    assert_eq!(log_in("pin").ok(), "accepted\n");
    // A success takes back only its own try.
    mistype(1);
    let refused = log_in("pin").failed(4);
    assert!(
        refused.contains("refused: this device is locked"),
        "{refused}"
    );

    // Whoever has taken one server and cleared its count gets no further try.
    std::fs::remove_dir_all(customer.path(&front.name)).unwrap();
    std::fs::create_dir(customer.path(&front.name)).unwrap();
    let refused = log_in("pin").failed(4);
    assert!(
        refused.contains("server says: this device is locked"),
        "{refused}"
    );
}

#[test]
fn two_servers_with_the_shares_of_two_d_tas_log_a_device_in_and_lock_it() {
    let [one, two] = ["one", "two"].map(Dta::unlocked);
    let customer = TestCustomer::register(&[&one, &two], "shop");
    logs_in_mistypes_and_is_locked(&customer, [(&one, "first"), (&two, "second")]);
}

#[test]
fn two_servers_with_two_threshold_shares_of_three_log_a_device_in_and_lock_it() {
    let [one, two, three] = ["one", "two", "three"].map(Dta::unlocked);
    let customer = TestCustomer::register(&[&one, &two], "shop");
    let members = [&one, &two, &three];
    let section = customer.section(&three);
    customer.split(&members, &format!("--threshold 2 --new --add {section:?}"));
    customer.finish_split(&members);
    logs_in_mistypes_and_is_locked(&customer, [(&three, "3/1"), (&one, "1/3")]);
}
