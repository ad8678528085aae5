//! Shares as things that people keep: PINs, duplicate sets, paper, hardware keys.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::common::arguments::{IntoArguments, to_line};
use crate::common::process::{CommandOutput, run};
use crate::common::{Dta, write_private};
use crate::reshares::reshare_driver::ReshareDriver;

/// A minimal age plugin for `age1test1...`. It "wraps" a file key by adding 1 to each byte.
const PLUGIN: &str = r#"#!/usr/bin/env python3
import base64, sys
def read():
    words, body = sys.stdin.readline().split()[1:], ""
    while True:
        line = sys.stdin.readline().rstrip("\n")
        body += line
        if len(line) < 64:
            return words, base64.b64decode(body + "=" * (-len(body) % 4))
def send(words, body=b""):
    print("-> " + words, base64.b64encode(body).decode().rstrip("="), sep="\n", flush=True)
def phase(wanted):
    found = []
    while True:
        words, body = read()
        if words[0] == "done":
            return found
        if words[0] == wanted:
            found.append((words[1:], body))
def shifted(body, by):
    return bytes((byte + by) % 256 for byte in body)
if sys.argv[1].endswith("recipient-v1"):
    for number, (_, key) in enumerate(phase("wrap-file-key")):
        send("recipient-stanza %d test" % number, shifted(key, 1))
        read()
else:
    for words, body in phase("recipient-stanza"):
        if words[1] == "test":
            send("file-key " + words[0], shifted(body, -1))
            read()
send("done")
"#;
const RECIPIENT: &str = "age1test1wfjkx6tsd9jkuaqra6j3p";
const IDENTITY: &str = "AGE-PLUGIN-TEST-1D9JX2MN5D968JAGUYQJ";

