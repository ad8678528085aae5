//! A copy made by following the auditors' guide verifies, even if the log grows during the copy.

use std::fs;
use std::process::Command;

use auditor::{LogVerifyOptions, verify};

use crate::common::*;

/// The commands of the guide that copy a log.
fn commands() -> String {
    let guide = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/reference/dta/audit.md"
    );
    let guide = fs::read_to_string(guide).unwrap();
    let from = guide.find("mkdir copy\n").unwrap();
    let (block, _) = guide[from..].split_once("```").unwrap();
    let lines = block.lines().filter(|line| !line.starts_with("dta "));
    lines.collect::<Vec<_>>().join("\n")
}

fn copy_a_growing_log(copies: usize) {
    let fixture = LogFixture::new();
    let log = fixture.create();
    append_up_to(&log, 5);
    fixture.checkpoint(&log);
    let script = commands().replace("AUDIT", &fixture.dir().display().to_string());
    let mut size = 5;
    let finished = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !finished.load(std::sync::atomic::Ordering::Relaxed) {
                size += 7;
                append_up_to(&log, size);
                fixture.checkpoint(&log);
            }
        });
        for number in 0..copies {
            let desk = fixture.root.path().join(format!("desk-{number}"));
            fs::create_dir(&desk).unwrap();
            let mut shell = Command::new("sh");
            let output = shell.args(["-ec", &script]).current_dir(&desk).output();
            let output = output.unwrap();
            let outcome = verify(
                &desk.join("copy"),
                &fixture.node.key,
                LogVerifyOptions::default(),
            );
            if !output.status.success() || outcome.is_err() {
                finished.store(true, std::sync::atomic::Ordering::Relaxed);
                panic!("copy {number}: {output:?} {outcome:?}");
            }
            fs::remove_dir_all(&desk).unwrap();
        }
        finished.store(true, std::sync::atomic::Ordering::Relaxed);
    });
}

mod slow {
    use super::*;

    #[test]
    fn a_copy_that_is_taken_under_load_in_the_guides_order_verifies() {
        // Each copy of one log takes longer than the last, so the long run uses many logs.
        for _ in 0..short_or_long(1, 20) {
            copy_a_growing_log(50);
        }
    }
}
