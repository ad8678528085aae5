//! A key file that `dta holder new` makes for a hardware key signs only with that hardware.

use holder::reshare::generate_one_time_key;
use operator_protocol::armour::ArmourKind;
use operator_protocol::change::ManifestChangeRequest;

use super::*;
use crate::ceremonies::share_media::with_a_scanner;
use crate::common::customer::TestCustomer;
use crate::reshares::remote_reshare::ask;
use crate::reshares::reshare_two_hsms::started_hsm;
use crate::terminal::memory_traces::assert_no_trace_of;

/// Gwen's recipient is the plugin's, and theo's is tagged.
const GUARDED: [&str; 2] = ["gwen", "theo"];

impl HardwareKeyFixture {
    /// The keys of gwen and theo, and dora's, which an earlier release has made for her stick. There is no D-TA yet.
    fn with_guarded_keys() -> Self {
        let instance = Self(Dta::before_the_ceremony("sticks", 1, 1));
        instance.ok("mkdir sticks; new_key gwen stick; new_key theo tag");

        let passphrase = Passphrase::from_file(&instance.0.path("passphrase")).unwrap();
        let dora = instance.holder("dora", "stick");
        dora.write_with_cheap_kdf(&instance.0.path("."), &passphrase)
            .unwrap();
        instance
    }

