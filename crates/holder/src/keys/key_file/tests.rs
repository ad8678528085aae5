use std::os::unix::fs::MetadataExt;

use super::*;

fn passphrase() -> Passphrase {
    Passphrase::existing("correct horse battery staple".into()).unwrap()
}

fn alice() -> HolderSecrets {
    HolderSecrets::generate(&"alice".parse().unwrap()).unwrap()
}

#[test]
fn a_key_file_opens_again_under_its_passphrase_with_mode_0600() {
    let dir = tempfile::tempdir().unwrap();
    let key = alice();
    let (secret, public) = key.write_with_cheap_kdf(dir.path(), &passphrase()).unwrap();
    assert_eq!(std::fs::metadata(&secret).unwrap().mode() & 0o777, 0o600);
    assert!(
        std::fs::read_to_string(&secret)
            .unwrap()
            .starts_with("-----BEGIN AGE ENCRYPTED FILE-----")
    );
    let decrypted = HolderSecrets::open(&secret, &passphrase()).unwrap();
    assert_eq!(decrypted.public(), key.public());
    assert_eq!(
        &HolderPublicKeys::parse(&std::fs::read(public).unwrap()).unwrap(),
        key.public()
    );
    let signature = decrypted
        .signing_key()
        .sign(quorum::SignaturePurpose::MANIFEST, b"x");
    assert!(
        key.public()
            .sign_key
            .verify(quorum::SignaturePurpose::MANIFEST, b"x", &signature)
            .is_ok()
    );
    assert_eq!(format!("{decrypted:?}"), "HolderSecrets(alice, ..)");
}

#[test]
fn a_wrong_passphrase_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let (secret, _) = alice()
        .write_with_cheap_kdf(dir.path(), &passphrase())
        .unwrap();
    let wrong = Passphrase::existing("incorrect horse".into()).unwrap();
    let error = HolderSecrets::open(&secret, &wrong).unwrap_err();
    assert!(
        error.to_string().starts_with("wrong passphrase for"),
        "{error}"
    );
    assert!(error.remedy().unwrap().contains("Caps Lock"));
}

#[test]
fn other_files_are_told_apart_from_key_files() {
    let dir = tempfile::tempdir().unwrap();
    let key = alice();
    let (secret, public) = key.write_with_cheap_kdf(dir.path(), &passphrase()).unwrap();
    let error = HolderSecrets::open(&public, &passphrase()).unwrap_err();
    assert!(
        error.to_string().ends_with("is not a holder key file"),
        "{error}"
    );

    let encrypted = key.public().recipient.encrypt(b"x").unwrap();
    let share = dir.path().join("a.share");
    std::fs::write(&share, encrypted).unwrap();
    let error = HolderSecrets::open(&share, &passphrase()).unwrap_err();
    assert!(
        error
            .to_string()
            .contains("is encrypted to a key, not with a passphrase"),
        "{error}"
    );

    let mut bytes = std::fs::read(&secret).unwrap();
    let end = bytes.len() - 40;
    bytes[end] = if bytes[end] == b'A' { b'B' } else { b'A' };
    let damaged = dir.path().join("damaged.holder");
    std::fs::write(&damaged, bytes).unwrap();
    let error = HolderSecrets::open(&damaged, &passphrase()).unwrap_err();
    assert!(error.to_string().contains("is damaged"), "{error}");

    let foreign = encrypt("dta holder v1\nname alice\n", &passphrase(), 2).unwrap();
    let path = dir.path().join("foreign.holder");
    std::fs::write(&path, foreign).unwrap();
    let error = HolderSecrets::open(&path, &passphrase()).unwrap_err();
    assert!(
        error
            .to_string()
            .ends_with("is damaged: the `age` line is missing"),
        "{error}"
    );
}

#[test]
fn a_key_is_never_written_over_another() {
    let dir = tempfile::tempdir().unwrap();
    let first = alice();
    let (secret, public) = first
        .write_with_cheap_kdf(dir.path(), &passphrase())
        .unwrap();
    let before = std::fs::read(&secret).unwrap();
    let error = alice()
        .write_with_cheap_kdf(dir.path(), &passphrase())
        .unwrap_err();
    assert!(
        matches!(error, HolderSecretsError::File(FileError::Exists(_))),
        "{error}"
    );
    std::fs::remove_file(public).unwrap();
    assert!(
        alice()
            .write_with_cheap_kdf(dir.path(), &passphrase())
            .is_err()
    );
    assert_eq!(std::fs::read(&secret).unwrap(), before);
}

#[test]
fn an_older_key_opens_although_its_passphrase_was_not_normalised() {
    let nfc = "grüne Wiesen";
    let nfd = "gru\u{308}ne Wiesen";
    let marked = "\u{feff}grüne Wiesen ";
    for (made, typed) in [(nfd, nfc), (nfc, nfd), (marked, marked), (nfc, marked)] {
        let dir = tempfile::tempdir().unwrap();
        let [made, typed] = [made, typed].map(|text| Passphrase::existing(text.into()).unwrap());
        let (path, _) = alice().write_with_cheap_kdf(dir.path(), &made).unwrap();
        assert_eq!(
            HolderSecrets::open(&path, &typed).unwrap().name().as_str(),
            "alice"
        );
    }
}

