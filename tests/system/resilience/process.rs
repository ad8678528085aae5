//! Logs that cannot be written, signals, limits, users, and a process that is frozen.

use std::fs::{self, File, Permissions};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::after;
use crate::common::Dta;
use crate::common::monitored_dta::{MonitoredDta, append};
use crate::common::process::{CommandOutput, ServerProcess, dta, wait_for};
use crate::common::shell_commands::{assert_contains, shell};

const NOBODY: u32 = 65_534;

fn logging_to(name: &str, log: impl Into<Stdio>) -> MonitoredDta {
    MonitoredDta::with(name, |dta| {
        ServerProcess::spawn(after("", dta, "authority").stderr(log), &dta.path("none"))
    })
}

#[test]
fn a_log_that_is_full_ended_or_hangs_costs_only_its_lines() {
    let (_, ended) = std::io::pipe().unwrap();
    let (_reader, mut hanging) = UnixStream::pair().unwrap();
    hanging.set_nonblocking(true).unwrap();
    while hanging.write(b"\n").is_ok() {}
    hanging.set_nonblocking(false).unwrap();
    let logs: [Stdio; 3] = [
        File::create("/dev/full").unwrap().into(),
        ended.into(),
        std::os::fd::OwnedFd::from(hanging).into(),
    ];
    for log in logs {
        let mut instance = logging_to("deaf", log);
        instance.wait_until_issuing();
        instance.dta.operator("lock").ok();
        assert_eq!(instance.entries("locked").len(), 1);
        instance.authority().signal(Signal::TERM);
        assert_eq!(instance.dta.authority.as_mut().unwrap().wait_for_end(), 0);
    }
}

#[test]
fn a_later_line_counts_the_lines_that_were_lost() {
    let directory = tempfile::tempdir().unwrap();
    let fifo = directory.path().join("log");
    assert!(
        Command::new("mkfifo")
            .arg(&fifo)
            .status()
            .unwrap()
            .success()
    );
    let reader = File::options().read(true).write(true).open(&fifo).unwrap();
    let mut instance = logging_to("counted", File::create(&fifo).unwrap());
    drop(reader);
    wait_for("a loss", || {
        instance.authority().signal(Signal::HUP);
        instance.metric("dta_log_lines_lost_total")[0] > 0.0
    });
    let mut lines = BufReader::new(File::open(&fifo).unwrap()).lines();
    instance.dta.authority.as_mut().unwrap().terminate();
    assert!(lines.any(|line| line.unwrap().contains("log lines were lost count=")));
}

#[test]
fn the_signals_of_logrotate_and_of_a_closed_terminal_end_no_process() {
    let instance = MonitoredDta::new("signals");
    for signal in [Signal::HUP, Signal::USR1, Signal::USR2] {
        for id in [
            instance.authority().id(),
            instance.proxy().id(),
            instance.dta.hsm.server().id(),
        ] {
            kill_process(Pid::from_raw(id.cast_signed()).unwrap(), signal).unwrap();
        }
    }
    wait_for("the line", || {
        instance
            .dta
            .authority_log()
            .contains("reloaded the configuration")
    });
    instance.wait_until_issuing();
    assert_eq!(instance.dta.status()["hsm"], "ready");
}

#[test]
fn a_sighup_loads_harmless_settings_logs_the_file_and_names_what_waits() {
    let instance = MonitoredDta::new("reload");
    let file = instance.dta.path("authority.toml");
    let reload = |more: &str, printed: &str| {
        append(&file, more);
        let before = instance.dta.authority_log().matches(printed).count();
        instance.authority().signal(Signal::HUP);
        wait_for(printed, || {
            instance.dta.authority_log().matches(printed).count() > before
        });
    };
    let has_failed = || instance.metric("dta_reload_failed{file=\"config\"")[0] == 1.0;
    let due = || instance.dta.status()["drills"][0]["due"].as_u64().unwrap();
    let before = due();
    reload("drill_days = 181\n", "reloaded the configuration");
    assert_eq!(due(), before + 86_400);
    let hash = hex::encode(authority::sha256_of(&file).unwrap());
    assert_eq!(instance.entries("config-reloaded")[0]["config"], hash);

    reload(
        "monitor_users = [\"nobody\"]\nsession_minutes = 90\n",
        "reloaded the configuration",
    );
    assert_eq!(
        instance.entries("config-reloaded")[1]["waiting"],
        serde_json::json!(["monitor_users"])
    );
    assert!(instance.dta.authority_log().contains("need a restart") && !has_failed());

    reload("audit_shard_mib = 0\n", "keeping the old configuration");
    assert!(has_failed() && instance.entries("config-reloaded").len() == 2);
    instance.wait_until_issuing();
    instance.dta.audit_verify().ok();
    instance.dta.sh("dta lock; dta session open").ok();
    assert!(instance.dta.status()["session"]["left"].as_u64() > Some(3_600));
}

