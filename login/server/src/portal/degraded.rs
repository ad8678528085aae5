//! The protections that can fail while a portal goes on serving.

use std::path::PathBuf;

use base::degraded::{DegradedReport, FindingLevel};

#[derive(strum::IntoStaticStr)]
pub(super) enum PortalCondition {
    #[strum(serialize = "portal-serves-everybody")]
    ServesEverybody { file: PathBuf },
}

impl PortalCondition {
    pub(super) fn report(&self) -> DegradedReport {
        match self {
            Self::ServesEverybody { file } => DegradedReport::new(
                self,
                FindingLevel::Warn,
                "people and applications have separate addresses, but a portal answers both",
                "set `serves` in each portal's file, and reload. List both values if one portal is meant to serve \
                 both (docs/reference/login/security.md)",
            )
            .because(format_args!("{} has no `serves`", file.display())),
        }
    }
}
