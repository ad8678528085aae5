//! The only way in which the authority destroys or overwrites anything on a token, or sends it `k_hsm`. The crate's
//! `clippy.toml` forbids those calls everywhere else.
//!
//! Labels prove nothing, because every HSM of an epoch has its seal key under the same label. Serial numbers are
//! self-reported. So a token proves which one it is by signing a fresh challenge with a node key. A socket can be pointed
//! elsewhere at any time, so a proof holds for one connection. Each step of a change proves afresh.
#![allow(
    clippy::disallowed_methods,
    reason = "this module has the token prove itself first"
)]

use hsm_client::{HsmClient, HsmError, PinnedHsmConnection};
use operator_protocol::operator::HsmCheckpointStatus;
use quorum::{AuthorityId, HsmKey, ManifestChain, Name, NodeKey, SignaturePurpose};
use state::{
    AnchorCheck, AnchorObject, HsmSecret, PendingSealKeyObject, SEAL_KEY_PREFIX, SealContext,
    StateDir, WrappedHsmSecret, checkpoint_label, unwrap_k_hsm, wrap_k_hsm,
};

use super::other_hsms::ManifestHsm;
use super::ownership::HsmOwner;
use super::token::{HsmTokenError, compare_log, read_object};

/// The purpose under which an HSM's node key signs to prove its presence. The message is 32 fresh random bytes.
const CHALLENGE: SignaturePurpose = SignaturePurpose::new("dta hsm challenge v1");

/// A token that has signed with its node key. It may still be another machine's.
pub(crate) struct IdentifiedToken {
    connection: PinnedHsmConnection,
    key: HsmKey,
}

/// A token that this machine owns. It has proved which one it is, or, as a newcomer, that it is no current HSM.
pub(crate) struct VerifiedToken<'a> {
    connection: PinnedHsmConnection,
    owner: &'a HsmOwner,
    serial: Name,
    anchor: AnchorCheck,
}

impl IdentifiedToken {
    /// Has the token prove that it is `member`.
    pub(crate) fn prove(
        connection: PinnedHsmConnection,
        member: &ManifestHsm,
    ) -> Result<Self, HsmTokenError> {
        if challenge(connection.client(), &member.node)? != NodeChallengeOutcome::Signed {
            return Err(HsmTokenError::OtherNodeKey(member.node.node.clone()));
        }
        Ok(Self {
            connection,
            key: member.key.clone(),
        })
    }

    pub(crate) fn client(&self) -> &HsmClient {
        self.connection.client()
    }

    pub(crate) fn serial(&self) -> &Name {
        &self.key.hsm
    }

    /// Checks that this machine owns the token.
    pub(crate) fn verify_ownership<'a>(
        self,
        owner: &'a HsmOwner,
        chain: &ManifestChain,
    ) -> Result<VerifiedToken<'a>, HsmTokenError> {
        let anchor = self.refresh_and_compare(owner, chain)?;
        VerifiedToken::new(self.connection, owner, self.key.hsm, anchor)
    }

    /// Compares this machine with what the token holds now, and not with a library's cache.
    pub(super) fn refresh_and_compare(
        &self,
        owner: &HsmOwner,
        chain: &ManifestChain,
    ) -> Result<AnchorCheck, HsmTokenError> {
        self.client().refresh()?;
        owner.compare(self.client(), chain, &self.key)
    }

    /// Makes this machine the token's owner, whoever that was. It destroys no key. `hsm_checkpoints` are the
    /// checkpoints that were found on all tokens of this D-TA.
    pub(crate) fn take_ownership(
        self,
        owner: &HsmOwner,
        chain: &ManifestChain,
        hsm_checkpoints: &[Vec<u8>],
    ) -> Result<(), HsmTokenError> {
        let token = VerifiedToken::new(
            self.connection,
            owner,
            self.key.hsm,
            AnchorCheck::TokenBehind,
        )?;
        let client = token.client();
        let authority = chain.authority_id();

        // The other machine's seal key may be all that opens its state, so it must not pass for a leftover of ours.
        if read_object(client, &PendingSealKeyObject::label(&authority))?.is_some() {
            token.record_pending_key(authority, None)?;
        }
        for label in client.list_keys(SEAL_KEY_PREFIX)? {
            owner.ignore_seal_key(label.as_str());
        }

        // The checkpoint comes first. With only our anchor, the other machine would still own the token too.
        client.put_data_if_kept(
            &checkpoint_label(&authority),
            &owner.log.hsm_checkpoint_after(hsm_checkpoints),
        )?;
        Ok(token.write_anchor(chain)?)
    }
}