    /// An unlocked D-TA that needs all three of them.
    fn guarded() -> Self {
        let mut instance = Self::with_guarded_keys();
        instance.ok("all_three > plan.toml
            plugin dta ceremony run plan.toml --state-dir state --hsm-config $HSM --out out $(keys gwen theo dora)");

        instance.0.start();
        instance.ok("for name in gwen theo dora; do plugin dta unlock --share out/*-$name-*.share $(keys $name); done");
        instance.0.wait_for_the_proxy();
        instance
    }

    /// Each holder runs `command`, which writes a signature into the directory `signed`. It may use `$name`. Gwen and
    /// theo succeed only with their own sticks, and dora without hers.
    #[track_caller]
    fn assert_signs_only_with_the_hardware(&self, command: &str) {
        self.ok("rm -rf signed; mkdir signed");
        let signatures = || self.0.path("signed").read_dir().unwrap().count();
        let run =
            |name: &str, before: &str| format!("name={name}; {before} {command} $(keys $name)");

        for name in GUARDED {
            let printed = self.failed(4, &run(name, ""));
            assert_contains(&printed, &format!("{name}.holder needs its hardware key"));
            assert_contains(&printed, "age-plugin-stick is not on the PATH");

            let printed = self.failed(4, &run(name, "mv sticks/$name $name.drawer; plugin"));
            assert_contains(&printed, &format!("the stick of {name} is not plugged in"));
            assert_contains(&printed, "try: plug in the hardware key");

            let printed = self.failed(4, &run(name, "cp sticks/dora sticks/$name; plugin"));
            assert_contains(
                &printed,
                &format!("{name}.holder was created with another hardware key"),
            );
        }
        assert_eq!(signatures(), 0);

        for name in GUARDED {
            self.ok(&run(name, "mv $name.drawer sticks/$name; plugin"));
        }
        self.ok(&run("dora", "mv sticks/dora drawer; plugin"));
        self.ok("mv drawer sticks/dora");
        assert_eq!(signatures(), 3);
    }

    /// Gwen prints her share on a page that opens without her key. Returns what she is told.
    fn print_spare_page(&self) -> String {
        crate::common::write_private(&self.0.path("safe-words"), SPARE_PASSPHRASE);
        let duplicate = "mkdir safe; plugin dta holder duplicate --share out/*-gwen-*.share $(keys gwen) --copy 2 --dir safe \
            --onto paper --without-key --new-pin-file safe-words --paper-readback scan.txt";
        let safe = self.0.path("safe");
        let scan = self.0.path("scan.txt");

        flat(&with_a_scanner(&safe, &scan, |page| page, || self.sh(duplicate)).ok())
    }
}

/// The passphrase of the spare page, and of its key file.
const SPARE_PASSPHRASE: &str = "nine kites above the quarry";

#[test]
fn a_split_and_a_change_of_hsms_need_the_hardware() {
    let instance = HardwareKeyFixture::guarded();
    let mut west = Dta::initialise("west", 1, 1);
    west.start();
    west.unlock(&[1]);
    let members = [&instance.0, &west];
    let acme = TestCustomer::register(&members, "acme");
    let words = acme.propose_split("--threshold=2 --new");
    acme.join(&west, &members, &words, &[1]).ok();
    acme.join(&instance.0, &members, &words, &[]).ok();
    instance.ok("dta customer join acme --request --out request.txt");

    instance.assert_signs_only_with_the_hardware(
        "dta answer request.txt --purpose split --out signed/$name.txt",
    );
    instance.ok("dta customer join acme --submit signed/[!d]*; dta customer join acme --submit signed/dora.txt");
    assert_contains(acme.try_split("").ok(), "written");

    let second = started_hsm();
    instance.ok(&format!(
        "dta hsm plan --add --hsm-socket {0} > add.toml; dta hsm add add.toml --open --hsm-socket {0}
        dta hsm add --request --out hsms.txt",
        second.socket().display()
    ));

    instance.assert_signs_only_with_the_hardware(
        "dta answer hsms.txt --purpose hsm-add --plan add.toml --out signed/$name.txt",
    );
    instance.ok("dta hsm add --submit signed/*; dta hsm add --commit --out added");
    assert_eq!(instance.0.hsms().len(), 2);
}

#[test]
fn an_approval_needs_the_hardware() {
    let instance = HardwareKeyFixture::with_guarded_keys();
    instance.ok(
        "dta ceremony plan --authority sticks --m 1 --hsm-config $HSM --holder-pub holders/*.pub \
        $(printf -- '--approver-pub %s.holder.pub ' gwen theo dora) > plan.toml",
    );

    instance.assert_signs_only_with_the_hardware("dta ceremony approve plan.toml --out signed");
    instance.ok("dta ceremony run plan.toml --approval signed --state-dir state --hsm-config $HSM --out out $KEY1");
}

#[test]
fn a_new_passphrase_leaves_a_key_file_as_guarded_as_it_was() {
    let instance = HardwareKeyFixture::with_guarded_keys();
    crate::common::write_private(&instance.0.path("new-words"), SPARE_PASSPHRASE);
    let change = |name: &str, from: &str, to: &str| {
        format!(
            "dta holder passphrase --holder-key {name}.holder --passphrase-file {from} --new-passphrase-file {to}"
        )
    };

    for name in GUARDED {
        instance.ok(&format!(
            "plugin {}",
            change(name, "passphrase", "new-words")
        ));

        let back = change(name, "new-words", "passphrase");
        assert_contains(instance.failed(4, &back), "needs its hardware key");
        instance.ok(&format!("plugin {back}"));
    }

    instance.ok(&format!(
        "plugin {}",
        change("dora", "passphrase", "new-words")
    ));
    instance.ok(&change("dora", "new-words", "passphrase"));
}

#[test]
fn no_key_is_made_for_hardware_that_does_not_open_it() {
    let instance = HardwareKeyFixture::with_guarded_keys();
    let new = "plugin dta holder new vera --passphrase-file passphrase --identity-file gwen.identity \
        --recipient $(sed -n 's/^# recipient: //p' $of.identity)";

    let printed = instance.failed(4, &format!("of=theo; {new}"));
    assert_contains(
        printed,
        "the key of vera cannot decrypt test data that was encrypted to its recipient",
    );
    let printed = instance.failed(4, &format!("of=gwen; rm sticks/gwen; {new}"));
    assert_contains(printed, "the stick of gwen is not plugged in");
    assert!(
        !instance.0.path("vera.holder").exists() && !instance.0.path("vera.holder.pub").exists()
    );
}

#[test]
fn after_the_hardware_is_lost_a_page_and_its_spare_key_file_unlock() {
    let instance = HardwareKeyFixture::guarded();
    assert_contains(
        instance.print_spare_page(),
        "The last file is a key file that needs no hardware",
    );
    instance.ok("rm sticks/gwen; dta lock
        for name in theo dora; do plugin dta unlock --share out/*-$name-*.share $(keys $name); done");

    let unlock = "dta unlock --paper scan.txt --pin-file safe-words";
    let printed = instance.failed(4, &format!("plugin {unlock} $(keys gwen)"));
    assert_contains(printed, "gwen.holder needs its hardware key");

    instance.ok(&format!(
        "{unlock} --holder-key safe/*.paper.holder --passphrase-file safe-words"
    ));
    assert_eq!(instance.0.status()["state"], "unlocked");
}

#[test]
fn the_seed_that_the_hardware_has_opened_is_gone_when_the_next_holder_is_called() {
    let instance = HardwareKeyFixture::guarded();
    instance.print_spare_page();
    instance.ok("mv safe/*.paper.holder spare; all_three --succeeds out/manifest.json > next.toml");
    let words = Passphrase::existing(SPARE_PASSPHRASE.to_owned()).unwrap();
    let gwen = HolderSecrets::open(&instance.0.path("spare"), &words).unwrap();

    let path = format!("{PLUGINS}:{}", std::env::var("PATH").unwrap());
    let sticks = instance.0.arg("sticks");
    let socket = instance.0.arg("operator.sock");
    let environment = [
        ("PATH", &*path),
        ("STICKS", &sticks),
        ("DTA_SOCKET", &socket),
    ];
    let arguments = "ceremony reshare next.toml --out new";
    let mut terminal = instance
        .0
        .on_terminal_with("vt100", arguments, &environment);
    terminal.answer("Key file (", "gwen.holder");
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.expect("Share file: ");

    assert_no_trace_of(&gwen, &mut terminal, |terminal| {
        terminal.expect("A second request").agree();
        terminal.answer("PIN:", "");
    });
}

#[test]
fn a_key_file_without_its_hardware_opens_no_share_and_redirects_no_tagged_one() {
    let instance = HardwareKeyFixture::guarded();
    for name in ["gwen", "theo", "dora"] {
        let inspect = format!("plugin dta holder inspect out/*-{name}-*.share $(keys {name})");
        assert_contains(instance.ok(&inspect), "of 3, 3 needed");

        let printed = instance.failed(4, &format!("rm sticks/{name}; {inspect}"));
        assert_contains(printed, &format!("the stick of {name} is not plugged in"));
    }

    // These older key files sign without the hardware. The thief uses them to bring one-time keys to a reshare.
    let passphrase = Passphrase::from_file(&instance.0.path("passphrase")).unwrap();
    let [tagged, of_a_plugin] = [("tom", "tag"), ("erin", "stick")].map(|(name, kind)| {
        let key = instance.holder(name, kind);
        key.write_with_cheap_kdf(&instance.0.path("."), &passphrase)
            .unwrap();
        key
    });
    instance.ok(
        "next $(pubs tom erin); dta ceremony reshare next.toml --open
             dta ceremony reshare --request --out request.txt",
    );
    let request = read(&instance.0.path("request.txt"));
    let request =
        ManifestChangeRequest::from_armour(ArmourKind::ReshareRequest, request.as_bytes()).unwrap();

    let thief = HolderSecrets::generate(&"thief".parse().unwrap()).unwrap();
    let bring_a_key = |stolen: &HolderSecrets| {
        let mut key =
            generate_one_time_key(request.proposal.proposal.manifest.hash(), &thief).unwrap();
        key.sign_key = stolen.public().sign_key;
        let key = key.sign(stolen.signing_key());
        ask(
            &instance.0,
            &json!({ "v": 1, "id": 1, "op": "reshare-key", "key": key }),
        )
        .to_string()
    };
    assert_contains(
        bring_a_key(&tagged),
        "does not belong to a new holder who needs a one-time key",
    );

    // The threat model concedes the next share of a holder with a plugin's recipient.
    assert_contains(bring_a_key(&of_a_plugin), r#""ok":"#);
    assert_eq!(instance.entries("reshare-key")[0]["holder"], "erin");
}
