use tempfile::TempDir;

use super::*;

const SHARE: &str = "aabb";

fn list() -> Vec<IdentityHex> {
    (0..3).map(|n| IdentityHex::from_bytes([n; 32])).collect()
}

fn head() -> PermitFileHeader {
    PermitFileHeader {
        v: 1,
        list: super::super::digest(&list()),
        identities: 3,
        from: "2026-11-20".parse().unwrap(),
        days: 2,
        encoding: "compressed".to_owned(),
    }
}

fn made(commitment: &str) -> PermitFileKeys {
    PermitFileKeys {
        suite: "RO".to_owned(),
        commitment: commitment.to_owned(),
        keys: Vec::new(),
    }
}

fn open(directory: &TempDir) -> Result<PartialPermitFile> {
    PartialPermitFile::open(&directory.path().join("out.part"), &head(), &list(), false)
}

/// Adds one identity with its permits.
fn add(part: &mut PartialPermitFile, identity: usize) {
    part.begin_chunk(&made("c")).unwrap();
    for day in ["2026-11-20", "2026-11-21"] {
        part.add_permit(&list()[identity], day.parse().unwrap(), SHARE);
    }
    part.end_chunk(1).unwrap();
}

fn message(error: &Error) -> String {
    format!("{error:?}")
}

#[test]
fn cut_off_after_any_byte_it_goes_on_behind_the_last_whole_identity_and_ends_the_same() {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("out.part");
    let mut part = open(&directory).unwrap();
    for identity in 0..3 {
        add(&mut part, identity);
    }
    drop(part);
    let whole = std::fs::read(&path).unwrap();
    let mut seen = std::collections::BTreeSet::new();
    for length in 0..=whole.len() {
        std::fs::write(&path, &whole[..length]).unwrap();
        let mut part = open(&directory).unwrap();
        let done = part.identities();
        seen.insert(done);
        assert_eq!(part.permits(), 2 * done);
        for identity in done..3 {
            add(&mut part, identity);
        }
        drop(part);
        assert_eq!(std::fs::read(&path).unwrap(), whole, "cut at {length}");
    }
    assert_eq!(seen.into_iter().collect::<Vec<_>>(), [0, 1, 2, 3]);
}

#[test]
fn a_revoked_identity_counts_as_done() {
    let directory = TempDir::new().unwrap();
    let mut part = open(&directory).unwrap();
    part.begin_chunk(&made("c")).unwrap();
    part.add_revoked(&RevocationNotice {
        identity: list()[0],
        dta: "alpha".to_owned(),
        from: "2026-11-19".parse().unwrap(),
    });
    part.end_chunk(1).unwrap();
    drop(part);
    let part = open(&directory).unwrap();
    assert_eq!(
        (part.identities(), part.permits(), part.revoked()),
        (1, 0, 1)
    );
}

#[test]
fn what_was_begun_otherwise_is_refused_and_left_as_it_is() {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("out.part");
    let mut part = open(&directory).unwrap();
    add(&mut part, 0);
    let error = part.begin_chunk(&made("d")).unwrap_err();
    assert!(message(&error).contains("was started with different master keys"));
    drop(part);
    let before = std::fs::read(&path).unwrap();
    let other = PermitFileHeader { days: 1, ..head() };
    let error = PartialPermitFile::open(&path, &other, &list(), false).unwrap_err();
    assert!(
        message(&error).contains("started for a different list, days or encoding"),
        "{}",
        message(&error)
    );
    let text = String::from_utf8(before.clone()).unwrap();
    let changed = text.replace("\"day\":\"2026-11-21\"", "\"day\":\"2026-11-22\"");
    std::fs::write(&path, &changed).unwrap();
    let error = open(&directory).unwrap_err();
    assert!(message(&error).contains("line 4 does not match this list"));
    assert_eq!(std::fs::read_to_string(&path).unwrap(), changed);
    std::fs::write(&path, "my diary\n").unwrap();
    let error = open(&directory).unwrap_err();
    assert!(message(&error).contains("the file is not a list of permits"));
    assert_eq!(std::fs::read_to_string(&path).unwrap(), "my diary\n");
}

#[test]
fn two_commands_do_not_write_one_file() {
    let directory = TempDir::new().unwrap();
    let part = open(&directory).unwrap();
    let error = open(&directory).unwrap_err();
    assert!(message(&error).contains("another command is writing"));
    drop(part);
    open(&directory).unwrap();
}

#[test]
fn it_gets_its_name_when_it_is_whole_and_overwrites_nothing() {
    let directory = TempDir::new().unwrap();
    let out = directory.path().join("out");
    std::fs::write(&out, "mine").unwrap();
    let error = open(&directory).unwrap().finish(&out).unwrap_err();
    assert!(message(&error).contains("already exists"));
    assert_eq!(std::fs::read_to_string(&out).unwrap(), "mine");
    std::fs::remove_file(&out).unwrap();
    open(&directory).unwrap().finish(&out).unwrap();
    assert!(!directory.path().join("out.part").exists());
    let mode = std::os::unix::fs::PermissionsExt::mode(&out.metadata().unwrap().permissions());
    assert_eq!(mode & 0o777, 0o600);
}
