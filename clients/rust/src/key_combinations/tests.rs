use mpin::{Commitment, MasterSecret};
use wire::api::{AuthorityIdHex, Suite};
use wire::keys::{SignatureAlgorithm, SigningKey};

use super::*;
use crate::config::{Endpoint, KeyPin};
use crate::tls::TlsRoots;

fn k(number: u32) -> KeyVersion {
    KeyVersion::new(number).unwrap()
}

fn dta(name: &str, keys: &[(u32, Suite)]) -> DtaPins {
    let commitment = || -> Commitment { MasterSecret::random().unwrap().commitment() };
    let pin = |(number, suite): &(u32, Suite)| {
        let commitment = commitment();
        let suite = *suite;
        (k(*number), KeyPin { suite, commitment })
    };
    DtaPins {
        name: name.to_owned(),
        endpoint: Endpoint::parse("https://dta.example").unwrap(),
        roots: TlsRoots::web(),
        authority: AuthorityIdHex::from_bytes([1; 32]),
        customer: None,
        node_key: SigningKey::generate(SignatureAlgorithm::Ed25519)
            .unwrap()
            .verifying_key()
            .clone(),
        more_node_keys: Vec::new(),
        keys: keys.iter().map(pin).collect(),
    }
}

fn together(text: &str, dtas: &[DtaPins]) -> Result<KeyCombinations, String> {
    let tables = toml::from_str(text).unwrap();
    KeyCombinations::validate(tables, dtas).map_err(|error| error.to_string())
}

fn allows(together: &KeyCombinations, alpha: u32, beta: u32) -> bool {
    together.allows([("alpha", k(alpha)), ("beta", k(beta))].into_iter())
}

#[test]
fn with_tables_only_what_they_name_is_combined() {
    let two = [
        dta("alpha", &[(1, Suite::Ro), (2, Suite::Ro)]),
        dta("beta", &[(1, Suite::Ro)]),
    ];
    let together = together("[autumn]\nalpha = \"k2\"\nbeta = \"k1\"\n", &two).unwrap();
    assert!(allows(&together, 2, 1));
    assert!(!allows(&together, 1, 1));
    let one_more = [("alpha", k(2)), ("beta", k(1)), ("gamma", k(1))];
    assert!(!together.allows(one_more.into_iter()));
    assert_eq!(together.version_of("autumn", "alpha"), Some(k(2)));
    assert_eq!(together.version_of("spring", "alpha"), None);
    assert_eq!(together.to_string(), "autumn");
}

#[test]
fn a_table_with_a_mistake_is_refused_and_the_place_named() {
    let dtas = [
        dta("alpha", &[(1, Suite::Ro), (2, Suite::Nu)]),
        dta("beta", &[(1, Suite::Ro)]),
    ];
    for (text, expected) in [
        (
            "[a]\nalpha = \"k1\"",
            "`together.a.beta`: expected one master key for each D-TA",
        ),
        (
            "[a]\nalpha = \"k1\"\nbeta = \"k1\"\ngamma = \"k1\"",
            "`together.a.gamma`: no such D-TA; the configured D-TAs are alpha, beta",
        ),
        (
            "[a]\nalpha = \"k3\"\nbeta = \"k1\"",
            "`together.a.alpha`: k3 is not pinned",
        ),
        (
            "[a]\nalpha = \"two\"\nbeta = \"k1\"",
            "`together.a.alpha`: ",
        ),
        (
            "[a]\nalpha = \"k2\"\nbeta = \"k1\"",
            "`together.a.beta`: k1 has suite RO, but another key in the table has suite NU",
        ),
    ] {
        let error = together(text, &dtas).unwrap_err();
        assert!(error.starts_with(expected), "{text}: {error}");
    }
}