impl<'a> VerifiedToken<'a> {
    fn new(
        connection: PinnedHsmConnection,
        owner: &'a HsmOwner,
        serial: Name,
        anchor: AnchorCheck,
    ) -> Result<Self, HsmTokenError> {
        // Anybody with a copy of the disk can start a sealed authority, so it must not change a token.
        if !owner.may_write() {
            return Err(HsmTokenError::Sealed);
        }
        Ok(Self {
            connection,
            owner,
            serial,
            anchor,
        })
    }

    /// A token that is to be added. It proves that it has no current node key.
    ///
    /// An earlier attempt or membership may have left an anchor and a checkpoint. Both must agree with this machine.
    pub(crate) fn for_new_hsm(
        connection: PinnedHsmConnection,
        serial: Name,
        owner: &'a HsmOwner,
        chain: &ManifestChain,
    ) -> Result<Self, HsmTokenError> {
        let client = connection.client();
        client.refresh()?;

        // A current HSM may answer on this socket under another serial number. Its live keys have the labels that an
        // addition destroys as leftovers.
        if let Some(member) = current_member(client, chain)? {
            return Err(HsmTokenError::IsMember(member.key.hsm));
        }

        if let Some(anchor) = read_object(client, &AnchorObject::label(&chain.authority_id()))? {
            AnchorObject::decode(&anchor)?.compare(chain)?;
        }
        compare_log(client, chain, &owner.log)?;
        Self::new(connection, owner, serial, AnchorCheck::TokenBehind)
    }

    /// The connection, for reading and for making keys. A token never overwrites a key.
    pub(crate) fn client(&self) -> &HsmClient {
        self.connection.client()
    }

    pub(crate) fn serial(&self) -> &Name {
        &self.serial
    }

    /// The user id of the token's process.
    pub(crate) fn user(&self) -> u32 {
        self.connection.peer_uid()
    }

    /// Destroys a seal key or a node key.
    ///
    /// A token with a current node key never loses a label of the current manifest. A label that any manifest lists goes
    /// only while the HSM in use opens the state, so the last seal key that opens always stays.
    pub(crate) fn destroy(&self, label: &Name, state: &StateDir) -> Result<(), HsmTokenError> {
        let chain = state.chain();
        let lists_it = |manifest: &quorum::Manifest| {
            manifest.hsm_keys.iter().any(|key| key.key_label == *label)
                || manifest.node_keys.iter().any(|key| key.node == *label)
        };

        if lists_it(chain.current())
            && let Some(member) = current_member(self.client(), chain)?
        {
            return Err(HsmTokenError::IsMember(member.key.hsm));
        }
        if chain
            .manifests()
            .iter()
            .any(|signed| lists_it(&signed.manifest))
        {
            self.owner
                .verify_in_use(chain)?
                .decrypt_stored_wrap(state)?;
        }

        self.client().destroy_key(label.as_str())?;

        // The caller logs the key as destroyed, so do not rely on the token's report of success.
        if label.as_str().starts_with(SEAL_KEY_PREFIX) && self.has_seal_key(label)? {
            return Err(HsmTokenError::NotDestroyed(label.clone()));
        }
        Ok(())
    }

    /// Whether the token has a seal key with this label.
    pub(crate) fn has_seal_key(&self, label: &Name) -> Result<bool, HsmTokenError> {
        Ok(self.client().seal_key_exists(label.as_str())?)
    }

    /// Decrypts this token's stored wrap.
    pub(crate) fn decrypt_stored_wrap(&self, state: &StateDir) -> Result<HsmSecret, HsmTokenError> {
        decrypt_stored_wrap(self.client(), &self.serial, state)
    }

    /// Has the token wrap `k_hsm` under `key`.
    pub(crate) fn wrap(
        &self,
        key: &HsmKey,
        context: &SealContext,
        k_hsm: &HsmSecret,
    ) -> Result<WrappedHsmSecret, HsmError> {
        wrap_k_hsm(self.client(), key, context, k_hsm)
    }

    /// Brings the anchor up to date. After that the token refuses every older backup, so this state must open first.
    pub(crate) fn advance_anchor(&self, state: &StateDir) -> Result<(), HsmTokenError> {
        self.decrypt_stored_wrap(state)?;
        if self.anchor == AnchorCheck::TokenBehind {
            self.write_anchor(state.chain())?;
        }
        Ok(())
    }