fn share(dta: &Dta, number: u8, copy: u8) -> PathBuf {
    let first = dta.share(number).display().to_string();
    first.replace("-1.share", &format!("-{copy}.share")).into()
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

/// A holder's command with their own key.
fn as_holder(
    dta: &Dta,
    number: u8,
    words: impl IntoArguments,
    arguments: &[String],
) -> CommandOutput {
    let key = dta.key_flags([number]);
    dta.dta(&format!("{} {key} {}", to_line(words), to_line(arguments)))
}

fn unlock(dta: &Dta, number: u8, arguments: &[String]) -> CommandOutput {
    let socket = ["--socket".to_owned(), dta.arg("operator.sock")];
    as_holder(dta, number, "unlock", &[arguments, &socket].concat())
}

fn flags(pairs: &[(&str, String)]) -> Vec<String> {
    let pair = |(flag, value): &(&str, String)| [(*flag).to_owned(), value.clone()];
    pairs.iter().flat_map(pair).collect()
}

/// Two of two holders, two copies of each share, the second one of holder 1 under a PIN.
fn with_duplicates(name: &str) -> Dta {
    let dta = Dta::before_the_ceremony(name, 2, 2);
    let plan = std::fs::read_to_string(dta.path("plan.toml")).unwrap();
    std::fs::write(
        dta.path("plan.toml"),
        plan.replace("\nn = 2", "\nn = 2\ncopies = 2"),
    )
    .unwrap();
    write_private(&dta.path("pin"), "2468\n");
    write_private(&dta.path("wrong"), "2469\n");
    let mut arguments = dta.ceremony_arguments();
    let pin = format!("{}:2={}", dta.holder(1), dta.arg("pin"));
    arguments.extend(["--pin-file".to_owned(), pin]);
    dta.dta(&arguments).ok();
    dta
}

#[test]
fn a_duplicate_set_has_pins_of_its_own_and_counts_once() {
    let mut dta = with_duplicates("dupes");
    let first = share(&dta, 1, 1);
    let second = share(&dta, 1, 2);
    let inspect = |path: &Path| {
        let printed = as_holder(
            &dta,
            1,
            &format!("holder inspect {:?} --json", text(path)),
            &[],
        )
        .ok();
        serde_json::from_str::<serde_json::Value>(&printed).unwrap()
    };
    let one = inspect(&first);
    let two = inspect(&second);
    assert_eq!((&one["pin"], &one["copy"]), (&false.into(), &1.into()));
    assert_eq!((&two["pin"], &two["copy"]), (&true.into(), &2.into()));
    assert_eq!(
        (&one["index"], &one["set_id"]),
        (&two["index"], &two["set_id"])
    );
    assert!(share(&dta, 2, 2).exists());

    dta.start();
    let before = std::fs::read(&second).unwrap();
    let with = |pin: &str| flags(&[("--share", text(&second)), ("--pin-file", dta.arg(pin))]);
    let printed = unlock(&dta, 1, &with("wrong")).failed(4);
    assert!(printed.contains("wrong PIN for"), "{printed}");
    let printed = unlock(&dta, 1, &flags(&[("--share", text(&second))])).failed(4);
    assert!(
        printed.contains("needs a PIN") && printed.contains("--pin-file"),
        "{printed}"
    );
    assert_eq!(std::fs::read(&second).unwrap(), before);
    unlock(&dta, 1, &with("pin")).ok();
    let printed = unlock(&dta, 1, &flags(&[("--share", text(&first))])).failed(4);
    assert!(printed.contains("duplicate"), "{printed}");
    unlock(&dta, 2, &flags(&[("--share", text(&share(&dta, 2, 2)))])).ok();
    assert_eq!(dta.status()["state"], "unlocked");
}

#[test]
fn a_pin_for_a_copy_that_the_plan_does_not_have_is_refused() {
    let dta = Dta::before_the_ceremony("nopin", 1, 1);
    write_private(&dta.path("pin"), "2468\n");
    let mut arguments = dta.ceremony_arguments();
    let pin = format!("{}:2={}", dta.holder(1), dta.arg("pin"));
    arguments.extend(["--pin-file".to_owned(), pin]);
    let printed = dta.dta(&arguments).failed(2);
    assert!(
        printed.contains("the plan has no copy 2 of a share for nopin-holder-1"),
        "{printed}"
    );
}

#[test]
fn a_share_can_be_seen_from_outside_without_its_key() {
    let dta = Dta::initialise("solo", 1, 1);
    let printed = dta
        .dta(&format!("holder inspect {:?}", text(&dta.share(1))))
        .ok();
    assert!(printed.contains("nothing was decrypted"), "{printed}");
    assert!(printed.contains("index     1\ncopy      1"), "{printed}");
    let printed = dta
        .dta(&format!("holder inspect {:?}", dta.arg("plan.toml")))
        .failed(4);
    assert!(printed.contains("not a .holder.pub file"), "{printed}");
}

#[test]
fn a_share_on_paper_unlocks_and_a_mangled_word_is_named() {
    let mut dta = Dta::initialise("paper", 1, 2);
    let name = share(&dta, 1, 3)
        .file_stem()
        .unwrap()
        .to_string_lossy()
        .into_owned();
    let page = dta.path(&format!("{name}.paper.txt"));
    let duplicate = flags(&[
        ("--share", text(&dta.share(1))),
        ("--copy", "3".to_owned()),
        ("--onto", "paper".to_owned()),
        ("--dir", text(page.parent().unwrap())),
    ]);
    // Nothing is typed or scanned, and a page that was not read back does not count as a copy.
    let said = as_holder(&dta, 1, "holder duplicate", &duplicate).failed(4);
    assert!(said.contains("line 1 is missing"), "{said}");
    assert!(!page.exists());
    let read_back = |from: &Path| {
        let scanned = [&duplicate[..], &flags(&[("--paper-readback", text(from))])].concat();
        as_holder(&dta, 1, "holder duplicate", &scanned)
    };
    let said = read_back(&page).failed(2);
    assert!(said.contains("is the page itself, not a scan"), "{said}");
    assert!(!page.exists());
    // The scan comes after the page was written, as scans do.
    let place = page.parent().unwrap();
    let scan = dta.path("scan.txt");
    with_a_scanner(place, &scan, |page| page, || read_back(&scan)).ok();
    assert!(page.with_extension("html").exists());

    let printed = std::fs::read_to_string(&page).unwrap();
    let line = printed
        .lines()
        .find(|line| line.starts_with("  4  "))
        .unwrap();
    // By position, because the same word may also come earlier in the line.
    let mut words: Vec<_> = line.split_whitespace().collect();
    words[3] = "horsey";
    let mangled = dta.path("mangled.txt");
    std::fs::write(&mangled, printed.replace(line, &words.join(" "))).unwrap();
    dta.start();
    let said = unlock(&dta, 1, &flags(&[("--paper", text(&mangled))])).failed(4);
    assert!(
        said.contains("line 4, word 3: \"horsey\" is not on the word list"),
        "{said}"
    );
    let said = unlock(&dta, 2, &flags(&[("--paper", text(&page))])).failed(4);
    assert!(said.contains("wrong-holder"), "{said}");
    let said = dta
        .dta(&format!("holder inspect --paper {:?}", text(&page)))
        .ok();
    assert!(
        said.contains("a share on paper, encrypted to the holder's key"),
        "{said}"
    );
    unlock(&dta, 1, &flags(&[("--paper", text(&page))])).ok();
    assert_eq!(dta.status()["state"], "unlocked");
}

#[test]
fn a_holder_with_a_hardware_key_gets_and_opens_a_share_through_an_age_plugin() {
    let dta = Dta::before_the_ceremony("plugin", 1, 1);
    let plugin = dta.path("age-plugin-test");
    std::fs::write(&plugin, PLUGIN).unwrap();
    std::fs::set_permissions(&plugin, std::fs::Permissions::from_mode(0o755)).unwrap();
    std::fs::write(dta.path("identity"), format!("# slot 1\n{IDENTITY}\n")).unwrap();
    let (name, value) = dta.hsm.environment();
    let path = std::env::var("PATH").unwrap();
    let with_plugin = format!("{}:{path}", dta.arg("."));
    let dta_on = |path: &str, arguments: &[String]| {
        let conf = (name.to_string_lossy(), value.to_string_lossy());
        run(arguments, &[(&conf.0, &conf.1), ("PATH", path)])
    };
    let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let new = format!(
        "holder new dora --dir {0} --recipient {RECIPIENT} --identity-file {0}/identity --passphrase-file {0}/passphrase",
        dta.arg(".")
    );
    let printed = dta_on(&path, &words(&new)).failed(4);
    assert!(
        printed.contains("age-plugin-test is not on the PATH"),
        "{printed}"
    );
    dta_on(&with_plugin, &words(&new)).ok();
    let hsm_config = dta.hsm.config_path().display().to_string();
    let public = dta.arg("dora.holder.pub");
    let plan = format!(
        "ceremony plan --authority plugin --m 1 --holder-pub {public} --hsm-config {hsm_config}"
    );
    std::fs::write(dta.path("plan.toml"), dta_on(&path, &words(&plan)).ok()).unwrap();
    let ceremony = format!(
        "ceremony run {} --state-dir {} --hsm-config {hsm_config} --out {} --holder-key {} --passphrase-file {}",
        dta.arg("plan.toml"),
        dta.arg("state"),
        dta.arg("out"),
        dta.arg("dora.holder"),
        dta.arg("passphrase"),
    );
    let printed = dta_on(&path, &words(&ceremony)).failed(4);
    assert!(
        printed.contains("age-plugin-test is not on the PATH"),
        "{printed}"
    );
    dta_on(&with_plugin, &words(&ceremony)).ok();
    let inspect = format!(
        "holder inspect {} --holder-key {} --passphrase-file {}",
        text(&dta.share(1)),
        dta.arg("dora.holder"),
        dta.arg("passphrase"),
    );
    let printed = dta_on(&with_plugin, &words(&inspect)).ok();
    assert!(
        printed.contains("share 1 of 1, 1 needed\nholder    dora"),
        "{printed}"
    );
}

/// Runs a command while someone scans the page that it writes to `out`. `mangle` turns the print into the scan.
pub fn with_a_scanner(
    out: &Path,
    scan: &Path,
    mangle: fn(String) -> String,
    command: impl FnOnce() -> CommandOutput + Send,
) -> CommandOutput {
    std::thread::scope(|scope| {
        let ceremony = scope.spawn(command);
        let page = loop {
            let mut files = std::fs::read_dir(out).into_iter().flatten();
            let found = files.find_map(|file| {
                let path = file.unwrap().path();
                text(&path).ends_with(".paper.txt").then_some(path)
            });
            if let Some(page) = found {
                break page;
            }
            if ceremony.is_finished() {
                panic!("no page is written: {:?}", ceremony.join().unwrap());
            }
            std::thread::sleep(std::time::Duration::from_millis(10));
        };
        let printed = mangle(std::fs::read_to_string(&page).unwrap());
        let scanning = scan.with_extension("part");
        std::fs::write(&scanning, printed).unwrap();
        std::fs::rename(&scanning, scan).unwrap();
        ceremony.join().unwrap()
    })
}

#[test]
fn a_new_share_is_taken_on_paper_and_a_page_that_reads_wrong_confirms_nothing() {
    let dta = Dta::unlocked("leaf");
    let plan = ReshareDriver::new(&dta, 1, 2);
    plan.write_plan();
    let scan = dta.path("scan.txt");
    let newcomer = plan.name(2);
    let onto = flags(&[("--onto", format!("{newcomer}:1=paper"))]);
    let readback = flags(&[("--paper-readback", format!("{newcomer}:1={}", text(&scan)))]);
    let printed = dta
        .dta(&[plan.arguments(), onto.clone()].concat())
        .failed(2);
    assert!(
        printed.contains("nobody can read back the printout of copy 1 for leaf-new-2"),
        "{printed}"
    );
    let scanned = |mangle| {
        with_a_scanner(&dta.path("reshare"), &scan, mangle, || {
            dta.dta(&[plan.arguments(), onto.clone(), readback.clone()].concat())
        })
    };
    let printed = scanned(|page| page.replace("  2  ", "  2  horsey ")).failed(4);
    assert!(
        printed.contains("line 2, word 1: \"horsey\" is not on the word list"),
        "{printed}"
    );
    assert!(
        printed.contains("the old shares are still valid"),
        "{printed}"
    );
    assert!(
        !dta.path("reshare").exists(),
        "a page that did not come back is no copy, and nothing else is left"
    );
    std::fs::remove_file(&scan).unwrap();

    scanned(|page| page).ok();
    dta.operator("lock").ok();
    let paper = text(&scan);
    let holder_key = text(&plan.key(2));
    let passphrase_file = dta.arg("passphrase");
    let printed = dta.operator(&format!(
        "unlock --paper {paper:?} --holder-key {holder_key:?} \
         --passphrase-file {passphrase_file:?}"
    ));
    printed.ok();
    assert_eq!(dta.status()["state"], "unlocked");
}

#[test]
fn a_scripted_ceremony_puts_a_copy_on_paper_and_reads_it_back_from_a_scan() {
    let mut dta = Dta::before_the_ceremony("scanned", 2, 2);
    let first = dta.holder(1);
    let scan = dta.path("scan.txt");
    let onto = flags(&[("--onto", format!("{first}:1=paper"))]);
    let readback = flags(&[("--paper-readback", format!("{first}:1={}", text(&scan)))]);
    let run = |more: &[String]| dta.dta(&[dta.ceremony_arguments(), more.to_vec()].concat());
    // A request that is bound to fail later is refused at once.
    let printed = run(&onto).failed(2);
    assert!(
        printed.contains("nobody can read back the printout of copy 1 for scanned-holder-1"),
        "{printed}"
    );
    let stray = flags(&[
        ("--onto", format!("{first}:1=file")),
        ("--paper-readback", format!("{first}:1=scan.txt")),
    ]);
    let printed = run(&stray).failed(2);
    assert!(
        printed.contains("refers to a copy that is not on paper"),
        "{printed}"
    );
    let printed = run(&flags(&[("--onto", "nobody:1=paper".to_owned())])).failed(2);
    assert!(
        printed.contains("the plan has no copy 1 of a share for nobody"),
        "{printed}"
    );

    // A scanner that reads one word wrong: the word is named, and nothing is founded.
    let scanned = |mangle| {
        with_a_scanner(&dta.path("out"), &scan, mangle, || {
            run(&[onto.clone(), readback.clone()].concat())
        })
    };
    let printed = scanned(|page| page.replace("  2  ", "  2  horsey ")).failed(4);
    assert!(
        printed.contains("caused by: line 2, word 1: \"horsey\" is not on the word list"),
        "{printed}"
    );
    assert!(!dta.path("state").exists() && !dta.path("out").exists());
    std::fs::remove_file(&scan).unwrap();
    scanned(|page| page).ok();

    dta.start();
    unlock(&dta, 1, &flags(&[("--paper", text(&scan))])).ok();
    unlock(&dta, 2, &flags(&[("--share", text(&dta.share(2)))])).ok();
    assert_eq!(dta.status()["state"], "unlocked");
}
