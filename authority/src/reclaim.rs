//! `dta hsm reclaim`: root takes the HSMs back for this machine, after another machine has taken them.
//!
//! This machine must still have the secrets: either its authority is unlocked, or it is stopped and its state still opens.
//! The reclaim is logged first, so that the new checkpoint covers an entry that the other machine lacks. After an
//! interruption, root runs the command again.

use std::sync::Arc;

use audit::{Event, Log, Operator};
use base::error::conflict;
use base::{Error, Exit};
use hsm_client::Timeouts;
use operator_protocol::logbook::{AUDIT_DIR, verifier_of_all};
use operator_protocol::operator::HsmReclaimed;
use quorum::ManifestChain;
use state::{StateDir, checkpoint_label};
use wire::{Problem, ProblemType};

use crate::config::Config;
use crate::controller::{Controller, ControllerState, is_root};
use crate::hsm::node::ThisNode;
use crate::hsm::other_hsms::{Member, OtherHsms};
use crate::hsm::owner::Owner;
use crate::hsm::proven::{Identified, open_wrap};
use crate::hsm::token::{Token, TokenError, read_object, with_remedy};
use crate::start::{StartError, compare_registry, log_options, refuse_older_manifest};

impl Controller {
    pub(crate) fn reclaim(
        &self,
        controller: &mut ControllerState,
        operator: Operator,
    ) -> Result<HsmReclaimed, Problem> {
        if !is_root(operator) {
            let problem = Problem::new(ProblemType::NotPermitted, "only root may reclaim the HSMs");
            return Err(with_remedy(problem, Some("run it as root")));
        }
        controller.phase.unlocked().map_err(|problem| {
            with_remedy(
                problem,
                Some("stop the sealed authority, and run the same command again"),
            )
        })?;

        // The other machine may have destroyed the keys that were made for an open change.
        controller.refuse_open_change()?;
        controller.settle_manifest()?;

        let shared = &self.shared;
        let chain = controller.state.chain();
        let tokens = Tokens::identify(&shared.owner, &shared.other_hsms, chain)?;
        self.log(tokens.event(operator))?;
        shared.checkpointer.cover()?;

        let alone = shared.checkpointer.pause_keeping();
        let reclaimed = tokens.take(&shared.owner, chain)?;
        drop(alone);

        // The status may still report a write that was refused while the token was taken.
        shared.checkpointer.keep_at_once();
        Ok(reclaimed)
    }
}

/// Reclaims the HSMs of an authority that is not running.
///
/// # Errors
/// If the state is older than its own log, or does not open on the HSM in use.
pub fn reclaim_stopped(config: &Config, operator: Operator) -> base::Result<HsmReclaimed> {
    let state = StateDir::open(&config.state_dir).map_err(StartError::from)?;
    let chain = state.chain();
    let node = ThisNode::of(chain);
    let signer = Token::new(&config.hsm_socket, &node);
    node.find_out(signer.client())?;

    let directory = config.state_dir.join(AUDIT_DIR);
    let opened = Log::open(
        &directory,
        &verifier_of_all(chain, &node),
        log_options(config),
    );
    let (log, recovered) = opened.map_err(StartError::from)?;

    compare_registry(&state, &recovered)?;
    refuse_older_manifest(chain, &recovered)?;
    if log.pending_restore(&recovered)?.is_some() {
        let what = "this machine was restored, and takes no HSM before its first unlock";
        return Err(conflict(what).remedy_is(
            "if every other machine of this D-TA is off for good, have the holders unlock this one",
        ));
    }

    let log = Arc::new(log);
    let owner = Owner::new(&config.hsm_socket, &node, &log);
    owner.allow_writes();
    let others = OtherHsms::new(&config.other_hsm_sockets);
    let tokens = Tokens::identify(&owner, &others, chain).map_err(StartError::from)?;
    let in_use = &tokens.found[0];
    open_wrap(in_use.client(), in_use.serial(), &state).map_err(does_not_open)?;

    log.name_unsigned()?;
    log.append_blocking(tokens.event(operator))?;
    log.checkpoint(|head| signer.sign(head))?;
    Ok(tokens.take(&owner, chain).map_err(StartError::from)?)
}

fn does_not_open(error: TokenError) -> Error {
    if !matches!(error, TokenError::SealKeyLost(_)) {
        return StartError::from(error).into();
    }
    Error::new(Exit::Hsm, "this machine's state does not open on the HSM, so nothing was changed")
        .because(error)
        .remedy_is("keep the other machine and its new shares: its state may be the only one that opens (docs/guide/site/practice.md)")
}

/// The HSMs of the current manifest.
struct Tokens {
    /// The HSMs that have proved who they are. The one in use is the first.
    found: Vec<Identified>,
    /// Why each of the others cannot be used.
    left: Vec<String>,
}

impl Tokens {
    fn identify(
        owner: &Owner,
        others: &OtherHsms,
        chain: &ManifestChain,
    ) -> Result<Self, TokenError> {
        let mut found = vec![owner.identify_in_use(chain, Timeouts::default())?];
        let mut left = Vec::new();

        for member in Member::all(chain) {
            if member.key.hsm == *found[0].serial() {
                continue;
            }
            match others.find(&member) {
                Ok(token) => found.push(token),
                Err(error) => left.push(error.to_string()),
            }
        }

        for token in &found {
            token.client().refresh()?;
        }
        Ok(Self { found, left })
    }

    fn serials(&self) -> Vec<String> {
        self.found
            .iter()
            .map(|token| token.serial().to_string())
            .collect()
    }

    fn event(&self, operator: Operator) -> Event {
        Event::HsmReclaimed {
            hsms: self.serials(),
            operator,
        }
    }

    fn take(self, owner: &Owner, chain: &ManifestChain) -> Result<HsmReclaimed, TokenError> {
        let hsms = self.serials();
        let mut keepsakes = Vec::new();
        for token in &self.found {
            keepsakes.extend(read_object(
                token.client(),
                &checkpoint_label(&chain.authority_id()),
            )?);
        }

        for token in self.found {
            token.take(owner, chain, &keepsakes)?;
        }
        Ok(HsmReclaimed {
            hsms,
            left: self.left,
        })
    }
}
