use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::SystemTime;

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
};

use super::*;

/// A certificate with its key.
struct GeneratedCertificate {
    pem: String,
    der: Vec<u8>,
    key_pem: String,
    key_der: Vec<u8>,
    params: CertificateParams,
}

fn make(
    name: &str,
    days: i32,
    by: Option<&GeneratedCertificate>,
    key: Option<&GeneratedCertificate>,
    change: impl FnOnce(&mut CertificateParams),
) -> GeneratedCertificate {
    let key_of = |made: &GeneratedCertificate| KeyPair::from_pem(&made.key_pem).unwrap();
    let key = key.map_or_else(|| KeyPair::generate().unwrap(), key_of);
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_after = SystemTime::now().into();
    params.not_after += Duration::from_secs(3_600 + 86_400 * u64::from((days + 9).cast_unsigned()));
    params.not_after -= Duration::from_secs(9 * 86_400);
    params.use_authority_key_identifier_extension = true;
    change(&mut params);
    let made = match by {
        Some(by) => params.signed_by(&key, &Issuer::from_params(&by.params, key_of(by))),
        None => params.self_signed(&key),
    };
    let made = made.unwrap();
    GeneratedCertificate {
        pem: made.pem(),
        der: made.der().to_vec(),
        key_pem: key.serialize_pem(),
        key_der: key.serialize_der(),
        params,
    }
}

fn ca(
    name: &str,
    days: i32,
    by: Option<&GeneratedCertificate>,
    key: Option<&GeneratedCertificate>,
) -> GeneratedCertificate {
    make(name, days, by, key, |params| {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained)
    })
}

fn leaf(days: i32, by: &GeneratedCertificate) -> GeneratedCertificate {
    make("localhost", days, Some(by), None, |_| {})
}

/// A root, its issuing CA, and a leaf for 90 days.
fn usual() -> [GeneratedCertificate; 3] {
    let root = ca("root", 800, None, None);
    let issuing = ca("issuing", 400, Some(&root), None);
    let leaf = leaf(90, &issuing);
    [root, issuing, leaf]
}

fn read_with(chain: &[u8], key: &[u8], mode: u32) -> Result<ConfiguredCertificate, base::Error> {
    let directory = tempfile::tempdir().unwrap();
    let [chain_file, key_file] = ["tls.pem", "tls.key"].map(|name| directory.path().join(name));
    fs::write(&chain_file, chain).unwrap();
    fs::write(&key_file, key).unwrap();
    fs::set_permissions(&key_file, fs::Permissions::from_mode(mode)).unwrap();
    let pem = |key, path| PemFileSetting { key, path };
    let identity = TlsIdentity::read(pem("tls_cert", &chain_file), pem("tls_key", &key_file))?;
    Ok(ConfiguredCertificate::for_server(
        identity.chain,
        Some("localhost"),
        &[],
    ))
}

/// The first is the leaf.
fn served(all: &[&GeneratedCertificate]) -> ConfiguredCertificate {
    let chain = String::from_iter(all.iter().map(|one| one.pem.as_str()));
    read_with(chain.as_bytes(), all[0].key_pem.as_bytes(), 0o600).unwrap()
}

fn utf16(text: &str) -> Vec<u8> {
    let units = [0xfeff].into_iter().chain(text.encode_utf16());
    units.flat_map(u16::to_le_bytes).collect()
}

#[test]
fn a_chain_as_people_save_it_is_the_clean_chain() {
    let [_, issuing, leaf] = usual();
    let one = &leaf.pem;
    let two = &issuing.pem;
    let key = &leaf.key_pem;
    let clean = served(&[&leaf, &issuing]).chain.certificates();
    assert_eq!(clean.len(), 2);
    let texts = [
        format!("{}{two}", one.trim_end()),
        format!("\u{feff}{one}\u{feff}{two}"),
        format!("{two}{one}"),
        format!("{one}{one}{two}{two}"),
        format!("{key}{two}{one}"),
        format!(
            "Bag Attributes\n  localKeyID: 01\nsubject=CN = Zürich\n{one}\n\n# {}\n{two}",
            "ab".repeat(32)
        ),
        format!("{one}{two}").replace('\n', "\r\n"),
        format!("{one}{two}").replace('\n', " "),
        format!("{one}{two}").replace(" CERTIFICATE", " TRUSTED CERTIFICATE"),
    ];
    let others = [
        utf16(&format!("{one}{two}")),
        [b"friendlyName: Z\xfcrich\n", one.as_bytes(), two.as_bytes()].concat(),
        [&issuing.der[..], &leaf.der].concat(),
    ];
    for chain in texts.map(String::into_bytes).iter().chain(&others) {
        for key in [
            key.as_bytes(),
            &leaf.key_der,
            &utf16(key),
            format!("{one}{key}").as_bytes(),
        ] {
            let read = read_with(chain, key, 0o640).unwrap();
            assert_eq!(
                read.chain.certificates(),
                clean,
                "{}",
                String::from_utf8_lossy(chain)
            );
            assert_eq!(
                (read.warning(), read.unused_certificates_warning()),
                (None, None)
            );
        }
    }
}

