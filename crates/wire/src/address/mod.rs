//! Where a D-TA is, and where its callers may come from.

mod endpoint;
mod origin;
mod range;

pub use endpoint::Endpoint;
pub use origin::WebOrigin;
pub use range::IpRange;

/// Why a string is not a valid [`IpRange`] or [`WebOrigin`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum AddressError {
    #[error("{text:?} is not an address range such as 192.0.2.0/24 or 2001:db8::/32")]
    IpRange { text: String },
    /// The address has host bits set.
    #[error("{text} has bits set after its prefix; the range is {range}")]
    HostBits { text: String, range: String },
    #[error("{text:?} is not a web origin such as https://app.example (lower case, no path)")]
    Origin { text: String },
}
