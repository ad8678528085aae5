//! `dta setup`, `doctor`, `ping` and `demo` under a test directory, and the units. `tests/package` has real users.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use rustix::process::Signal;

use crate::common::login_instance::{ETC, LoginInstance};
use crate::common::process::{
    CommandOutput, ServerProcess, children_of, dta, free_port, run, wait_for,
};
use crate::common::{PASSPHRASE, write_private};

fn setup(root: &Path, port: u16) -> CommandOutput {
    let line = format!(
        "setup east --public-authority localhost:{port} --softhsm --self-signed --root {root:?}"
    );
    run(&line, &[])
}

pub fn command(root: &Path, line: &str) -> Command {
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &format!("exec \"$0\" {line}")])
        .arg(dta())
        .current_dir(root)
        .env("DTA_SOCKET", "run/dta/east/operator.sock");
    shell
}

pub fn run_line(root: &Path, line: &str) -> CommandOutput {
    command(root, line).output().unwrap().into()
}

#[test]
fn setup_and_the_steps_that_it_names_lead_to_a_share() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    let port = free_port();
    let printed = setup(root, port).ok();
    write_private(&root.join("pass"), PASSPHRASE);
    let steps: Vec<_> = printed
        .lines()
        .filter_map(|line| line.trim().strip_prefix("try: dta "))
        .collect();
    assert_eq!(steps, [format!("init east --root {}", root.display())]);
    let keyboard = "--new-holder alice --passphrase-file pass --out ceremony --yes";
    run_line(root, &format!("{} {keyboard}", steps[0]))
        .failed(crate::instances::guided_setup::WAITING);
    run_line(root, "doctor --root .").ok();
    let alice = "--holder-key alice.holder --passphrase-file pass";
    let [_hsm, mut authority, proxy] = ["hsm", "authority", "proxy"].map(|role| {
        let line = format!("{role} --config etc/dta/east/{role}.toml");
        assert_ne!(run_line(root, &format!("ping {line}")).code, 0);
        let mut start = command(root, &line);
        start.env("SOFTHSM2_CONF", root.join("etc/dta/east/softhsm2.conf"));
        let mut server = ServerProcess::start(start, &root.join(role));
        server.wait_until("answering", || {
            run_line(root, &format!("ping {line}")).code == 0
        });
        server
    });
    let doctor_says = |variables: &[(&str, &str)], code: i32, line: &str| {
        let mut doctor = command(root, "doctor --root .");
        let output = CommandOutput::from(doctor.envs(variables.iter().copied()).output().unwrap());
        assert!(
            output.code == code && output.stdout.contains(line),
            "{output:?}"
        );
    };
    doctor_says(&[], 0, "next service");
    run_line(root, &format!("unlock --share ceremony/*.share {alice}")).ok();
    run_line(root, "request new-key --out acme.key").ok();
    run_line(root, "customer add acme --key acme.pub --key-file acme.key --ca-file etc/dta/east/ca.pem >customer.toml").ok();
    assert!(
        run_line(
            root,
            &format!(
                "request client-share --config customer.toml --identity {:064}",
                7
            )
        )
        .ok()
        .starts_with("share")
    );
    assert_eq!(
        run_line(root, "audit vkey").ok(),
        fs::read_to_string(root.join("ceremony/authority.vkey")).unwrap()
    );
    wait_for("the doctor", || {
        run_line(root, "doctor --root .")
            .stdout
            .contains("the D-TA is issuing")
    });
    run_line(root, "backup east --root .").ok();
    doctor_says(&[], 0, "is served");

    // Nobody must take a trial's token for a real HSM.
    doctor_says(&[], 0, "SoftHSM v2");
    run_line(
        root,
        "audit archive --log var/backups/dta/east --out unpacked",
    )
    .ok();
    let report = "audit report --log unpacked/log --vkey ceremony/authority.vkey --out report.html";
    run_line(root, report).ok();
    let page = fs::read_to_string(root.join("report.html")).unwrap();
    assert!(
        page.contains("is SoftHSM v2 by SoftHSM project, which keeps its keys in files"),
        "{page}"
    );

    // Under Compose, the published port need not be that of `listen`.
    let file = root.join("etc/dta/east/proxy.toml");
    let published = format!("127.0.0.1:{port}");
    let inner = format!("127.0.0.1:{}", free_port());
    fs::write(
        &file,
        fs::read_to_string(&file)
            .unwrap()
            .replace(&published, &inner),
    )
    .unwrap();
    fs::remove_dir_all(root.join("etc/systemd/system/dta-proxy@east.socket.d")).unwrap();
    proxy.reload_expecting_restart_for("listen");
    run_line(root, "backup east --root .").ok();
    let compose = [
        ("DTA_START_WITH", "docker compose up --detach"),
        ("DTA_PROXY_ADDRESS", published.as_str()),
    ];
    doctor_says(&compose, 0, "is served");
    let remedies = |variables: &[(&str, &str)]| {
        let mut doctor = command(root, "doctor --root .");
        CommandOutput::from(doctor.envs(variables.iter().copied()).output().unwrap()).stdout
    };
    let (on_a_host, in_containers) = (remedies(&compose[1..]), remedies(&compose));
    for (for_a_host, for_containers) in [
        ("install the package", "docs/guide/operations/containers.md"),
        ("--copy-to DIR", "copy the volume `backups`"),
        ("mount another disk there", "put the volume `anchor`"),
    ] {
        assert!(on_a_host.contains(for_a_host), "{on_a_host}");
        assert!(
            in_containers.contains(for_containers) && !in_containers.contains(for_a_host),
            "{in_containers}"
        );
    }

    drop(proxy);
    for variables in [&[], &compose[..]] {
        doctor_says(variables, 1, "FAIL service       no proxy answers");
    }
    run_line(root, "lock").ok();
    let printed = run_line(root, "doctor --root .").stdout;
    assert!(
        printed
            .lines()
            .any(|line| line.contains("FAIL service") && line.contains("sealed")),
        "{printed}"
    );

    run_line(root, "ping authority --instance east --root .").ok();
    let refused = run_line(root, "ping authority --instance west --root .").failed(2);
    assert!(refused.contains("name one of: east"), "{refused}");

    authority.terminate();
    doctor_says(&[], 1, "FAIL service       the authority is not running");
    for (disk, why) in [
        (
            "dta-anchor/east",
            "has lost its copy of the last checkpoint",
        ),
        ("dta/east/audit", "audit/journal"),
        ("dta/east", "it has run before"),
    ] {
        let disk = root.join("var/lib").join(disk);
        fs::rename(&disk, root.join("unmounted")).unwrap();
        fs::create_dir(&disk).unwrap();
        let doctor = run_line(root, "doctor --root .");
        let is_it = |line: &str| line.contains("FAIL service") && line.contains(why);
        assert!(doctor.stdout.lines().any(is_it), "{doctor:?}");
        doctor.failed(1);
        fs::rename(root.join("unmounted"), &disk).unwrap();
    }
}

