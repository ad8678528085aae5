//! `dta dev`: what a customer's tests get, and that nothing is left however it ends.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use cli_support::instance_files::entries;
use rustix::process::{Pid, Signal, geteuid, kill_process, kill_process_group};
use tempfile::TempDir;

use crate::common::process::{CommandOutput, ServerProcess, children_of, dta, run, wait_for};
use crate::common::pty::{Pty, PtyOptions};
use crate::guides::{read_guide, sh_blocks};

/// The commands that "Your first share" gives for a developer's tests.
fn commands_for_tests() -> String {
    let page = read_guide("guide/building/first-share.md");
    let (_, section) = page.split_once("## Run your tests").unwrap();
    sh_blocks(section)
}

/// A developer's working directory, with a home and a temporary directory.
struct DeveloperDirectory(TempDir);

impl DeveloperDirectory {
    fn new() -> Self {
        // `dta dev` would avoid a deep temporary directory.
        let fixture = Self(tempfile::tempdir_in("/tmp").unwrap());
        for name in ["tmp", "home"] {
            fs::create_dir(fixture.path(name)).unwrap();
        }
        fixture
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = Command::new(program.as_ref());
        command
            .current_dir(&self.0)
            .env("TMPDIR", self.path("tmp"))
            .env("HOME", self.path("home"))
            .process_group(0);
        command
    }

    /// `dta dev`, with a shell script as its command.
    fn script(&self, script: &str) -> Command {
        let mut command = self.command(dta());
        command.args(["dev", "--", "bash", "-euo", "pipefail", "-c", script]);
        command
    }

    /// Starts `command`, and waits until it has printed `text`.
    fn start(&self, command: Command, text: &str) -> ServerProcess {
        let log = self.path("log");
        let mut dev = ServerProcess::start(command, &log);
        dev.wait_until(text, || fs::read_to_string(&log).unwrap().contains(text));
        dev
    }

    fn start_without_command(&self, text: &str) -> ServerProcess {
        let mut command = self.command(dta());
        command.arg("dev");
        self.start(command, text)
    }

    /// The running processes whose command line names a path below this one, as that of each server does.
    fn processes(&self, below: &str) -> Vec<PathBuf> {
        let path = self.path(below).display().to_string();
        let mut all = entries(Path::new("/proc")).unwrap();
        all.retain(|one| {
            fs::read_to_string(one.join("cmdline")).is_ok_and(|line| line.contains(&path))
        });
        all
    }

    fn leftovers(&self) -> Vec<PathBuf> {
        [
            self.processes(""),
            entries(&self.path("tmp")).unwrap(),
            entries(&self.path("home")).unwrap(),
        ]
        .concat()
    }

    #[track_caller]
    fn assert_clean(&self) {
        assert_eq!(self.leftovers(), Vec::<PathBuf>::new());
    }
}

fn finish(command: &mut Command) -> CommandOutput {
    command.output().unwrap().into()
}

fn pid(id: u32) -> Pid {
    Pid::from_raw(id.try_into().unwrap()).unwrap()
}

/// Leaves a daemon in a session of its own, with a child. `DeveloperDirectory::processes("daemon")` finds the child.
const DAEMON: &str = r#"
    mkfifo daemon
    setsid --fork sh -c 'tail -f "$PWD/daemon"; :' </dev/null >/dev/null 2>&1
    : >daemon
"#;

#[test]
fn a_test_locks_unlocks_and_rotates_as_the_page_says_and_touches_no_real_instance() {
    let page = commands_for_tests();
    let [_, lock, unlock, rotate, ..] = Vec::from_iter(page.lines())[..] else {
        panic!("{page}");
    };
    let script = format!(
        r#"
        test -z "${{DTA_LOGIN_CONFIG:-}}"
        test "$no_proxy $(stat -c %a "$DTA_DEV_DIR")" = "inner.example,127.0.0.1 700"
        ask() {{ dta request "$@" --config "$DTA_CUSTOMER_CONFIG" --identity {identity}; }}
        ask time-permit --days 2
        {lock}
        ask client-share || echo "locked: $?"
        {unlock}
        {rotate}
        ask client-share --key k2
        ask revoke
        "#,
        identity = "ab".repeat(32)
    );

    let fixture = DeveloperDirectory::new();
    let mut command = fixture.script(&script);
    for name in [
        "DTA_SOCKET",
        "DTA_LOGIN_CONFIG",
        "SOFTHSM2_CONF",
        "XDG_STATE_HOME",
    ] {
        command.env(name, fixture.path("home/real"));
    }
    fs::write(fixture.path("pin"), "the PIN of a real HSM").unwrap();
    command.env("CREDENTIALS_DIRECTORY", fixture.path(""));
    command.env("no_proxy", "inner.example");

    let printed = finish(&mut command).ok();
    assert!(
        printed.contains("locked: 3") && printed.contains("dev k2"),
        "{printed}"
    );
    fixture.assert_clean();
}

