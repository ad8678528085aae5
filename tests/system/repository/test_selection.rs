//! What `make check` selects for a change, in a repository with a copy of these sources.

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
            .arg("packaging/scripts/source.sh")
            .args(["tests/system", "ceremony/tests", "login/core/src/lib.rs"])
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
fn a_change_selects_the_tests_of_its_subject_and_names_the_others() {
    let repository = Repository::new();
    let login = repository.after("change login/core/src/lib.rs");
    login.has(
        &["clippy", "logins"],
        &["reshare", "links", "compat", "PostgreSQL"],
    );
    assert!(login.0.contains("rdeps(login)"), "{}", login.0);
    let store = repository.after("change login/core/src/store/users_and_devices.rs");
    store.has(&["logins", "compat"], &["reshare"]);
    assert!(store.0.contains(" 'all()'\n"), "{}", store.0);
    repository.after("change ceremony/src/recover/mod.rs").has(
        &["recover", "recover_kills", "rehearsals", "terminal"],
        &["logins", "reshare_faults"],
    );
    repository
        .after("change ceremony/src/unlock/mod.rs")
        .has(&["unlock", "guided_setup"], &["logins"]);
    // The second module uses a helper of the first, and the third one of the second.
    repository
        .after("change tests/system/api/bad_requests.rs")
        .has(
            &["bad_requests", "tickets", "browser_example"],
            &["reshare"],
        );
}

#[test]
fn a_change_to_a_golden_file_selects_the_tests_that_read_it() {
    let repository = Repository::new();
    repository
        .after("change tests/golden/renew.txt; change tests/golden/init-at-the-terminal.txt")
        .has(&["admin_terminal", "terminal"], &["hsm_screens", "logins"]);
    let script = repository.after("change tests/golden/script/hsm-remove.txt");
    script.has(&["hsm_screens"], &["terminal"]);
    assert!(script.0.contains("ceremonies::scripts|"), "{}", script.0);
}

#[test]
fn a_change_to_the_manual_selects_the_tests_that_read_the_page() {
    let repository = Repository::new();
    let reader = r#"printf '#[test]\nfn reads_it() {\n    read("docs/new.md");\n}\n
#[test]\nfn mentions_it() {\n    // docs/new.md\n}\n' >reader.rs; git add .; commit"#;
    let plan = repository.after(&format!("{reader}; change docs/new.md"));
    plan.has(
        &["links", "guides", "formats", "reads_it"],
        &["clippy", "logins", "terminal"],
    );
    assert!(!plan.0.contains("mentions_it"), "{}", plan.0);
}

#[test]
fn a_path_that_the_check_does_not_know_selects_everything() {
    let repository = Repository::new();
    for change in [
        "change elsewhere/new.rs",
        "change ceremony/src/another/mod.rs",
        "change tests/system/common/mod.rs",
        "change tests/golden/unread.txt",
        "change login/core/Cargo.toml",
        "git mv tests/system/common/pki.rs login/core/src",
    ] {
        let SelectedChecks(printed) = repository.after(&format!("change README.md; {change}"));
        assert!(printed.contains(EVERYTHING), "{change}: {printed}");
    }
}

#[test]
fn a_test_module_that_the_check_does_not_list_always_runs_and_one_that_is_gone_is_an_error() {
    let repository = Repository::new();
    let add = "change tests/system/novel.rs; echo 'mod novel;' >>tests/system/main.rs";
    let plan = repository.after(&format!("{add}; git add .; commit; change README.md"));
    plan.has(&["novel"], &["logins"]);
    assert!(plan.0.contains("does not list them"), "{}", plan.0);

    let refusal = repository
        .shell("rm tests/system/ceremonies/drill.rs; check")
        .failed(1);
    assert!(refusal.contains("do not exist: drill"), "{refusal}");
}

#[test]
fn the_change_is_all_since_the_given_commit_or_since_the_branch_began() {
    let repository = Repository::new();
    let on_a_branch = "git switch --quiet --create work; change login/core/src/lib.rs; commit";
    repository.after(on_a_branch).has(&["logins"], &["reshare"]);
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
