//! A turn ends: when the next holder is called, the ceremony's memory has nothing of the last holder's key.

use std::os::unix::fs::FileExt;
use std::path::Path;

use age::secrecy::ExposeSecret;
use ceremony::keys::{HolderSecrets, Passphrase};
use sha2::{Digest, Sha512};

use super::reshare::{arguments, relative_path};
use super::*;
use crate::common::secret_search::SecretSearch;
use crate::reshares::reshare_driver::ReshareDriver;

fn opened(key_file: &Path) -> HolderSecrets {
    HolderSecrets::open(
        key_file,
        &Passphrase::existing(PASSPHRASE.to_owned()).unwrap(),
    )
    .unwrap()
}

#[test]
fn in_an_initial_ceremony_a_holders_key_is_gone_when_the_next_is_called() {
    let dta = Dta::before_the_ceremony("traces", 2, 3);
    let mut terminal = dta.ceremony("vt100");

    for (number, medium) in [(1, "file"), (2, "paper")] {
        terminal.answer("Key file [", &dta.key_name(number));
        terminal.answer("Passphrase for", PASSPHRASE);

        assert_no_trace_of(
            &opened(&dta.holder_key(number)),
            &mut terminal,
            |terminal| {
                terminal.answer("a file, or on paper? [file]:", medium);
                terminal.answer("PIN:", "");
                if medium == "paper" {
                    terminal.expect("Enter to type the words:");
                    terminal.type_line(&relative_path(&dta, &paper::page_in(&dta.path("out"))));
                }
            },
        );
    }
}

#[test]
fn in_a_reshare_a_holders_key_is_gone_when_the_next_is_called() {
    let dta = Dta::unlocked("traces");
    let reshare = ReshareDriver::new(&dta, 2, 3);
    reshare.write_plan();
    let mut terminal = dta.on_terminal("vt100", &arguments(&dta));

    // One holder stays, one leaves, and one joins.
    for (key_file, consents, takes_one) in [
        (dta.holder_key(1), true, true),
        (dta.holder_key(2), true, false),
        (reshare.key(2), false, true),
    ] {
        terminal.answer("Key file (", &relative_path(&dta, &key_file));
        terminal.answer("Passphrase for", PASSPHRASE);
        if consents {
            terminal.confirm_fingerprints(&dta);
        }

        assert_no_trace_of(&opened(&key_file), &mut terminal, |terminal| {
            if takes_one {
                terminal.answer("PIN:", "");
            }
        });
    }
}

/// Takes the holder of `key`, who has typed the passphrase, through the question and `rest_of_turn`. Asserts that the
/// process has nothing of that key or its passphrase once it calls the next holder.
#[track_caller]
pub fn assert_no_trace_of(
    key: &HolderSecrets,
    terminal: &mut Pty,
    rest_of_turn: impl FnOnce(&mut Pty),
) {
    let secrets = secrets_of(key);

    terminal.expect("<- you").expect("[y/N]");
    let during = traces_in(terminal.id(), &secrets);
    terminal.type_line("y");
    rest_of_turn(terminal);

    terminal.answer("leave the keyboard.", "");
    terminal.peek("Key file");
    let after = traces_in(terminal.id(), &secrets);
    assert!(
        during.iter().any(|trace| trace.starts_with("the seed")),
        "the search misses even an open key: {during:?}"
    );
    assert!(after.is_empty(), "left of {}: {after:#?}", key.name());
}

/// Whatever would let somebody act as this holder, by name.
fn secrets_of(key: &HolderSecrets) -> Vec<(&'static str, Vec<u8>)> {
    let seed = key.signing_key().seed().to_vec();
    // Ed25519 signs with the seed's hash (RFC 8032, 5.1.5).
    let scalar = Sha512::digest(&seed)[..32].to_vec();
    let mut secrets = vec![
        ("the passphrase", PASSPHRASE.into()),
        ("the seed", seed),
        ("the signing scalar", scalar),
    ];

    if let Some(identity) = key.x25519() {
        let text = identity.to_string();
        let (_, bytes) = bech32::decode(text.expose_secret()).unwrap();
        secrets.push(("the age identity", bytes));
        secrets.push(("the age identity's text", text.expose_secret().into()));
    }
    secrets
}

/// Where the writable memory of a process has one of these secrets. Only root can read it.
fn traces_in(process: u32, secrets: &[(&str, Vec<u8>)]) -> Vec<String> {
    // An allocator overwrites the beginning of what is freed, and a scalar is clamped at both ends.
    let search = |(name, bytes): &(&'_ str, Vec<u8>)| {
        let end = bytes.len() - 1;
        (
            (*name).to_owned(),
            SecretSearch::new(&[&bytes[end - 16..end]]),
        )
    };
    let searches = Vec::from_iter(secrets.iter().map(search));

    let mut traces = Vec::new();
    for (mapping, content) in written_memory(process) {
        for (name, search) in &searches {
            if let Some((_, form)) = search.find(&content) {
                traces.push(format!("{name} as {form} in {mapping}"));
            }
        }
    }
    traces
}

/// Each writable mapping of a process, with the pages that it has touched. The allocator reserves a gigabyte.
fn written_memory(process: u32) -> Vec<(String, Vec<u8>)> {
    let open = |name: &str| File::open(format!("/proc/{process}/{name}")).unwrap();
    let memory = open("mem");
    let page_map = open("pagemap");
    let page_bytes = page_bytes();

    let read = |mapping: &str| {
        let (start, end) = mapping.split(' ').next().unwrap().split_once('-').unwrap();
        let [first, end] =
            [start, end].map(|hex| usize::from_str_radix(hex, 16).unwrap() / page_bytes);
        let mut entries = vec![0; (end - first) * 8];
        page_map
            .read_exact_at(&mut entries, first as u64 * 8)
            .unwrap();

        // The two highest bits of a page's entry say that it is in memory, or in swap.
        let pages = (first..).zip(entries.as_chunks().0);
        let mut content = Vec::new();
        for (page, _) in pages.filter(|(_, entry)| u64::from_ne_bytes(**entry) >> 62 != 0) {
            let mut bytes = vec![0; page_bytes];
            memory
                .read_exact_at(&mut bytes, (page * page_bytes) as u64)
                .unwrap();
            content.extend_from_slice(&bytes);
        }
        (mapping.to_owned(), content)
    };

    let maps = std::io::read_to_string(open("maps")).unwrap();
    maps.lines()
        .filter(|line| line.contains(" rw"))
        .map(read)
        .collect()
}

fn page_bytes() -> usize {
    let mut getconf = std::process::Command::new("getconf");
    let printed = getconf.arg("PAGESIZE").output().unwrap().stdout;
    String::from_utf8(printed).unwrap().trim().parse().unwrap()
}