#[test]
fn two_d_tas_serve_one_customer_whose_requests_need_no_flags() {
    let script = format!(
        r#"
        dta request client-share --identity {identity} --out share
        DTA_SOCKET=$DTA_SOCKET_2 dta lock
        dta request server-share --out server || echo "locked: $?"
        dta request server-share --dta dev --out server

        # A new customer needs no --ca-file, and its own file comes before the variable.
        dta request new-key --out shop.key
        dta customer add shop --key shop.pub --key-file shop.key >customer.toml
        until dta request key 2>&1 | tee said | grep shop; do sleep 0.2; done
        grep 'warning: using ./customer.toml' said

        # The check of a day includes that day.
        today=$(date -u +%F)
        dta request log --since 2020-01-01 --until "$today" | grep customer-added
        dta request log --since "$(date -Iseconds)" --until 2020-01-01 || echo "empty: $?"
        dta request log --since 2999-01-01 || echo "future: $?"
        "#,
        identity = "ab".repeat(32)
    );

    let fixture = DeveloperDirectory::new();
    let mut command = fixture.command(dta());
    command.args([
        "dev", "--count", "2", "--", "timeout", "300", "bash", "-eu", "-c", &script,
    ]);
    let printed = finish(&mut command).ok();
    assert!(
        printed.contains("locked: 3")
            && printed.contains("empty: 2")
            && printed.contains("future: 2"),
        "{printed}"
    );
    fixture.assert_clean();
}

#[test]
fn a_new_customers_section_works_here_elsewhere_and_with_an_added_ca_file() {
    let script = r#"
        ca=$DTA_DEV_DIR/etc/dta/dev/ca.pem
        dta request new-key --out shop.key
        { echo 'key_file = "shop.key"'; dta customer add shop --key shop.pub --json | jq -er .customer_toml; } >plain.toml
        timeout 100 sh -c 'until dta request key --config plain.toml; do sleep 0.2; done'

        # A `ca_file` replaces the printed CA, even if it is missing.
        with_ca() { sed "s|^\[\[dta\]\]$|&\nca_file = '$1'|" plain.toml >edited.toml; dta request key --config edited.toml; }
        with_ca missing.pem 2>said || { grep -q missing.pem said && echo "missing: refused"; }

        # From here on, this is the customer's machine, which lacks the operator's files.
        mv "$ca" copy.pem
        with_ca copy.pem
        dta request key --config plain.toml
        sed "s|^# CA: .*|# local CA: $PWD/copy.pem|" plain.toml >of-0.10.0.toml
        dta request key --config of-0.10.0.toml
        sed -i '/^# CA: /d' plain.toml
        SSL_CERT_FILE=$PWD/copy.pem dta request key --config plain.toml
        dta request key --config plain.toml 2>said || { grep -q UnknownIssuer said && echo "no CA: refused"; }
        "#;

    let fixture = DeveloperDirectory::new();
    let printed = finish(&mut fixture.script(script)).ok();
    assert!(
        printed.contains("missing: refused") && printed.contains("no CA: refused"),
        "{printed}"
    );
}

#[test]
fn a_test_moves_past_midnight_as_the_page_says() {
    let page = commands_for_tests();
    let (_, recipe) = page.split_once("echo +0").unwrap();
    let test = r#"sh -ec 'day=$(date -u -d tomorrow +%F); echo +1d >clock.new; mv clock.new clock
        dta request time-permit --identity $(printf %064d 0) | grep $day'"#;

    let fixture = DeveloperDirectory::new();
    let script = format!("echo +0{}", recipe.replace("pytest", test));
    let path = format!("{}:/usr/bin:/bin", dta().parent().unwrap().display());
    finish(
        fixture
            .command("bash")
            .env("PATH", path)
            .args(["-ec", &script]),
    )
    .ok();
}

