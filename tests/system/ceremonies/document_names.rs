//! The ceremony documents for changes of holders and HSMs have unique names. Any refusal comes before the first prompt.

use crate::common::{Dta, write_private};
use crate::reshares::reshare_driver::ReshareDriver;
use crate::reshares::reshare_two_hsms::started_hsm;

/// Asserts that a command on a terminal refuses an existing file without prompting.
#[track_caller]
fn assert_refused_at_once(dta: &Dta, words: &str, file: &str) {
    let socket = dta.arg("operator.sock");
    let words = match words.starts_with("answer") {
        true => words.to_owned(),
        false => format!("{words} --socket {socket:?}"),
    };
    let shown = dta.on_terminal("vt100", &words).end();
    assert_eq!(shown.code, 6, "{}", shown.stdout);
    let wanted = format!("{file} already exists");
    let printed = shown.stdout.split_whitespace().collect::<Vec<_>>();
    assert!(printed.join(" ").contains(&wanted), "{}", shown.stdout);
    for prompt in ["Key file", "Passphrase", "Continue?"] {
        assert!(!shown.stdout.contains(prompt), "{}", shown.stdout);
    }
}

fn manifests_and_transcripts(dta: &Dta, directory: &str) -> Vec<String> {
    let entries = std::fs::read_dir(dta.path(directory)).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<_> = names.filter(|name| name.ends_with(".json")).collect();
    names.sort();
    names
}

#[test]
fn papers_of_hsms_and_of_holders_lie_in_one_directory_and_what_is_there_is_refused_at_once() {
    let dta = Dta::unlocked("papers");
    let second = started_hsm();
    let socket = second.socket().display().to_string();
    dta.add_hsm(&second.socket(), "papers", &[1, 2]).ok();
    let serial = dta.hsms()[1]["serial"].as_str().unwrap().to_owned();

    // At one terminal, the log's key files are in the way. Remotely, an earlier answer file is.
    let plan = dta.hsm_plan(&format!("--remove {serial:?}"));
    let remove = format!("hsm remove {plan:?} --hsm-socket {socket:?}");
    let here = format!("{remove} --out papers");
    assert_refused_at_once(&dta, &here, "papers/authority.vkey");
    dta.operator(&format!("{remove} --open")).ok();
    let request = dta.arg("hsm-request.txt");
    dta.operator(&format!("hsm remove --request --out {request:?}"))
        .ok();
    write_private(&dta.path("answer.txt"), "");
    let key = dta.key_name(1);
    let elsewhere =
        format!("answer {request:?} --plan {plan:?} --holder-key {key:?} --out answer.txt");
    assert_refused_at_once(&dta, &elsewhere, "answer.txt");
    dta.operator("hsm remove --abort").ok();
    dta.remove_hsm((&serial, Some(&second.socket())), "without", &[1, 2])
        .ok();

    // This is epoch 2 and manifest 4.
    let mut reshare = ReshareDriver::new(&dta, 2, 2);
    reshare.directory = "papers".to_owned();
    reshare.write_plan();
    write_private(&dta.path("papers/transcript-4.json"), "");
    let here = "ceremony reshare reshare.toml --out papers";
    assert_refused_at_once(&dta, here, "papers/transcript-4.json");
    std::fs::remove_file(dta.path("papers/transcript-4.json")).unwrap();
    dta.dta(&reshare.arguments()).ok();
    assert_eq!(dta.status()["set"]["epoch"], 2);
    assert_eq!(
        manifests_and_transcripts(&dta, "papers"),
        [
            "manifest-2.json",
            "manifest-4.json",
            "transcript-2.json",
            "transcript-4.json"
        ]
    );
    let mut verify = vec!["ceremony".to_owned(), "verify".to_owned()];
    for manifest in [
        "out/manifest.json",
        "papers/manifest-2.json",
        "without/manifest-3.json",
        "papers/manifest-4.json",
    ] {
        verify.extend(["--manifest".to_owned(), dta.arg(manifest)]);
    }
    for (flag, file) in [
        ("--transcript", "papers/transcript-4.json"),
        ("--plan", "reshare.toml"),
    ] {
        verify.extend([flag.to_owned(), dta.arg(file)]);
    }
    dta.dta(&verify).ok();

    // A second attempt writes all the papers or none.
    std::fs::remove_file(dta.path("papers/manifest-4.json")).unwrap();
    let papers = "ceremony reshare --papers --out";
    let again = |directory: &str| dta.operator(&format!("{papers} {:?}", dta.arg(directory)));
    let printed = again("papers").failed(6);
    assert!(
        printed.contains("papers/transcript-4.json already exists"),
        "{printed}"
    );
    assert!(!dta.path("papers/manifest-4.json").exists());
    again("again").ok();
    assert_eq!(
        manifests_and_transcripts(&dta, "again"),
        ["manifest-4.json", "transcript-4.json"]
    );
}
