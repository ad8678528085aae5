//! The only way in which the authority destroys or overwrites anything on a token, or sends it `k_hsm`. The crate's
//! `clippy.toml` forbids those calls everywhere else.
//!
//! Labels prove nothing, because every HSM of an epoch has its seal key under the same label. Serial numbers are
//! self-reported. So a token proves which one it is by signing a fresh challenge with a node key. A socket can be pointed
//! elsewhere at any time, so a proof holds for one connection. Each step of a change proves afresh.
#![allow(clippy::disallowed_methods)]

use hsm_client::{HsmClient, HsmError, Pinned};
use operator_protocol::operator::HsmCheckpoint;
use quorum::{AuthorityId, HsmKey, ManifestChain, Name, NodeKey, Purpose};
use state::{
    AnchorCheck, AnchorObject, KHsm, PendingObject, SEAL_KEY_PREFIX, SealContext, StateDir, Wrap,
    checkpoint_label, open_k_hsm, wrap_k_hsm,
};

use super::other_hsms::Member;
use super::owner::Owner;
use super::token::{TokenError, compare_log, read_object};

/// The purpose under which an HSM's node key signs to prove its presence. The message is 32 fresh random bytes.
const CHALLENGE: Purpose = Purpose::new("dta hsm challenge v1");

/// A token that has signed with its node key. It may still be another machine's.
pub(crate) struct Identified {
    connection: Pinned,
    key: HsmKey,
}

/// A token that this machine owns. It has proved which one it is, or, as a newcomer, that it is no current HSM.
pub(crate) struct Proven<'a> {
    connection: Pinned,
    owner: &'a Owner,
    serial: Name,
    anchor: AnchorCheck,
}

impl Identified {
    /// Has the token prove that it is `member`.
    pub(crate) fn prove(connection: Pinned, member: &Member) -> Result<Self, TokenError> {
        if challenge(connection.client(), &member.node)? != Response::Signed {
            return Err(TokenError::OtherNodeKey(member.node.node.clone()));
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
    pub(crate) fn owned_by<'a>(
        self,
        owner: &'a Owner,
        chain: &ManifestChain,
    ) -> Result<Proven<'a>, TokenError> {
        let anchor = self.compare_afresh(owner, chain)?;
        Proven::new(self.connection, owner, self.key.hsm, anchor)
    }

    /// Compares this machine with what the token holds now, and not with a library's cache.
    pub(super) fn compare_afresh(
        &self,
        owner: &Owner,
        chain: &ManifestChain,
    ) -> Result<AnchorCheck, TokenError> {
        self.client().refresh()?;
        owner.compare(self.client(), chain, &self.key)
    }

    /// Makes this machine the token's owner, whoever that was. It destroys no key. `hsm_checkpoints` are the
    /// checkpoints that were found on all tokens of this D-TA.
    pub(crate) fn take(
        self,
        owner: &Owner,
        chain: &ManifestChain,
        keepsakes: &[Vec<u8>],
    ) -> Result<(), TokenError> {
        let token = Proven::new(
            self.connection,
            owner,
            self.key.hsm,
            AnchorCheck::TokenBehind,
        )?;
        let client = token.client();
        let authority = chain.authority_id();

        // The other machine's seal key may be all that opens its state, so it must not pass for a leftover of ours.
        if read_object(client, &PendingObject::label(&authority))?.is_some() {
            token.note_pending(authority, None)?;
        }
        for label in client.list_keys(SEAL_KEY_PREFIX)? {
            owner.overlook(label.as_str());
        }

        // The checkpoint comes first. With only our anchor, the other machine would still own the token too.
        client.put_data_if_kept(
            &checkpoint_label(&authority),
            &owner.log.keepsake_after(keepsakes),
        )?;
        Ok(token.write_anchor(chain)?)
    }
}

