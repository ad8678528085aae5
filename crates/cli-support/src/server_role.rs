//! The servers of an instance.

/// One of an instance's servers. Its name is also that of its command, its configuration file and its units.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, strum::Display, strum::IntoStaticStr,
)]
#[strum(serialize_all = "lowercase")]
pub enum ServerRole {
    Hsm,
    Authority,
    Proxy,
    Verifier,
    Portal,
    Console,
}

impl ServerRole {
    pub fn name(self) -> &'static str {
        self.into()
    }

    pub fn config_file_name(self) -> String {
        format!("{self}.toml")
    }

    /// The user as whom the package's unit runs this server.
    pub fn user(self) -> &'static str {
        match self {
            Self::Hsm => "dta-hsm",
            Self::Authority => "dta-authority",
            Self::Proxy => "dta-proxy",
            Self::Verifier => crate::VERIFIER_USER,
            Self::Portal => "dta-portal",
            Self::Console => "dta-console",
        }
    }
}
