//! The socket of a new or a removed HSM leads to another token than the operator says.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

use hsm_client::protocol::{HsmReply, HsmRequest, HsmTransportError, receive, send};
use hsm_client::{HsmClient, HsmTokenInfo};

use super::rig::{HOLDERS, HsmRig, assert_output, on_each_kind_of_token};
use crate::common::process::{CommandOutput, ServerProcess, dta};

/// A socket that leads to a spare token for some requests, and then to the token in use. Like a careless `token_serial`, it
/// gives both the spare's label and serial number.
struct SwitchingSocket {
    spare: PathBuf,
    in_use: PathBuf,
    info: HsmTokenInfo,
    requests_left: AtomicUsize,
    /// How many requests have come after the switch.
    late: AtomicUsize,
}

impl SwitchingSocket {
    fn listen(socket: &Path, spare: &HsmRig, in_use: &HsmRig) -> Arc<Self> {
        let switch = Arc::new(Self {
            spare: spare.dta.hsm.socket(),
            in_use: in_use.dta.hsm.socket(),
            info: spare.client().token_info().unwrap(),
            requests_left: usize::MAX.into(),
            late: 0.into(),
        });

        let listener = UnixListener::bind(socket).unwrap();
        let shared = Arc::clone(&switch);
        std::thread::spawn(move || {
            for caller in listener.incoming().flatten() {
                let switch = Arc::clone(&shared);
                std::thread::spawn(move || switch.relay(&caller).is_ok());
            }
        });
        switch
    }

    fn relay(&self, caller: &UnixStream) -> Result<(), HsmTransportError> {
        let deadline = Instant::now() + Duration::from_secs(600);
        let is_spare = self.requests_left.load(SeqCst) > 0;
        let token = UnixStream::connect(if is_spare { &self.spare } else { &self.in_use }).unwrap();
        loop {
            let mut reply = receive::<HsmReply>(&token, deadline)?;
            if let HsmReply::Token { info } = &mut reply.head {
                info.clone_from(&self.info);
            }
            send(caller, &reply.head, reply.body.as_bytes(), deadline)?;

            let request = receive::<HsmRequest>(caller, deadline)?;
            if self.requests_left.load(SeqCst) > 0 {
                self.requests_left.fetch_sub(1, SeqCst);
            } else {
                self.late.fetch_add(1, SeqCst);
                // The spare's process has ended, and another listens on its socket.
                if is_spare {
                    return Ok(());
                }
            }
            send(&token, &request.head, request.body.as_bytes(), deadline)?;
        }
    }

    /// Runs a command, and switches after that many requests. Also returns whether a request came later.
    fn after(
        &self,
        requests: usize,
        command: impl FnOnce() -> CommandOutput,
    ) -> (CommandOutput, bool) {
        self.late.store(0, SeqCst);
        self.requests_left.store(requests, SeqCst);
        let output = command();
        self.requests_left.store(usize::MAX, SeqCst);
        (output, self.late.load(SeqCst) > 0)
    }
}

fn spare(quirks: &str) -> HsmRig {
    let mut spare = HsmRig::with_quirks(quirks);
    if quirks == "zero-serial" {
        spare.configure("token_serial", "spare");
    }
    spare.serve();
    spare
}

/// Both holders sign the open change by mail. `change` is `add` or `remove`.
fn sign(rig: &HsmRig, change: &str) {
    rig.run(&["hsm", change, "--request --out request"]).ok();
    for holder in ["any-holder-1", "any-holder-2"] {
        let answer = format!(
            "answer request --purpose hsm-{change} --plan {change}.toml --holder-key holders/{holder}.holder"
        );
        let answered = rig.run(&[
            &answer,
            &rig.share("out", holder),
            "--passphrase-file passphrase",
        ]);
        if change == "add" {
            assert_output(
                &answered,
                0,
                &["Whoever controls this HSM can ask for your share."],
            );
        }
        rig.write("answer", &answered.ok());
        rig.run(&["hsm", change, "--submit answer"]).ok();
    }
    fs::remove_file(rig.dta.path("request")).unwrap();
}

on_each_kind_of_token!(no_switch_between_two_requests_harms_the_token_in_use);
fn no_switch_between_two_requests_harms_the_token_in_use(quirks: &str) {
    let mut rig = HsmRig::unlocked(quirks);
    let spare = spare(quirks);
    let switch = SwitchingSocket::listen(&rig.dta.path("new.sock"), &spare, &rig);
    let socket = format!("--hsm-socket {}", rig.dta.arg("new.sock"));
    rig.write("add.toml", &rig.run(&["hsm plan --add", &socket]).ok());
    let open = format!("hsm add add.toml --open {socket}");

    // Tries `line` with a switch at each moment, until it runs undisturbed. `then` gets each disturbed run.
    let live_keys = rig.keys();
    let at_each_moment = |line: &str, then: &dyn Fn(CommandOutput)| {
        for requests in 0.. {
            let (output, is_disturbed) = switch.after(requests, || rig.run(&[line]));
            assert_eq!(rig.keys(), live_keys, "{line}, after {requests} requests");
            if !is_disturbed {
                assert!(requests > 3, "{line}");
                return output.ok();
            }
            then(output);
        }
        unreachable!()
    };
    let is_refused = |output: CommandOutput| assert_ne!(output.code, 0, "{output:?}");

    assert_output(
        &switch.after(0, || rig.run(&[&open])).0,
        6,
        &["already belongs to this D-TA: it has the node key"],
    );
    at_each_moment(&open, &is_refused);
    at_each_moment("hsm add --abort", &|output| {
        assert_output(&output, 0, &["may still be on HSM"]);
        rig.run(&[&open]).ok();
    });
    assert_eq!(spare.keys(), [""; 0]);

    rig.run(&[&open]).ok();
    sign(&rig, "add");
    at_each_moment("hsm add --commit --out added", &is_refused);

    // A disturbed removal is often committed all the same, so the spare is added again for the next moment.
    let plan = |change: &str, what: &str| {
        let text = rig.run(&[&format!("hsm plan --{change}"), what]).ok();
        rig.write(&format!("{change}.toml"), &text);
    };
    plan("remove", &switch.info.serial);
    at_each_moment(
        &format!("hsm remove remove.toml --out papers {socket} {HOLDERS}"),
        &|_| {
            if rig.dta.hsms().len() == 1 {
                fs::remove_dir_all(rig.dta.path("papers")).unwrap();
                plan("add", &socket);
                rig.run(&["hsm add add.toml --out papers", &socket, HOLDERS])
                    .ok();
                fs::remove_dir_all(rig.dta.path("papers")).unwrap();
                plan("remove", &switch.info.serial);
            }
        },
    );
    assert!(spare.client().list_keys("dta-seal-").unwrap().is_empty());

    rig.restart("out");
}

