//! The nightly import, from Debian's slapd and with the search of the manual.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use serde_json::json;

use crate::common::login_instance::LoginInstance;
use crate::common::process::{CommandOutput, ServerProcess, dta, free_port};

const READER: &str = "cn=reader,dc=example";

fn person(uid: &str, more: &str) -> String {
    format!(
        "dn: uid={uid},dc=example\nobjectClass: inetOrgPerson\nuid: {uid}\ncn: {uid}\nsn: Ødegård\n{more}\n\n"
    )
}

/// The reader gets whole searches. Anybody else gets two entries.
fn start_slapd(instance: &LoginInstance, port: u16) -> ServerProcess {
    let root = fs::canonicalize("target/slapd")
        .expect("packaging/scripts/prerequisites.sh tests unpacks slapd");
    let schemas = ["core", "cosine", "inetorgperson"].map(|name| {
        format!(
            "include \"{}/etc/ldap/schema/{name}.schema\"\n",
            root.display()
        )
    });
    fs::create_dir(instance.path("ldap")).unwrap();
    instance.write(
        "slapd.conf",
        &format!(
            "{}modulepath \"{}/usr/lib/ldap\"\nmoduleload back_mdb\nsizelimit 2\ndatabase mdb\ndirectory ldap\ndbnosync\n\
             suffix dc=example\nrootdn {READER}\nrootpw secret\n",
            schemas.concat(),
            root.display()
        ),
    );
    let mut slapd = instance.command(
        root.join("usr/sbin/slapd"),
        &format!("-d 0 -f slapd.conf -h ldap://127.0.0.1:{port}"),
    );
    slapd.env(
        "LD_LIBRARY_PATH",
        root.join("usr/lib")
            .join(format!("{}-linux-gnu", std::env::consts::ARCH)),
    );
    let mut slapd = ServerProcess::start(slapd, &instance.path("slapd.log"));
    slapd.wait_until("listening", || {
        TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    slapd
}

fn ran(mut command: Command) -> CommandOutput {
    command.output().unwrap().into()
}

#[test]
fn the_nightly_import_follows_slapd_and_its_failure_shows() {
    let instance = LoginInstance::start();
    let port = free_port();
    let slapd = start_slapd(&instance, port);
    let url = format!("ldap://127.0.0.1:{port}");
    instance.write("ldap.password", "secret");
    let change = |ldif: &str| {
        instance.write("change.ldif", ldif);
        let flags = format!("-a -x -H {url} -D {READER} -y ldap.password -f change.ldif");
        ran(instance.command("ldapmodify", &flags)).ok();
    };
    let staff = "cn=Staff of the northern and the southern depot and of their offices,dc=example";
    change(&format!(
        "dn: dc=example\nobjectClass: domain\ndc: example\n\n{}{}{}\
         dn: {staff}\nobjectClass: groupOfNames\nmember: UID=Ann, dc=example\n",
        person("ann", "mail: ann@example.com"),
        person("ben", "mail: ben@example.com"),
        person("leo", "mail: leo@example.com"),
    ));

    // The manual's script, with pages so small that there are several.
    let manual = fs::read_to_string("docs/reference/login/import.md").unwrap();
    let mut blocks = manual
        .split("```")
        .filter_map(|block| block.strip_prefix("text\n"));
    let script = blocks.find(|block| block.contains("ldapsearch")).unwrap();
    let script = script
        .replace("ldaps://ldap.example", &url)
        .replace("/etc/dta/login/", "");
    instance.write("export-users", &script.replace("pr=500", "pr=2"));
    fs::set_permissions(
        instance.path("export-users"),
        fs::Permissions::from_mode(0o755),
    )
    .unwrap();
    let chore = |line: &str| {
        let mut command = instance.command(
            Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/chore"),
            line,
        );
        command.env(
            "PATH",
            format!("{}:/usr/bin:/bin", dta().parent().unwrap().display()),
        );
        ran(command)
    };
    let export = || chore("login-export login ./export-users");
    let import = || chore("login-import login --next-within 26");
    let shows_as_failed = || {
        instance.monitor_replies("/metrics")[0]
            .contains("dta_login_import_failed{role=\"verifier\"} 1")
    };
    let user = |name: &str| instance.json(&format!("user show {name}"));

    export().ok();
    assert_eq!(import().ok(), "", "invitations stay out of the journal");
    let ann = user("ann");
    assert_eq!(
        [&ann["groups"], &ann["family_name"]],
        [&json!([staff]), &json!("Ødegård")]
    );
    assert!(ann["stable_id"].is_string() && !shows_as_failed());

    let limited = ran(instance.command("ldapsearch", &format!("-x -H {url} -b dc=example uid=*")));
    instance.write("limited.ldif", &limited.stdout);
    let printed = instance
        .run("user import limited.ldif --keep-going")
        .failed(4);
    assert!(
        printed.contains("Size limit exceeded") && user("leo")["disabled"] == false,
        "{printed}"
    );

    change(
        "dn: uid=leo,dc=example\nchangetype: delete\n\n\
         dn: uid=ben,dc=example\nchangetype: modify\nreplace: mail\nmail: ben at example\n",
    );
    export().ok();
    assert!(
        import()
            .failed(4)
            .contains("\"ben at example\" is not an email address")
    );
    assert_eq!(
        [
            &user("leo")["disabled"],
            &user("ben")["disabled"],
            &user("ben")["email"]
        ],
        [&json!(true), &json!(false), &json!("ben@example.com")]
    );
    assert!(
        instance
            .run("status")
            .ok()
            .contains("\nimport    failed at")
            && shows_as_failed()
    );

    change("dn: uid=ben,dc=example\nchangetype: modify\nreplace: mail\nmail: ben@example.com\n");
    export().ok();
    import().ok();
    assert!(instance.json("status")["last_import"]["due"].is_number() && !shows_as_failed());

    drop(slapd);
    assert_ne!(export().code, 0);
    let without_a_list = import();
    assert!(without_a_list.code != 0 && without_a_list.stderr.contains("the export has failed"));
    assert!(shows_as_failed());
}

/// Each person is in `groups` of 1,000 groups. Their names have 53 bytes, so five million come to nearly 256 MiB.
fn posix_directory(people: usize, groups: usize) -> String {
    let person = |at| {
        format!(
            "dn: uid=u{at},dc=example\nuid: u{at}\nmail: u{at}@example.com\nentryUUID: {at:036}\n\n"
        )
    };
    let group = |number: usize| {
        let members = (0..people).filter(|at| (at + number) % 1_000 < groups);
        let members = String::from_iter(members.map(|at| format!("memberUid: u{at}\n")));
        format!("dn: cn={number:039},dc=example\n{members}\n")
    };
    (0..people)
        .map(person)
        .chain((0..1_000).map(group))
        .collect()
}

#[test]
#[ignore = "takes minutes, and 2 GB of memory"]
fn a_list_at_each_stated_limit_is_imported_and_one_beyond_is_refused_in_words() {
    let instance = LoginInstance::start();
    let import = |list: &str, flags: &str| {
        instance.write("list", list);
        instance.run(&format!("user import list --no-mail --force {flags}"))
    };
    let printed = |output: CommandOutput, code, text: &str| {
        let end = output.stderr.lines().rev().take(3).collect::<String>();
        assert!(
            output.code == code && end.contains(text),
            "{}: {end}",
            output.code
        );
    };
    let groups_of = |name| {
        instance.json(&format!("user show {name}"))["groups"]
            .as_array()
            .unwrap()
            .len()
    };

    let titles = String::from_iter((1..500).map(|at| format!(",column{at}")));
    let lines = String::from_iter((0..100_000).map(|at| format!("u{at}{}\n", ",x".repeat(499))));
    printed(
        import(&format!("name{titles}\n{lines}"), "--dry-run"),
        0,
        "100000 added",
    );

    let mut largest = posix_directory(100_000, 50);
    largest += &format!("#{}\n", "x".repeat((128 << 20) - largest.len() - 2));
    printed(import(&largest, ""), 0, "100000 added");
    assert_eq!(groups_of("u99999"), 50);
    printed(
        import(&posix_directory(100_000, 51), "--dry-run"),
        4,
        "at most 5000000 group memberships in total",
    );
    printed(
        import(&posix_directory(100_001, 1), "--dry-run"),
        4,
        "at most 100000 enabled people",
    );

    printed(
        import(&posix_directory(5_000, 1_000), ""),
        0,
        "5000 changed, 95000 disabled",
    );
    assert_eq!(groups_of("u0"), 1_000);
}
