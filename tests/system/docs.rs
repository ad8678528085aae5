//! Runs every command in the guides exactly as written.
//!
//! The ```sh blocks of a guide run in order, in one shell. A prelude replaces the keyboard: it answers passphrase
//! prompts from a file. Most guides assume a running D-TA, so their preludes also set its operator socket and register
//! keys. Several people follow the ceremony pages, so `guides/ceremony.sh` says who types which block when.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::common::customer::{Customer, new_identity};
use crate::common::login_site::LoginSite;
use crate::common::pki;
use crate::common::process::{Ran, dta};
use crate::common::{Dta, write_private};

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs");

/// The operator's pages with ```sh blocks, in an order in which they can be followed.
const OPERATIONS: [&str; 6] = [
    "monitoring.md",
    "operations/customers.md",
    "operations/backups.md",
    "operations/remote-proxy.md",
    "operations/repair.md",
    "operations/archive.md",
];

pub fn read_guide(guide: &str) -> String {
    std::fs::read_to_string(Path::new(DOCS).join(guide)).unwrap()
}

/// The pages in a folder of the docs, and the index page of the same name.
fn pages_of(folder: &str) -> Vec<String> {
    let mut pages = vec![format!("{folder}.md")];
    for entry in std::fs::read_dir(Path::new(DOCS).join(folder)).unwrap() {
        let name = entry.unwrap().file_name();
        pages.push(format!("{folder}/{}", name.to_string_lossy()));
    }
    pages
}

/// All ```sh blocks of a guide, in order.
fn commands(guide: &str) -> String {
    let commands = sh_blocks(&read_guide(guide));
    assert!(!commands.is_empty(), "{guide} has commands");
    commands
}

pub fn sh_blocks(text: &str) -> String {
    let mut inside = false;
    let mut commands = String::new();
    for line in text.lines() {
        // A block in a list is indented.
        match line.trim() {
            "```sh" => inside = true,
            "```" => inside = false,
            _ if inside => {
                commands.push_str(line);
                commands.push('\n');
            }
            _ => {}
        }
    }
    commands
}

/// A script that follows every block of the ceremony pages. `changes` may redefine the functions of its stage.
pub fn ceremony_script(changes: &str) -> String {
    let stage = include_str!("guides/stage.sh");
    let story = include_str!("guides/ceremony.sh");
    format!("DOCS={DOCS:?}\n{stage}\n{changes}\n{story}")
}

/// Runs a script in `directory` with the binary under test first on the path.
pub fn shell(directory: &Path, script: &str) -> Ran {
    let binaries = dta().parent().unwrap().display();
    let path = format!("{binaries}:/usr/local/bin:/usr/bin:/bin");
    let output = Command::new("bash")
        .args(["-euo", "pipefail", "-c", script])
        .current_dir(directory)
        .env("PATH", path)
        .stdin(Stdio::null())
        .output()
        .unwrap();
    Ran::from(output)
}

#[test]
fn the_ceremony_guide_can_be_followed_from_the_first_key_to_an_unlocked_d_ta() {
    let empty = tempfile::tempdir().unwrap();
    let said = shell(empty.path(), &ceremony_script("")).ok();
    assert!(said.contains("no mistakes"), "{said}");
    assert!(
        said.contains("The D-TA exists, and 2 of 3 holders can open it."),
        "{said}"
    );
    assert!(
        said.contains("share 1 of alice is accepted\nsealed, 1 of 2"),
        "{said}"
    );
    assert!(said.contains("state     unlocked"), "{said}");
    assert!(said.contains("number 1, 2 of 3\n  share 1  ann"), "{said}");
    assert!(
        said.contains("changed the user PIN and the SO PIN"),
        "{said}"
    );
    assert!(said.contains("number 3, 2 of 3"), "{said}");
    assert!(
        said.contains("From now on 2 of 3 holders unlock it"),
        "{said}"
    );
    assert!(said.contains("east: add one HSM"), "{said}");
    assert!(said.contains("without/transcript-5.json"), "{said}");
    // The domain set: its drill, and a recovery onto another HSM.
    assert!(
        said.contains("these shares open the backup without the HSM"),
        "{said}"
    );
    assert!(
        said.contains("The D-TA is recovered, and 2 of 3 holders can open it. Master keys: 1."),
        "{said}"
    );
}

