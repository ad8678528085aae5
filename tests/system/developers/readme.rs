//! The README's example, run as a reader would paste it.

use std::fs;

use crate::guides::{sh_blocks, shell};

#[test]
fn the_readmes_example_fetches_a_share_and_verifies_the_log() {
    let readme = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/README.md")).unwrap();
    let section = readme.split("\n## ").find(|it| it.starts_with("Example"));
    let directory = tempfile::tempdir().unwrap();

    let printed = shell(directory.path(), &sh_blocks(section.unwrap())).ok();

    let share = printed.lines().find_map(|line| line.strip_prefix("share "));
    assert_eq!(share.map(|hex| hex.trim().len()), Some(96), "{printed}");
    assert!(
        printed.contains("contains all your saved checkpoints"),
        "{printed}"
    );
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 0);
}