#[test]
fn the_service_and_the_commands_read_one_hsm_env() {
    let script = r##"
        mkdir hsm credentials
        cp "$DTA_DEV_DIR"/etc/dta/dev/{hsm.toml,pin} hsm
        sed -i '/^socket/d' hsm/hsm.toml; sed -i "1i socket = '$PWD/hsm.sock'" hsm/hsm.toml
        printf '# Schlüssel\r\nexport SOFTHSM2_CONF="%s"\r\nslot 1\r\n' "$DTA_DEV_DIR/etc/dta/dev/softhsm2.conf" |
            iconv -f UTF-8 -t UTF-16 >hsm/hsm.env
        dta hsm check --config hsm/hsm.toml 2>said
        grep 'hsm.env, line 3: expected NAME=VALUE' said

        serve() {
            dta hsm --config hsm/hsm.toml 2>said &
            until dta ping hsm --config hsm/hsm.toml; do kill -0 $!; sleep 0.2; done
            kill $!; wait
            grep 'hsm.env, line 3' said
        }
        serve
        mv hsm/hsm.env credentials
        CREDENTIALS_DIRECTORY=$PWD/credentials SOFTHSM2_CONF=/missing serve
    "##;
    let fixture = DeveloperDirectory::new();
    finish(fixture.script(script).env_remove("SOFTHSM2_CONF")).ok();
}

#[test]
fn the_command_keeps_its_streams_and_exit_code_but_not_its_daemons() {
    let fixture = DeveloperDirectory::new();
    fs::write(fixture.path("input"), "typed\n").unwrap();
    let input = fs::File::open(fixture.path("input")).unwrap();

    let output = finish(
        fixture
            .script(&format!("{DAEMON} cat; exit 42"))
            .stdin(input),
    );
    assert_eq!(output.stdout, "typed\n");
    assert!(
        output
            .failed(42)
            .contains("Do not use this D-TA for real keys")
    );
    fixture.assert_clean();
}

#[test]
fn a_command_that_cannot_start_gets_the_exit_code_of_a_shell() {
    let fixture = DeveloperDirectory::new();
    for (program, code) in [("no-such-program", 127), ("./home", 126)] {
        let printed = finish(fixture.command(dta()).args(["dev", "--", program])).failed(code);
        assert!(
            printed.contains(&format!("cannot run {program}")),
            "{printed}"
        );
        fixture.assert_clean();
    }
}

#[test]
fn a_signal_is_passed_on_and_the_command_can_still_use_the_d_ta() {
    let fixture = DeveloperDirectory::new();
    let script = "trap 'dta status; kill -USR1 $$' TERM; echo ready; sleep 600 & wait";
    let mut dev = fixture.start(fixture.script(script), "ready");

    assert_eq!(
        dev.terminate(),
        128 + Signal::USR1.as_raw(),
        "{}",
        dev.log()
    );
    assert!(dev.log().contains("unlocked"), "{}", dev.log());
    fixture.assert_clean();
}

#[test]
fn ctrl_c_is_left_to_the_command_and_a_hang_up_ends_everything() {
    let fixture = DeveloperDirectory::new();
    let tmp = fixture.path("tmp");
    let place = PtyOptions {
        directory: fixture.0.path(),
        environment: &[("TMPDIR", tmp.to_str().unwrap())],
        term: "dumb",
    };
    let script = "trap : INT; sh -c 'echo ready; exec sleep 600'; echo again; read word; dta $word; sleep 600";
    let mut terminal = Pty::start(place, &format!("dev -- sh -c {script:?}"));

    terminal.expect("ready").press(b"\x03");
    terminal.answer("again", "status").expect("unlocked");
    terminal.hang_up();
    wait_for("the clean-up", || fixture.leftovers().is_empty());
}

#[test]
fn a_signal_during_the_set_up_leaves_nothing() {
    for signal in [Signal::INT, Signal::QUIT, Signal::TERM] {
        let fixture = DeveloperDirectory::new();
        let mut dev = fixture.start(fixture.script("exec sleep 600"), "Starting");
        dev.wait_until("at work", || !fixture.processes("tmp").is_empty());

        dev.signal(signal);
        assert_eq!(dev.wait_for_end(), 128 + signal.as_raw(), "{}", dev.log());
        fixture.assert_clean();
    }
}

#[test]
fn even_sigkill_leaves_nothing() {
    let fixture = DeveloperDirectory::new();
    let script = format!("{DAEMON} echo ready; sleep 600");
    let mut dev = fixture.start(fixture.script(&script), "ready");
    assert_eq!(fixture.processes("tmp").len(), 3);
    assert_eq!(fixture.processes("daemon").len(), 1);

    dev.kill();
    wait_for("the clean-up", || fixture.leftovers().is_empty());
}

