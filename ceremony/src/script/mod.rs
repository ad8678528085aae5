//! The printed script of a ceremony: who attends, what they need, and every step with a box for initials.
//!
//! The steps and screen lines come from the definitions that the ceremonies follow, so a script has no step that does
//! not happen. Dots stand for values that are known only during the ceremony.

pub(crate) mod common_sections;
pub(crate) mod render;

use cli_support::fingerprint;
use operator_protocol::plan::CeremonyPlan;
use quorum::{Manifest, Name, SetKind};

use self::render::ScriptSection;

/// The label of the fingerprint on the first page, when there is a plan.
pub(crate) const PLAN: &str = "plan fingerprint";

/// The plan's fingerprint for the end of a step, in the same lines as on a script's first page.
pub(crate) fn fingerprint_in_step(hash: &[u8; 32]) -> String {
    format!("\n{}", fingerprint::lines_from_hash(hash).join("\n"))
}

/// A script, which can be printed as text or HTML.
#[derive(Clone, Debug)]
pub struct CeremonyScript {
    title: String,
    /// The label of the fingerprint on the first page.
    hash_label: &'static str,
    fingerprint: Vec<String>,
    pub(crate) sections: Vec<ScriptSection>,
}

/// Why a script cannot be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CeremonyScriptError {
    #[error("the plan and the manifest belong to different D-TAs")]
    OtherAuthority,
    #[error("this D-TA has no {}", .0.noun())]
    NoSet(SetKind),
    /// The plan does not name the holders of the next admin set.
    #[error("the plan has no [admin] table to name the holders of the new shares")]
    NoAdminTable,
}

base::into_error!(CeremonyScriptError => |_| base::ExitKind::Refused);

impl CeremonyScriptError {
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        Some(match self {
            Self::OtherAuthority => "pass a plan and a manifest of the same D-TA",
            Self::NoSet(_) => {
                "check the manifest; a holder set is created at the initial key ceremony or by a reshare"
            }
            Self::NoAdminTable => {
                "pass a plan that lists the admin holders in [admin], such as the plan of the initial key ceremony"
            }
        })
    }
}

impl CeremonyScript {
    pub(crate) fn new(what: &str, plan: &CeremonyPlan, sections: Vec<ScriptSection>) -> Self {
        Self::with_hash(
            (what, &plan.authority),
            PLAN,
            plan.hash.as_bytes(),
            sections,
        )
    }

    pub(crate) fn without_plan(
        what: &str,
        manifest: &Manifest,
        sections: Vec<ScriptSection>,
    ) -> Self {
        let hash = manifest.hash();
        Self::with_hash(
            (what, &manifest.authority),
            "manifest fingerprint",
            hash.as_bytes(),
            sections,
        )
    }

    pub(crate) fn with_hash(
        (what, authority): (&str, &Name),
        hash_label: &'static str,
        hash: &[u8; 32],
        sections: Vec<ScriptSection>,
    ) -> Self {
        Self {
            title: format!("{what}: {authority}"),
            hash_label,
            fingerprint: fingerprint::lines_from_hash(hash),
            sections,
        }
    }
}
