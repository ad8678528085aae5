//! A backup's document and trailer as JSON. Parsing accepts only exactly what we would write.

use quorum::{
    AdminChain, EarlierKeys, FormatVersion1, HsmKey, ManifestChain, Name, SignedAdminRecord,
    SignedManifest, Timestamp,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize, Serializer};

use super::error::BackupError;
use crate::escrow::EscrowedSecret;
use crate::hsm_secret::WrappedHsmSecret;
use crate::registry_mac::{RegistryRow, RegistryRows, RegistryTable, StoredRegistry};
use crate::sealing_key::{SealedKey, SealedSecret};
use crate::state_dir::check_wraps;

/// The backup's second line.
///
/// It serialises as canonical JSON by itself: its members and the registry's are declared in sorted order. Sorting
/// 100,000 rows' members at run time would take several times the memory of the file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct BackupDocument {
    /// The admin records after genesis.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        serialize_with = "sorted"
    )]
    admin: Vec<SignedAdminRecord>,
    #[serde(serialize_with = "sorted")]
    pub(super) backup_key: KeyJson,
    #[serde(serialize_with = "sorted")]
    pub(super) chain: Vec<SignedManifest>,
    /// The signed note.
    pub(super) checkpoint: String,
    pub(super) created: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) earlier_keys: Option<EarlierKeys>,
    #[serde(serialize_with = "sorted")]
    pub(super) log_key: KeyJson,
    /// The node that signs the backup.
    pub(super) node: Name,
    registry: RegistryJson,
    /// The program that made the backup.
    pub(super) tool: String,
    pub(super) v: FormatVersion1,
    #[serde(serialize_with = "sorted")]
    wraps: Vec<WrapJson>,
}

/// The backup's third line.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct BackupTrailer {
    /// Covers the first two lines.
    #[serde(with = "hex::serde")]
    pub(super) sha256: [u8; 32],
    #[serde(with = "hex::serde")]
    pub(super) mac: [u8; 32],
    /// 64 bytes.
    #[serde(with = "hex::serde")]
    pub(super) signature: Vec<u8>,
}