#[test]
fn a_killed_process_group_leaves_no_server_and_the_next_run_removes_its_files() {
    let fixture = DeveloperDirectory::new();
    let dev = fixture.start_without_command("Ctrl-C");
    kill_process_group(pid(dev.id()), Signal::KILL).unwrap();
    wait_for("the servers' end", || fixture.processes("tmp").is_empty());
    assert_eq!(fixture.leftovers().len(), 1);

    finish(&mut fixture.script("true")).ok();
    fixture.assert_clean();
}

#[test]
fn the_printed_request_works_after_a_second_run_has_come_and_gone() {
    let fixture = DeveloperDirectory::new();
    let mut first = fixture.start_without_command("Ctrl-C");
    finish(&mut fixture.script("dta lock")).ok();

    let printed = first.log();
    let request = printed.lines().find_map(|line| line.strip_prefix("  dta "));
    let words = Vec::from_iter(request.unwrap().split(' '));
    assert!(run(&words, &[("no_proxy", "*")]).ok().contains("pinned"));

    first.signal(Signal::INT);
    assert_eq!(first.wait_for_end(), 0);
    fixture.assert_clean();
}

#[test]
fn a_server_that_dies_ends_the_run_with_an_error() {
    let fixture = DeveloperDirectory::new();
    let mut dev = fixture.start_without_command("Ctrl-C");
    let supervisor = children_of(dev.id())[0];
    kill_process(pid(children_of(supervisor)[0]), Signal::KILL).unwrap();

    assert_eq!(dev.wait_for_end(), 1);
    assert!(
        dev.log().contains("has ended with signal: 9"),
        "{}",
        dev.log()
    );
    fixture.assert_clean();
}

#[test]
fn a_temporary_directory_may_be_deep_or_oddly_named() {
    let fixture = DeveloperDirectory::new();
    for name in ["deep".repeat(30), "a b#\"c:".to_owned()] {
        let tmp = fixture.path(&name);
        fs::create_dir(&tmp).unwrap();

        let mut command = fixture.script(r#"dta status >&2; printf %s "$DTA_DEV_DIR""#);
        let directory = finish(command.env("TMPDIR", &tmp)).ok();
        assert!(!Path::new(&directory).exists() && entries(&tmp).unwrap().is_empty());
    }
}

#[test]
fn dev_needs_no_root() {
    let fixture = DeveloperDirectory::new();
    for name in ["", "tmp"] {
        fs::set_permissions(fixture.path(name), Permissions::from_mode(0o1777)).unwrap();
    }
    // The checkout may be closed to other users.
    finish(fixture.command("install").arg(dta()).arg("dta")).ok();

    let mut command = fixture.command(fixture.path("dta"));
    if geteuid().is_root() {
        command.uid(47_110).gid(47_110);
    }
    // SoftHSM2 hides a token whose files this user cannot open, as after a command with sudo.
    let script = r#"dta status; cd "$DTA_DEV_DIR"; chmod 0 var/lib/dta-hsm/dev/*/token.object
        dta hsm check --config etc/dta/dev/hsm.toml 2>&1 || true"#;
    let printed = finish(command.args(["dev", "--", "sh", "-ec", script])).ok();
    assert!(printed.contains("unlocked"), "{printed}");
    assert!(
        printed.contains("chown") && !printed.contains("initialise"),
        "{printed}"
    );
    fixture.assert_clean();
}

#[test]
fn without_softhsm2_dev_says_what_to_install() {
    let script = r#"
        for folder in /usr/lib/softhsm /usr/lib/*/softhsm /usr/lib64/pkcs11; do
            [ ! -d "$folder" ] || mount -t tmpfs none "$folder"
        done
        exec "$0" dev -- true
    "#;
    let fixture = DeveloperDirectory::new();
    let mut command = fixture.command("unshare");
    command.args(["--map-root-user", "--mount", "sh", "-ec", script]);

    let printed = finish(command.arg(dta())).failed(5);
    assert!(printed.contains("apt-get install softhsm2"), "{printed}");
    fixture.assert_clean();
}

#[test]
fn a_name_in_place_of_an_identity_leads_to_the_command_that_makes_one() {
    for call in ["client-share", "time-permit", "revoke", "lift"] {
        let printed = run(&format!("request {call:?} --identity alice"), &[]).failed(2);
        assert!(printed.contains("dta request new-identity"), "{printed}");
    }
}
