//! The files, the nightly job and the network of a customer's developer.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

use super::{mailed, same_result, saved_anew};
use crate::common::clock::{FakeClock, MonotonicMode};
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::shell_commands::assert_contains;
use crate::common::{Dta, write_private};

const NIGHTLY: &str = "dta request time-permit --from-file ids --out permits --replace";

#[test]
fn configuration_key_and_list_give_the_same_however_they_were_saved() {
    let dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    let share = format!("dta request client-share --identity {}", new_identity());
    same_result(&customer.path("customer.toml"), saved_anew, || {
        customer.sh(&share)
    });
    same_result(&customer.path("customer.key"), mailed, || {
        customer.sh(&share)
    });
    write_private(
        &customer.path("ids"),
        &format!(
            "user;identity\na;\"{}\";\nb;{}\n",
            new_identity(),
            new_identity()
        ),
    );
    same_result(&customer.path("ids"), saved_anew, || {
        customer.sh(&format!("{NIGHTLY}; tail -n 2 permits | cut -d, -f1"))
    });
    let mounted = customer.sh(&format!("chmod 440 customer.key; {share}"));
    assert_eq!(
        mounted.code == 0,
        rustix::process::geteuid().is_root(),
        "{mounted:?}"
    );
    assert_contains(
        customer
            .sh(&format!("chmod 444 customer.key; {share}"))
            .failed(2),
        "mode 0440",
    );
}

#[test]
fn a_key_of_any_form_is_taken_or_the_suggested_command_fixes_it() {
    let dta = Dta::unlocked("solo");
    let public = "openssl pkey -in key -passin pass:secret -pubout -out key.pub";
    let forms = [
        (
            format!("openssl ecparam -name prime256v1 -genkey -out key; {public}"),
            None,
        ),
        (
            format!("openssl genpkey -algorithm ed25519 -outform DER -out key; {public}"),
            None,
        ),
        ("ssh-keygen -t ed25519 -N '' -f key".to_owned(), None),
        ("ssh-keygen -t ecdsa -N '' -f key".to_owned(), None),
        (
            "ssh-keygen -t ed25519 -N secret -f key".to_owned(),
            Some("-P secret"),
        ),
        (
            format!(
                "openssl genpkey -algorithm ed25519 -aes256 -pass pass:secret -out key; {public}"
            ),
            Some("-passin pass:secret"),
        ),
        (
            format!(
                "openssl ecparam -name prime256v1 -genkey | openssl ec -aes256 -passout pass:secret -out key; {public}"
            ),
            Some("-passin pass:secret"),
        ),
    ];
    for (number, (make, passphrase)) in forms.into_iter().enumerate() {
        dta.sh(&format!("rm -f key key.*; {make}; dta customer add c{number} --key key.pub --key-file key --ca-file ca.pem >customer.toml")).ok();
        if let Some(passphrase) = passphrase {
            let printed = dta.sh("dta request key").failed(2);
            dta.sh(&format!(
                "{} {passphrase}; mv key.plain key",
                printed.split('`').nth(1).unwrap()
            ))
            .ok();
        }
        assert_contains(
            dta.sh("dta request key").ok(),
            &format!("c{number} (active)"),
        );
    }
    assert_contains(
        dta.sh("cat key.pub >key; dta request key").failed(2),
        "it is a public key",
    );
    assert_contains(
        dta.sh("openssl ecparam -name secp384r1 -genkey -out key; dta request key")
            .failed(2),
        "it cannot be converted",
    );
    let order = |end: &str| {
        dta.sh(&format!(
            "dta customer key order c0 --key key.pub --out order --not-after {end}"
        ))
    };
    assert_contains(order("2020-01-01").failed(2), "is in the past");
    assert_contains(order("2999-01-01").ok(), "not-after 2999-01-01T00:00:00Z\n");
}

