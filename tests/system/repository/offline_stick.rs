//! The script of `docs/reference/operations/offline-machine.md`. `tests/package/offline.sh` runs that page's commands.

use super::shell::shell;

const DOWNLOADS: &str = "take packaging/offline-stick
    rm -f *.deb age-plugin-*
    echo package >dta_1_amd64.deb
    echo plugin >age-plugin-test
    sha256sum dta_* age-plugin-* >hashes.txt";
const PREPARE: &str = "packaging/offline-stick hashes.txt tools";

#[test]
fn the_stick_is_written_only_from_verified_files_into_an_empty_directory() {
    let directory = tempfile::tempdir().unwrap();
    let prepare_after =
        |step: &str| shell(directory.path(), &format!("{DOWNLOADS}\n{step}\n{PREPARE}"));

    for (mistake, message) in [
        ("echo >>dta_1_amd64.deb", "does not match its hash"),
        ("rm age-plugin-test", "age-plugin-test is missing"),
        ("sed -i /plugin/d hashes.txt", "is not listed"),
        ("touch pcscd.deb", "pcscd.deb is not listed"),
        (
            "gzip age-plugin-test; sha256sum dta_* *.gz >hashes.txt",
            "age-plugin-test.gz is an archive",
        ),
        (": >hashes.txt", "exactly one dta_*.deb"),
        ("echo abc file >>hashes.txt", "invalid line: abc file"),
    ] {
        let printed = prepare_after(mistake).failed(1);
        assert!(printed.contains(message), "{printed}");
        assert!(!directory.path().join("tools").exists(), "{mistake}");
    }

    let on_windows = r"sed -i '1s/^/\xef\xbb\xbf/; s/$/\r/' hashes.txt";
    assert!(
        prepare_after(on_windows)
            .ok()
            .contains("age-plugin-test: OK")
    );
    let printed = prepare_after("").failed(1);
    assert!(printed.contains("not an empty directory"), "{printed}");
}