impl<'a> Proven<'a> {
    fn new(
        connection: Pinned,
        owner: &'a Owner,
        serial: Name,
        anchor: AnchorCheck,
    ) -> Result<Self, TokenError> {
        if !owner.may_write() {
            return Err(TokenError::Sealed);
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
    pub(crate) fn newcomer(
        connection: Pinned,
        serial: Name,
        owner: &'a Owner,
        chain: &ManifestChain,
    ) -> Result<Self, TokenError> {
        let client = connection.client();
        client.refresh()?;
        if let Some(member) = current_member(client, chain)? {
            return Err(TokenError::IsMember(member.key.hsm));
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
        self.connection.peer()
    }

    /// Destroys a seal key or a node key.
    ///
    /// A token with a current node key never loses a label of the current manifest. A label that any manifest lists goes
    /// only while the HSM in use opens the state, so the last seal key that opens always stays.
    pub(crate) fn destroy(&self, label: &Name, state: &StateDir) -> Result<(), TokenError> {
        let chain = state.chain();
        let lists_it = |manifest: &quorum::Manifest| {
            manifest.hsm_keys.iter().any(|key| key.key_label == *label)
                || manifest.node_keys.iter().any(|key| key.node == *label)
        };

        if lists_it(chain.current())
            && let Some(member) = current_member(self.client(), chain)?
        {
            return Err(TokenError::IsMember(member.key.hsm));
        }
        if chain
            .manifests()
            .iter()
            .any(|signed| lists_it(&signed.manifest))
        {
            self.owner.in_use(chain)?.open_wrap(state)?;
        }

        self.client().destroy_key(label.as_str())?;
        if label.as_str().starts_with(SEAL_KEY_PREFIX) && self.has(label)? {
            return Err(TokenError::StillThere(label.clone()));
        }
        Ok(())
    }

    /// Whether the token has a seal key with this label.
    pub(crate) fn has(&self, label: &Name) -> Result<bool, TokenError> {
        Ok(self.client().seal_key_exists(label.as_str())?)
    }

    /// Decrypts this token's stored wrap.
    pub(crate) fn open_wrap(&self, state: &StateDir) -> Result<KHsm, TokenError> {
        open_wrap(self.client(), &self.serial, state)
    }

    /// Has the token wrap `k_hsm` under `key`.
    pub(crate) fn wrap(
        &self,
        key: &HsmKey,
        context: &SealContext,
        k_hsm: &KHsm,
    ) -> Result<Wrap, HsmError> {
        wrap_k_hsm(self.client(), key, context, k_hsm)
    }

    /// Brings the anchor up to date. After that the token refuses every older backup, so this state must open first.
    pub(crate) fn advance_anchor(&self, state: &StateDir) -> Result<(), TokenError> {
        self.open_wrap(state)?;
        if self.anchor == AnchorCheck::TokenBehind {
            self.write_anchor(state.chain())?;
        }
        Ok(())
    }

    pub(crate) fn write_anchor(&self, chain: &ManifestChain) -> Result<(), HsmError> {
        let label = AnchorObject::label(&chain.authority_id());
        self.client()
            .put_data_if_kept(&label, &AnchorObject::of(chain).encode())
    }

    /// Stores the log's last checkpoint.
    pub(crate) fn write_checkpoint(
        &self,
        authority: AuthorityId,
    ) -> Result<HsmCheckpoint, HsmError> {
        let label = checkpoint_label(&authority);
        let earlier = read_object(self.client(), &label)?;
        let keepsake = self.owner.log.keepsake_after(earlier.as_slice());

        match self.client().put_data(&label, &keepsake) {
            // A full token refuses a new label as one without data objects does, but it has an anchor.
            Err(HsmError::NoDataObjects { problem }) => Ok(
                match read_object(self.client(), &AnchorObject::label(&authority))? {
                    Some(_) => HsmCheckpoint::Failed { reason: problem },
                    None => HsmCheckpoint::Unsupported,
                },
            ),
            written => written.map(|()| HsmCheckpoint::Ready),
        }
    }

    /// Records on the token which seal key will be generated, or that none is being generated.
    pub(crate) fn note_pending(
        &self,
        authority: AuthorityId,
        key: Option<Name>,
    ) -> Result<(), HsmError> {
        let object = PendingObject::new(authority, key);
        self.client()
            .put_data_if_kept(&PendingObject::label(&authority), &object.encode())
    }

    /// The seal key that the token's note names.
    pub(crate) fn pending(&self, authority: AuthorityId) -> Result<Option<Name>, TokenError> {
        match read_object(self.client(), &PendingObject::label(&authority))? {
            Some(bytes) => Ok(PendingObject::decode(&bytes, authority)?.key),
            None => Ok(None),
        }
    }
}

/// Decrypts the stored wrap of the current HSM `serial`, as an unlock does. Only this shows that a seal key is the true
/// one, because the health check passes any AES key under its label.
pub(crate) fn open_wrap(
    client: &HsmClient,
    serial: &Name,
    state: &StateDir,
) -> Result<KHsm, TokenError> {
    let wrap = state
        .wrap_for(serial.as_str())
        .expect("an open state directory has a wrap for each HSM of its manifest");
    decrypt_wrap(client, wrap, state.chain())
}

/// Has the token decrypt one of the current manifest's wraps, and checks the result.
pub(super) fn decrypt_wrap(
    client: &HsmClient,
    wrap: &Wrap,
    chain: &ManifestChain,
) -> Result<KHsm, TokenError> {
    let check_value = &chain.current().check_value;
    open_k_hsm(client, wrap, &SealContext::of(chain), check_value).map_err(TokenError::of_seal_key)
}

/// The first current HSM whose node key this token has, or may have.
fn current_member(client: &HsmClient, chain: &ManifestChain) -> Result<Option<Member>, HsmError> {
    for member in Member::all(chain) {
        if challenge(client, &member.node)? != Response::Absent {
            return Ok(Some(member));
        }
    }
    Ok(None)
}

/// A token's response to a challenge for one node key.
#[derive(PartialEq, Eq)]
enum Response {
    Signed,
    /// The token has a key with that label, and the signature is wrong. That proves neither presence nor absence.
    Wrong,
    Absent,
}

fn challenge(client: &HsmClient, node: &NodeKey) -> Result<Response, HsmError> {
    let message = CHALLENGE.frame(&hsm_client::types::random::<32>()?);
    match client.sign(node.node.as_str(), &message) {
        Ok(signature) if node.verify(&message, &signature).is_ok() => Ok(Response::Signed),
        Ok(_) => Ok(Response::Wrong),
        Err(HsmError::KeyMissing { .. }) => Ok(Response::Absent),
        Err(error) => Err(error),
    }
}
