//! Tests configuration parsing and its error messages.
use super::*;

#[derive(Debug, serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Sample {
    state_dir: PathBuf,
    #[serde(default)]
    session_minutes: u32,
}

fn read(text: &str) -> Result<Sample, ConfigError> {
    parse(text, Path::new("sample.toml"))
}

#[test]
fn known_keys_are_read_and_optional_ones_may_be_absent() {
    let sample = read("state_dir = \"/var/lib/dta\"").unwrap();
    assert_eq!(sample.state_dir, PathBuf::from("/var/lib/dta"));
    assert_eq!(sample.session_minutes, 0);
}

#[test]
fn a_public_authority_has_the_one_spelling_that_customers_sign() {
    let read = |text: &str| PublicUrlAuthority::try_from(text.to_owned());
    for good in [
        "dta.example",
        "dta.example:8443",
        "[::1]:8443",
        "127.0.0.1:1",
    ] {
        assert_eq!(read(good).unwrap().as_str(), good);
    }
    let expected = "expected HOST or HOST:PORT in the form that customers sign: dta.example";
    for other in ["DTA.example", "dta.example:443"] {
        assert_eq!(read(other).unwrap_err(), expected);
    }
    for bad in [
        "",
        "https://dta.example",
        "dta.example/v1",
        "dta.example:port",
        "a b",
    ] {
        let error = read(bad).unwrap_err();
        assert!(
            error.starts_with("expected HOST or HOST:PORT, got "),
            "{bad}: {error}"
        );
    }
}

#[test]
fn a_server_to_connect_to_is_a_host_and_a_port() {
    let read = |text: &str| HostPort::try_from(text.to_owned());
    for good in [
        "10.0.0.1:7443",
        "d-ta.internal:7443",
        "[fd00::1]:7443",
        "a:443",
    ] {
        assert_eq!(read(good).unwrap().to_string(), good);
    }
    assert_eq!(read("[fd00::1]:1").unwrap().host, "fd00::1");
    for bad in [
        "",
        "a",
        "a:",
        "a:0x1",
        "[fd00::1]",
        "fd00::1:1",
        "a:1/v1",
        "https://a:1",
    ] {
        let error = read(bad).unwrap_err();
        assert_eq!(error, format!("expected HOST:PORT, got {bad:?}"));
    }
}

#[test]
fn a_number_outside_its_range_is_refused_and_the_range_said() {
    let read = UpTo::<60>::try_from;
    assert_eq!(read(60).unwrap().seconds(), Duration::from_secs(60));
    for bad in [0, 61] {
        let error = read(bad).unwrap_err();
        assert_eq!(error, format!("expected a number from 1 to 60, got {bad}"));
    }
}

#[test]
fn a_mistyped_key_is_refused_and_the_nearest_name_is_offered() {
    let error = read("state_dri = \"/var/lib/dta\"").unwrap_err();
    assert_eq!(error.to_string(), "unknown key `state_dri` in sample.toml");
    assert_eq!(error.remedy(), "did you mean `state_dir`?");
}

#[test]
fn a_key_like_no_other_is_refused_with_the_list() {
    let error = read("zzz = 1").unwrap_err();
    assert_eq!(
        error.remedy(),
        "the known keys are: state_dir, session_minutes"
    );
}

#[test]
fn a_missing_key_and_a_wrong_type_are_named() {
    let error = read("session_minutes = 3").unwrap_err();
    assert!(
        error.to_string().contains("missing field `state_dir`"),
        "{error}"
    );
    let error = read("state_dir = 7").unwrap_err();
    assert!(error.to_string().contains("state_dir = 7"), "{error}");
}

#[test]
fn a_port_without_access_control_stays_on_loopback() {
    let read = |text: &str| LoopbackAddr::try_from(text.parse::<SocketAddr>().unwrap());
    read("127.0.0.1:9100").unwrap();

    for open in ["0.0.0.0:9100", "[::]:9100", "192.0.2.1:9100"] {
        assert!(read(open).unwrap_err().starts_with("expected a loopback"));
    }
}

#[test]
fn a_line_that_may_hold_a_secret_is_not_quoted() {
    #[derive(Debug, serde::Deserialize)]
    #[expect(dead_code, reason = "only the errors count")]
    struct Secrets {
        secret_sha256: Option<base::Hash>,
        pin_file: Option<PathBuf>,
        app: Option<Box<Secrets>>,
        hours: Option<u32>,
    }

    let refusal = |line: &str| {
        let parsed = parse::<Secrets>(&format!("# first\n{line}"), Path::new("sample.toml"));
        parsed.unwrap_err().to_string()
    };
    for (line, expected) in [
        ("secret_sha256 = 'x470913'", "`secret_sha256`: expected 64"),
        (
            "secret_sha256 = 470913",
            "`secret_sha256`: expected a string",
        ),
        ("pin_file = 470913", "`pin_file`: expected"),
        ("app = { secret_sha256 = 'x470913' }", "`app`: expected 64"),
        (
            "app = { hours = '', pin_file = '470913' }",
            "`app`: expected",
        ),
    ] {
        let message = refusal(line);
        assert!(
            message.contains(&format!("line 2, {expected}")),
            "{message}"
        );
        assert!(!message.contains("470913"), "{message}");
    }
    assert!(refusal("hours = 'many'").contains("hours = 'many'"));
}
