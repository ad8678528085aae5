//! Holders whose keys are an age plugin's, in every ceremony. The plugin is a real process, and never on the
//! authority's PATH.

mod guarded_key_files;

use std::path::Path;

use ceremony::keys::passphrase::Passphrase;
use ceremony::keys::{AgePluginIdentity, HolderSecrets};
use serde_json::{Value, json};

use crate::common::process::CommandOutput;
use crate::common::shell_commands::{assert_contains, shell};
use crate::common::{Dta, PASSPHRASE};

/// The directory of `age-plugin-stick`.
const PLUGINS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/system/hardware_keys");

/// A well-formed recipient that the plugin refuses.
const NO_POINT: &str = "age1stick1dehjqur0d9h8gtvgegy";

/// Shorthands for the scripts below. `plugin COMMAND` runs it on a machine that has the plugin.
const SHORTHANDS: &str = r#"
export STICKS=$PWD/sticks
plugin() { PATH=$PLUGINS:$PATH "$@"; }
keys() { printf -- '--holder-key %s.holder --passphrase-file passphrase ' "$@"; }
plan() { dta ceremony plan --authority sticks --m 2 --hsm-config "$HSM" "$@"; }
next() { plan --succeeds out/manifest.json "$@" > next.toml; }
pubs() { printf -- '--holder-pub %s.holder.pub ' "$@"; }
answer() { dta answer "$1" --purpose reshare --plan next.toml $(keys "$2") --dir "$2" $([[ $* != *--share* ]] || everybody) "${@:3}"; }
everybody() { read_out words {dora,erin,otto,tom}.holder.pub; }
new_key() {
  plugin age-plugin-stick --generate "$1" "$2" > "$1.identity"
  plugin dta holder new "$1" --passphrase-file passphrase --identity-file "$1.identity" \
    --recipient "$(sed -n 's/^# recipient: //p' "$1.identity")"
}
all_three() { dta ceremony plan --authority sticks --m 3 --hsm-config "$HSM" $(pubs gwen theo dora) "$@"; }
OLD="--share out/*-1-1.share --share out/*-2-1.share"
"#;

/// An unlocked D-TA of dora and otto. The keys of dora and erin are the plugin's, and tom's is tagged. Their
/// key files are of version 1, as earlier releases made them.
struct HardwareKeyFixture(Dta);