#[test]
fn the_only_hsm_that_opens_the_state_is_neither_removed_nor_cleared() {
    let mut rig = HsmRig::unlocked("");
    let spare = spare("");
    let socket = format!("--hsm-socket {}", spare.dta.hsm.socket().display());
    let serial = spare.client().token_info().unwrap().serial;
    rig.write("add.toml", &rig.run(&["hsm plan --add", &socket]).ok());
    rig.run(&["hsm add add.toml --out added", &socket, HOLDERS])
        .ok();
    rig.write(
        "remove.toml",
        &rig.run(&["hsm plan --remove", &serial]).ok(),
    );
    rig.run(&["hsm remove remove.toml --open"]).ok();
    sign(&rig, "remove");

    // Another AES key under the seal key's label passes the health check.
    let tokens = rig.dta.hsm.token_directory().display().to_string();
    let sh = |rig: &HsmRig, script: String| {
        assert!(
            rig.command("sh".as_ref(), "-ec")
                .arg(script)
                .status()
                .unwrap()
                .success()
        )
    };
    let spoil = |rig: &HsmRig| {
        let label = rig.client().list_keys("dta-seal-").unwrap().remove(0);
        rig.client().destroy_key(label.as_str()).unwrap();
        rig.client().create_seal_key(label.as_str()).unwrap();
    };
    rig.service.take().unwrap().terminate();
    sh(&rig, format!("cp -a {tokens} good"));
    rig.serve();
    spoil(&rig);
    rig.run(&["hsm remove --commit --out removed"]).failed(5);
    assert_eq!(rig.dta.hsms().len(), 2);

    // With the true key back, the removal is committed. Its keys are then owed, because no socket was named.
    rig.service.take().unwrap().terminate();
    sh(&rig, format!("rm -r {tokens}; mv good {tokens}"));
    rig.serve();
    rig.run(&["hsm remove --commit --out removed"]);
    assert_eq!(rig.dta.hsms().len(), 1);

    spoil(&rig);
    assert_ne!(rig.run(&["hsm remove --finish", &socket]).code, 0);
    assert_eq!(spare.keys().len(), 2);
}

#[test]
fn a_listed_operator_adds_only_an_hsm_that_root_has_started() {
    const OPERATOR: u32 = 47_110;
    let mut rig = HsmRig::unlocked("");
    rig.write(
        "authority.toml",
        &format!(
            "operator_users = [\"{OPERATOR}\"]\n{}",
            rig.read("authority.toml")
        ),
    );
    rig.restart("out");
    chown(rig.dta.path("operator.sock"), None, Some(OPERATOR)).unwrap();
    fs::set_permissions(rig.dta.path(""), Permissions::from_mode(0o711)).unwrap();

    // Other users may have no access to the checkout.
    let program = rig.dta.path("dta");
    let tool = |name: &str, line: &str, path: &Path| {
        assert!(
            rig.command(name.as_ref(), line)
                .arg(path)
                .status()
                .unwrap()
                .success()
        )
    };
    tool("install", "-t .", dta());
    let operator = |line: &str| {
        let mut command = rig.command(&program, line);
        command.uid(OPERATOR).gid(OPERATOR);
        command
    };
    let run = |line: &str| CommandOutput::from(operator(line).output().unwrap());
    let open = |socket: &Path| {
        let socket = format!("--hsm-socket {}", socket.display());
        rig.write("add.toml", &rig.run(&["hsm plan --add", &socket]).ok());
        chown(rig.dta.path("add.toml"), Some(OPERATOR), None).unwrap();
        run(&format!("hsm add add.toml --open {socket}"))
    };

    let own = hsm::harness::SoftHsm::new().unwrap();
    tool("chown", &format!("-R {OPERATOR}"), own.directory());
    let mut command = operator("hsm --config");
    command.arg(own.config_path()).envs([own.environment()]);
    let mut process = ServerProcess::start(command, &rig.dta.path("own.log"));
    process.wait_until("greeting", || HsmClient::connect(&own.socket()).is_ok());
    assert_output(
        &open(&own.socket()),
        4,
        &["runs as user 47110, who is neither root nor"],
    );
    assert!(
        HsmClient::connect(&own.socket())
            .unwrap()
            .list_keys("dta-")
            .unwrap()
            .is_empty()
    );

    let of_root = spare("");
    open(&of_root.dta.hsm.socket()).ok();
    run("hsm add --abort").ok();
    assert_output(&run("hsm reclaim --yes"), 4, &["only root"]);
}
