//! The inputs that a person may be asked for, each with the flag that supplies it in advance.

/// An input, and how to supply it without a prompt.
#[derive(Clone, Copy, Debug)]
pub struct RequiredInput {
    /// The input's description, such as `a passphrase`.
    pub what: &'static str,
    /// How to supply the input without a prompt, such as `pass --passphrase-file`.
    pub remedy: &'static str,
}

impl RequiredInput {
    /// A holder's passphrase.
    pub const PASSPHRASE: Self = Self {
        what: "a passphrase",
        remedy: "pass --passphrase-file, or run this command in a terminal",
    };
    /// A holder's key file.
    pub const KEY_FILE: Self = Self {
        what: "a holder's key file",
        remedy: "pass --holder-key and --passphrase-file for each holder, or run this command in a terminal",
    };

    /// A share of an old set.
    pub const SHARE: Self = Self {
        what: "a share file",
        remedy: "pass --share and --holder-key for each holder, or run this command in a terminal",
    };
    /// The PIN for a copy of a share.
    pub const PIN: Self = Self {
        what: "the PIN of this share file",
        remedy: "pass --pin-file, or run this command in a terminal",
    };
    /// A token's SO PIN, before the admin set takes it over.
    pub const SO_PIN: Self = Self {
        what: "the SO PIN of the token",
        remedy: "pass --so-pin-file, or run this command in a terminal",
    };
    /// A holder of the admin set.
    pub const ADMIN_SHARE: Self = Self {
        what: "an admin holder's share and key",
        remedy: "pass --share, --holder-key and --passphrase-file for each holder, or run this command in a terminal",
    };
    /// A new PIN, or the choice to have none.
    pub const NEW_PIN: Self = Self {
        what: "the choice of a PIN",
        remedy: "pass --new-pin-file. To create a copy without a PIN, pass only --passphrase-file",
    };
    /// A holder's consent.
    pub const CONSENT: Self = Self {
        what: "a holder's consent",
        remedy: "pass --passphrase-file, or run this command in a terminal",
    };
    /// An answer to a hardware key's plugin.
    pub const PLUGIN: Self = Self {
        what: "an answer to the age plugin",
        remedy: "run this command in a terminal",
    };
    /// A page of words.
    pub const PAPER_SHARE: Self = Self {
        what: "the words of a paper share",
        remedy: "pass --paper FILE or --paper-readback FILE with the scanner's output",
    };
}
