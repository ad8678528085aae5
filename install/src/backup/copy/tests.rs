use std::collections::BTreeMap;
use std::fs;
use std::time::UNIX_EPOCH;

use super::*;
use crate::backup::testing::add_login_set;
use crate::testing::{TestDta, TestMachine, assert_refused};

fn copy(folder: &Path, to: &Path) -> Result {
    copy_folder(folder, to, &|| Ok(()))
}

fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = list(folder, None, Purpose::OffSite).unwrap().into_iter();
    paths
        .map(|it| (it.clone(), fs::read(folder.join(it)).unwrap()))
        .collect()
}

fn date(set: &BackupSet, day: u64) {
    let time = UNIX_EPOCH + Duration::from_secs(day * 86_400);
    File::open(set.state_file())
        .unwrap()
        .set_modified(time)
        .unwrap();
}

#[test]
fn a_copy_that_stops_anywhere_changes_no_file_and_the_next_one_completes_it() {
    let dta = TestDta::new();
    dta.back_up();
    let earlier = files(&dta.folder());
    dta.log_change(0);
    dta.back_up();
    let all = files(&dta.folder());
    assert!(earlier.iter().all(|(path, bytes)| all[path] == *bytes));

    for stop in 0.. {
        let to = dta.machine.path(format!("copy-{stop}"));
        let left = std::cell::Cell::new(stop);
        let stopped = copy_folder(&dta.folder(), &to, &|| {
            left.set(u32::checked_sub(left.get(), 1).ok_or(ErrorKind::TimedOut)?);
            Ok(())
        });
        if stopped.is_ok() {
            return assert!(stop > all.len() as u32);
        }

        if let Some((set, index)) = BackupSet::newest_indexed(&to).unwrap() {
            assert!(set.is_complete().unwrap());
            index.check_pieces(&to).unwrap();
        }
        // The file that was being written has only its beginning.
        let order = list(&dta.folder(), None, Purpose::OffSite).unwrap();
        if let Some(last) = order
            .iter()
            .rfind(|path| to.join(path).try_exists().unwrap())
        {
            fs::write(to.join(last), &all[last][..20]).unwrap();
        }

        copy(&dta.folder(), &to).unwrap();
        assert_eq!(files(&to), all);
    }
}

#[test]
fn damage_is_not_copied_and_holds_up_only_the_backup_that_needs_the_file() {
    let dta = TestDta::new();
    let (folder, to) = (dta.folder(), dta.machine.path("copy"));
    let old = dta.back_up();
    copy(&folder, &to).unwrap();
    let good = files(&to);

    dta.machine.write(old.config_file(), "rot");
    assert_refused(copy(&folder, &to), "differs from the original");
    dta.log_change(0);
    dta.back_up();
    copy(&folder, &to).unwrap();
    assert!(good.iter().all(|(path, bytes)| files(&to)[path] == *bytes));

    let piece = entries(&folder.join(PIECES_DIR)).unwrap().pop().unwrap();
    dta.machine.write(&piece, "rot");
    let other = dta.machine.path("other");
    assert_refused(copy(&folder, &other), &file_name(&piece));
    assert_eq!(BackupSet::newest_indexed(&other).unwrap(), None);

    // The sample finds the piece within a month, and the live log still has its bytes.
    for day in 0..SAMPLE_DAYS {
        crate::backup::contents::check_sample(&folder, day).unwrap();
    }
    dta.back_up();
    copy(&folder, &other).unwrap();
}

#[test]
fn only_the_first_copy_of_a_day_reads_old_pieces_and_only_those_in_its_sample() {
    let dta = TestDta::new();
    let (folder, to) = (dta.folder(), dta.machine.path("copy"));
    for number in 0..120 {
        let record = dta.state_dir().join(format!("records/{number}"));
        dta.machine.write(record, format!("record {number}"));
    }
    let set = dta.back_up();
    copy(&folder, &to).unwrap();

    let pieces = entries(&to.join(PIECES_DIR)).unwrap();
    for piece in &pieces {
        fs::write(piece, vec![0; fs::read(piece).unwrap().len()]).unwrap();
    }
    let repaired = || {
        copy(&folder, &to).unwrap();
        let is_intact = |piece: &&PathBuf| fs::read(piece).unwrap()[0] != 0;
        Vec::from_iter(pieces.iter().filter(is_intact).map(|it| file_name(it)))
    };
    // Midnight may pass during this test.
    let today = || unix_seconds() / 86_400;
    let day = today();
    date(&set.in_folder(&to), day);
    assert!(repaired().is_empty() || today() != day);

    date(&set.in_folder(&to), day - 1);
    let sample = pieces
        .iter()
        .map(|it| file_name(it))
        .filter(|name| is_sampled(name, day));
    assert!(repaired() == Vec::from_iter(sample) || today() != day);
    assert_refused(
        verify_copy(&folder, &to, &|| Ok(())),
        "differs from the original",
    );
}