#[test]
fn the_nightly_command_works_on_the_next_day_and_after_an_interruption() {
    let dta = Dta::unlocked("nightly");
    let customer = TestCustomer::register(&[&dta], "acme");
    write_private(
        &customer.path("ids"),
        &format!("{}\n{}\n", new_identity(), new_identity()),
    );
    let first = customer
        .sh(&format!(
            "{NIGHTLY} >&2; head -n 3 permits >permits.part; cat permits"
        ))
        .ok();
    let next = format!(
        "{NIGHTLY} --from {}",
        customer.sh("date -ud tomorrow +%F").ok().trim()
    );
    dta.sh("dta lock").ok();
    assert_contains(customer.sh(&next).failed(3), "D-TA nightly is locked");
    assert_eq!(customer.sh("cat permits").ok(), first);
    dta.unlock(&[1, 2]);
    assert_contains(customer.sh(&next).ok(), "permits: 2, for 2 identities");
    assert_ne!(customer.sh("cat permits").ok(), first);
    assert_contains(
        customer
            .sh(&format!("head -n 3 permits >permits.part; {next}"))
            .ok(),
        "resuming after identity 1 of 2",
    );
    assert_contains(
        customer
            .sh(&format!("echo precious >permits; {next}"))
            .failed(6),
        "exists",
    );
}

#[test]
fn the_check_up_reports_each_d_ta_its_clock_and_a_wrong_name() {
    let [mut east, west] = ["east", "west"].map(Dta::unlocked);
    let customer = TestCustomer::register(&[&east, &west], "acme");
    east.proxy.take().unwrap().kill();
    let output = customer.sh("sed -i 's/\"acme\"/\"acne\"/' customer.toml; dta request key");
    for part in [
        "east: FAILS: D-TA east: cannot be reached",
        "west: acme (active)",
        "clock        yours is ",
        "has registered you as acme, not acne",
    ] {
        assert_contains(&output.stdout, part);
    }
    output.failed(1);
    let clock = FakeClock::new(&customer.path("clock"), MonotonicMode::Stays);
    for (seconds, side) in [
        (50, "s ahead of the D-TA's"),
        (-3_600, "s behind the D-TA's"),
    ] {
        clock.set(seconds);
        assert_contains(
            customer
                .request_with_env(&clock.environment(), "key --dta west")
                .failed(4),
            side,
        );
    }
}

#[test]
fn requests_go_through_https_proxy_and_a_connection_that_went_silent_is_given_up() {
    let dta = Dta::unlocked("solo");
    let customer = TestCustomer::register(&[&dta], "acme");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let port = dta.port;
    let ask = |exceptions: &str| {
        customer.sh(&format!("unset https_proxy no_proxy; HTTPS_PROXY=http://me:word@{address} NO_PROXY={exceptions} dta request key"))
    };
    let seen = customer.path("seen");
    let (heads, asked) = std::sync::mpsc::channel();
    thread::spawn(move || {
        for (number, client) in listener.incoming().flatten().enumerate() {
            let head = BufReader::new(&client)
                .lines()
                .map_while(Result::ok)
                .take_while(|line| !line.is_empty());
            heads.send(head.collect::<String>()).unwrap();
            let seen = seen.clone();
            // The first connection drops silently, once the client has saved the response key.
            thread::spawn(move || relay(client, port, || number == 0 && seen.exists()));
        }
    });
    customer
        .sh("sed -i '1i timeout_seconds = 3\\nattempts = 10' customer.toml")
        .ok();
    ask("example.org").ok();
    let heads: Vec<_> = asked.try_iter().collect();
    assert!(heads.len() >= 2, "{heads:?}");
    assert_contains(&heads[0], &format!("CONNECT localhost:{port} "));
    assert_contains(&heads[0], "Basic bWU6d29yZA==");
    ask("example.org,localhost").ok();
    assert_eq!(asked.try_iter().count(), 0);
}

fn relay(mut client: TcpStream, port: u16, is_lost: impl Fn() -> bool) -> std::io::Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", port))?;
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
    let mut from = server.try_clone()?;
    let mut to = client.try_clone()?;
    thread::spawn(move || std::io::copy(&mut from, &mut to));
    let mut piece = [0; 4096];
    while let length @ 1.. = std::io::Read::read(&mut client, &mut piece)? {
        if !is_lost() {
            server.write_all(&piece[..length])?;
        }
    }
    Ok(())
}