#[test]
fn a_key_made_from_a_windows_1252_file_opens_once_that_file_is_saved_as_utf_8() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("passphrase");
    let read = |saved: &[u8]| {
        base::files::replace(&file, saved, base::files::FileVisibility::Secret).unwrap();
        Passphrase::from_file(&file)
    };

    // Releases up to 0.9.0 read these bytes as this text.
    let saved = b"gr\xfcne Wiesen \x96 5 \x80\r\n";
    let text = "grüne Wiesen – 5 €";
    let made = Passphrase::existing(text.into()).unwrap();
    let (key, _) = alice().write_with_cheap_kdf(dir.path(), &made).unwrap();

    let refusal = base::error::error_chain(&read(saved).unwrap_err());
    assert!(
        refusal.ends_with("passphrase: line 1 is not valid UTF-8; save the file as UTF-8"),
        "{refusal}"
    );
    for mark in ["", "\u{feff}"] {
        let passphrase = read(format!("{mark}{text}\r\n").as_bytes()).unwrap();
        let opened = HolderSecrets::open(&key, &passphrase).unwrap();
        assert_eq!(opened.name().as_str(), "alice");
    }
}

#[test]
fn a_tagged_recipient_goes_with_any_plugin_and_is_encrypted_to_without_one() {
    use aws_lc_rs::agreement::{ECDH_P256, PrivateKey};
    use bech32::{Bech32, ByteIterExt, Fe32IterExt, Hrp};
    let point = PrivateKey::generate(&ECDH_P256)
        .unwrap()
        .compute_public_key()
        .unwrap();
    let point = point.as_ref();
    let compressed = [&[2 + point[64] % 2], &point[1..33]].concat();
    let hybrid = [&[0; 1184], point].concat();
    for (prefix, bytes, stanza) in [
        ("age1tag", compressed, "-> p256tag "),
        ("age1tagpq", hybrid, "-> mlkem768p256tag "),
    ] {
        let text: String = bytes
            .into_iter()
            .bytes_to_fes()
            .with_checksum::<Bech32>(&Hrp::parse(prefix).unwrap())
            .chars()
            .collect();
        let identity = AgePluginIdentity::new(
            "AGE-PLUGIN-TEST-1D9JX2MN5D968JAGUYQJ",
            text.parse().unwrap(),
        )
        .unwrap();
        let dir = tempfile::tempdir().unwrap();
        let key = HolderSecrets::generate_with(alice().name(), identity).unwrap();
        let (secret, public) = key.write_with_cheap_kdf(dir.path(), &passphrase()).unwrap();
        let public = HolderPublicKeys::parse(&std::fs::read(public).unwrap()).unwrap();
        assert_eq!(
            HolderSecrets::open(&secret, &passphrase())
                .unwrap()
                .public(),
            &public
        );
        assert_eq!(public.recipient.to_recipient().as_str(), text);
        let mut encrypted = Vec::new();
        ArmoredReader::new(public.recipient.encrypt(b"x").unwrap().as_bytes())
            .read_to_end(&mut encrypted)
            .unwrap();
        assert!(String::from_utf8_lossy(&encrypted).contains(stanza));
    }
}

#[test]
fn a_key_file_that_asks_for_too_much_work_is_refused() {
    let armoured = alice().to_file_with(&passphrase(), 2);
    let mut file = Vec::new();
    ArmoredReader::new(armoured.as_slice())
        .read_to_end(&mut file)
        .unwrap();

    // The stanza's first line ends with the work factor, and 2 becomes 21.
    let factor = file.windows(3).position(|it| it == b" 2\n").unwrap();
    file.insert(factor + 2, b'1');
    let error = HolderSecrets::from_file(Path::new("key"), &file, &passphrase()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "key asks for 2^21 scrypt iterations; the limit is 2^20"
    );
}

#[test]
fn a_key_file_has_one_whole_seed() {
    let good = alice().plaintext().to_string();
    let read = |text: &str| parse(text.as_bytes(), Path::new("key"));
    read(&good).unwrap();

    let cut = &good[..good.len() - 3];
    for (text, reason) in [
        (cut.to_owned(), "not 64 hex digits"),
        (format!("{cut}zz"), "not 64 hex digits"),
        (format!("{good}ed25519 00"), "more lines"),
    ] {
        assert!(read(&text).unwrap_err().to_string().contains(reason));
    }
}

#[test]
fn only_what_was_sealed_as_a_seed_opens_as_one() {
    use base64::prelude::{BASE64_STANDARD, Engine};

    let key = alice();
    let open = |encrypted: &str| {
        hardware_bound_seed::decrypt(encrypted, key.identity(), key.name(), Path::new("key"))
    };
    assert_eq!(
        *open(&hardware_bound_seed::encrypt(&[7; 32], &key).unwrap()).unwrap(),
        [7; 32]
    );

    for label in ["", "dta holder junk v1\n"] {
        let plaintext = format!("{label}{}", "7".repeat(32));
        let encrypted = key
            .public()
            .recipient
            .encrypt(plaintext.as_bytes())
            .unwrap();
        let error = open(&BASE64_STANDARD.encode(encrypted)).unwrap_err();
        assert!(
            error.to_string().ends_with("its encrypted seed is invalid"),
            "{error}"
        );
    }
}

#[test]
fn a_plugins_identity_takes_no_recipient_of_software_or_of_another_plugin() {
    let yubikey = "age1yubikey1q2w7u3vpya839jxxuq8g0sedh3d740d4xvn639sqhr95ejj8vu3hyfumptt";
    for recipient in [alice().public().recipient.clone(), yubikey.parse().unwrap()] {
        let identity = AgePluginIdentity::new("AGE-PLUGIN-TEST-1D9JX2MN5D968JAGUYQJ", recipient);
        assert!(identity.unwrap_err().ends_with("the same age plugin"));
    }
}

mod slow {
    use super::*;

    #[test]
    fn the_real_work_factor_opens_too() {
        let dir = tempfile::tempdir().unwrap();
        let (secret, _) = alice().write(dir.path(), &passphrase()).unwrap();
        assert!(HolderSecrets::open(&secret, &passphrase()).is_ok());
    }
}
