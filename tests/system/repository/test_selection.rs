//! What `make check` and the second pass on PostgreSQL select for a change, in a repository with a copy of these sources.

use std::process::Command;

use super::shell::shell;
use crate::common::process::CommandOutput;

const EVERYTHING: &str = "lint links test-all\n";

struct Repository(tempfile::TempDir);

impl Repository {
    fn new() -> Self {
        let repository = Self(tempfile::tempdir().unwrap());
        let copied = Command::new("cp")
            .args(["-R", "--parents", "packaging/scripts/check.py"])
            .args([
                "packaging/scripts/source.sh",
                "packaging/scripts/second-pass.sh",
            ])
            .args(["tests/system", "Cargo.toml", "ceremony/Cargo.toml"])
            .args(["login/core", "login/sql", "login/server/src/verifier"])
            .arg(repository.0.path())
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .output();
        CommandOutput::from(copied.unwrap()).ok();
        repository
            .shell("git init --quiet --initial-branch main && git add . && commit")
            .ok();
        repository
    }

    /// `change PATH` adds a line to a file or makes it, and `check` prints what `make check` would do.
    fn shell(&self, script: &str) -> CommandOutput {
        let functions = r#"
            commit() { git -c user.name=Kim -c user.email=kim@example.com commit --quiet --all --message Change; }
            change() { mkdir -p "$(dirname "$1")" && echo >>"$1"; }
            check() { packaging/scripts/check.py --dry-run "$@"; }"#;
        shell(&self.0, &format!("{functions}\n{script}"))
    }

    /// What `make check` says after these changes, which are then taken back.
    fn after(&self, changes: &str) -> SelectedChecks {
        let take_back = "git reset --quiet --hard; git clean --quiet -fd";
        SelectedChecks(self.shell(&format!("{changes}; check; {take_back}")).ok())
    }
}

struct SelectedChecks(String);

impl SelectedChecks {
    /// Asserts that the commands name all words of `run`, and that those of `left_out` are only reported.
    #[track_caller]
    fn has(&self, run: &[&str], left_out: &[&str]) {
        let (commands, report) = self.0.split_once("== left out").unwrap();
        let (_, commands) = commands.split_once("\n$ ").unwrap();
        let names = |text: &str, word: &str| {
            let mut words = text.split(|c: char| !c.is_alphanumeric() && !"_-".contains(c));
            words.any(|one| one == word)
        };
        for word in run {
            assert!(names(commands, word), "{word} must run:\n{}", self.0);
        }
        for word in left_out {
            let is_left_out = !names(commands, word) && names(report, word);
            assert!(is_left_out, "{word} must be left out:\n{}", self.0);
        }
    }
}

#[test]
fn a_change_to_a_crate_selects_its_dependants_and_the_smoke_tests() {
    let repository = Repository::new();
    for (path, crates) in [
        ("login/core/src/lib.rs", "(rdeps(login))"),
        ("ceremony/src/new/mod.rs", "(rdeps(ceremony))"),
        ("systemd/new.service", "(rdeps(dta))"),
        ("Cargo.lock", "(all())"),
    ] {
        let plan = repository.after(&format!("change {path}"));
        plan.has(&["smoke", "guides"], &["links", "reshares", "logins"]);
        assert!(plan.0.contains(crates), "{}", plan.0);
    }

    repository
        .after("change clients/python/new.py")
        .has(&["packages", "lint-clients"], &["clippy", "logins"]);
}

#[test]
fn a_change_to_a_system_test_selects_its_module_and_the_users_of_its_helpers() {
    let repository = Repository::new();
    // The second module uses a helper of the first, and the third one of the second.
    repository
        .after("change tests/system/api/bad_requests.rs")
        .has(&["bad_requests", "tickets", "browser_example"], &["compat"]);
    repository
        .after("change tests/system/hardware_keys/age-plugin-stick")
        .has(&["hardware_keys"], &["compat"]);
    repository
        .after("change tests/system/common/mod.rs")
        .has(&["logins", "reshares", "compat"], &["links"]);
}