#[test]
fn retention_deletes_off_site_only_what_has_expired_and_no_backup_that_a_restore_left_behind() {
    let machine = TestMachine::with_login_files();
    let login = machine.instance("login");
    recovery_key::configure(&login, &machine.path("key")).unwrap();
    let sets = Vec::from_iter((0..35).map(|day| {
        let set = add_login_set(&login);
        date(&set, day);
        set
    }));
    let (folder, to) = (sets[0].folder(), machine.path("copy"));

    // A restore goes back from the third backup to the second.
    let later = machine.path("later");
    copy(folder, &later).unwrap();
    sets[3..].iter().for_each(|set| set.remove().unwrap());
    import_folder(&sets[1], folder).unwrap();
    transfer(&later, folder, Purpose::Import, &|| Ok(())).unwrap();
    assert_eq!(
        BackupSet::expired(folder).unwrap(),
        [&sets[0], &sets[3], &sets[4]].map(Clone::clone)
    );

    // Another machine's backup has the name of an expired one, and an operator has deleted one that has not expired.
    copy(folder, &to).unwrap();
    fs::remove_file(sets[3].in_folder(&to).index_file()).unwrap();
    machine.write(sets[3].in_folder(&to).config_file(), "another");
    [0, 3, 4, 20]
        .into_iter()
        .for_each(|at| sets[at].remove().unwrap());

    copy(folder, &to).unwrap();
    let left = BackupSet::list(&to).unwrap();
    let gone = (0..35).filter(|at| !left.contains(&sets[*at].in_folder(&to)));
    assert_eq!(Vec::from_iter(gone), [0, 4]);
}

#[test]
fn a_restore_after_a_rollback_keeps_both_backups_of_one_name() {
    let dta = TestDta::new();
    let (folder, to) = (dta.folder(), dta.machine.path("copy"));
    dta.back_up();
    let lost = dta.back_up();
    copy(&folder, &to).unwrap();

    // The machine goes back, and makes other backups, of which one has that name.
    lost.remove().unwrap();
    dta.log_change(0);
    let other = dta.back_up();
    for ending in ["backup", "config", "index"] {
        let [from, to] = [&other, &lost].map(|set| set.state_file().with_extension(ending));
        fs::rename(from, to).unwrap();
    }
    let other = lost.id().unwrap();
    dta.back_up();
    let restored = lost.in_folder(&to);
    assert!(!restored.is_known_in(&folder).unwrap());

    import_folder(&restored, &folder).unwrap();
    dta.back_up();
    assert!(
        BackupSet::list(&folder)
            .unwrap()
            .iter()
            .any(|set| set.id().unwrap() == other)
    );
    lost.remove().unwrap();
    assert!(restored.is_known_in(&folder).unwrap());
}

#[test]
fn no_plain_database_leaves_the_machine_once_there_is_a_recovery_key() {
    let machine = TestMachine::with_login_files();
    let login = machine.instance("login");
    let plain = add_login_set(&login);
    recovery_key::configure(&login, &machine.path("key")).unwrap();
    let encrypted = add_login_set(&login);

    let to = machine.path("copy");
    copy(plain.folder(), &to).unwrap();
    assert_eq!(BackupSet::list(&to).unwrap(), [encrypted.in_folder(&to)]);
    assert!(
        files(&to)
            .values()
            .all(|bytes| !bytes.starts_with(b"SQLite"))
    );
}

#[test]
fn a_link_in_a_copy_is_never_followed() {
    let dta = TestDta::new();
    let to = dta.machine.path("copy");
    let set = dta.back_up();
    copy(&dta.folder(), &to).unwrap();

    let secret = dta.machine.write("secret/key", "swordfish");
    std::os::unix::fs::symlink(&secret, to.join(PIECES_DIR).join("key")).unwrap();
    std::os::unix::fs::symlink(dta.machine.path("secret"), to.join(AUDIT_DIR)).unwrap();
    let imported = dta.machine.path("imported");
    import_folder(&set.in_folder(&to), &imported).unwrap();
    assert_eq!(files(&imported), files(&dta.folder()));

    dta.machine.write(dta.folder().join("audit/shard"), "");
    assert_refused(copy(&dta.folder(), &to), "audit is a link");
}
