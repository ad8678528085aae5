//! `dta audit follow`, alone and with witnesses.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;

use super::*;
use crate::common::process::{ServerProcess, free_port};
use crate::common::shell_commands::shell;

fn follow(dta: &Dta, flags: &str) -> CommandOutput {
    std::fs::write(dta.path("ca.pem"), &dta.ca_pem).unwrap();
    let url = format!("https://{}", dta.public_authority());
    dta.sh(&format!(
        "dta audit follow --url {url} --vkey out/authority.vkey --ca-file ca.pem {flags}"
    ))
}

/// Serves `add-checkpoint` for the witness that `dta audit witness new-key` has made in `directory`.
/// Under a prefix such as `/404`, it serves a web page with that status.
fn serve(directory: &Path, listener: &TcpListener) {
    let mut size = "0".to_owned();
    for stream in listener.incoming() {
        let mut stream = BufReader::new(stream.unwrap());
        let mut head = stream
            .by_ref()
            .lines()
            .map(Result::unwrap)
            .take_while(|line| !line.is_empty());
        let request = head.next().unwrap();
        let page = request.split('/').nth(1).unwrap().parse::<u16>();
        let lengths = head.filter_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; lengths.last().unwrap()];
        stream.read_exact(&mut body).unwrap();
        let body = String::from_utf8(body).unwrap();
        let note = body.split_once("\n\n").unwrap().1;
        std::fs::write(directory.join("proof"), &body).unwrap();
        std::fs::write(directory.join("note"), note).unwrap();
        let how = if size == "0" {
            "--begin"
        } else {
            "--proof proof"
        };
        let script = format!(
            "rm -f cosigned; dta audit witness cosign --witness witness --vkey out/authority.vkey --checkpoint note {how} --out cosigned >&2; tail -n 1 cosigned"
        );
        let (status, text) = if let Ok(status) = page {
            (status, "<html>Try our home page</html>".to_owned())
        } else if !body.starts_with(&format!("old {size}\n")) {
            (409, format!("{size}\n"))
        } else if let CommandOutput {
            code: 0, stdout, ..
        } = shell(directory, &script).output().unwrap().into()
        {
            size = note.lines().nth(1).unwrap().to_owned();
            (200, stdout)
        } else {
            (422, String::new())
        };
        let length = text.len();
        write!(
            stream.get_mut(),
            "HTTP/1.1 {status} \r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{text}"
        )
        .unwrap();
    }
}

/// `witness` is the value of the flag. Its key is in `witness.vkey`.
fn cosigns_through_a_restart_and_a_new_shard_and_refuses_a_fork(
    dta: &mut Dta,
    acme: &TestCustomer,
    witness: &str,
) {
    let flags = |directory: &str| format!("--dir {directory} --witness witness.vkey {witness}");
    assert_contains(follow(dta, &flags("one")).ok(), "cosigned: ");
    dta.close_a_shard();
    dta.snapshot();
    dta.unlock(&[1]);
    acme.fetch().ok();
    dta.wait_for_checkpoint();
    // The second follower learns the witness's size from a 409, and the first then does.
    for directory in ["two", "one"] {
        assert_contains(follow(dta, &flags(directory)).ok(), "cosigned: 50");
    }
    let verify = "dta audit verify --log state/audit --vkey out/authority.vkey --seen one --witness witness.vkey";
    dta.sh(verify).ok();

    // A witness that is silent is an error only without a recent cosignature.
    let silent = |directory| {
        follow(
            dta,
            &format!(
                "--dir {directory} --witness witness.vkey http://127.0.0.1:{}",
                free_port()
            ),
        )
    };
    assert_contains(silent("one").ok(), "NOT COSIGNED");
    assert_contains(silent("three").failed(1), "has not cosigned yet");

    dta.fork();
    assert_contains(
        follow(dta, &flags("one")).failed(4),
        "the log was rewritten",
    );
    dta.sh(verify).failed(4);
    assert_contains(
        follow(dta, &flags("four")).failed(4),
        "has cosigned another log",
    );

    // The guide's command names the files of the package's job.
    let guide = include_str!("../../../docs/guide/dta/audit.md");
    let (_, command) = guide
        .split_once("-- dta audit follow --url https://east.example")
        .unwrap();
    let flags = command.split_once("```").unwrap().0.replace("\\\n", "");
    let flags = flags.replace("--vkey /etc/dta/east/authority.vkey", "");
    follow(dta, flags.replace("/var/lib/dta-follow/east", "one").trim()).ok();
    follow(dta, "--dir one").ok();
}

#[test]
fn a_follower_has_a_witness_cosign_until_the_log_forks() {
    let (mut dta, acme) = dta_with_customer();
    dta.sh("dta audit witness new-key --name witness.example/one --out witness; cp witness/witness.vkey .").ok();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let directory = dta.path(".");
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || serve(&directory, &listener));
    assert_contains(
        follow(
            &dta,
            "--dir one --witness witness.vkey http://witness.example",
        )
        .failed(2),
        "neither an https address",
    );

    for (status, why) in [
        (200, "response contains no cosignature by that key"),
        (404, "a web server's error page (status 404)"),
    ] {
        let flags = format!("--dir one --witness witness.vkey {url}/{status}");
        assert_contains(follow(&dta, &flags).failed(1), why);
    }

    cosigns_through_a_restart_and_a_new_shard_and_refuses_a_fork(&mut dta, &acme, &url);
}

#[test]
#[ignore = "needs litewitness and witnessctl on the PATH"]
fn litewitness_cosigns_until_the_log_forks() {
    let (mut dta, acme) = dta_with_customer();
    let port = free_port();
    let start =
        |script: &str, log| ServerProcess::start(shell(&dta.path("."), script), &dta.path(log));
    let mut agent = start("exec ssh-agent -D -a agent.sock", "agent.log");
    agent.wait_until("listening", || dta.path("agent.sock").exists());
    let origin = format!("-db witness.db -origin dta/{}", dta.authority_id());
    dta.sh(&format!(
        "ssh-keygen -q -t ed25519 -N '' -f key; SSH_AUTH_SOCK=agent.sock ssh-add key
         witnessctl add-log {origin}; witnessctl add-key {origin} -key $(cat out/authority.vkey)"
    ))
    .ok();
    let mut witness = start(
        &format!(
            "exec litewitness -name witness.example/lite -db witness.db -ssh-agent agent.sock -listen 127.0.0.1:{port} \
             -key $(ssh-keygen -lf key.pub | cut -d' ' -f2)"
        ),
        "witness.log",
    );
    witness.wait_until("listening", || {
        TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    dta.sh("sed -n 's/.* vkeys=//p' witness.log | tr -d '\"' >witness.vkey")
        .ok();
    cosigns_through_a_restart_and_a_new_shard_and_refuses_a_fork(
        &mut dta,
        &acme,
        &format!("http://127.0.0.1:{port}"),
    );
}