    pub(crate) fn write_anchor(&self, chain: &ManifestChain) -> Result<(), HsmError> {
        let label = AnchorObject::label(&chain.authority_id());
        self.client()
            .put_data_if_kept(&label, &AnchorObject::from_chain(chain).encode())
    }

    /// Stores the log's last checkpoint.
    pub(crate) fn write_checkpoint(
        &self,
        authority: AuthorityId,
    ) -> Result<HsmCheckpointStatus, HsmError> {
        let label = checkpoint_label(&authority);

        // Carry over the token's `begun_anew`, or a machine whose log began later would ignore this checkpoint.
        let earlier = read_object(self.client(), &label)?;
        let hsm_checkpoint = self.owner.log.hsm_checkpoint_after(earlier.as_slice());

        match self.client().put_data(&label, &hsm_checkpoint) {
            // A full token refuses a new label as one without data objects does, but it has an anchor.
            Err(HsmError::NoDataObjects { problem }) => Ok(
                match read_object(self.client(), &AnchorObject::label(&authority))? {
                    Some(_) => HsmCheckpointStatus::Failed { reason: problem },
                    None => HsmCheckpointStatus::Unsupported,
                },
            ),
            written => written.map(|()| HsmCheckpointStatus::Ready),
        }
    }

    /// Records on the token which seal key will be generated, or that none is being generated.
    pub(crate) fn record_pending_key(
        &self,
        authority: AuthorityId,
        key: Option<Name>,
    ) -> Result<(), HsmError> {
        let object = PendingSealKeyObject::new(authority, key);
        self.client()
            .put_data_if_kept(&PendingSealKeyObject::label(&authority), &object.encode())
    }

    /// The seal key that the token's note names.
    pub(crate) fn pending_key(
        &self,
        authority: AuthorityId,
    ) -> Result<Option<Name>, HsmTokenError> {
        match read_object(self.client(), &PendingSealKeyObject::label(&authority))? {
            Some(bytes) => Ok(PendingSealKeyObject::decode(&bytes, authority)?.key),
            None => Ok(None),
        }
    }
}

/// Decrypts the stored wrap of the current HSM `serial`, as an unlock does. Only this shows that a seal key is the true
/// one, because the health check passes any AES key under its label.
pub(crate) fn decrypt_stored_wrap(
    client: &HsmClient,
    serial: &Name,
    state: &StateDir,
) -> Result<HsmSecret, HsmTokenError> {
    let wrap = state
        .wrap_for(serial.as_str())
        .expect("an open state directory has a wrap for each HSM of its manifest");
    decrypt_wrap(client, wrap, state.chain())
}

/// Has the token decrypt one of the current manifest's wraps, and checks the result.
pub(super) fn decrypt_wrap(
    client: &HsmClient,
    wrap: &WrappedHsmSecret,
    chain: &ManifestChain,
) -> Result<HsmSecret, HsmTokenError> {
    let check_value = &chain.current().check_value;
    unwrap_k_hsm(client, wrap, &SealContext::from_chain(chain), check_value)
        .map_err(HsmTokenError::from_seal_key_error)
}

/// The first current HSM whose node key this token has, or may have.
fn current_member(
    client: &HsmClient,
    chain: &ManifestChain,
) -> Result<Option<ManifestHsm>, HsmError> {
    for member in ManifestHsm::all(chain) {
        if challenge(client, &member.node)? != NodeChallengeOutcome::Absent {
            return Ok(Some(member));
        }
    }
    Ok(None)
}

/// A token's response to a challenge for one node key.
#[derive(PartialEq, Eq)]
enum NodeChallengeOutcome {
    Signed,
    /// The token has a key with that label, and the signature is wrong. That proves neither presence nor absence.
    Wrong,
    Absent,
}

fn challenge(client: &HsmClient, node: &NodeKey) -> Result<NodeChallengeOutcome, HsmError> {
    let message = CHALLENGE.frame(&hsm_client::types::random::<32>()?);
    match client.sign(node.node.as_str(), &message) {
        Ok(signature) if node.verify(&message, &signature).is_ok() => {
            Ok(NodeChallengeOutcome::Signed)
        }
        Ok(_) => Ok(NodeChallengeOutcome::Wrong),
        Err(HsmError::KeyMissing { .. }) => Ok(NodeChallengeOutcome::Absent),
        Err(error) => Err(error),
    }
}