/// Lines in a guide that look like commands but that no test runs.
fn commands_not_run(guide: &str) -> Vec<String> {
    let text = read_guide(guide);
    let mut fence = "";
    let mut found = Vec::new();
    for line in text.lines() {
        let bare = line.trim();
        match bare.strip_prefix("```") {
            Some(kind) => fence = kind,
            None if fence == "sh" => {}
            None if bare.starts_with("$ ") || (!fence.is_empty() && bare.starts_with("dta ")) => {
                found.push(line.to_owned());
            }
            None => {}
        }
    }
    found
}

#[test]
fn no_guide_shows_a_block_of_commands_that_is_not_run() {
    let others = [
        "availability.md",
        "monitoring.md",
        "first-share.md",
        "api.md",
        "clients.md",
        "tickets.md",
        "users.md",
        "console.md",
        "integrate.md",
        "protect-an-api.md",
    ];
    let mut guides = pages_of("ceremony");
    guides.extend(pages_of("operations"));
    guides.extend(pages_of("login"));
    guides.extend(others.map(String::from));
    for guide in guides {
        assert_eq!(commands_not_run(&guide), Vec::<String>::new(), "{guide}");
    }
    for page in pages_of("operations") {
        // A move takes two machines, so it is among the ceremonies.
        let is_run = OPERATIONS.contains(&page.as_str()) || page == "operations/move.md";
        assert!(is_run || sh_blocks(&read_guide(&page)).is_empty(), "{page}");
    }
}

#[test]
fn every_command_of_the_operations_guide_works() {
    let mut dta = Dta::found("ops", 1, 1);
    dta.start();
    let customer = Customer::of(&[], "acme");
    let other = Customer::of(&[], "next");
    let directory = customer.path(".");
    std::fs::copy(customer.path("customer.pub"), directory.join("acme.pub")).unwrap();
    std::fs::copy(customer.path("customer.key"), directory.join("acme.key")).unwrap();
    std::fs::copy(other.path("customer.pub"), directory.join("next.pub")).unwrap();
    let lift = Customer::of(&[], "lift");
    std::fs::copy(lift.path("customer.pub"), directory.join("acme-lift.pub")).unwrap();
    let prelude = format!(
        "dta() {{
           case \"$1\" in
             audit) command dta \"$@\" ;;
             backup) if [ \"$2\" = inspect ]; then command dta \"$@\"; else command dta \"$@\" --socket {socket}; fi ;;
             customer) if [ \"$2\" = retire ]; then set -- \"$@\" --yes \"$4\"; fi; command dta \"$@\" --socket {socket} ;;
             *) command dta \"$@\" --socket {socket} ;;
           esac
         }}
         dta unlock --share {share} --holder-key {holder} --passphrase-file {passphrase}",
        socket = dta.arg("operator.sock"),
        passphrase = dta.arg("passphrase"),
        share = dta.share(1).display(),
        holder = dta.holder_key(1).display(),
    );
    let keyid = customer.key.verifying_key().keyid();
    let filled = OPERATIONS
        .map(commands)
        .concat()
        .replace("KEYID", &keyid)
        .replace("AUDIT", &dta.arg("state/audit"))
        .replace("VKEY", &dta.arg("out/authority.vkey"))
        .replace("ANCHOR", &dta.arg("anchor"));
    let said = shell(&directory, &format!("{prelude}\n{filled}")).ok();
    for expected in ["unlocked", "acme", "suspended", "verified"] {
        assert!(said.contains(expected), "{expected}: {said}");
    }
}

#[test]
fn every_command_of_the_auditors_guide_works() {
    let mut dta = Dta::unlocked("east");
    let customer = Customer::of(&[&dta], "acme");
    let identity = new_identity();
    assert_eq!(customer.client_share(&dta, &identity).status, 200);
    let key = dta.arg("east.logkey");
    dta.operator(&["audit", "export-key", "--out", &key, "--yes", "east"])
        .ok();
    dta.operator(&["lock"]).ok();
    dta.authority.as_mut().unwrap().terminate();
    let directory = tempfile::tempdir().unwrap();
    write_private(&directory.path().join("identity"), &identity);
    let last = dta.audit_entries().pop().unwrap();
    let day = &last["time"].as_str().unwrap()[..10];
    let filled = commands("audit.md")
        .replace("AUDIT", &dta.arg("state/audit"))
        .replace("LOGKEY", &key)
        .replace("VKEY", &dta.arg("out/authority.vkey"))
        .replace("IDENTITY", "identity")
        .replace("FIRST", day)
        .replace("LAST", day);
    let said = shell(directory.path(), &filled).ok();
    for expected in [
        "seen:     1 earlier checkpoint is part of this log",
        "things to look at",
        "exported: ",
        "proved: entry 3 of ",
        "entries by witness.example/one at ",
        "cosigned: ",
        "yes: 1 client share was issued",
    ] {
        assert!(said.contains(expected), "{expected}: {said}");
    }
}

