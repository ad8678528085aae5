//! The inputs that a person may be asked for, each with the flag that supplies it in advance.

/// An input, and how to supply it without a prompt.
#[derive(Clone, Copy, Debug)]
pub struct Needed {
    /// The input's description, such as `a passphrase`.
    pub what: &'static str,
    /// How to supply the input without a prompt, such as `pass --passphrase-file`.
    pub instead: &'static str,
}

impl Needed {
    /// A holder's passphrase.
    pub const PASSPHRASE: Self = Self {
        what: "a passphrase",
        instead: "pass --passphrase-file, or run this command in a terminal",
    };
    /// A holder's key file.
    pub const KEY_FILE: Self = Self {
        what: "a holder's key file",
        instead: "pass --holder-key and --passphrase-file for each holder, or run this command in a terminal",
    };

    /// A share of an old set.
    pub const SHARE: Self = Self {
        what: "a share file",
        instead: "pass --share and --holder-key for each holder, or run this command in a terminal",
    };
    /// The PIN for a copy of a share.
    pub const PIN: Self = Self {
        what: "the PIN of this copy",
        instead: "pass --pin-file, or run this command in a terminal",
    };
    /// A token's SO PIN, before the admin set takes it over.
    pub const SO_PIN: Self = Self {
        what: "the SO PIN of the token",
        instead: "pass --so-pin-file, or run this command in a terminal",
    };
    /// A holder of the admin set.
    pub const ADMIN_SHARE: Self = Self {
        what: "an admin holder's share and key",
        instead: "pass --share, --holder-key and --passphrase-file for each holder, or run this command in a terminal",
    };
    /// A new PIN, or the choice to have none.
    pub const NEW_PIN: Self = Self {
        what: "the choice of a PIN",
        instead: "pass --new-pin-file, or --passphrase-file for a copy without a PIN",
    };
    /// A holder's consent.
    pub const CONSENT: Self = Self {
        what: "a holder's consent",
        instead: "pass --passphrase-file, or run this command in a terminal",
    };
    /// The name of a key to give up permanently, typed again as confirmation.
    pub const NAME_AGAIN: Self = Self {
        what: "confirmation of the key's name",
        instead: "pass --yes KEY, or run this command in a terminal",
    };
    /// An answer to a hardware key's plugin.
    pub const PLUGIN: Self = Self {
        what: "an answer to the age plugin",
        instead: "run this command in a terminal",
    };
    /// A page of words.
    pub const PAGE: Self = Self {
        what: "the words of a page",
        instead: "pass --paper FILE or --paper-readback FILE with the scanner's output",
    };
}