#[test]
fn a_change_to_a_golden_file_selects_the_tests_that_read_it() {
    let repository = Repository::new();
    let reader = r#"printf '#[test]\nfn reads_it() {\n    assert_golden("new.txt");\n}\n' >reader.rs; git add .; commit"#;
    repository
        .after(&format!("{reader}; change tests/golden/new.txt"))
        .has(&["reads_it"], &["terminal", "logins"]);
}

#[test]
fn a_change_to_the_manual_selects_the_tests_that_read_the_page() {
    let repository = Repository::new();
    let reader = r#"printf '#[test]\nfn reads_it() {\n    read("docs/new.md");\n}\n
#[test]\nfn mentions_it() {\n    // docs/new.md\n}\n' >reader.rs; git add .; commit"#;
    let plan = repository.after(&format!("{reader}; change docs/new.md"));
    plan.has(
        &["links", "guides", "repository", "reads_it"],
        &["clippy", "logins", "terminal"],
    );
    assert!(!plan.0.contains("mentions_it"), "{}", plan.0);
}

#[test]
fn the_change_is_all_since_the_given_commit_or_since_the_branch_began() {
    let repository = Repository::new();
    let on_a_branch = "git switch --quiet --create work; change login/core/src/lib.rs; commit";
    repository.after(on_a_branch).has(&["login"], &["reshares"]);
    let printed = repository.shell("check HEAD").ok();
    assert!(
        printed.contains("Nothing has changed since HEAD"),
        "{printed}"
    );
    let refusal = repository.shell("check nowhere").failed(1);
    assert!(refusal.contains("SINCE=COMMIT"), "{refusal}");
}

#[test]
fn without_a_history_everything_runs_and_no_commit_can_be_named() {
    let repository = Repository::new();
    let printed = repository.shell("rm -rf .git; check").ok();
    assert!(printed.contains("finds no history"), "{printed}");
    assert!(printed.contains(EVERYTHING), "{printed}");
    let refusal = repository.shell("check HEAD").failed(1);
    assert!(refusal.contains("needs git's history"), "{refusal}");
}

#[test]
fn the_second_pass_is_a_sample_unless_the_storage_has_changed_since_the_release() {
    let repository = Repository::new();
    let release = r##"mkdir tests/compat; echo "# dta ($(git rev-parse --short HEAD))" >tests/compat/surface.txt"##;
    repository.shell(release).ok();
    let select = |sample: &str, change: &str| {
        let tests = "seq --format 'login tests::test_%g' 200";
        let script = format!("{change}; {tests} | DTA_TEST_SAMPLE={sample} second-pass.sh");
        repository.shell(&script).ok()
    };

    let sample = select("a", "change login/core/src/lib.rs");
    assert!(
        (20..60).contains(&sample.matches("tests::test_").count()),
        "{sample}"
    );
    assert!(sample.contains("database_tampering"), "{sample}");
    assert_eq!(select("a", "true"), sample);
    assert_ne!(select("b", "true"), sample);

    let with_a_new_test = select("a", "change login/core/src/tests/novel.rs");
    assert!(with_a_new_test.contains("|novel|"), "{with_a_new_test}");
    repository.shell("rm login/core/src/tests/novel.rs").ok();

    // A later commit does not hide the change, and neither does a clone without the release.
    assert_eq!(
        select(
            "a",
            "change login/sql/src/lib.rs; commit; change login/core/src/lib.rs; commit"
        ),
        "all()\n"
    );
    assert_eq!(select("a", "git reset --quiet --hard HEAD~2"), sample);
    assert_eq!(
        select(
            "a",
            "rm -rf .git; git init --quiet; git add .; change README.md; git add .; commit"
        ),
        "all()\n"
    );
}