#[test]
fn setup_finishes_what_was_interrupted_and_overwrites_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    assert!(
        run_line(root, "setup east --root . --softhsm")
            .failed(2)
            .contains("--public-authority")
    );
    assert!(
        run_line(root, "setup ../east --root .")
            .failed(2)
            .contains("a-z 0-9")
    );
    assert_eq!(fs::read_dir(root).unwrap().count(), 0);
    setup(root, 8443).ok();
    let pin = || fs::read(root.join("etc/dta/east/pin")).unwrap();
    let first = pin();
    fs::remove_file(root.join("etc/dta/east/tls.pem")).unwrap();
    setup(root, 8443).ok();
    assert!(
        setup(root, 8444)
            .failed(6)
            .contains("authority.toml already exists with different content")
    );
    assert_eq!(pin(), first);
    assert_eq!(
        fs::read_dir(root.join("var/lib/dta-hsm/east"))
            .unwrap()
            .count(),
        1,
        "one token"
    );
}

#[test]
fn the_doctor_names_each_mistake_with_what_to_do() {
    for (mistake, topic, printed) in [
        (
            "sed -i s/^listen/lisen/ proxy.toml",
            "configuration",
            "did you mean `listen`?",
        ),
        (
            "sed -i s,/authority.sock,/other.sock, proxy.toml",
            "configuration",
            "does not match `proxy_socket`",
        ),
        (
            "sed -i s/1:8443/1:9443/ proxy.toml",
            "socket unit",
            "`listen` is 127.0.0.1:9443",
        ),
        (
            "sed -i s/localhost/dta.example/ *.toml",
            "certificate",
            "is not valid for the name dta.example",
        ),
        ("chmod 644 tls.key", "certificate", "chmod 600"),
        ("echo 12345678 >pin", "hsm", "PIN"),
        (
            "rmdir $0/var/lib/dta-anchor/east",
            "permissions",
            "mount its disk",
        ),
        ("chmod 755 $0/var/lib/dta/east", "permissions", "chmod 700"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        setup(root, 8443).ok();
        assert!(
            Command::new("sh")
                .args(["-c", mistake])
                .arg(root)
                .current_dir(root.join("etc/dta/east"))
                .status()
                .unwrap()
                .success()
        );
        let output = run_line(root, "doctor east --root . --json");
        let report: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
        let failed: Vec<_> = report["findings"]
            .as_array()
            .unwrap()
            .iter()
            .filter(|one| one["level"] == "fail")
            .collect();
        assert!(
            output.code == 1
                && matches!(failed[..], [one] if one["topic"] == topic && one["remedy"].is_string() && one.to_string().contains(printed)),
            "{mistake}: {failed:?}"
        );
    }
}

#[test]
fn ping_tells_a_live_verifier_or_portal_from_a_frozen_or_stopped_one() {
    // The portal may speak TLS or plain HTTP.
    for scheme in ["https", "http"] {
        let mut instance = LoginInstance::prepare(scheme).running();
        for (role, server) in [
            ("verifier", instance.verifier.take()),
            ("portal", instance.portal.take()),
        ] {
            let server = server.unwrap();
            let ping = || instance.run(&format!("ping {role} --config {ETC}/{role}.toml"));
            let silence = format!("no {role} answers on");
            wait_for("an answer", || {
                ping().stdout == format!("dta {role} is responding\n")
            });
            server.signal(Signal::STOP);
            assert!(ping().failed(1).contains(&silence));
            drop(server);
            assert!(ping().failed(1).contains(&silence));
        }
    }
}

#[test]
fn every_service_has_an_exposure_of_at_most_2() {
    let units = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/systemd")).unwrap();
    let services: Vec<_> = units
        .map(|unit| unit.unwrap().path())
        .filter(|path| path.extension().is_some_and(|end| end == "service"))
        .collect();
    assert!(!services.is_empty());
    for service in services {
        // The threshold is in tenths.
        let output = Command::new("systemd-analyze")
            .args(["security", "--offline=true", "--threshold=20"])
            .arg(&service)
            .output()
            .expect("packaging/scripts/prerequisites.sh tests installs systemd");
        assert!(
            CommandOutput::from(output)
                .ok()
                .contains("Overall exposure level")
        );
    }
}

#[test]
fn the_demo_leaves_no_process_behind_however_and_whenever_it_is_stopped() {
    for (signal, when) in [
        (Signal::INT, "== 2."),
        (Signal::HUP, "dta ceremony run"),
        (Signal::KILL, "== 4."),
    ] {
        let directory = tempfile::tempdir().unwrap();
        // Only --verbose shows a command such as `dta ceremony run`.
        let (mut demo, processes) = demo_until(directory.path(), &["--verbose"], when);
        demo.signal(signal);
        let code = demo.wait_for_end();
        if signal == Signal::KILL {
            wait_for("the end of the demo", || {
                command_lines(&processes).is_empty()
            });
        } else {
            assert_eq!(code, 130, "{signal:?}: {}", demo.log());
            assert_eq!(command_lines(&processes), [""; 0], "{signal:?}");
        }
    }
}

/// This is the only whole run of the demo among the tests, so it holds every promise about the demo's end.
#[test]
fn the_demo_tells_its_story_in_80_lines_and_ends_healthy_in_a_deep_folder_with_spaces() {
    let directory = tempfile::tempdir().unwrap();
    let deep = directory.path().join("Ann's R&D projects/".repeat(6));
    fs::create_dir_all(&deep).unwrap();
    let folder = deep.join("dta-demo");
    let flags = ["--dir", folder.to_str().unwrap()];
    let (mut demo, processes) = demo_until(&deep, &flags, "is the help desk's console");

    let screen = fs::read_to_string(deep.join("log")).unwrap();
    assert!(screen.lines().count() <= 80, "{screen}");
    for text in [
        "dta-demo/transcript.txt",
        "> ALARM",
        "dta login change --stolen",
        "Every step passed",
        "dta-demo/report.html",
        "choose a PIN:\n  http://localhost:",
    ] {
        assert!(screen.contains(text), "{text}: {screen}");
    }
    let read = |file: &str| fs::read_to_string(folder.join(file)).unwrap();
    assert!(read("transcript.txt").contains("$ dta ceremony run"));
    assert!(read("report.html").contains("log verifies"));

    // The suggested commands work as they are printed.
    let mut answers = Vec::new();
    for line in screen
        .lines()
        .filter(|line| line.starts_with("  ") && line.contains("/bin/dta"))
    {
        let mut shell = Command::new("sh");
        shell.args(["-c", line]).current_dir(&deep);
        answers.push(CommandOutput::from(shell.output().unwrap()).ok());
    }
    assert_eq!(answers.len(), 3, "{screen}");
    let status = &answers[0];
    assert!(status.contains("state     ready"), "{status}");
    assert!(!status.contains("ALARM"), "{status}");

    demo.signal(Signal::TERM);
    assert_eq!(demo.wait_for_end(), 130);
    assert_eq!(command_lines(&processes), [""; 0]);
    assert_eq!(fs::read_to_string(deep.join("log")).unwrap(), screen);
}

#[test]
fn the_demo_shows_all_the_output_of_a_step_that_fails() {
    let directory = tempfile::tempdir().unwrap();
    let tool = directory.path().join("softhsm2-util");
    fs::write(&tool, "#!/bin/sh\necho no slot\necho no token >&2\nexit 9").unwrap();
    fs::set_permissions(&tool, fs::Permissions::from_mode(0o755)).unwrap();
    let path = std::env::var("PATH").unwrap();
    let mut demo = command(directory.path(), "demo --once");
    demo.env("PATH", format!("{}:{path}", directory.path().display()));

    let printed = CommandOutput::from(demo.output().unwrap()).failed(1);
    assert!(printed.contains("no slot\nno token\n"), "{printed}");
    assert!(printed.contains("dta-demo/transcript.txt"), "{printed}");
}

#[test]
fn the_demo_shows_no_script_in_ps_and_clean_ends_all_its_processes() {
    let directory = tempfile::tempdir().unwrap();
    let (_demo, processes) = demo_until(directory.path(), &[], "== 4.");
    let lines = command_lines(&processes);
    assert!(lines.iter().any(|line| line.starts_with("dta proxy")));
    assert!(lines.iter().all(|line| !line.contains('\n')), "{lines:?}");
    assert_eq!(
        run_line(directory.path(), "demo --clean").ok(),
        "removed dta-demo\n"
    );
    assert_eq!(command_lines(&processes), [""; 0]);
    assert!(!directory.path().join("dta-demo").exists());
}

#[test]
fn clean_spares_a_process_that_got_the_id_of_a_demo_that_is_gone() {
    let directory = tempfile::tempdir().unwrap();
    let demo = directory.path().join("dta-demo");
    let mut other = Command::new("sleep");
    other.arg("infinity").process_group(0);
    let mut other = ServerProcess::start(other, &directory.path().join("log"));
    for files in [
        &[".dta-demo", "portal.pid", "group"][..],
        &[".dta-demo", "portal.pid"],
    ] {
        fs::create_dir(&demo).unwrap();
        for file in files {
            fs::write(demo.join(file), other.id().to_string()).unwrap();
        }
        run_line(directory.path(), "demo --clean").ok();
        assert!(!demo.exists() && !other.has_ended(), "{files:?}");
    }
}

/// Runs `dta demo` until it has printed `text`. Returns it with the ids of all its processes, its own included.
fn demo_until(directory: &Path, flags: &[&str], text: &str) -> (ServerProcess, Vec<u32>) {
    let log = directory.join("log");
    let printed = || fs::read_to_string(&log).unwrap();
    // A test run in the background, or under nohup, would pass on that these signals are ignored.
    let mut command = Command::new("env");
    command
        .arg("--default-signal=INT,HUP")
        .arg(dta())
        .arg("demo")
        .args(flags)
        .current_dir(directory);
    let mut demo = ServerProcess::start(command, &log);

    // On a slow machine, the screen can stand still for long. The transcript grows with each command.
    let transcript = directory.join("dta-demo/transcript.txt");
    let progress = || fs::metadata(&transcript).map_or(0, |file| file.len());
    let is_there = || printed().contains(text);
    while !is_there() {
        let seen = progress();
        demo.wait_until("a step further", || is_there() || progress() != seen);
    }

    let mut processes = vec![demo.id()];
    let mut next = 0;
    while let Some(&parent) = processes.get(next) {
        processes.extend(children_of(parent));
        next += 1;
    }
    assert!(processes.len() > 1);
    (demo, processes)
}

/// What `ps` shows of those that still run.
fn command_lines(processes: &[u32]) -> Vec<String> {
    processes
        .iter()
        .filter_map(|id| fs::read_to_string(format!("/proc/{id}/cmdline")).ok())
        .filter(|line| !line.is_empty())
        .map(|line| line.replace('\0', " "))
        .collect()
}

#[test]
fn the_demo_leaves_a_directory_alone_that_is_not_its_own() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("thesis"), "mine").unwrap();
    for flag in ["--once", "--clean"] {
        assert!(
            run_line(directory.path(), &format!("demo {flag} --dir \"$PWD\""))
                .failed(1)
                .contains("files that the demo did not create")
        );
    }
    assert!(directory.path().join("thesis").exists());
}