/// A 32-byte key under K: `nonce || ciphertext || tag`, and its escrow where there is a recovery quorum.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct KeyJson {
    #[serde(with = "hex::serde")]
    sealed: Vec<u8>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    escrow: Option<EscrowedSecret>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct WrapJson {
    #[serde(flatten)]
    key: HsmKey,
    #[serde(with = "hex::serde")]
    iv: Vec<u8>,
    #[serde(with = "hex::serde")]
    ciphertext: Vec<u8>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RegistryJson {
    generation: u64,
    #[serde(with = "hex::serde")]
    mac: [u8; 32],
    tables: Vec<TableJson>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct TableJson {
    #[serde(with = "hex::serde")]
    mac: [u8; 32],
    name: String,
    rows: Vec<RowJson>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RowJson {
    /// Exactly as stored in the table, since the MAC covers these bytes.
    body: String,
    key: String,
    #[serde(with = "hex::serde")]
    mac: [u8; 32],
}

/// The inputs for a document.
pub(super) struct BackupContents<'a> {
    pub(super) created: Timestamp,
    pub(super) tool: &'a str,
    pub(super) node: &'a Name,
    pub(super) chain: &'a ManifestChain,
    pub(super) admin: &'a [SignedAdminRecord],
    pub(super) wraps: &'a [WrappedHsmSecret],
    pub(super) earlier_keys: Option<&'a EarlierKeys>,
    pub(super) log_key: &'a SealedKey,
    pub(super) backup_key: &'a SealedKey,
    pub(super) stored: &'a StoredRegistry,
    pub(super) checkpoint: &'a str,
}

impl BackupDocument {
    pub(super) fn new(contents: &BackupContents<'_>) -> Self {
        let wrap = |wrap: &WrappedHsmSecret| WrapJson {
            key: wrap.key.clone(),
            iv: wrap.sealed.iv.clone(),
            ciphertext: wrap.sealed.ciphertext.clone(),
        };
        let key = |key: &SealedKey| KeyJson {
            sealed: key.sealed.to_bytes(),
            escrow: key.escrow.clone(),
        };

        Self {
            v: FormatVersion1,
            created: contents.created,
            tool: contents.tool.to_owned(),
            node: contents.node.clone(),
            chain: contents.chain.manifests().to_vec(),
            admin: contents.admin.to_vec(),
            wraps: contents.wraps.iter().map(wrap).collect(),
            earlier_keys: contents.earlier_keys.cloned(),
            log_key: key(contents.log_key),
            backup_key: key(contents.backup_key),
            registry: RegistryJson::new(contents.stored),
            checkpoint: contents.checkpoint.to_owned(),
        }
    }

    pub(super) fn read(line: &[u8]) -> Result<Self, BackupError> {
        read_canonical(line, "document", Self::to_bytes)
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a document has string keys")
    }

    /// The admin records, verified from genesis on.
    pub(super) fn admin(&self, chain: &ManifestChain) -> Result<&[SignedAdminRecord], BackupError> {
        if let Some(mut sets) = AdminChain::from_genesis(chain) {
            for record in &self.admin {
                sets.append(record.clone())?;
            }
        } else if !self.admin.is_empty() {
            return Err(BackupError::NoAdminSet);
        }
        Ok(&self.admin)
    }

    /// Exactly one wrap for each HSM key in the current manifest.
    pub(super) fn wraps(
        &self,
        chain: &ManifestChain,
    ) -> Result<Vec<WrappedHsmSecret>, BackupError> {
        let wrap = |wrap: &WrapJson| WrappedHsmSecret {
            key: wrap.key.clone(),
            sealed: hsm_client::HsmCiphertext {
                iv: wrap.iv.clone(),
                ciphertext: wrap.ciphertext.clone(),
            },
        };

        let wraps: Vec<_> = self.wraps.iter().map(wrap).collect();
        check_wraps(chain, &wraps)?;
        Ok(wraps)
    }

    /// All four protected tables in order, each with its rows sorted by key.
    pub(super) fn stored(&self) -> Result<StoredRegistry, BackupError> {
        let RegistryJson {
            generation,
            mac,
            tables,
        } = &self.registry;
        let names = tables.iter().map(|table| table.name.as_str());
        if !names.eq(RegistryTable::ALL.map(RegistryTable::name)) {
            return Err(BackupError::Tables);
        }

        let mut rows = RegistryRows::default();
        let mut macs = std::collections::BTreeMap::new();
        for (table, json) in RegistryTable::ALL.into_iter().zip(tables) {
            if !json.rows.is_sorted_by(|a, b| a.key < b.key) {
                return Err(BackupError::RowOrder(table.name()));
            }
            for row in &json.rows {
                let body = row.body.clone();
                let mac = row.mac;
                rows.put(table, row.key.clone(), RegistryRow { body, mac });
            }
            let count = i64::try_from(json.rows.len()).expect("rows fit into 63 bits");
            macs.insert(table, (count, json.mac));
        }

        Ok(StoredRegistry {
            generation: *generation,
            root: *mac,
            rows,
            tables: macs,
        })
    }
}

impl RegistryJson {
    fn new(stored: &StoredRegistry) -> Self {
        let row = |(key, row): (&String, &RegistryRow)| RowJson {
            key: key.clone(),
            body: row.body.clone(),
            mac: row.mac,
        };
        let table = |table: RegistryTable| TableJson {
            name: table.name().to_owned(),
            mac: stored.tables.get(&table).map_or([0; 32], |(_, mac)| *mac),
            rows: stored.rows.table(table).iter().map(row).collect(),
        };

        Self {
            generation: stored.generation,
            mac: stored.root,
            tables: RegistryTable::ALL.into_iter().map(table).collect(),
        }
    }
}

impl KeyJson {
    pub(super) fn sealed(&self) -> Result<SealedKey, BackupError> {
        Ok(SealedKey {
            sealed: SealedSecret::from_bytes(&self.sealed).ok_or(BackupError::Key)?,
            escrow: self.escrow.clone(),
        })
    }
}

impl BackupTrailer {
    pub(super) fn read(line: &[u8]) -> Result<Self, BackupError> {
        read_canonical(line, "trailer", Self::to_bytes)
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        base::json::canonical(self)
    }
}

fn sorted<T: Serialize, S: Serializer>(member: &T, serializer: S) -> Result<S::Ok, S::Error> {
    let mut value = serde_json::to_value(member).map_err(serde::ser::Error::custom)?;
    value.sort_all_objects();
    value.serialize(serializer)
}

fn read_canonical<T: DeserializeOwned>(
    line: &[u8],
    what: &'static str,
    to_bytes: fn(&T) -> Vec<u8>,
) -> Result<T, BackupError> {
    let value: T = serde_json::from_slice(line).map_err(|error| BackupError::Json {
        what,
        detail: error.to_string(),
    })?;

    if to_bytes(&value) == line {
        Ok(value)
    } else {
        Err(BackupError::NotCanonical(what))
    }
}
