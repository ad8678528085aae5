//! Finds, creates and destroys keys by label. A label must match exactly one key, whose attributes are checked before
//! use.

use std::collections::HashMap;

use cryptoki::error::Error;
use cryptoki::mechanism::Mechanism;
use cryptoki::object::{Attribute, AttributeType, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;

use super::error::{TokenCallError, is_unsupported};
use super::login::Pkcs11UserSession;
use hsm_client::HsmError;
use hsm_client::types::{HsmNodeKeyAlgorithm, KeyLabel};

/// The size of an AES-256 key.
const SEAL_KEY_BYTES: u64 = 32;

/// The number of labels that fit into one frame.
const MAX_LABELS: usize = 500;

/// Keys whose attributes were checked in this session.
#[derive(Default)]
pub(super) struct CheckedKeyCache {
    pub(super) seal: HashMap<KeyLabel, ObjectHandle>,
    pub(super) rsa: HashMap<KeyLabel, ObjectHandle>,
    pub(super) node: HashMap<KeyLabel, (ObjectHandle, HsmNodeKeyAlgorithm)>,
}

/// The attributes that a key must report.
///
/// `CKA_LOCAL` is not required, since NSS never sets it. `CKA_ALWAYS_SENSITIVE` and `CKA_NEVER_EXTRACTABLE` reveal an
/// imported key.
pub(super) struct RequiredKeyAttributes {
    /// The attributes that the token must report as true.
    pub(super) must_be_true: &'static [AttributeType],
    /// The attributes that the token must report as false.
    pub(super) must_be_false: &'static [AttributeType],
    /// The attributes that the token must not report as true. It need not support them.
    pub(super) must_not_be_true: &'static [AttributeType],
}

const SEAL_KEY: RequiredKeyAttributes = RequiredKeyAttributes {
    must_be_true: &[
        AttributeType::Token,
        AttributeType::Private,
        AttributeType::Sensitive,
        AttributeType::AlwaysSensitive,
        AttributeType::NeverExtractable,
        AttributeType::Encrypt,
        AttributeType::Decrypt,
    ],
    must_be_false: &[AttributeType::Extractable],
    must_not_be_true: &[
        AttributeType::Wrap,
        AttributeType::Unwrap,
        AttributeType::Sign,
        AttributeType::Verify,
        AttributeType::Derive,
    ],
};

/// How many protective attributes a template includes. Tokens refuse different ones, so we try each template in turn.
/// The essential attributes are read back afterwards.
#[derive(Clone, Copy)]
enum KeyTemplate {
    Full,
    /// For CloudHSM, where these attributes are fixed or unsupported.
    Lean,
    /// For tpm2-pkcs11, whose key pairs always both sign and decrypt. Also for Yubico's modules 2.6.0 to 2.7.1, which take
    /// any `CKA_UNWRAP` for true.
    Leanest,
}

impl KeyTemplate {
    fn build(self, label: &KeyLabel, wanted: &[&[Attribute]]) -> Vec<Attribute> {
        let mut template = wanted.concat();
        template.extend([
            Attribute::Label(label.as_str().into()),
            Attribute::Id(label.as_str().into()),
            Attribute::Token(true),
            Attribute::Modifiable(false),
        ]);

        template.retain(|attribute| match attribute {
            Attribute::Modifiable(_) | Attribute::SignRecover(_) | Attribute::Private(false) => {
                matches!(self, Self::Full)
            }
            Attribute::Encrypt(false)
            | Attribute::Sign(false)
            | Attribute::Verify(false)
            | Attribute::Decrypt(false)
            | Attribute::Unwrap(false) => !matches!(self, Self::Leanest),
            _ => true,
        });
        template
    }

    /// Calls `generate` with successively leaner templates, as long as it fails without creating a key.
    fn try_each<T>(
        session: &Session,
        label: &KeyLabel,
        generate: impl Fn(Self) -> Result<T, Error>,
    ) -> Result<(), Error> {
        let mut generated = generate(Self::Full);
        for leaner in [Self::Lean, Self::Leanest] {
            // A failed call may still have created the key, and a second key would make the label ambiguous.
            if generated.is_err() && ensure_label_unused(session, label).is_ok() {
                generated = generate(leaner);
            }
        }
        generated.map(drop)
    }
}

/// The attributes requested for every secret or private key.
const NON_EXTRACTABLE_ATTRIBUTES: [Attribute; 5] = [
    Attribute::Private(true),
    Attribute::Sensitive(true),
    Attribute::Extractable(false),
    Attribute::Unwrap(false),
    Attribute::Derive(false),
];

pub(super) fn generate_seal_key(
    login: &Pkcs11UserSession,
    label: &KeyLabel,
) -> Result<(), TokenCallError> {
    let own = [
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::KeyType(KeyType::AES),
        Attribute::ValueLen(SEAL_KEY_BYTES.into()),
        Attribute::Encrypt(true),
        Attribute::Decrypt(true),
        Attribute::Wrap(false),
        Attribute::Sign(false),
        Attribute::Verify(false),
    ];

    let generated = KeyTemplate::try_each(&login.session, label, |template| {
        login.session.generate_key(
            &Mechanism::AesKeyGen,
            &template.build(label, &[&own, &NON_EXTRACTABLE_ATTRIBUTES]),
        )
    });
    generated.map_err(|e| mechanism_error(login, "CKM_AES_KEY_GEN with a 256-bit key", e))
}

pub(super) fn generate_pair(
    session: &Session,
    label: &KeyLabel,
    mechanism: &Mechanism,
    public: &[Attribute],
    private: &[Attribute],
) -> Result<(), Error> {
    KeyTemplate::try_each(session, label, |template| {
        let public = template.build(label, &[public, &[Attribute::Private(false)]]);
        let private = template.build(
            label,
            &[
                private,
                &NON_EXTRACTABLE_ATTRIBUTES,
                &[Attribute::SignRecover(false)],
            ],
        );
        session.generate_key_pair(mechanism, &public, &private)
    })
}

/// The seal key with this label. Checks its attributes on first use in each session.
pub(super) fn seal_key(
    login: &mut Pkcs11UserSession,
    label: &KeyLabel,
) -> Result<ObjectHandle, TokenCallError> {
    if let Some(key) = login.keys.seal.get(label) {
        return Ok(*key);
    }

    let key = find_one(&login.session, ObjectClass::SECRET_KEY, "seal key", label)?;

    // Somebody may have imported a key that they know, or made an extractable one, under this label.
    check_seal_key(&login.session, key, label)?;
    login.keys.seal.insert(label.clone(), key);
    Ok(key)
}

pub(super) fn seal_key_exists(
    login: &Pkcs11UserSession,
    label: &KeyLabel,
) -> Result<bool, TokenCallError> {
    let session = &login.session;

    // An RSA seal key is a private key, but so is a node key, which must not count.
    for key in find_all(session, ObjectClass::PRIVATE_KEY, label)? {
        if session
            .get_attributes(key, &[AttributeType::KeyType])?
            .contains(&Attribute::KeyType(KeyType::RSA))
        {
            return Ok(true);
        }
    }

    Ok(!find_all(session, ObjectClass::SECRET_KEY, label)?.is_empty())
}

/// Lists keys by label. It lists only private objects, since anybody can create a public one without a PIN.
pub(super) fn list(session: &Session, prefix: &KeyLabel) -> Result<Vec<KeyLabel>, TokenCallError> {
    let mut keys = Vec::new();
    for class in [ObjectClass::SECRET_KEY, ObjectClass::PRIVATE_KEY] {
        keys.extend(session.find_objects(&[
            Attribute::Token(true),
            Attribute::Private(true),
            Attribute::Class(class),
        ])?);
    }
    labels_of(session, &keys, prefix)
}

/// The labels of `objects` that begin with `prefix`.
pub(super) fn labels_of(
    session: &Session,
    objects: &[ObjectHandle],
    prefix: &KeyLabel,
) -> Result<Vec<KeyLabel>, TokenCallError> {
    let mut labels = Vec::new();
    for object in objects {
        if let [Attribute::Label(label)] =
            &session.get_attributes(*object, &[AttributeType::Label])?[..]
            && label.starts_with(prefix.as_str().as_bytes())
        {
            labels.extend(String::from_utf8_lossy(label).parse::<KeyLabel>());
        }
    }

    labels.truncate(MAX_LABELS);
    Ok(labels)
}

/// Destroys every secret, private and public key with this label, and returns the count.
pub(super) fn destroy(
    login: &mut Pkcs11UserSession,
    label: &KeyLabel,
) -> Result<usize, TokenCallError> {
    // Forget the handles first, so that none stays cached if the destruction fails halfway.
    login.keys.seal.remove(label);
    login.keys.node.remove(label);
    login.keys.rsa.remove(label);

    let mut destroyed = 0;
    for class in [
        ObjectClass::SECRET_KEY,
        ObjectClass::PRIVATE_KEY,
        ObjectClass::PUBLIC_KEY,
    ] {
        for key in find_all(&login.session, class, label)? {
            login.session.destroy_object(key)?;
            destroyed += 1;
        }
    }
    Ok(destroyed)
}

/// Fails if any object has this label, whatever its class, so that nothing is overwritten.
pub(super) fn ensure_label_unused(
    session: &Session,
    label: &KeyLabel,
) -> Result<(), TokenCallError> {
    ensure_none_found(&find_any(session, label)?, label)
}

/// Fails if any object outside this class has this label.
pub(super) fn ensure_label_unused_outside(
    session: &Session,
    class: ObjectClass,
    label: &KeyLabel,
) -> Result<(), TokenCallError> {
    let of_class = find_all(session, class, label)?;
    let mut found = find_any(session, label)?;
    found.retain(|object| !of_class.contains(object));
    ensure_none_found(&found, label)
}

fn find_any(session: &Session, label: &KeyLabel) -> Result<Vec<ObjectHandle>, TokenCallError> {
    let template = [
        Attribute::Token(true),
        Attribute::Label(label.as_str().into()),
    ];
    Ok(session.find_objects(&template)?)
}

fn ensure_none_found(found: &[ObjectHandle], label: &KeyLabel) -> Result<(), TokenCallError> {
    if found.is_empty() {
        return Ok(());
    }
    Err(HsmError::AlreadyExists {
        label: label.to_string(),
    }
    .into())
}

/// The single object with this class and label.
pub(super) fn find_one(
    session: &Session,
    class: ObjectClass,
    what: &str,
    label: &KeyLabel,
) -> Result<ObjectHandle, TokenCallError> {
    let what = what.to_owned();
    let name = label.to_string();
    match find_all(session, class, label)?.as_slice() {
        [] => Err(HsmError::KeyMissing { what, label: name }.into()),
        [one] => Ok(*one),
        // Labels are not unique in PKCS#11, so the first match could be a key that somebody else has put there.
        many => Err(HsmError::AmbiguousKey {
            what,
            label: name,
            count: many.len(),
        }
        .into()),
    }
}

pub(super) fn find_all(
    session: &Session,
    class: ObjectClass,
    label: &KeyLabel,
) -> Result<Vec<ObjectHandle>, TokenCallError> {
    let template = [
        Attribute::Token(true),
        Attribute::Class(class),
        Attribute::Label(label.as_str().into()),
    ];
    Ok(session.find_objects(&template)?)
}

/// Compares the attributes that the token reports with those the key must have.
pub(super) fn check_flags(
    session: &Session,
    key: ObjectHandle,
    label: &KeyLabel,
    expected: &RequiredKeyAttributes,
) -> Result<(), TokenCallError> {
    let all = [
        expected.must_be_true,
        expected.must_be_false,
        expected.must_not_be_true,
    ]
    .concat();
    let reported: HashMap<AttributeType, bool> = session
        .get_attributes(key, &all)?
        .iter()
        .filter_map(|attribute| Some((attribute.attribute_type(), flag(attribute)?)))
        .collect();
    let value = |name: &AttributeType| reported.get(name).copied();

    let mut problems = Vec::new();
    for name in expected.must_be_true {
        problems.extend(describe_mismatch(*name, value(name), true));
    }
    for name in expected.must_be_false {
        problems.extend(describe_mismatch(*name, value(name), false));
    }
    for name in expected.must_not_be_true {
        problems.extend(describe_mismatch(*name, value(name).or(Some(false)), false));
    }

    if problems.is_empty() {
        return Ok(());
    }
    Err(HsmError::UnsafeKey {
        label: label.to_string(),
        problem: problems.join(", "),
    }
    .into())
}

/// Turns `CKR_MECHANISM_INVALID` and similar codes into an error that names the missing mechanism.
pub(super) fn mechanism_error(
    login: &Pkcs11UserSession,
    mechanism: &str,
    error: Error,
) -> TokenCallError {
    if !is_unsupported(&error) {
        return error.into();
    }

    HsmError::MechanismUnsupported {
        token: login.id.clone(),
        mechanism: mechanism.to_owned(),
    }
    .into()
}

fn check_seal_key(
    session: &Session,
    key: ObjectHandle,
    label: &KeyLabel,
) -> Result<(), TokenCallError> {
    check_flags(session, key, label, &SEAL_KEY)?;

    let attributes =
        session.get_attributes(key, &[AttributeType::KeyType, AttributeType::ValueLen])?;
    let is_aes = attributes.contains(&Attribute::KeyType(KeyType::AES));
    let is_256 = attributes.contains(&Attribute::ValueLen(SEAL_KEY_BYTES.into()));
    if is_aes && is_256 {
        return Ok(());
    }

    let problem = "it is not a 256-bit AES key".to_owned();
    Err(HsmError::UnsafeKey {
        label: label.to_string(),
        problem,
    }
    .into())
}

fn describe_mismatch(
    name: AttributeType,
    reported: Option<bool>,
    expected: bool,
) -> Option<String> {
    match reported {
        Some(value) if value == expected => None,
        Some(value) => Some(format!("{name} is {value}, expected {expected}")),
        None => Some(format!("{name} is not reported, expected {expected}")),
    }
}

fn flag(attribute: &Attribute) -> Option<bool> {
    match attribute {
        Attribute::Token(value)
        | Attribute::Private(value)
        | Attribute::Sensitive(value)
        | Attribute::AlwaysSensitive(value)
        | Attribute::Extractable(value)
        | Attribute::NeverExtractable(value)
        | Attribute::Encrypt(value)
        | Attribute::Decrypt(value)
        | Attribute::Wrap(value)
        | Attribute::Unwrap(value)
        | Attribute::Sign(value)
        | Attribute::Verify(value)
        | Attribute::Derive(value) => Some(*value),
        _ => None,
    }
}