#[test]
fn a_part_that_cannot_be_read_is_never_passed_over() {
    let [_, issuing, leaf] = usual();
    let one = &leaf.pem;
    let two = &issuing.pem;
    let without = |at: usize| {
        let lines = two
            .split_inclusive('\n')
            .enumerate()
            .filter(|(number, _)| *number != at);
        one.clone() + &String::from_iter(lines.map(|(_, line)| line))
    };
    for (chain, said) in [
        (
            without(0).into_bytes(),
            "is base64 without a line -----BEGIN",
        ),
        (without(2).into_bytes(), "certificate 2 is not valid X.509"),
        (
            format!("{one}{}", &two[..200]).into_bytes(),
            "has no END line",
        ),
        (
            format!("{one}{}", two.replacen("MI", "M?", 1)).into_bytes(),
            "has an invalid character",
        ),
        (
            [one.as_bytes(), &issuing.der].concat(),
            "mixes encodings, or PEM and DER",
        ),
        ([one.as_bytes(), &utf16(two)].concat(), "mixes encodings"),
        (
            [&utf16(one), two.as_bytes(), &b"\n"[..two.len() % 2]].concat(),
            "mixes encodings",
        ),
        (
            [&leaf.der, two.as_bytes()].concat(),
            "certificate 2 is not valid X.509",
        ),
        (
            format!("{one}{}", two.replace("CERTIFICATE", "LUNCH")).into_bytes(),
            "has a block \"LUNCH\"",
        ),
        (leaf.key_pem.clone().into_bytes(), "contains no certificate"),
        (
            two.clone().into_bytes(),
            "does not match any certificate in",
        ),
    ] {
        let refusal = read_with(&chain, leaf.key_pem.as_bytes(), 0o600).unwrap_err();
        assert!(refusal.to_string().contains(said), "{said}: {refusal}");
        assert!(refusal.remedy().is_some());
    }
}

#[test]
fn a_key_that_everybody_can_read_or_that_is_not_alone_is_refused() {
    let [root, _, leaf] = usual();
    let refusal = |key: &str, mode| {
        read_with(leaf.pem.as_bytes(), key.as_bytes(), mode)
            .unwrap_err()
            .to_string()
    };
    assert!(
        refusal(&leaf.key_pem, 0o644)
            .ends_with("has mode 644: every user on this machine can read it")
    );
    assert!(
        refusal(&(leaf.key_pem.clone() + &root.key_pem), 0o600)
            .ends_with("contains several private keys")
    );
    assert!(refusal(&leaf.pem, 0o600).ends_with("contains no private key"));
}

#[test]
fn a_chain_ends_with_its_first_certificate_that_has_no_successor_in_the_file() {
    let [root, issuing, leaf] = usual();
    let [ending, ended] = [2, -2].map(|days| ca("issuing", days, Some(&root), Some(&issuing)));
    assert_eq!(served(&[&leaf, &issuing, &root]).days_left(), 90);
    assert_eq!(served(&[&leaf, &ended, &issuing]).days_left(), 90);
    let soon = served(&[&leaf, &ending]);
    assert_eq!((soon.days_left(), soon.fault()), (2, None));
    assert_eq!(
        soon.warning().unwrap(),
        "has an issuer, CN=issuing, that expires within 3 days"
    );
    assert_eq!(
        served(&[&leaf, &ended]).fault().unwrap(),
        "has an issuer, CN=issuing, that has expired"
    );
}

#[test]
fn a_renewal_that_callers_would_refuse_is_worse() {
    let [root, issuing, old] = usual();
    let new = leaf(30, &issuing);
    let before = served(&[&old, &issuing]);
    let next = ca("next", 400, Some(&root), None);
    let [_, other_issuing, other] = usual();
    let with =
        |change: fn(&mut CertificateParams)| make("localhost", 90, Some(&issuing), None, change);
    let for_clients = with(|it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth]);
    let early = with(|it| it.not_before = it.not_after - Duration::from_secs(60));
    let chains: [(&[&GeneratedCertificate], &str); 13] = [
        (&[&new, &issuing], ""),
        (&[&new, &issuing, &root], ""),
        (&[&leaf(90, &next), &next], ""),
        (
            &[&new],
            "does not include the certificate of its issuer CN=issuing",
        ),
        (
            &[&leaf(90, &next), &issuing],
            "does not include the certificate of its issuer CN=next",
        ),
        (
            &[&new, &other_issuing],
            "does not include the certificate of its issuer",
        ),
        (
            &[&other, &other_issuing],
            "is from CN=root, but callers trust another CA",
        ),
        (
            &[&leaf(3, &issuing), &issuing],
            "expires within 4 days, which is before",
        ),
        (&[&leaf(-1, &issuing), &issuing], "has expired"),
        (&[&early, &issuing], "is not valid yet"),
        (&[&for_clients, &issuing], "is not for servers"),
        (&[&ca("localhost", 90, None, None)], "is a CA's certificate"),
        (
            &[&make("other", 90, Some(&issuing), None, |_| {}), &issuing],
            "is not valid for the name localhost",
        ),
    ];
    for (chain, said) in chains {
        let worse = served(chain)
            .regression_from(&before)
            .map(|it| it.to_string())
            .unwrap_or_default();
        assert!(
            worse.starts_with(said) && worse.is_empty() == said.is_empty(),
            "{said}: {worse}"
        );
    }

    // Any whole chain is better than one that has expired.
    let expired = served(&[&leaf(-1, &issuing), &issuing]);
    assert_eq!(
        served(&[&other, &other_issuing]).regression_from(&expired),
        None
    );
    assert_eq!(
        served(&[&new])
            .regression_from(&expired)
            .unwrap()
            .to_string(),
        "does not include the certificate of its issuer CN=issuing"
    );

    let surplus = served(&[&new, &issuing, &next])
        .unused_certificates_warning()
        .unwrap();
    assert!(surplus.ends_with("are not served: CN=next"), "{surplus}");
}

