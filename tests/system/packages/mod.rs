//! The Python and JavaScript packages: installed into an empty folder, and used against two live D-TAs. One table, in
//! `packages/cases.py`, holds them and `dta request` to the same behaviour.

mod groups;
mod login;
mod modules;
mod stores;

use std::path::Path;
use std::process::Command;

use test_support::full_disk::on_a_full_disk;

use crate::common::customer::{TestCustomer, new_identity};
use crate::common::evil_proxy::{EvilProxy, ProxyBehaviour};
use crate::common::http::HttpsConnection;
use crate::common::monitored_dta::append;
use crate::common::process::{CommandOutput, wait_for};
use crate::common::shell_commands::{
    assert_contains, before_and_after_sudo, on_a_read_only_disk, shell, with_sudo,
};
use crate::common::{Dta, write_private};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

struct ClientPackage {
    folder: &'static str,
    ending: &'static str,
    /// Installs from the folder, and from a git URL. `packaging/scripts/clients.sh` installs the dependencies.
    install: [&'static str; 2],
    program: &'static str,
}

const PYTHON: ClientPackage = ClientPackage {
    folder: "python",
    ending: "py",
    install: [
        "$PIP ./checkout/clients/python",
        "rm -r lib; $PIP git+file://$PWD/checkout#subdirectory=clients/python",
    ],
    program: "PYTHONPATH=lib $ROOT/target/clients/bin/python",
};

const JAVASCRIPT: ClientPackage = ClientPackage {
    folder: "javascript",
    ending: "mjs",
    install: [
        "echo {} >package.json; $NPM ./checkout/clients/javascript",
        "echo {} >package.json; rm -r node_modules; $NPM git+file://$PWD/checkout",
    ],
    program: "node",
};

fn sh(directory: &Path, script: &str) -> CommandOutput {
    command(directory, script).output().unwrap().into()
}

fn command(directory: &Path, script: &str) -> Command {
    let root = root_without_spaces();
    let pip = format!(
        "{root}/target/clients/bin/pip install --no-index --no-deps --no-build-isolation --target lib"
    );
    let npm = "npm install --no-audit --no-update-notifier --no-package-lock";
    let mut command = shell(directory, script);
    command.envs([("ROOT", &*root), ("PIP", &pip), ("NPM", npm)]);
    command
}

/// A link to the source. The scripts keep whole commands in variables, where no quote protects a space in a path.
fn root_without_spaces() -> String {
    let Ok(directory) = std::env::var("DTA_TEST_TEMPLATES") else {
        return ROOT.to_owned();
    };
    let link = format!("{directory}/source");
    // An earlier test of this run may have made it.
    let _ = std::os::unix::fs::symlink(ROOT, &link);
    link
}

/// A developer with a package, and the D-TAs of that customer.
struct PackageFixture {
    package: ClientPackage,
    dtas: [Dta; 2],
    customer: TestCustomer,
}

impl PackageFixture {
    fn installs(package: ClientPackage) -> Self {
        let dtas = ["east", "west"].map(Dta::unlocked);
        let customer = TestCustomer::register(&dtas.each_ref(), "acme");
        let here = customer.path(".");
        let ClientPackage {
            folder,
            ending,
            program,
            ..
        } = &package;
        sh(&here, &format!("mkdir checkout; tar -C $ROOT --exclude node_modules -c clients/python clients/javascript package.json LICENSE | tar -C checkout -x
            cp checkout/clients/{folder}/tests/drive.* .
            cd checkout; git init; git add .; git -c user.name=a -c user.email=a@example.com commit -m all")).ok();
        let readme = std::fs::read_to_string(format!("{ROOT}/clients/{folder}/README.md")).unwrap();
        let (_, example) = readme
            .split("```")
            .nth(3)
            .unwrap()
            .split_once('\n')
            .unwrap();
        write_private(&here.join(format!("first.{ending}")), example);
        for install in package.install {
            assert_contains(
                sh(&here, &format!("{install}; {program} first.{ending}")).ok(),
                "a client share of 48 bytes\na permit for 2",
            );
        }
        Self {
            package,
            dtas,
            customer,
        }
    }

    /// With `customer.toml` passed through the filter `edit`.
    fn calls_with(&self, edit: &str, call: &str) -> CommandOutput {
        let ClientPackage {
            program, ending, ..
        } = self.package;
        sh(
            &self.customer.path("."),
            &format!("{edit} <customer.toml >used.toml; {program} drive.{ending} used.toml {call}"),
        )
    }

    fn calls(&self, call: &str) -> CommandOutput {
        self.calls_with("cat", call)
    }

    /// Each call that issues, and the same for `dta request`.
    fn issuing(&self) -> [(String, String); 3] {
        let [a, b, c] = [(); 3].map(|()| new_identity());
        let day = self.tomorrow();
        [
            (
                format!("client-share {a}"),
                format!("client-share --identity {a} --encoding milagro"),
            ),
            ("server-share k1".to_owned(), "server-share".to_owned()),
            (
                format!("permits {day} {a} {b} {a} {c}"),
                format!(
                    "time-permit --from {day} --days 2 --identity {a} --identity {b} --identity {c}"
                ),
            ),
        ]
    }

    fn tomorrow(&self) -> String {
        self.customer
            .sh("date -ud tomorrow +%F")
            .ok()
            .trim()
            .to_owned()
    }

    fn gets_what_dta_request_gets(self) -> Self {
        for dta in &self.dtas {
            dta.sh(
                "echo 'permit_window_days = 3' >policy; dta customer policy set acme --file policy",
            )
            .ok();
        }
        for (call, command) in self.issuing() {
            let expected = self
                .customer
                .sh(&format!("dta request {command} --raw"))
                .ok();
            assert_eq!(
                self.calls_with("iconv -t UTF-16", &call).ok(),
                expected,
                "{call}"
            );
        }
        let lost = new_identity();
        let day = self.tomorrow();
        assert!(self.calls(&format!("revoke {lost}")).ok().trim() <= day.as_str());
        for (others, lines) in [(String::new(), 1), (new_identity(), 3)] {
            let given = self.calls(&format!("permits {day} {lost} {others}")).ok();
            assert_eq!(
                (given.lines().next(), given.lines().count()),
                (Some("revoked at east"), lines)
            );
        }
        self
    }

    fn checks_logins_with_a_key_from_memory(self) -> Self {
        let ClientPackage {
            program, ending, ..
        } = self.package;
        let script = format!(
            "cp $ROOT/tests/system/packages/login/*.{ending} .; {program} library.{ending}"
        );
        sh(&self.customer.path("."), &script).ok();
        self
    }

    fn signs_with_p256(self) -> Self {
        self.customer.sh("openssl ecparam -name prime256v1 -genkey -out ec.key; openssl pkey -in ec.key -pubout -out ec.pub").ok();
        for dta in &self.dtas {
            self.customer
                .add_key(dta, &self.customer.arg("ec.pub"), &[])
                .ok();
        }
        let call = format!("client-share {}", new_identity());
        assert_eq!(
            self.calls_with("sed s/customer.key/ec.key/", &call).ok(),
            self.calls(&call).ok()
        );
        let to_openssh = "from cryptography.hazmat.primitives.serialization import *
key = load_pem_private_key(open('ec.key', 'rb').read(), None)
print(key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()).decode())";
        let script =
            format!("umask 077; $ROOT/target/clients/bin/python -c \"{to_openssh}\" >ec.ssh");
        sh(&self.customer.path("."), &script).ok();
        self.calls_with("sed s/customer.key/ec.ssh/", &call).ok();
        self
    }

    fn leaves_notes_and_evidence(mut self) -> Self {
        self.dtas.iter().for_each(Dta::wait_for_checkpoint);
        let statement: serde_json::Value =
            self.customer.request("log --json").ok().parse().unwrap();
        assert_eq!(statement["dtas"][0]["cannot_tell"], serde_json::json!({}));
        let call = format!("client-share {}", new_identity());
        self.dtas[0].snapshot();
        self.dtas[0].unlock(&[1, 2]);
        self.dtas[0].wait_for_checkpoint();
        self.calls(&call).ok();
        self.dtas[0].fork();
        // The package cannot tell, but sets the old checkpoint aside.
        for _ in 0..2 {
            self.calls(&call).ok();
            self.dtas[0].wait_for_checkpoint();
        }
        self.customer.request("log").failed(4);
        assert_contains(self.calls(&call).failed(1), "its log was rewritten");
        self.customer
            .sh("dta request accept-log --dta east --yes --without-reason")
            .ok();
        self
    }

    fn command(&self, call: &str) -> String {
        let ClientPackage {
            program, ending, ..
        } = self.package;
        format!("{program} drive.{ending} customer.toml {call}")
    }

    fn leaves_no_file_of_root(self) -> Self {
        let call = self.command(&format!("client-share {}", new_identity()));
        if let Some(script) = with_sudo(&format!("mv seen seen.before; {call}")) {
            let here = self.customer.path(".");
            sh(&here, &script).ok();
            sh(&here, "grep client-shares seen/notes/*; rm -r seen").ok();
            sh(&here, &before_and_after_sudo(&call)).ok();
            sh(&here, "mv seen.before seen").ok();
        }
        self
    }

    fn revokes_on_a_read_only_disk(self) -> Self {
        self.calls(&format!("client-share {}", new_identity())).ok();
        self.dtas.iter().for_each(Dta::wait_for_checkpoint);

        let lost = new_identity();
        let script = on_a_read_only_disk("seen", &self.command(&format!("revoke {lost}")));
        let revoked = sh(&self.customer.path("."), &script);
        assert_contains(&revoked.stderr, "so a rollback may go unnoticed");
        revoked.ok();

        let permits = format!("permits {} {lost}", self.tomorrow());
        assert_eq!(self.calls(&permits).ok(), "revoked at east\n");
        self
    }

    /// Makes a call while the disk of `seen` is full, and then runs `more` there.
    fn calls_on_a_full_disk(&self, call: &str, more: &str) -> CommandOutput {
        let script = format!("{}; {more}", self.command(call));
        sh(&self.customer.path("."), &on_a_full_disk("seen", &script))
    }

    /// So does `dta request`. Both leave the saved checkpoints as they were.
    fn revokes_on_a_full_disk(self) -> Self {
        self.calls(&format!("client-share {}", new_identity())).ok();
        self.dtas.iter().for_each(Dta::wait_for_checkpoint);
        let one = new_identity();
        let other = new_identity();
        let more = format!(
            "dta request revoke --config customer.toml --identity {other}
             find seen.kept seen -type d -empty -delete
             diff -r --exclude filler --exclude notes seen.kept seen"
        );
        self.calls_on_a_full_disk(&format!("revoke {one}"), &more)
            .ok();
        let permits = format!("permits {} {one} {other}", self.tomorrow());
        assert_eq!(self.calls(&permits).ok(), "revoked at east\n".repeat(2));
        self
    }

    fn names_a_rollback_on_a_full_disk(mut self) -> Self {
        let call = format!("client-share {}", new_identity());
        self.dtas[1].snapshot();
        self.dtas[1].unlock(&[1, 2]);
        for _ in 0..5 {
            self.customer.client_share(&self.dtas[1], &new_identity());
        }
        self.dtas[1].wait_for_checkpoint();
        self.calls(&call).ok();
        self.dtas[1].restore_snapshot();
        self.dtas[1].unlock_accepting_any_log();
        assert_contains(
            self.calls_on_a_full_disk(&call, "").failed(1),
            "its state was rolled back",
        );
        self.customer
            .sh("dta request accept-log --dta west --yes --without-reason")
            .ok();
        self
    }

    fn believes_nothing_but_its_pins(mut self) {
        // Each D-TA gets the other's pin.
        let mixed = |key: &str| {
            format!(
                "awk '{{ line[NR] = $0 }} /^{key}/ {{ if (first) {{ line[NR] = line[first]; line[first] = $0 }} first = NR }}
                END {{ for (at = 1; at <= NR; at++) print line[at] }}'"
            )
        };
        for (call, _) in self.issuing() {
            let printed = self.calls_with(&mixed("commitment"), &call).failed(1);
            assert_contains(&printed, "Unverified: D-TA east");
            assert_contains(&printed, "commitment");
        }

        // One call of the module verifies the permits of both D-TAs, and only west's pin is wrong.
        let other = <mpin::MasterSecret>::random().unwrap().commitment();
        let other = hex::encode(other.to_compressed());
        let edit = format!("(tac | sed '0,/^commitment.*/s//commitment = \"{other}\"/' | tac)");
        let permits = format!("permits {} {}", self.tomorrow(), new_identity());
        assert_contains(
            self.calls_with(&edit, &permits).failed(1),
            "Unverified: D-TA west: the proof is not valid",
        );

        let call = &format!("client-share {}", new_identity());
        assert_contains(
            self.calls_with(&mixed("node_key"), call).failed(1),
            "no pinned node key",
        );
        assert_contains(
            self.calls_with("sed s/^url/uri/", call).failed(1),
            "unknown key uri",
        );
        assert_contains(
            self.calls("server-share k2").failed(1),
            "ConfigError: D-TA east: pass key",
        );

        let evil = EvilProxy::replacing(&mut self.dtas[1]);
        self.calls(call).ok();
        evil.set_behaviour(ProxyBehaviour::AnswerWith(
            evil.take_exchanges().pop().unwrap().1,
        ));
        assert_contains(
            self.calls(call).failed(1),
            "the signature of its reply is invalid",
        );
        evil.set_behaviour(ProxyBehaviour::ChangeReply(Box::new(|reply| {
            drop(reply.headers_mut().remove("signature"))
        })));
        assert_contains(self.calls(call).failed(1), "is not signed");
        drop(evil);
        assert_contains(self.calls(call).failed(1), "Unavailable: D-TA west");
        self.dtas[0].sh("dta lock").ok();
        assert_contains(
            self.calls(call).failed(1),
            "Refused: D-TA east: it is locked",
        );
    }
}

#[test]
fn the_python_package_works_from_an_empty_folder() {
    PackageFixture::installs(PYTHON)
        .gets_what_dta_request_gets()
        .checks_logins_with_a_key_from_memory()
        .signs_with_p256()
        .leaves_notes_and_evidence()
        .leaves_no_file_of_root()
        .revokes_on_a_read_only_disk()
        .revokes_on_a_full_disk()
        .names_a_rollback_on_a_full_disk()
        .believes_nothing_but_its_pins();
}

#[test]
fn the_javascript_package_works_from_an_empty_folder() {
    PackageFixture::installs(JAVASCRIPT)
        .gets_what_dta_request_gets()
        .checks_logins_with_a_key_from_memory()
        .signs_with_p256()
        .leaves_notes_and_evidence()
        .leaves_no_file_of_root()
        .revokes_on_a_read_only_disk()
        .revokes_on_a_full_disk()
        .names_a_rollback_on_a_full_disk()
        .believes_nothing_but_its_pins();
}

/// Runs the table of cases with one client.
fn assert_matches_table(client: &str) {
    let dta = Dta::unlocked("east");
    let customer = TestCustomer::register(&[&dta], "acme");
    let script =
        format!("$ROOT/target/clients/bin/python -B $ROOT/tests/system/packages/cases.py {client}");
    assert_contains(sh(&customer.path("."), &script).ok(), " cases, 0 failed");
}

#[test]
fn the_rust_client_behaves_as_the_table_says() {
    assert_matches_table("rust");
}

#[test]
fn the_python_client_behaves_as_the_table_says() {
    assert_matches_table("python");
}

#[test]
fn the_javascript_client_behaves_as_the_table_says() {
    assert_matches_table("javascript");
}

#[test]
fn every_client_starts_and_revokes_while_the_hsm_is_down_and_probes_get_503() {
    let mut dta = Dta::initialise("east", 1, 1);
    append(&dta.path("authority.toml"), "max_unsigned_seconds = 2\n");
    dta.start();
    dta.unlock(&[1]);
    let customer = TestCustomer::register(&[&dta], "acme");
    dta.hsm.kill();
    wait_for("the outage", || {
        customer.client_share(&dta, &new_identity()).status == 503
    });

    let named = format!(
        "x-forwarded-for: 192.0.2.1\r\ndta-authority: {}\r\n",
        "5a".repeat(32)
    );
    for (fields, status) in [
        ("", 503),
        (named.as_str(), 200),
        ("user-agent: probe\r\n", 503),
    ] {
        let head = format!("GET /v1/authority HTTP/1.1\r\nhost: localhost\r\n{fields}\r\n");
        let answer = HttpsConnection::open(&dta.ca_pem, dta.port)
            .unwrap()
            .exchange(&head, &[]);
        assert_eq!(answer.unwrap().status, status, "{fields}");
    }

    for revoke in [
        "dta request revoke --config customer.toml --identity",
        "PYTHONPATH=$ROOT/clients/python/src $ROOT/target/clients/bin/python -B \
         $ROOT/clients/python/tests/drive.py customer.toml revoke",
        "node $ROOT/clients/javascript/tests/drive.mjs customer.toml revoke",
    ] {
        let lost = new_identity();
        sh(&customer.path("."), &format!("{revoke} {lost}")).ok();
        assert_contains(customer.request("revocations").ok(), &lost);
    }
}

#[test]
fn every_built_package_carries_the_licence() {
    let directory = tempfile::tempdir().unwrap();
    let script = r#"tar -C $ROOT --exclude node_modules -c clients/python clients/javascript package.json LICENSE | tar -x
        python=$ROOT/target/clients/bin/python
        (cd clients/python; $python -c 'from flit_core.buildapi import *; build_wheel("../.."); build_sdist("../..")')
        $python -m zipfile -e *.whl wheel; cmp wheel/*.dist-info/licenses/LICENSE LICENSE
        tar -xOf *.tar.gz --wildcards '*/LICENSE' | cmp - LICENSE
        grep -q '^blst v' wheel/*.dist-info/licenses/NOTICES.txt
        for folder in . ./clients/javascript; do
          packed=$(npm pack --no-update-notifier $folder)
          tar -xOf "$packed" package/LICENSE | cmp - LICENSE
          tar -xOf "$packed" --wildcards '*/NOTICES.txt' | cmp - wheel/*.dist-info/licenses/NOTICES.txt
        done
        cat wheel/*.dist-info/METADATA"#;
    assert_contains(sh(directory.path(), script).ok(), "License-File: LICENSE");
}

#[test]
fn a_generated_client_has_no_warning_and_returns_refusals() {
    let dta = Dta::unlocked("generated");
    write_private(
        &dta.path("ask.py"),
        &format!(
            r#"import ssl
from generated import Client
from generated.api.issuing import issue_client_share
from generated.models import ClientShareRequest
client = Client("https://{}", verify_ssl=ssl.create_default_context(cafile="ca.pem"))
print(issue_client_share.sync(client=client, body=ClientShareRequest("5a" * 32)).type_)
"#,
            dta.public_authority()
        ),
    );
    let script = "PATH=$ROOT/target/clients/bin:$PATH
        openapi-python-client generate --path $ROOT/docs/openapi.json --meta none --output-path generated --fail-on-warning
        python ask.py";
    assert_contains(sh(&dta.path("."), script).ok(), "/problems/unsigned");
}
