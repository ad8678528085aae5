//! The kinds of event. Operators' programs read their names, which `docs/formats/login.md` explains.

#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum What {
    UserAdded,
    UserChanged,
    UserDisabled,
    UserEnabled,
    UserRemoved,

    Invited,
    Enrolled,
    Moved,
    Removed,
    Revoked,
    RevokedHere,
    Blocked,
    Unblocked,

    Login,
    WrongPin,
    Locked,
    BadProof,
    ProofRequired,
    UnprovenLimit,

    Token,
    TokenRevoked,
    TokenReused,
    PasswordUsed,
    Approved,
    Signed,
    NotAllowed,
    Logout,
    LogoutSent,
    LogoutDropped,

    UnknownApplication,
    WrongSecret,
    UnknownRedirect,
    RequestRefused,
    CallRefused,
    LogoutRefused,
    LogoutFailed,
    WrongHost,

    MailDropped,
    /// The user's routine events are not recorded from here until midnight UTC.
    EventsDropped,
}

impl What {
    pub(crate) fn name(self) -> &'static str {
        self.into()
    }
}
