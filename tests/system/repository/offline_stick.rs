//! The script of `docs/reference/operations/offline-machine.md`. `tests/package/offline.sh` runs that page's commands.

use super::shell::shell;

const DOWNLOADS: &str = "take packaging/offline-stick
    rm -rf *.deb age-plugin-*
    echo package >dta_1_amd64.deb
    echo plugin >age-plugin-test
    sha256sum dta_* age-plugin-* >hashes.txt";
const FULL_STICK: &str = "seq 9999 >pcscd.deb; sha256sum pcscd.deb >>hashes.txt
    trap '' XFSZ; ulimit -f 8";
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
            "age-plugin-test.gz is neither a .deb package nor a plugin",
        ),
        (
            "mv age-plugin-test age-plugin-test-v0.5.0; sha256sum dta_* age-* >hashes.txt",
            "age-plugin-test-v0.5.0 is neither",
        ),
        ("mkdir age-plugin-other", "age-plugin-other is a directory"),
        (": >hashes.txt", "exactly one dta_*.deb"),
        ("echo abc file >>hashes.txt", "invalid line: abc file"),
    ] {
        let printed = prepare_after(mistake).failed(1);
        assert!(printed.contains(message), "{printed}");
        assert!(!directory.path().join("tools").exists(), "{mistake}");
    }

    // `/proc` stands for a read-only stick: even root cannot create a directory in it.
    let printed = prepare_after("ln -s /proc/tools tools").failed(1);
    assert!(printed.contains("cannot write to tools"), "{printed}");
    std::fs::remove_file(directory.path().join("tools")).unwrap();

    // A limit on the size of files stands for a full stick.
    let printed = prepare_after(FULL_STICK).failed(1);
    assert!(printed.contains("cannot write to tools"), "{printed}");
    let left = directory.path().join("tools").read_dir().unwrap();
    assert_eq!(left.count(), 0);

    for on_windows in [
        r"sed -i '1s/^/\xef\xbb\xbf/; s/$/\r/' hashes.txt",
        "iconv -t UTF-16 hashes.txt >wide; mv wide hashes.txt",
    ] {
        let printed = prepare_after(&format!("rm -r tools; {on_windows}")).ok();
        assert!(printed.contains("age-plugin-test: OK"), "{printed}");
    }
    let printed = prepare_after("").failed(1);
    assert!(printed.contains("not an empty directory"), "{printed}");
}

#[test]
fn an_unreadable_file_for_the_stick_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let obey_modes = "setpriv --bounding-set=-dac_override,-dac_read_search";

    for file in ["age-plugin-test", "hashes.txt"] {
        let script = format!("{DOWNLOADS}\nchmod 0 {file}\n{obey_modes} {PREPARE}");
        let printed = shell(directory.path(), &script).failed(1);
        assert!(
            printed.contains(&format!("{file} is not readable")),
            "{printed}"
        );
    }
}
