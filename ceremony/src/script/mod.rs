//! A ceremony on paper, with a box for initials beside each item. The initial key ceremony has a full script, and every
//! later ceremony has a checklist.

pub(crate) mod checklist;
pub(crate) mod common_sections;
pub(crate) mod render;

use cli_support::fingerprint;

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

impl CeremonyScript {
    pub(crate) fn new(
        title: String,
        hash_label: &'static str,
        hash: &[u8; 32],
        sections: Vec<ScriptSection>,
    ) -> Self {
        Self {
            title,
            hash_label,
            fingerprint: fingerprint::lines_from_hash(hash),
            sections,
        }
    }
}