#[test]
fn every_command_of_the_api_guide_works_against_a_live_d_ta() {
    let dta = Dta::unlocked("one");
    let directory = tempfile::tempdir().unwrap();
    let here = directory.path();
    symlink(DOCS, here.join("docs")).unwrap();
    write_private(&here.join("one-ca.pem"), &dta.ca_pem);
    // The guide registers its first key itself. The prelude registers each further key, and removes it before the next
    // is created.
    let prelude = format!(
        r#"
number=0 recipient=none
set -o pipefail
register() {{
  number=$((number + 1))
  {{ printf 'key_file = "acme.key"\n'
     command dta customer add "acme$number" --key acme.pub --role enrol --role permit --role server-share --role revoke --role lift \
       --role ticket --socket {socket}; }} \
    | sed 's|^\[\[dta\]\]$|[[dta]]\nca_file = "one-ca.pem"|' >customer.toml
  export DTA_AUTHORITY=$(sed -n 's/^authority = "\(.*\)"/\1/p' customer.toml)
  export DTA_NODE_KEY=$(sed -n 's/^node_key = "\(.*\)"/\1/p' customer.toml)
}}
dta() {{
  case "$1 $2" in
    "customer add")
      command dta "$@" --role enrol --role permit --role server-share --role revoke --role ticket --socket {socket} \
        | sed 's|^\[\[dta\]\]$|[[dta]]\nca_file = "one-ca.pem"|' ;;
    *) command dta "${{@/RECIPIENT/$recipient}}" | tee said ;;
  esac
  case "$1 $2" in
    "request new-device-key") recipient=$(sed -n 's/^recipient *//p' said); grep -v key_file customer.toml >device.toml ;;
  esac
}}
openssl() {{
  case "$*" in "genpkey "*) rm -f acme.key ;; esac
  command openssl "$@"
  case "$*" in *-pubout*) register ;; esac
}}
# What the excerpt about the signature base takes as given.
covered='"@method"' created=$(date +%s) nonce=AAAAAAAAAAAAAAAAAAAAAA keyid=none
method=POST authority=one.example path=/v1/client-shares; echo '{{}}' >request
digest() {{ printf 'sha-256=:%s:' "$(command openssl dgst -sha256 -binary | base64 -w 0)"; }}
"#,
        socket = dta.arg("operator.sock"),
    );
    let filled = ["first-share.md", "api.md", "clients.md"]
        .map(commands)
        .concat()
        .replace(
            "https://one.example",
            &format!("https://{}", dta.public_authority()),
        )
        .replace("export DTA_AUTHORITY=...", "# registered above:")
        .replace("export DTA_NODE_KEY=...", "# registered above:")
        .replace("IDENTITY", &new_identity());
    let said = shell(here, &format!("{prelude}\n{filled}")).ok();
    assert!(said.matches("\"share\"").count() >= 3, "{said}");
    assert!(said.matches("\"permits\"").count() >= 1, "{said}");
}

#[test]
fn the_first_five_commands_of_the_api_guide_lead_from_nothing_to_a_verified_client_share() {
    let dta = Dta::unlocked("first");
    let directory = tempfile::tempdir().unwrap();
    write_private(&directory.path().join("ca.pem"), &dta.ca_pem);
    let block = commands("first-share.md");
    let block: Vec<_> = block.lines().take(5).collect();
    assert!(block.iter().all(|line| line.contains("dta ")), "{block:?}");
    let guide = std::fs::read_to_string("docs/first-share.md").unwrap();
    let first = guide.split("```sh\n").nth(1).unwrap();
    let first: Vec<_> = first.split("```").next().unwrap().lines().collect();
    assert_eq!(
        first, block,
        "the first block has these five commands and no others"
    );
    let share = block[4];
    // The operators' machine has their socket, and the test's certificate is not from a public CA.
    let prelude = format!(
        r#"dta() {{
             case "$1 $2" in
               "customer add") command dta "$@" --socket {} | sed 's|^\[\[dta\]\]$|[[dta]]\nca_file = "ca.pem"|' ;;
               *) command dta "$@" ;;
             esac
           }}"#,
        dta.arg("operator.sock")
    );
    let script = format!("{prelude}\n{}", block.join("\n"));
    let said = shell(directory.path(), &script).ok();
    let combined = said.lines().last().unwrap();
    let combined: serde_json::Value = serde_json::from_str(combined).unwrap();
    assert_eq!(combined["share"].as_str().unwrap().len(), 96, "{share}");
    let issued = dta.audit_entries();
    assert!(
        issued
            .iter()
            .any(|entry| entry.to_string().contains("client-share"))
    );
}

