//! Which login a guided command means. Among several, the one that is called `login` needs no name.

use base::Result;
use base::error::usage;
use cli_support::instance_files::may_exist;
use cli_support::{Instance, InstanceArgs, InstanceKind, ServerRole};
use login::settings::Origin;

use crate::registration::CustomerRegistrationRequest;

/// A login keeps its request in its directory under this name, to check the answers against it.
pub(crate) const REQUEST_FILE: &str = "request.txt";
const DEFAULT_NAME: &str = "login";

#[derive(Debug, clap::Args)]
pub(crate) struct LoginSelector {
    #[command(flatten)]
    instance: InstanceArgs,
}

impl LoginSelector {
    /// A login that has a verifier on this machine.
    pub(crate) fn find_configured(&self) -> Result<Instance> {
        self.find_matching(|instance| instance.has_role(ServerRole::Verifier))
            .inspect(use_outbound_proxy)
    }

    /// A login that has a verifier on this machine, for writing.
    pub(crate) fn for_change(&self) -> Result<Instance> {
        let found = self.find_configured()?;
        Instance::new(&found.name, &found.root, InstanceKind::Login.users())
    }

    /// A login that has made its request, for writing.
    pub(crate) fn find_requested(&self) -> Result<Instance> {
        self.existing_or_new(|instance| may_exist(&instance.etc(REQUEST_FILE)))
    }

    /// The login that is to make a request, for writing. An `issuer` that no login has means a new login.
    pub(crate) fn for_request(&self, issuer: Option<&Origin>) -> Result<Instance> {
        self.existing_or_new(|instance| match issuer_of(instance) {
            Ok(own) => own.is_some_and(|own| issuer.is_none_or(|issuer| *issuer == own)),
            // A damaged verifier.toml may have this issuer.
            Err(_) => true,
        })
    }

    fn existing_or_new(&self, is_candidate: impl Fn(&Instance) -> bool) -> Result<Instance> {
        let root = &self.instance.root;
        let name = match &self.instance.name {
            Some(name) => cli_support::parse_instance_name(name)
                .map_err(|why| usage(format!("--instance: {why}")))?,
            None if Instance::candidates(root)?.iter().any(&is_candidate) => {
                self.find_matching(is_candidate)?.name
            }
            None => DEFAULT_NAME.to_owned(),
        };
        Instance::new(&name, root, InstanceKind::Login.users()).inspect(use_outbound_proxy)
    }

    fn find_matching(&self, is_candidate: impl Fn(&Instance) -> bool) -> Result<Instance> {
        let usual = Instance::at(DEFAULT_NAME, &self.instance.root);
        if self.instance.name.is_none() && is_candidate(&usual) {
            return Ok(usual);
        }
        self.instance.find_among("login service", |instance| {
            instance.is_named() && is_candidate(instance)
        })
    }
}

/// A command reaches the D-TAs in the way that the verifier does.
fn use_outbound_proxy(instance: &Instance) {
    client::outbound::use_settings_in(&instance.config_dir());
}

fn issuer_of(instance: &Instance) -> Result<Option<Origin>> {
    if let Some(issuer) = instance.setting(ServerRole::Verifier, "issuer")?.pop() {
        return Ok(issuer.parse().ok());
    }
    let request = CustomerRegistrationRequest::read(&instance.etc(REQUEST_FILE));
    Ok(request.ok().map(|request| request.issuer))
}
