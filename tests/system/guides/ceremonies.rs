//! The pages of the ceremonies. Several people follow them, so `ceremony.sh` says who types which block when.

use std::path::Path;

use super::{DOCS, assert_samples, ceremony_script, shell};

#[test]
fn the_ceremony_guide_can_be_followed_from_the_first_key_to_an_unlocked_d_ta() {
    let empty = tempfile::tempdir().unwrap();
    let pages = "cat {guide,reference}/ceremonies/*.md guide/dta/install.md guide/operations/restore.md reference/by-hand/dta.md";
    let pages = shell(Path::new(DOCS), pages).ok();
    let printed = assert_samples(shell(empty.path(), &ceremony_script("")), &pages);
    assert!(printed.contains("no mistakes"), "{printed}");
    assert!(
        printed.contains("The D-TA is initialised, and 2 of 3 holders can unlock it."),
        "{printed}"
    );
    assert!(
        printed.contains("share 1 of alice is accepted\nsealed, 1 of 2"),
        "{printed}"
    );
    assert!(printed.contains("state     unlocked"), "{printed}");
    assert!(
        printed.contains("number 1, 2 of 3\n  share 1  ann"),
        "{printed}"
    );
    assert!(
        printed.contains("changed the user PIN and the SO PIN"),
        "{printed}"
    );
    assert!(printed.contains("number 3, 2 of 3"), "{printed}");
    assert!(
        printed.contains("From now on 2 of 3 holders unlock it"),
        "{printed}"
    );
    assert!(printed.contains("east: add one HSM"), "{printed}");
    assert!(printed.contains("without/transcript-5.json"), "{printed}");
    // The recovery quorum: its drill, and a recovery onto another HSM.
    assert!(
        printed.contains("these shares decrypt the backup without the HSM"),
        "{printed}"
    );
    assert!(
        printed
            .contains("The D-TA is recovered, and 2 of 3 holders can unlock it. Master keys: 1."),
        "{printed}"
    );
}
