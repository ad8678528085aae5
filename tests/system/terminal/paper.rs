//! Shares on paper at a terminal: printed, typed back, and what a mangled word costs.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::*;

/// The lines of words of a page.
pub(super) fn lines_of_words(page: &Path) -> Vec<String> {
    let printed = std::fs::read_to_string(page).unwrap();
    let words = |line: &str| {
        let (number, words) = line.trim_start().split_once("  ")?;
        number.parse::<u8>().ok()?;
        (words.split(' ').count() == 8).then(|| words.to_owned())
    };
    printed.lines().filter_map(words).collect()
}

pub(super) fn page_in(directory: &Path) -> PathBuf {
    let begun = Instant::now();
    loop {
        let mut files = std::fs::read_dir(directory).unwrap();
        let found = files.find_map(|file| {
            let path = file.unwrap().path();
            path.to_string_lossy()
                .ends_with(".paper.txt")
                .then_some(path)
        });
        if let Some(path) = found {
            return path;
        }
        assert!(
            begun.elapsed() < Duration::from_secs(30),
            "no page is written"
        );
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn a_holder_takes_the_share_on_paper_at_the_ceremony_and_a_mangled_word_is_named() {
    let mut dta = Dta::before_the_ceremony("papered", 2, 2);
    let mut terminal = dta.ceremony("vt100");
    terminal.answer("Key file [", &dta.key_name(1));
    terminal.answer("Passphrase for", PASSPHRASE).agree();
    terminal.answer("on paper? [file]:", "paper");
    terminal.answer("PIN:", "");
    terminal.expect("Print one of these, then read the printout back:");
    let page = page_in(&dta.path("out"));
    terminal.answer("Enter to type the words:", "no-such-scan.txt");
    terminal.expect("error: ");
    terminal.answer("Enter to type the words:", "");
    let lines = lines_of_words(&page);
    let mangled = lines[0].replacen(lines[0].split(' ').nth(2).unwrap(), "horsey", 1);
    terminal.answer("line 1:", &mangled);
    terminal.expect("error: line 1, word 3: \"horsey\" is not on the word list");
    for (number, line) in lines.iter().enumerate() {
        terminal.answer(&format!("line {}", number + 1), line);
    }
    terminal.expect("papered-holder-1 signed");
    terminal.answer("Press Enter", "");
    take_turn(&mut terminal, &dta, 2);
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert!(stdout.contains(".paper.html"), "{stdout}");
    assert_plain(&stdout);
    let transcript = std::fs::read_to_string(dta.path("out/transcript.json")).unwrap();
    assert!(transcript.contains("-1-1-1.paper.txt"), "{transcript}");

    dta.start();
    let holder_key = dta.holder_key(1);
    let passphrase_file = dta.arg("passphrase");
    let printed = dta.operator(&format!(
        "unlock --paper {page:?} --holder-key {holder_key:?} \
         --passphrase-file {passphrase_file:?}"
    ));
    printed.ok();
    dta.unlock(&[2]);
}

#[test]
fn a_copy_on_paper_is_typed_back_at_the_terminal() {
    let dta = Dta::initialise("solo", 1, 1);
    let share = dta.share(1).display().to_string();
    let key = dta.key_name(1);
    let arguments =
        format!("holder duplicate --share {share:?} --holder-key {key:?} --copy 2 --onto paper");
    let mut terminal = dta.on_terminal("vt100", &arguments);
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.answer("PIN:", "");
    terminal.expect("Print one of these");
    let lines = lines_of_words(&page_in(&dta.path(".")));
    for (number, line) in lines.iter().enumerate() {
        terminal.answer(&format!("line {}", number + 1), line);
    }
    terminal.expect("read back copy 2 of share 1");
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 0, "{stdout}");
    assert_plain(&stdout);

    // Half a page does not count as a copy.
    let arguments =
        format!("holder duplicate --share {share:?} --holder-key {key:?} --copy 3 --onto paper");
    let mut terminal = dta.on_terminal("vt100", &arguments);
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.answer("PIN:", "");
    terminal.expect("line 1").press(CTRL_C);
    assert_eq!(terminal.end().code, 1);
    let left = std::fs::read_dir(dta.path(".")).unwrap();
    let pages = left.filter(|file| {
        let path = file.as_ref().unwrap().path();
        path.to_string_lossy().ends_with("-3.paper.txt")
    });
    assert_eq!(pages.count(), 0, "a page that was not read back is left");
}

#[test]
fn a_holder_is_told_before_choosing_a_passphrase_that_it_alone_protects_the_page() {
    let dta = Dta::initialise("solo", 1, 1);
    let share = dta.share(1).display().to_string();
    let key = dta.key_name(1);
    let mut terminal = dta.on_terminal(
        "vt100",
        &format!(
            "holder duplicate --copy 2 --onto paper --without-key --share {share:?} \
             --holder-key {key:?}"
        ),
    );
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.expect("Whoever has this page and its passphrase has your share");
    terminal.expect("PIN:").press(CTRL_C);
    assert_eq!(terminal.end().code, 1);
}
