//! Which login a guided command means. Among several, the one that is called `login` needs no name.

use base::Result;
use base::error::usage;
use cli_support::{Kind, Site, SiteArgs};
use login::settings::Origin;

use crate::registration::Request;
use crate::steps;

/// A login keeps its request in its directory under this name, to check the answers against it.
pub(crate) const REQUEST_FILE: &str = "request.txt";
const USUAL_NAME: &str = "login";

#[derive(Debug, clap::Args)]
#[command(mut_arg("site", |flag| flag.alias("name")))]
pub(crate) struct WhichLogin {
    #[command(flatten)]
    site: SiteArgs,
}

impl WhichLogin {
    /// A login that has a verifier on this machine.
    pub(crate) fn set_up(&self) -> Result<Site> {
        self.among(|site| site.has("verifier"))
            .inspect(use_its_proxy)
    }

    /// A login that has a verifier on this machine, for writing.
    pub(crate) fn for_change(&self) -> Result<Site> {
        let found = self.set_up()?;
        Site::new(&found.name, &found.root, Kind::Login.users())
    }

    /// A login that has made its request, for writing.
    pub(crate) fn requested(&self) -> Result<Site> {
        self.existing_or_new(|site| site.etc(REQUEST_FILE).exists())
    }

    /// The login that is to make a request, for writing. An `issuer` that no login has means a new login.
    pub(crate) fn for_request(&self, issuer: Option<&Origin>) -> Result<Site> {
        self.existing_or_new(|site| {
            issuer_of(site).is_some_and(|own| issuer.is_none_or(|issuer| *issuer == own))
        })
    }

    fn existing_or_new(&self, is_fit: impl Fn(&Site) -> bool) -> Result<Site> {
        let root = &self.site.root;
        let name = match &self.site.name {
            Some(name) => cli_support::name(name).map_err(|why| usage(format!("--site: {why}")))?,
            None if Site::directories(root).iter().any(&is_fit) => self.among(is_fit)?.name,
            None => USUAL_NAME.to_owned(),
        };
        Site::new(&name, root, Kind::Login.users()).inspect(use_its_proxy)
    }

    fn among(&self, is_fit: impl Fn(&Site) -> bool) -> Result<Site> {
        let usual = Site::at(USUAL_NAME, &self.site.root);
        if self.site.name.is_none() && is_fit(&usual) {
            return Ok(usual);
        }
        self.site
            .among("login", |site| site.is_named() && is_fit(site))
    }
}

/// A command reaches the D-TAs in the way that the verifier does.
fn use_its_proxy(site: &Site) {
    client::outbound::follow(&site.directory());
}

fn issuer_of(site: &Site) -> Option<Origin> {
    match site.setting("verifier", "issuer").pop() {
        Some(issuer) => issuer.parse().ok(),
        None => Some(
            steps::read(&site.etc(REQUEST_FILE), Request::from_armour)
                .ok()?
                .issuer,
        ),
    }
}
