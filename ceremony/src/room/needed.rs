//! What a person may be asked for, each with the flag that answers in advance.

/// What is asked for, and what says it without being asked.
#[derive(Clone, Copy, Debug)]
pub struct Needed {
    /// Such as `a passphrase`.
    pub what: &'static str,
    /// Such as `pass --passphrase-file`.
    pub instead: &'static str,
}

impl Needed {
    /// A holder's passphrase.
    pub const PASSPHRASE: Self = Self {
        what: "a passphrase",
        instead: "pass --passphrase-file, or run it on a terminal",
    };
    /// A holder's key file.
    pub const KEY_FILE: Self = Self {
        what: "a holder's key file",
        instead: "pass --holder-key and --passphrase-file for each holder, or run it on a terminal",
    };

    /// A share of an old set.
    pub const SHARE: Self = Self {
        what: "a share file",
        instead: "pass --share and --holder-key for each holder, or run it on a terminal",
    };
    /// The PIN over a copy of a share.
    pub const PIN: Self = Self {
        what: "the PIN of this copy",
        instead: "pass --pin-file, or run it on a terminal",
    };
    /// The SO PIN that a token has before the admin set.
    pub const SO_PIN: Self = Self {
        what: "the SO PIN of the token",
        instead: "pass --so-pin-file, or run it on a terminal",
    };
    /// A holder of the admin set.
    pub const ADMIN_SHARE: Self = Self {
        what: "an admin holder's share and key",
        instead: "pass --share, --holder-key and --passphrase-file for each holder, or run it on a terminal",
    };
    /// A new PIN, or the word that there shall be none.
    pub const NEW_PIN: Self = Self {
        what: "a PIN, or none",
        instead: "pass --new-pin-file, or --passphrase-file for a copy without a PIN",
    };
    /// A holder's yes.
    pub const CONSENT: Self = Self {
        what: "a holder's consent",
        instead: "pass --passphrase-file, or run it on a terminal",
    };
    /// The name of what is to be given up for good.
    pub const NAME_AGAIN: Self = Self {
        what: "the name of the key, once more,",
        instead: "pass --yes KEY, or run it on a terminal",
    };
    /// What the plugin of a hardware key wants to know.
    pub const PLUGIN: Self = Self {
        what: "an answer to the age plugin",
        instead: "run it on a terminal",
    };
    /// A page of words.
    pub const PAGE: Self = Self {
        what: "the words of a page",
        instead: "pass --paper FILE or --paper-readback FILE with what a scanner read",
    };
}
