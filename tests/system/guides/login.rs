//! The pages for those who run a login, or connect an application to one.

use super::{assert_samples, read_guide, sh_blocks, shell};
use crate::common::login_instance::LoginInstance;
use crate::common::{pki, write_private};

/// A page, without the sections that `ceremony.sh`, `logins::machines` or `logins::third_party` runs.
fn part_for_one_machine(page: &str) -> String {
    let mut text = read_guide(page);
    if let Some(start) = text.find("## Only the database") {
        text = text.split_off(start);
    }
    for heading in [
        "## After a login service's restore",
        "### On PostgreSQL",
        "## Applications in the database and in files",
        "## Password forms and LDAP",
    ] {
        if let Some(start) = text.find(heading) {
            text.truncate(start);
        }
    }

    assert!(!sh_blocks(&text).is_empty(), "{page} has commands");
    text
}

#[test]
fn every_command_of_the_logins_guides_works() {
    let instance = LoginInstance::prepare("https");
    let (ca, chain, key) = pki::certificates();
    let guide = read_guide("reference/login/import.md");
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
        write_private(&instance.path(file), text);
    }
    let guides = [
        "guide/login/running.md",
        "guide/operations/restore-login.md",
        "guide/login/new-key.md",
        "reference/login/security.md",
        "guide/login/break-in.md",
        "guide/login/users.md",
        "reference/login/import.md",
        "guide/login/console.md",
        "guide/applications/connect.md",
        "reference/applications/openid-connect.md",
        "guide/applications/protect-an-api.md",
        "reference/applications/recipes.md",
        "reference/login/page.md",
    ];

    let pages = guides.map(part_for_one_machine).concat();
    let filled = sh_blocks(&pages)
        .replace("https://login.example", &instance.issuer)
        .replace(" /etc/", " etc/")
        .replace(" /var/", " var/")
        .replace("dta-verifier ", "$UID ")
        .replace("dta-portal ", "$UID ");
    let script = format!(
        "PORT={} CONSOLE_PORT={} SAMPLE={:?}\n{}\n{filled}",
        instance.port,
        crate::common::process::free_port(),
        concat!(env!("CARGO_MANIFEST_DIR"), "/docs/samples/console.toml"),
        include_str!("login.sh")
    );
    let printed = assert_samples(shell(&instance.path("."), &script), &pages);
    for expected in [
        "enrolled alice",
        "björn",
        "jwks_uri",
        "verificationURL",
        "access_token",
        r#""scope":"orders:read""#,
        "vpn",
    ] {
        assert!(printed.contains(expected), "{expected}: {printed}");
    }
    assert!(instance.read("invitations.csv").contains(&instance.issuer));
}
