//! What the scripts of a release refuse. `make test-long` and `make dist` give them good input.

use super::shell::shell;
use crate::common::process::dta;

#[test]
fn programs_for_two_processors_make_no_package() {
    let top = tempfile::tempdir().unwrap();
    // Byte 18 of an ELF file names the processor: 62 is x86-64, and 183 is arm64.
    for (program, machine) in [("dta", 62), ("dta-authority", 183)] {
        let mut elf = std::fs::read("/bin/true").unwrap();
        elf[18] = machine;
        std::fs::write(top.path().join(program), elf).unwrap();
    }
    let build = "
        take packaging/build.sh
        stand_in packaging/scripts/source.sh 'echo 1'
        stand_in packaging/scripts/ci-tools.sh true
        packaging/build.sh dta";

    let refusal = shell(&top, build).failed(1);
    assert!(refusal.contains("or both for arm64"), "{refusal}");
    assert!(!top.path().join("target").exists());
}

#[test]
fn the_build_for_the_demo_and_the_tests_makes_no_package() {
    let top = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(dta(), top.path().join("dta")).unwrap();
    let build = "
        take packaging/build.sh
        take packaging/scripts/no-test-build.sh
        stand_in packaging/scripts/source.sh 'echo 1'
        stand_in packaging/scripts/ci-tools.sh true
        packaging/build.sh dta";

    let refusal = shell(&top, build).failed(1);
    assert!(refusal.contains("which can weaken keys"), "{refusal}");
    assert!(!top.path().join("target").exists());
}

#[test]
fn notices_that_differ_from_the_linked_crates_are_refused() {
    let top = tempfile::tempdir().unwrap();
    let set_up = "
        take packaging/scripts/notices.py
        stand_in bin/cargo 'cat linked'
        mkdir -p packaging/notices clients/{javascript,python}
        echo 'blst v1.0.0: Apache-2.0' | tee packaging/notices/{programs,holder-page}.txt clients/{javascript,python}/NOTICES.txt";
    shell(&top, set_up).ok();
    let check = |linked: &str| {
        std::fs::write(top.path().join("linked"), linked).unwrap();
        shell(&top, "packaging/scripts/notices.py check")
    };

    check("mpin v1.0.0 (/ours)\nblst v1.0.0\n").ok();
    for (linked, named) in [
        ("blst v1.0.1\n", "blst v1.0.1"),
        ("blst v1.0.0\nsha2 v1.0.0\n", "sha2 v1.0.0"),
        ("", "blst v1.0.0"),
    ] {
        let refusal = check(linked).failed(1);
        assert!(refusal.contains(named), "{refusal}");
    }
}

#[test]
fn the_workflow_attests_only_files_that_their_job_has_listed() {
    let workflow = include_str!("../../../.github/workflows/release.yml");
    let (_, step) = workflow.split_once("- name: Gather the files").unwrap();
    let (_, step) = step.split_once("run: |").unwrap();
    let (gather, _) = step.split_once("- uses:").unwrap();
    let jobs = "
        for job in dist{,-arm64,-image-amd64,-image-arm64}; do
            (mkdir -p built/$job; cd built/$job; echo $job | tee dta-$job.{a,b}; sha256sum dta* >SHA256SUMS)
        done >/dev/null";
    let after = |mistake: &str| {
        let top = tempfile::tempdir().unwrap();
        shell(&top, &format!("{jobs}\n{mistake}")).ok();
        shell(&top, gather)
    };

    after("").ok();
    for mistake in [
        "echo unlisted >built/dist/dta-extra",
        "echo changed >built/dist/dta-dist.a",
        "rm built/dist/dta-dist.a",
        "cd built/dist-arm64; echo replaced >dta-dist.a; sha256sum dta* >SHA256SUMS",
    ] {
        after(mistake).failed(1);
    }
}
