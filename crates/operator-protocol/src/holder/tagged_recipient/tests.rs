//! A plugin's side of both stanzas. It must decrypt what release 0.8.0 wrote, and what we write now.

use std::io::Read;

use age::DecryptError;
use age::armor::ArmoredReader;
use age_core::primitives::{bech32_encode, hpke_open};
use bech32::Hrp;

use super::*;
use crate::holder::ShareRecipient;

const PLAINTEXT: &[u8] = b"a share";

/// A hardware key with its plugin, which knows one kind of stanza.
struct Plugin<K: Kem> {
    kind: &'static str,
    secret: K::PrivateKey,
    recipient: String,
    point: Vec<u8>,
}

fn p256_plugin() -> Plugin<DhP256HkdfSha256> {
    let (secret, public) = DhP256HkdfSha256::derive_keypair(&[1; 32]);
    let public = public.to_bytes();
    let point = [&[2 + public[64] % 2], &public[1..33]].concat();
    Plugin {
        kind: "p256tag",
        secret,
        recipient: encode("age1tag", &point),
        point,
    }
}

fn hybrid_plugin() -> Plugin<MlKem768P256> {
    let (secret, public) = MlKem768P256::derive_keypair(&[2; 32]);
    let public = public.to_bytes();
    Plugin {
        kind: "mlkem768p256tag",
        secret,
        recipient: encode("age1tagpq", &public),
        point: public[public.len() - 65..].to_vec(),
    }
}

fn encode(prefix: &str, bytes: &[u8]) -> String {
    bech32_encode(Hrp::parse(prefix).unwrap(), bytes)
}

impl<K: Kem> age::Identity for Plugin<K> {
    fn unwrap_stanza(&self, stanza: &Stanza) -> Option<Result<FileKey, DecryptError>> {
        if stanza.tag != self.kind {
            return None;
        }
        let label = format!("age-encryption.org/{}", self.kind);
        let arguments: &[String; 2] = stanza.args[..].try_into().unwrap();
        let [tag, enc] = arguments
            .each_ref()
            .map(|text| BASE64_STANDARD_NO_PAD.decode(text).unwrap());

        let tagged = [&enc, &Sha256::digest(&self.point)[..4]].concat();
        let (expected, _) = Hkdf::<Sha256>::extract(Some(label.as_bytes()), &tagged);
        if tag != expected[..4] {
            return None;
        }

        let enc = Deserializable::from_bytes(&enc).unwrap();
        let key = hpke_open::<K>(&enc, &self.secret, label.as_bytes(), &stanza.body).unwrap();
        Some(Ok(FileKey::init_with_mut(|file_key| {
            file_key.copy_from_slice(key.expose_secret());
        })))
    }
}

fn assert_decrypts_old_and_new<K: Kem>(plugin: &Plugin<K>, from_0_8_0: &str) {
    let recipient: ShareRecipient = plugin.recipient.parse().unwrap();
    assert_eq!(recipient.to_string(), plugin.recipient);

    for file in [from_0_8_0, &recipient.encrypt(PLAINTEXT).unwrap()] {
        let decryptor = age::Decryptor::new(ArmoredReader::new(file.as_bytes())).unwrap();
        let identities = [plugin as &dyn age::Identity].into_iter();
        let mut plaintext = Vec::new();
        let mut reader = decryptor.decrypt(identities).unwrap();
        reader.read_to_end(&mut plaintext).unwrap();
        assert_eq!(plaintext, PLAINTEXT);
    }
}

#[test]
fn a_plugin_that_knows_only_p256tag_decrypts_old_and_new_shares() {
    assert_decrypts_old_and_new(&p256_plugin(), include_str!("p256tag.age"));
}

#[test]
fn a_plugin_that_knows_only_mlkem768p256tag_decrypts_old_and_new_shares() {
    assert_decrypts_old_and_new(&hybrid_plugin(), include_str!("mlkem768p256tag.age"));
}

#[test]
fn a_malformed_key_is_refused_with_its_reason() {
    let point = p256_plugin().point;
    let uncompressed = hybrid_plugin().point;
    let compact = [&[5], &point[1..]].concat();
    let off_the_curve = [&[2][..], &[0; 31], &[1]].concat();
    for bytes in [
        &[][..],
        &[0],
        &point[..32],
        &uncompressed,
        &compact,
        &off_the_curve,
    ] {
        let refusal = encode("age1tag", bytes).parse::<TaggedRecipient>().err();
        assert_eq!(refusal, Some("its key is not a compressed point of P-256"));
    }

    let without_point = [0; ML_KEM_KEY_LEN + 65];
    let unreduced = [&[0xff; ML_KEM_KEY_LEN][..], &uncompressed].concat();
    for bytes in [&[][..], &point, &without_point, &unreduced] {
        let refusal = encode("age1tagpq", bytes).parse::<TaggedRecipient>().err();
        assert_eq!(refusal, Some("its key is not one of ML-KEM-768 with P-256"));
    }

    let mistyped = p256_plugin().recipient + "q";
    let refusal = mistyped.parse::<TaggedRecipient>().err();
    assert_eq!(refusal, Some("invalid Bech32 encoding"));
}