impl HardwareKeyFixture {
    fn new() -> Self {
        let mut instance = Self(Dta::before_the_ceremony("sticks", 1, 1));
        std::fs::create_dir(instance.0.path("sticks")).unwrap();
        let passphrase = Passphrase::from_file(&instance.0.path("passphrase")).unwrap();
        let otto = HolderSecrets::generate(&"otto".parse().unwrap()).unwrap();
        let with_sticks = [("dora", "stick"), ("erin", "stick"), ("tom", "tag")];
        let with_sticks = with_sticks.map(|(name, kind)| instance.holder(name, kind));
        for key in with_sticks.iter().chain([&otto]) {
            key.write_with_cheap_kdf(&instance.0.path("."), &passphrase)
                .unwrap();
        }
        instance.ok("plan $(pubs dora otto) > plan.toml
            plugin dta ceremony run plan.toml --state-dir state --hsm-config $HSM --out out $(keys dora otto)");
        instance.0.start();
        instance.ok("plugin dta unlock --share out/*-1-1.share $(keys dora)
            dta unlock --share out/*-2-1.share $(keys otto)");
        instance
    }

    fn holder(&self, name: &str, kind: &str) -> HolderSecrets {
        let file = self
            .sh(&format!("plugin age-plugin-stick --generate {name} {kind}"))
            .ok();
        let (comment, identity) = file.trim().split_once('\n').unwrap();
        let recipient = comment.strip_prefix("# recipient: ").unwrap();
        let identity = AgePluginIdentity::new(identity, recipient.parse().unwrap()).unwrap();
        HolderSecrets::generate_with(&name.parse().unwrap(), identity).unwrap()
    }

    fn sh(&self, script: &str) -> CommandOutput {
        self.0
            .sh(&format!("PLUGINS={PLUGINS:?}{SHORTHANDS}{script}"))
    }

    /// All that a script printed, as one line. It must succeed.
    #[track_caller]
    fn ok(&self, script: &str) -> String {
        let output = self.sh(script);
        let stderr = output.stderr.clone();
        flat(&(output.ok() + &stderr))
    }

    #[track_caller]
    fn failed(&self, code: i32, script: &str) -> String {
        flat(&self.sh(script).failed(code))
    }

    #[track_caller]
    fn json(&self, script: &str) -> Value {
        serde_json::from_str(&self.sh(script).ok()).unwrap()
    }

    fn entries(&self, event: &str) -> Vec<Value> {
        let mut entries = self.0.audit_entries();
        entries.retain(|entry| entry["event"] == event);
        entries
    }

    /// Locks the D-TA, and has these holders unlock it with the unlock shares that they have in these directories.
    #[track_caller]
    fn unlocks_with(&self, holders: [(&str, &str); 2]) {
        self.ok("dta lock");
        for (name, directory) in holders {
            self.ok(&format!(
                "plugin dta unlock --share {directory}/*-unlock-{name}-*.share $(keys {name})"
            ));
        }
        assert_eq!(self.0.status()["state"], "unlocked");
        assert_eq!(self.entries("reshared").len(), 1);
    }
}

fn flat(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap()
}

#[test]
fn every_ceremony_of_the_guide_works_when_everybody_has_a_hardware_key() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    std::fs::create_dir(path("sticks")).unwrap();
    let script = crate::guides::ceremony_script(include_str!("guide.sh"));
    let mut command = shell(directory.path(), &script);
    command
        .env("PLUGINS", PLUGINS)
        .env("STICKS", path("sticks"));
    let printed = flat(&CommandOutput::from(command.output().unwrap()).ok());
    assert_contains(&printed, "erin has confirmed a share for age-plugin-stick");
    assert_contains(&printed, "without/transcript-5.json");

    let callers = read(&path("sticks/callers"));
    for command in [
        "ceremony rehearse",
        "ceremony run",
        "unlock",
        "answer request.txt",
        "holder duplicate",
        "ceremony drill --backup",
        "answer drill-request.txt",
        "ceremony drill --domain",
        "ceremony recover",
        "ceremony admin reset-pin",
        "ceremony admin renew",
        "reshare --yes",
        "answer east-reshare-2-request.txt",
        "ceremony approve",
        "hsm add add.toml",
        "answer hsm-request.txt",
    ] {
        assert_contains(&callers, &format!("\n{command} "));
    }
    assert!(
        !callers.contains("\nauthority ") && !callers.contains("\nhsm --config"),
        "{callers}"
    );
    for (ceremony, holder) in [("recover", "alice"), ("admin", "ann")] {
        let printed = flat(&read(&path(&format!("not-sealed-{ceremony}.txt"))));
        let refusal = format!("error: the key of {holder} cannot be used on this machine");
        assert_contains(&printed, &refusal);
        assert!(!printed.contains("SO PIN"), "it was assembled: {printed}");
    }
}

#[test]
fn a_reshare_at_the_table_keeps_adds_and_waives_holders_with_hardware_keys() {
    let instance = HardwareKeyFixture::new();
    instance.ok(
        r#"next $(pubs dora erin tom) --domain-m 1 --domain-pub erin.holder.pub
        sed -i '1i some_hold_two = "some people hold shares of two sets"' next.toml"#,
    );
    let reshare = "dta ceremony reshare next.toml --out new $OLD $(keys erin dora otto) --waive tom $(everybody)";

    assert_contains(
        instance.failed(4, reshare),
        "age-plugin-stick is not on the PATH",
    );
    let printed = instance.failed(4, &format!("plugin {reshare} --waive erin"));
    assert_contains(
        printed,
        "erin cannot be waived: their key needs an age plugin",
    );
    let printed = instance.failed(
        4,
        &format!("plugin {reshare} --onto dora:1=paper --paper-readback dora:1=scan"),
    );
    assert_contains(
        printed,
        "a share on paper cannot be encrypted to an age plugin's key",
    );
    assert_eq!(instance.entries("reshare-opened").len(), 0);

    // Erin's key comes first, and its plugin fails. The others' old shares open all the same.
    let printed = instance.failed(4, &format!("mv sticks/erin drawer; plugin {reshare}"));
    assert_contains(&printed, "the stick of erin is not plugged in");
    assert_contains(
        &printed,
        "The reshare was aborted; the old shares are still valid.",
    );
    assert_eq!(instance.entries("reshare-consent").len(), 2);
    assert!(!instance.0.path("new").exists());

    let done = instance.json(&format!("mv drawer sticks/erin; plugin {reshare} --json"));
    let session = instance.entries("reshared")[0]["session"].clone();
    assert_eq!(done["epoch"], 2);
    let mut keys = instance.entries("reshare-key");
    keys.retain(|key| key["session"] == session);
    let holders: Vec<_> = keys.iter().map(|key| &key["holder"]).collect();
    assert_eq!(
        holders,
        ["dora", "erin"],
        "one key for both of erin's shares"
    );
    let transcript = read(&instance.0.path("new/transcript-2.json"));
    for (key, shares) in keys.iter().zip([1, 2]) {
        let named = format!("one-time key {}", key["recipient"].as_str().unwrap());
        assert_eq!(transcript.matches(&named).count(), shares, "{transcript}");
    }
    let printed = instance.ok(
        "dta ceremony verify --transcript new/transcript-2.json --plan next.toml \
        --manifest out/manifest.json --manifest new/manifest-2.json",
    );
    assert_contains(&printed, "dora has confirmed a share for age-plugin-stick");
    assert_contains(
        &printed,
        "tom has not confirmed; the old holders dora, otto signed a waiver",
    );
    instance.ok("plugin dta holder inspect new/*-domain-erin-*.share $(keys erin)");
    instance.unlocks_with([("erin", "new"), ("tom", "new")]);
    instance.0.audit_verify().ok();
}

#[test]
fn from_afar_nothing_commits_until_the_hardware_has_opened_the_kept_share() {
    let instance = HardwareKeyFixture::new();
    instance.ok("next $(pubs dora erin otto)
        dta ceremony reshare next.toml --open --minutes 1440
        dta ceremony reshare --request --out first.txt");
    let commit = "dta ceremony reshare --commit --out new";
    assert_contains(
        instance.failed(6, commit),
        "no one-time key yet from dora, erin",
    );
    assert_contains(
        instance.failed(4, "answer first.txt otto --waive erin"),
        "erin cannot be waived",
    );
    assert_contains(
        instance.failed(4, "answer first.txt erin"),
        "age-plugin-stick is not on the PATH",
    );

    let first = instance.json("plugin answer first.txt erin --out erin-1.txt --json");
    assert_eq!(
        (&first["answer_again"], &first["files"]),
        (&json!(true), &json!([]))
    );
    let printed = instance.ok("plugin answer first.txt erin --out erin-twice.txt");
    assert_contains(printed, "You have no new share yet.");
    let printed = instance.ok(
        "plugin answer first.txt dora --share out/*-1-1.share > dora-1.txt
        answer first.txt otto --share out/*-2-1.share > otto.txt
        for file in erin-1 erin-1 dora-1 otto; do dta ceremony reshare --submit $file.txt; done",
    );
    assert_contains(
        printed,
        "erin has submitted a one-time key. Write the request again",
    );
    let printed = instance.failed(6, "dta ceremony reshare --submit erin-twice.txt");
    assert_contains(
        printed,
        "erin has already submitted a different one-time key",
    );
    assert_eq!(instance.entries("reshare-key").len(), 2);
    let progress = instance.json("dta ceremony reshare --show --json");
    assert_eq!(progress["one_time_keys"], json!(["dora", "erin"]));

    // The key file and its passphrase do not open the request. Then the plugin dies as it reads the share back.
    instance.ok("dta ceremony reshare --request --out second.txt");
    let second = "plugin answer second.txt erin --out erin-2.txt";
    let printed = instance.failed(4, &format!("mv sticks/erin drawer; {second}"));
    assert_contains(printed, "the stick of erin is not plugged in");
    let printed = instance.failed(4, &format!("mv drawer sticks/erin; STICK_DIES=2 {second}"));
    assert_contains(
        printed,
        "the age plugin for the holder's key failed: it ended without an answer",
    );
    assert!(!instance.0.path("erin-2.txt").exists());
    assert_contains(instance.failed(6, commit), "not confirmed by dora, erin");

    let printed = instance.ok(&format!(
        "{second}; dta ceremony reshare --submit erin-2.txt"
    ));
    assert_contains(&printed, "If you have not answered this reshare before");
    assert_contains(
        &printed,
        "is your new share. It was read back and decrypted",
    );
    // Dora comes to the table for her second round, and completes the reshare. Erin's second key stops it here too.
    let at_the_table = "plugin dta ceremony reshare next.toml --out new $(keys dora)";
    assert_contains(
        instance.failed(6, at_the_table),
        "cannot submit erin-twice.txt",
    );
    instance.ok(&format!(
        "rm erin-twice.txt; {at_the_table}; rm first.txt second.txt"
    ));
    instance.unlocks_with([("erin", "erin"), ("dora", "new")]);
}

#[test]
fn check_and_the_rehearsal_find_what_would_stop_the_ceremony() {
    let instance = HardwareKeyFixture::new();
    instance.ok("next $(pubs otto erin tom); plan $(pubs otto erin) > found.toml");
    let printed = instance.ok("dta ceremony check next.toml --socket $DTA_SOCKET");
    assert_contains(
        &printed,
        "In a reshare, erin must confirm the new share, and must answer two requests if taking part remotely.",
    );
    assert_contains(&printed, "The plugin of erin is not on this machine's PATH");
    assert!(
        !instance
            .ok("plugin dta ceremony check next.toml")
            .contains("PATH")
    );

    let rehearse = "dta ceremony rehearse next.toml --manifest out/manifest.json";
    for command in [rehearse, "dta ceremony rehearse found.toml"] {
        let printed = instance.failed(4, command);
        assert_contains(&printed, "the key of erin cannot be used on this machine");
        assert_contains(&printed, "age-plugin-stick is not on the PATH");
    }
    let printed = instance.failed(
        4,
        "plugin dta ceremony rehearse found.toml --onto erin:1=paper",
    );
    assert_contains(
        printed,
        "a share on paper cannot be encrypted to an age plugin's key",
    );
    let printed = instance.failed(
        4,
        &format!("mv sticks/tom drawer; plugin {rehearse} $(keys tom)"),
    );
    assert_contains(printed, "the stick of tom is not plugged in");
    let printed = instance.failed(
        4,
        &format!("cp sticks/dora sticks/tom; plugin {rehearse} $(keys tom)"),
    );
    assert_contains(
        printed,
        "the key of tom cannot decrypt test data that was encrypted to its recipient",
    );
    let report = instance.json(&format!("plugin {rehearse} $(keys erin) --json"));
    assert_eq!(report["hardware_keys_not_tried"], json!(["tom"]));

    instance.ok(&format!(
        "sed -i 's/age1stick1[a-z0-9]*/{NO_POINT}/' next.toml"
    ));
    for command in ["dta ceremony check next.toml", rehearse] {
        assert_contains(
            instance.failed(4, &format!("plugin {command}")),
            "this is no key of a stick",
        );
    }
    // Dora leaves, but must consent.
    let printed = instance.failed(4, &format!("next $(pubs otto tom); {rehearse}"));
    assert_contains(printed, "the key of dora cannot be used on this machine");
}

#[test]
fn a_plan_may_have_the_tagged_form_of_a_plugins_key_but_not_the_reverse() {
    let instance = HardwareKeyFixture::new();
    // Both forms hold the same point.
    let replan = |name: &str, kind: &str| {
        instance.ok("next $(pubs dora otto tom)");
        let path = instance.0.path("next.toml");
        let plan: toml::Table = read(&path).parse().unwrap();
        let holders = plan["unlock"]["holders"].as_array().unwrap();
        let holder = holders
            .iter()
            .find(|one| one["name"].as_str() == Some(name));
        let own = holder.unwrap()["recipient"].as_str().unwrap();
        let other = instance
            .sh(&format!(
                "plugin age-plugin-stick --recipient {name} {kind}"
            ))
            .ok();
        std::fs::write(&path, read(&path).replace(own, other.trim())).unwrap();
    };
    let rehearse =
        "plugin dta ceremony rehearse next.toml --manifest out/manifest.json $(keys dora tom)";
    replan("tom", "stick");
    assert_contains(
        instance.failed(4, rehearse),
        "the plan's recipient for tom differs from the one in their key file",
    );

    replan("dora", "tag");
    instance.ok(rehearse);
    instance.ok(
        "dta ceremony reshare next.toml --open; dta ceremony reshare --request --out first.txt",
    );

    // Dora reads out the words of that form, and then comes to the table instead of sending her answer.
    let shown = instance.ok("plugin answer first.txt dora --out dora.txt; rm dora.txt");
    let (_, rest) = shown.split_once("the words on your card: ").unwrap();
    let words = Vec::from_iter(rest.split(' ').take(6)).join(" ");
    instance.ok(&format!(
        "plugin dta ceremony reshare next.toml --out new $OLD $(keys dora otto tom) --fingerprint 'dora={words}' --fingerprint 'tom={}'",
        instance.0.fingerprint_of("tom")
    ));
    instance.unlocks_with([("dora", "new"), ("tom", "new")]);

    let shown = instance.ok("dta lock; plugin dta unlock --share new/*-dora-*.share $(keys dora)");
    assert!(!shown.contains("NOT YOURS"), "{shown}");
}

#[test]
fn a_holder_signs_nothing_if_her_entry_has_somebody_elses_hardware() {
    let instance = HardwareKeyFixture::new();
    for kind in ["tag", "stick"] {
        instance.ok(&format!(
            "next $(pubs dora otto)
            sed -i s/age1stick1[a-z0-9]*/$(plugin age-plugin-stick --recipient erin {kind})/ next.toml
            dta ceremony reshare next.toml --open; dta ceremony reshare --request --out {kind}.txt
            dta ceremony reshare --abort"
        ));
        assert_contains(
            instance.failed(4, &format!("plugin answer {kind}.txt dora --out dora.txt")),
            "the plan encrypts the new share of dora to somebody else's key",
        );
        assert!(!instance.0.path("dora.txt").exists());
    }
}

#[test]
fn at_the_terminal_a_holder_is_called_for_the_hardware_and_may_try_it_again() {
    let instance = HardwareKeyFixture::new();
    instance.ok("next $(pubs otto erin)
        dta ceremony reshare next.toml --open --minutes 1440
        plugin dta ceremony reshare next.toml --out new $OLD $(keys dora otto) $(everybody)");
    let path = format!("{PLUGINS}:{}", std::env::var("PATH").unwrap());
    let sticks = instance.0.arg("sticks");
    let socket = instance.0.arg("operator.sock");
    let pin = "31415926";
    let environment = [
        ("PATH", &*path),
        ("STICKS", &sticks),
        ("STICK_PIN", pin),
        ("DTA_SOCKET", &socket),
    ];
    let arguments = "ceremony reshare next.toml --out new";
    let mut terminal = instance
        .0
        .on_terminal_with("vt100", arguments, &environment);
    terminal.answer("Key file (", "erin.holder");
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal
        .expect("You sign a one-time key")
        .answer("[y/N]", "y");
    terminal.expect("Plug in your hardware key.");
    terminal
        .answer("PIN of the stick:", "0000")
        .answer("[Y/n]", "")
        .answer("PIN of the stick:", pin);

    // She stays at the keyboard for the request that has her share.
    terminal
        .expect("You receive new share")
        .answer("[y/N]", "y");
    terminal.answer("PIN:", "");
    // For the one-time key, and for the share file.
    for _ in 0..2 {
        terminal.answer("PIN of the stick:", pin);
    }
    let screen = terminal.end().ok();
    assert!(!screen.contains(pin), "{screen}");
    instance.unlocks_with([("erin", "new"), ("otto", "new")]);
}