#[test]
fn every_command_of_the_logins_guides_works() {
    let site = LoginSite::prepare("https");
    let (ca, chain, key) = pki::certificates();
    let guide = std::fs::read_to_string("docs/users.md").unwrap();
    let list = guide
        .split("```")
        .find_map(|block| block.strip_prefix("csv\n"))
        .unwrap();
    for (file, text) in [
        ("ca.pem", &*ca),
        ("fullchain.pem", &chain),
        ("privkey.pem", &key),
        ("users.csv", list),
    ] {
        write_private(&site.path(file), text);
    }
    let guides = [
        "login.md",
        "login/devices.md",
        "login/backup.md",
        "login/keys.md",
        "login/watching.md",
        "login/break-in.md",
        "users.md",
        "console.md",
        "integrate.md",
        "protect-an-api.md",
        "guides/grafana.md",
        "guides/wordpress.md",
        "guides/oauth2-proxy.md",
        "guides/saml-radius.md",
        "phone.md",
        "terminal.md",
        "signing.md",
    ];
    let filled = guides
        .map(commands)
        .concat()
        .replace("https://login.example", &site.issuer)
        .replace(" /etc/", " etc/")
        .replace(" /var/", " var/")
        .replace("dta-verifier ", "$UID ")
        .replace("dta-portal ", "$UID ");
    let script = format!(
        "PORT={} CONSOLE_PORT={} SAMPLE={:?}\n{}\n{filled}",
        site.port,
        crate::common::process::free_port(),
        concat!(env!("CARGO_MANIFEST_DIR"), "/docs/samples/console.toml"),
        include_str!("guides/login.sh")
    );
    let said = shell(&site.path("."), &script).ok();
    for expected in [
        "enrolled alice",
        "björn",
        "jwks_uri",
        "verificationURL",
        "access_token",
        "vpn",
    ] {
        assert!(said.contains(expected), "{expected}: {said}");
    }
    assert!(site.read("invitations.csv").contains(&site.issuer));
}

#[test]
fn every_test_that_a_guide_names_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut sources = String::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            if path.is_dir() && !name.starts_with('.') && name != "target" {
                folders.push(path);
            } else if name.ends_with(".rs") {
                sources.push_str(&std::fs::read_to_string(path).unwrap());
            }
        }
    }
    for guide in ["tests/README.md", "docs/rfc9421.md"] {
        let text = std::fs::read_to_string(root.join(guide)).unwrap();
        let is_test = |name: &&str| {
            let plain =
                |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
            name.matches('_').count() >= 3 && name.bytes().all(plain)
        };
        let named: Vec<_> = text.split('`').filter(is_test).collect();
        assert!(named.len() >= 8, "{guide}: {named:?}");
        for name in named {
            let defined = ["(", "<"].map(|next| format!("fn {name}{next}"));
            let defined = defined.iter().any(|line| sources.contains(line));
            assert!(defined, "{guide} names {name}, which no file defines");
        }
    }
}

#[test]
fn the_sample_configurations_name_every_key_and_are_read() {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/samples");
    for (role, missing) in [
        ("authority", "state_dir"),
        ("proxy", "tls_cert"),
        ("hsm", "pin_file"),
        ("verifier", "issuer"),
        ("portal", "tls_cert"),
    ] {
        let text = std::fs::read_to_string(samples.join(format!("{role}.toml"))).unwrap();
        // Commented-out defaults are part of the sample, so test them all too.
        let all: String = text
            .lines()
            .map(|line| match line.strip_prefix("# ") {
                Some(default) if default.contains(" = ") => format!("{default}\n"),
                _ => format!("{line}\n"),
            })
            .collect();
        let table: toml::Table = toml::from_str(&all).unwrap();
        assert!(table.contains_key(missing), "{role}");
        let directory = tempfile::tempdir().unwrap();
        let config = directory.path().join("config.toml");
        std::fs::write(&config, all.replace("/etc/dta/hsm.pin", "no-such-pin")).unwrap();
        let config = config.display().to_string();
        let said = crate::common::process::run(&[role, "--config", &config], &[]);
        // The process accepts its configuration, and stops at the first missing file.
        assert!(!said.stderr.contains("unknown key"), "{role}: {said:?}");
        assert!(
            !said.stderr.contains("not a valid configuration"),
            "{role}: {said:?}"
        );
        assert_ne!(said.code, 0, "{role}: {said:?}");
    }
}
