//! The pages for those who run a login, or connect an application to one.

use super::{commands, read_guide, sh_blocks, shell};
use crate::common::login_instance::LoginInstance;
use crate::common::{pki, write_private};

#[test]
fn every_command_of_the_logins_guides_works() {
    let instance = LoginInstance::prepare("https");
    let (ca, chain, key) = pki::certificates();
    let guide = read_guide("guide/login/import.md");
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
        "guide/login/devices.md",
        "reference/site/restore.md",
        "reference/login/keys.md",
        "reference/login/watching.md",
        "guide/login/break-in.md",
        "guide/login/users.md",
        "guide/login/import.md",
        "guide/login/console.md",
        "guide/applications/connect.md",
        "reference/applications/openid-connect.md",
        "guide/applications/protect-an-api.md",
        "reference/applications/grafana.md",
        "reference/applications/wordpress.md",
        "reference/applications/oauth2-proxy.md",
        "reference/applications/saml-radius.md",
        "reference/login/phone.md",
        "guide/applications/terminal.md",
        "reference/applications/signing.md",
    ];

    // `logins::machines` runs the section on PostgreSQL.
    let by_hand = read_guide("reference/by-hand/login.md");
    let (on_one_machine, _) = by_hand.split_once("## On PostgreSQL").unwrap();
    let all_commands = sh_blocks(on_one_machine) + &guides.map(commands).concat();
    let filled = all_commands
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
    let printed = shell(&instance.path("."), &script).ok();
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