#[test]
fn the_hsm_process_ends_without_exit_handlers() {
    let runs_them = |line: &str| {
        let output = Command::new(dta())
            .args(line.split(' '))
            .env("LD_DEBUG", "libs")
            .output();
        let printed = CommandOutput::from(output.unwrap()).stderr;
        assert!(printed.contains("calling init:"), "{printed}");
        printed.contains("calling fini:")
    };
    assert!(runs_them("proxy --config /nowhere.toml"));
    assert!(!runs_them("hsm --config /nowhere.toml"));
}

#[test]
fn a_start_says_so_if_the_master_secrets_cannot_be_locked() {
    let mut instance = MonitoredDta::new("memlock");
    let warning = "some master secrets are not in locked memory";
    assert!(!instance.dta.authority_log().contains(warning));
    instance.dta.authority.take().unwrap().terminate();
    // Three pages, which the sealing keys need.
    let little = r#"ulimit -l $((3 * $(getconf PAGESIZE) / 1024)); [ $UID != 0 ] || exec setpriv --bounding-set -ipc_lock --inh-caps -ipc_lock "$0" "$@""#;
    let _authority = ServerProcess::start(
        after(little, &instance.dta, "authority"),
        &instance.dta.path("authority.log"),
    );
    wait_for("the warning", || {
        instance.dta.authority_log().contains(warning)
    });
}

#[test]
fn limits_that_are_too_low_are_said_at_the_start() {
    let instance = MonitoredDta::with("limits", |dta| {
        ServerProcess::start(
            after("ulimit -n 300; ulimit -Sn 100", dta, "authority"),
            &dta.path("authority.log"),
        )
    });
    let log = instance.dta.authority_log();
    assert!(
        log.contains("the open file limit is too low") && log.contains("limit=300"),
        "{log}"
    );
    assert_eq!(
        instance.metric("dta_limit_too_low{resource=\"open-files\"")[0],
        1.0
    );
    // Root may lock memory regardless of its limit.
    let no_memory = r#"ulimit -l 0; [ $UID != 0 ] || exec setpriv --bounding-set -ipc_lock --inh-caps -ipc_lock "$0" "$@""#;
    let printed = CommandOutput::from(
        after(no_memory, &instance.dta, "authority")
            .output()
            .unwrap(),
    )
    .failed(1);
    assert!(printed.contains("LimitMEMLOCK"), "{printed}");
}

#[test]
fn a_status_ends_although_the_authority_or_its_hsm_is_frozen() {
    let instance = MonitoredDta::new("frozen");
    let status = || {
        let socket = instance.dta.arg("operator.sock");
        instance.dta.dta(&format!("status --socket {socket:?}"))
    };
    instance.authority().signal(Signal::STOP);
    wait_for("its refusal", || {
        let output = status();
        output.code == 1 && output.stderr.contains("the authority is frozen")
    });
    instance.authority().signal(Signal::CONT);
    let hsm = Pid::from_raw(instance.dta.hsm.server().id().cast_signed()).unwrap();
    kill_process(hsm, Signal::STOP).unwrap();
    wait_for("its answer", || status().code == 5);
    kill_process(hsm, Signal::CONT).unwrap();
    instance.wait_until_issuing();
}

#[test]
fn idle_connections_keep_no_operator_and_no_scrape_out() {
    let instance = MonitoredDta::new("idle");
    let idle = |_| {
        (
            UnixStream::connect(instance.dta.path("operator.sock")).unwrap(),
            std::net::TcpStream::connect(("127.0.0.1", instance.ports[0])).unwrap(),
        )
    };
    let _idle: Vec<_> = (0..100).map(idle).collect();
    instance.dta.operator("lock").ok();
    instance.wait_for_reason(Some("sealed"));
}