#[test]
fn an_issuer_that_is_not_valid_yet_is_a_fault_unless_its_ca_has_a_current_certificate() {
    let [root, issuing, leaf] = usual();
    let early = make("issuing", 500, Some(&root), Some(&issuing), |params| {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_before = (SystemTime::now() + Duration::from_secs(3 * 86_400)).into();
    });
    let fault = "has an issuer, CN=issuing, that is not valid yet".to_owned();
    assert_eq!(
        served(&[&leaf, &early]).regression_from(&served(&[&leaf, &issuing])),
        Some(RenewalRegression::Faulty(fault))
    );
    assert_eq!(served(&[&leaf, &early, &issuing]).fault(), None);
}

#[test]
fn a_renewal_is_late_in_the_last_quarter_of_a_life_and_at_most_for_two_weeks() {
    let [_, issuing, _] = usual();
    for (life, left, is_late) in [
        (6, 5, false),
        (6, 2, false),
        (6, 1, true),
        (1, 0, true),
        (90, 14, false),
        (90, 13, true),
    ] {
        let leaf = make("localhost", left, Some(&issuing), None, |params| {
            params.not_before = params.not_after - Duration::from_secs(life * 86_400);
        });
        assert_eq!(
            served(&[&leaf, &issuing]).warning().is_some(),
            is_late,
            "{left} of {life} days"
        );
    }
}

#[test]
fn a_chain_is_trusted_only_if_a_named_ca_has_signed_it_through_cas() {
    let [root, issuing, leaf] = usual();
    let [other_root, ..] = usual();
    let no_ca = make("issuing", 400, Some(&root), Some(&issuing), |_| {});
    let mut unsigned = leaf.der.clone();
    *unsigned.last_mut().unwrap() ^= 1;

    for (first, second, named, trust, said) in [
        (&leaf.der, &issuing, &root, ChainTrust::PrivateCa, ""),
        (&leaf.der, &issuing, &other_root, ChainTrust::Unknown, ""),
        (
            &leaf.der,
            &no_ca,
            &root,
            ChainTrust::Unknown,
            "that is not a CA",
        ),
        (
            &unsigned,
            &issuing,
            &root,
            ChainTrust::Unknown,
            "is not signed by its stated issuer",
        ),
    ] {
        let chain = CertificateChain::from_peer(&[first.clone().into(), second.der.clone().into()])
            .unwrap();
        let judged = ConfiguredCertificate::for_server(
            chain,
            Some("localhost"),
            &[named.der.clone().into()],
        );

        let fault = judged.fault().unwrap_or_default();
        assert_eq!((judged.trust, fault.is_empty()), (trust, said.is_empty()));
        assert!(fault.contains(said), "{fault}");
    }
}

#[test]
fn a_reload_takes_no_faulty_certificate_and_a_renewal_none_from_an_unnamed_ca() {
    let [named, other] = [(); 2].map(|()| ca("root", 800, None, None));
    let folders = [(); 4].map(|()| tempfile::tempdir().unwrap());
    let mut folders = folders.iter();
    let [old, good, expired, foreign] = [(90, &named), (90, &named), (-1, &named), (90, &other)]
        .map(|(days, by)| {
            let made = leaf(days, by);
            let path = folders.next().unwrap().path().join("both.pem");
            fs::write(&path, made.pem + &made.key_pem).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
            let callers = CertificateRequirements::for_public_server(&path, None);
            fs::write(&callers.ca_file, &named.pem).unwrap();

            let files = ["tls_cert", "tls_key"].map(|key| PemFileSetting { key, path: &path });
            ReloadingTlsConfig::load_and_watch(&files, Some(callers), |_, _| Ok(())).unwrap()
        });

    good.ensure_may_replace(&old).unwrap();
    assert_eq!(
        expired.ensure_may_replace(&old).unwrap_err().to_string(),
        "the new certificate has expired"
    );
    let worse = foreign.certificates()[0].regression_from(&old.certificates()[0]);
    assert!(
        matches!(worse, Some(RenewalRegression::OtherCa { .. })),
        "{worse:?}"
    );
}
