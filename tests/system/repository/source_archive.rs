//! What the scripts and the build learn about their sources, in a checkout and in its source archive.

use super::shell::shell;

/// Makes a small checkout, and unpacks its archive inside another repository. Both then get files that a build leaves.
const SET_UP: &str = r#"
    commit() { git init -q; git add .; git -c user.name=Kim -c user.email=kim@example.com commit -qm All; }
    mkdir checkout other
    cd "$SOURCES"
    rustc --edition 2024 src/build.rs -o "$top/build"
    cp --parents .gitattributes .gitignore docs/examples/go/.gitignore packaging/scripts/{source,last-release}.sh "$top/checkout"

    cd "$top/other"; touch file; commit
    cd "$top/checkout"; touch 'docs/a page.md'
    # These sources may be an archive themselves, whose placeholder is filled in.
    sed -E 's/^[0-9a-f]+ [0-9]+$/$Format:%H %ct$/' "$SOURCES/packaging/COMMIT" >packaging/COMMIT
    GIT_COMMITTER_DATE='1700000000 +0000' commit
    packaging/scripts/source.sh copy '../other/the archive'
    for tree in . '../other/the archive'; do
        mkdir "$tree"/{target,docs/__pycache__}
        touch "$tree"/{target/dta,docs/__pycache__/a.pyc,docs/examples/go/client-share}
    done"#;

const DESCRIBE: &str = r#"
    for question in commit time changes files 'files docs'; do packaging/scripts/source.sh $question; done
    env -u DTA_COMMIT "$top/build" | grep rustc-env"#;

#[test]
fn an_archive_has_the_commit_and_the_files_of_its_checkout_and_says_what_needs_the_history() {
    let top = tempfile::tempdir().unwrap();
    let shell =
        |folder: &str, script: &str| shell(&top, &format!("top=$PWD; cd '{folder}'\n{script}"));
    shell(".", SET_UP).ok();
    let archive = "other/the archive";

    let commit = shell("checkout", "git rev-parse --short=12 HEAD").ok();
    let printed = shell("checkout", DESCRIBE).ok();
    assert!(
        printed.starts_with(&format!("{commit}1700000000\n")),
        "{printed}"
    );
    assert!(
        printed.ends_with(&format!("DTA_COMMIT={commit}")),
        "{printed}"
    );
    assert_eq!(shell(archive, DESCRIBE).ok(), printed);
    shell(archive, "packaging/scripts/source.sh copy ../../again").ok();
    assert_eq!(shell("again", DESCRIBE).ok(), printed);

    let refusal = shell(archive, "packaging/scripts/last-release.sh").failed(1);
    assert!(refusal.contains("needs git's history"), "{refusal}");
    let refusal = shell("checkout", "packaging/scripts/last-release.sh").failed(1);
    assert!(refusal.contains("which this clone lacks"), "{refusal}");
    let refusal = shell("checkout", "rm -rf .git; packaging/scripts/source.sh time").failed(1);
    assert!(refusal.contains("do not name their commit"), "{refusal}");
}