#[test]
fn a_monitoring_user_may_only_look() {
    let instance = MonitoredDta::with("monitor", |dta| {
        append(
            &dta.path("authority.toml"),
            &format!("monitor_users = [\"{NOBODY}\"]\n"),
        );
        dta.spawn_authority(&[])
    });
    fs::set_permissions(instance.dta.path(""), Permissions::from_mode(0o711)).unwrap();
    // Other users may have no access to the checkout.
    assert!(
        Command::new("install")
            .arg(dta())
            .arg(instance.dta.path("dta"))
            .status()
            .unwrap()
            .success()
    );
    let run = |uid, command| {
        CommandOutput::from(
            Command::new(instance.dta.path("dta"))
                .args([command, "--socket", &instance.dta.arg("operator.sock")])
                .uid(uid)
                .gid(uid)
                .output()
                .unwrap(),
        )
    };
    assert!(
        run(NOBODY, "lock")
            .failed(4)
            .contains("may only ask for the status")
    );
    wait_for("the status", || {
        run(NOBODY, "status").stdout.contains("unlocked")
    });
    assert!(
        run(NOBODY - 1, "status")
            .failed(1)
            .contains("this user may not use")
    );
}

#[test]
fn root_leaves_no_file_of_its_own_in_the_services_directory() {
    let dta = Dta::before_the_ceremony("root", 1, 1);
    fs::create_dir(dta.path("state")).unwrap();
    fs::set_permissions(dta.path("state"), Permissions::from_mode(0o700)).unwrap();
    chown(dta.path("state"), Some(NOBODY), Some(NOBODY)).unwrap();
    dta.run_ceremony().ok();
    let [config, log, vkey, anchor] = [
        "authority.toml",
        "state/audit",
        "out/authority.vkey",
        "anchor",
    ]
    .map(|name| dta.arg(name));
    for command in [
        &["authority", "--config", &config][..],
        &["audit", "restore-tiles", "--log", &log, "--vkey", &vkey],
        &[
            "audit", "unblock", "--log", &log, "--vkey", &vkey, "--anchor", &anchor,
        ],
    ] {
        assert!(dta.dta(command).failed(6).contains("runuser -u nobody --"));
    }
    let roots = Command::new("find")
        .args([&dta.arg("state"), "-user", "root"])
        .output()
        .unwrap();
    assert_eq!(CommandOutput::from(roots).ok(), "");
}

#[test]
fn roots_private_environment_does_not_reach_the_hsms_user() {
    let directory = tempfile::tempdir().unwrap();
    let script = r#"
        chmod 755 .; cp "$(command -v dta)" .; mkdir -m 700 private
        ./dta setup east --root . --public-authority localhost:1 --softhsm --self-signed
        chown -R nobody: etc/dta/east/pin var/lib/dta-hsm
        umask 077; echo nine otters mend the long pier >pass

        export TMPDIR=$PWD/private CREDENTIALS_DIRECTORY=$PWD/private
        cd private; site="--instance east --root .."
        ../dta holder new alice --passphrase-file ../pass
        ../dta ceremony plan --authority east --m 1 --holder-pub alice.holder.pub $site >plan.toml
        ../dta ceremony run plan.toml --out out --holder-key alice.holder --passphrase-file ../pass $site"#;
    let output = CommandOutput::from(shell(directory.path(), script).output().unwrap());
    assert_contains(output.ok(), "The D-TA is initialised");
}

#[test]
fn only_the_level_off_silences_errors() {
    let instance = Dta::unlocked("solo");
    let file = instance.path("second.toml");
    let mut config: toml::Table = fs::read_to_string(instance.path("proxy.toml"))
        .unwrap()
        .parse()
        .unwrap();
    config.remove("monitor_listen");

    for (number, (value, is_ignored)) in [
        ("warning", false),
        ("ERR", false),
        ("", false),
        ("authority=debug", false),
        ("0", true),
        ("verbose", true),
        ("=off", true),
    ]
    .into_iter()
    .enumerate()
    {
        let port = crate::common::process::free_port();
        config.insert("listen".to_owned(), format!("127.0.0.1:{port}").into());
        fs::write(&file, config.to_string()).unwrap();
        let mut command = Command::new(dta());
        command
            .args(["proxy", "--config"])
            .arg(&file)
            .env("DTA_LOG", value);
        let mut proxy = ServerProcess::start(command, &instance.path(&format!("{number}.log")));
        proxy.wait_until("listening", || {
            std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
        });

        fs::write(&file, "not toml").unwrap();
        proxy.signal(Signal::HUP);
        wait_for(value, || {
            proxy.log().contains("keeping the old configuration")
        });
        let log = proxy.log();
        assert_eq!(log.contains("in DTA_LOG: expected"), is_ignored, "{log}");
        assert_eq!(
            log.contains(" INFO "),
            !["warning", "ERR"].contains(&value),
            "{log}"
        );
    }
}
