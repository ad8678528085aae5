//! Small private data objects (`CKO_DATA`), for values that must not roll back with the disk.
//!
//! Tokens cannot change a value in place (SoftHSM2: `CKR_ATTRIBUTE_READ_ONLY`), so a write creates the new object and
//! then deletes the old one. `CKA_APPLICATION` holds the version: `dta:1`, `dta:2` and so on. If a crash leaves two,
//! the higher one wins and the next write cleans up.
//!
//! Only the user can access private objects. The security officer writes public ones. Anybody who reaches the token can
//! read and replace those without a PIN, so their content must authenticate itself. A lookup therefore searches only
//! one kind: a public object never hides a private one, whatever version it claims.

use cryptoki::error::{Error, RvError};
use cryptoki::object::{Attribute, AttributeType, ObjectClass, ObjectHandle};
use cryptoki::session::Session;

use super::error::{TokenCallError, describe_error, is_unsupported};
use super::keys::{ensure_label_unused_outside, labels_of};
use hsm_client::HsmError;
use hsm_client::types::KeyLabel;

/// Who may read and write an object (`CKA_PRIVATE`).
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DataObjectVisibility {
    User,
    Everybody,
}

/// One of the objects with a given label.
struct DataObjectVersion {
    object: ObjectHandle,
    number: u64,
    value: Vec<u8>,
}

/// Writes the next version, reads it back, then destroys the earlier ones.
pub(super) fn put(
    session: &Session,
    visibility: DataObjectVisibility,
    label: &KeyLabel,
    bytes: &[u8],
) -> Result<(), TokenCallError> {
    let earlier = versions(session, visibility, label)?;
    if earlier.is_empty() {
        ensure_label_unused_outside(session, ObjectClass::DATA, label)?;
    }

    // If somebody created an object with the maximum version, the two tie until the old one is destroyed.
    let number = earlier
        .iter()
        .map(|version| version.number)
        .max()
        .unwrap_or(0)
        .saturating_add(1);
    let object =
        create(session, (visibility, number), label, bytes).map_err(|error| {
            match earlier.is_empty() && lacks_data_objects(&error) {
                true => HsmError::NoDataObjects {
                    problem: describe_error(&error),
                }
                .into(),
                false => TokenCallError::from(error),
            }
        })?;

    if read_version(session, object)?.value != bytes {
        let problem = format!(
            "the data object {:?} reads back differently from what was written",
            label.as_str()
        );
        return Err(TokenCallError::lost_because(problem));
    }

    for version in earlier {
        session.destroy_object(version.object)?;
    }
    Ok(())
}

/// Writes a throw-away object, finds it by its label, and destroys it.
pub(super) fn test_round_trip(
    session: &Session,
    visibility: DataObjectVisibility,
    label: &KeyLabel,
) -> Result<(), TokenCallError> {
    let tried =
        put(session, visibility, label, b"check").and_then(|()| get(session, visibility, label));
    for object in find(session, visibility, label)? {
        session.destroy_object(object)?;
    }
    tried.map(drop)
}

/// Some tokens without data objects report that as being out of memory.
fn lacks_data_objects(error: &Error) -> bool {
    is_unsupported(error) || matches!(error, Error::Pkcs11(RvError::DeviceMemory, _))
}

/// Creates version `number` and leaves other versions in place.
pub(super) fn create(
    session: &Session,
    (visibility, number): (DataObjectVisibility, u64),
    label: &KeyLabel,
    bytes: &[u8],
) -> Result<ObjectHandle, Error> {
    session.create_object(&[
        Attribute::Class(ObjectClass::DATA),
        Attribute::Token(true),
        // The order matters. YubiHSM2's library stops at the first attribute that it refuses, and keeps its mutex if that
        // is `CKA_PRIVATE`. Behind p11-kit it has a mutex, although we ask for no locks.
        Attribute::Modifiable(false),
        Attribute::Private(visibility == DataObjectVisibility::User),
        Attribute::Application(format!("dta:{number}").into()),
        Attribute::Label(label.as_str().into()),
        Attribute::Value(bytes.into()),
    ])
}

/// The value of the highest version.
pub(super) fn get(
    session: &Session,
    visibility: DataObjectVisibility,
    label: &KeyLabel,
) -> Result<Vec<u8>, TokenCallError> {
    // Such an object is harmless: it is never read, and hides no private one.
    if visibility == DataObjectVisibility::User
        && !find(session, DataObjectVisibility::Everybody, label)?.is_empty()
    {
        tracing::warn!(
            label = label.as_str(),
            "ignoring a public object with this label, which anybody could create without a PIN"
        );
    }

    let newest = versions(session, visibility, label)?
        .into_iter()
        .max_by_key(|version| version.number);
    newest.map(|version| version.value).ok_or_else(|| {
        let what = "data object".to_owned();
        HsmError::KeyMissing {
            what,
            label: label.to_string(),
        }
        .into()
    })
}

/// The objects with this label and visibility, regardless of who made them.
pub(super) fn find(
    session: &Session,
    visibility: DataObjectVisibility,
    label: &KeyLabel,
) -> Result<Vec<ObjectHandle>, TokenCallError> {
    let template = [
        Attribute::Token(true),
        Attribute::Class(ObjectClass::DATA),
        Attribute::Private(visibility == DataObjectVisibility::User),
        Attribute::Label(label.as_str().into()),
    ];
    match session.find_objects(&template) {
        Err(error) if is_unsupported(&error) => Ok(Vec::new()),
        found => Ok(found?),
    }
}

/// The labels that begin with `prefix`, of the objects with this visibility.
pub(super) fn list(
    session: &Session,
    visibility: DataObjectVisibility,
    prefix: &KeyLabel,
) -> Result<Vec<KeyLabel>, TokenCallError> {
    let template = [
        Attribute::Token(true),
        Attribute::Class(ObjectClass::DATA),
        Attribute::Private(visibility == DataObjectVisibility::User),
    ];
    match session.find_objects(&template) {
        Err(error) if is_unsupported(&error) => Ok(Vec::new()),
        found => labels_of(session, &found?, prefix),
    }
}

fn versions(
    session: &Session,
    visibility: DataObjectVisibility,
    label: &KeyLabel,
) -> Result<Vec<DataObjectVersion>, TokenCallError> {
    let objects = find(session, visibility, label)?;
    objects
        .into_iter()
        .map(|object| read_version(session, object))
        .collect()
}

/// An object that somebody else created has version 0, so any of ours takes priority.
fn read_version(
    session: &Session,
    object: ObjectHandle,
) -> Result<DataObjectVersion, TokenCallError> {
    let wanted = [AttributeType::Application, AttributeType::Value];
    let mut version = DataObjectVersion {
        object,
        number: 0,
        value: Vec::new(),
    };

    for attribute in session.get_attributes(object, &wanted)? {
        match attribute {
            Attribute::Application(name) => {
                version.number = parse_version_number(&name).unwrap_or(0)
            }
            Attribute::Value(value) => version.value = value,
            _ => {}
        }
    }
    Ok(version)
}

fn parse_version_number(application: &[u8]) -> Option<u64> {
    std::str::from_utf8(application)
        .ok()?
        .strip_prefix("dta:")?
        .parse()
        .ok()
}
