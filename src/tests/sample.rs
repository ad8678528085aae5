//! The sample configurations and a policy, against the types that read them.

use std::path::Path;

use base::config::field_names;
use serde::de::DeserializeOwned;
use server_support::config::parse;

/// Checks that the sample has every key of `T`, and is valid with and without its commented-out defaults.
#[track_caller]
fn documents<T: DeserializeOwned>(sample: &str) {
    parse::<T>(sample, Path::new("sample.toml")).unwrap();
    for name in field_names::<T>() {
        let stands = |line: &str| {
            line.trim_start_matches("# ")
                .starts_with(&format!("{name} = "))
        };
        assert!(sample.lines().any(stands), "{name}");
    }
    let is_default = |line: &&str| line.starts_with("# ") && line.contains(" = ");
    let defaults = sample.lines().filter(is_default).map(|line| &line[2..]);
    let all = defaults.fold(sample.to_owned(), |text, line| format!("{text}\n{line}"));
    parse::<T>(&all, Path::new("sample.toml")).unwrap();
}

#[test]
fn the_samples_document_every_key_and_can_be_used() {
    documents::<authority::Config>(include_str!("../../docs/samples/authority.toml"));
    documents::<login_console::Config>(include_str!("../../docs/samples/console.toml"));
    documents::<tunnel::Config>(include_str!("../../docs/samples/tunnel.toml"));
    documents::<proxy::Config>(include_str!("../../docs/samples/proxy.toml"));
}

#[test]
fn a_mistyped_key_or_name_further_down_is_refused_and_the_nearest_is_offered() {
    for (text, key, meant) in [
        (
            "[rates.client-shar]\nper_minute = 1\nburst = 1",
            "client-shar",
            "client-share",
        ),
        (
            "[rates.client-share]\nper_minut = 1\nburst = 1",
            "per_minut",
            "per_minute",
        ),
        ("max_bach = 7", "max_bach", "max_batch"),
    ] {
        let error = parse::<state::CustomerPolicy>(text, Path::new("policy.toml")).unwrap_err();
        assert_eq!(
            error.to_string(),
            format!("unknown key `{key}` in policy.toml")
        );
        assert_eq!(error.remedy(), format!("did you mean `{meant}`?"));
    }
}

#[test]
fn a_wrong_value_is_refused_with_its_line_and_is_not_called_a_key() {
    let path = Path::new("a.toml");
    let sample = include_str!("../../docs/samples/tunnel.toml");
    let policy = parse::<state::CustomerPolicy>("\noperations = ['time-permits']", path).err();
    let [unknown, a_keys_name] = ["server", "allow"].map(|value| {
        let text = sample.replace("tls = \"to\"", &format!("tls = '{value}'"));
        parse::<tunnel::Config>(&text, path).err()
    });
    for (error, parts) in [
        (policy, ["line 2", "; did you mean `time-permit`?"]),
        (unknown, ["tls = 'server'", "expected `listen` or `to`"]),
        (a_keys_name, ["line 8", "unknown value `allow`"]),
    ] {
        let message = error.unwrap().to_string();
        assert!(parts.iter().all(|part| message.contains(part)), "{message}");
        assert!(!message.contains("unknown key"), "{message}");
    }
}

#[test]
fn an_appended_key_is_to_move_above_the_first_table() {
    let text = include_str!("../../docs/samples/verifier.toml").to_owned() + "event_days = 7";
    let error = parse::<login_server::verifier::Config>(&text, Path::new("v.toml")).unwrap_err();
    assert_eq!(
        error.to_string(),
        "the top-level key `event_days` is inside a table in v.toml"
    );
    assert_eq!(error.remedy(), "move it above `[[app]]`");

    let text = "[rates.client-share] # slow\nper_minute = 1\nburst = 1\nmax_batch = 7";
    let error = parse::<state::CustomerPolicy>(text, Path::new("policy.toml")).unwrap_err();
    assert_eq!(error.remedy(), "move it above `[rates.client-share]`");
}
