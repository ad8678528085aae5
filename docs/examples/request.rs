//! A customer's server in Rust: enrols a device at all D-TAs of `customer.toml`.

use std::error::Error;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use client::mpin_id::MpinId;
use client::{Client, ClientError, Config, DayRange, DtaSelection, KeySelection, PermitDate};

/// Creates a device for this user. Fetches its client share and its permits for today and tomorrow from all D-TAs,
/// verifies them and adds them. They are only for the device: never log or keep them.
pub async fn enrol(customer_toml: &Path, user: &str) -> Result<Enrolled, Box<dyn Error>> {
    // This checks the signing key, addresses and pins. It sends nothing yet.
    let client = Client::new(Config::load(customer_toml)?)?;

    // The D-TAs see the hash of the mpin_id, never the user's name.
    let device = MpinId::new(user)?;
    let identity = device.identity();

    // All D-TAs are asked at once. One that does not answer is asked again.
    let share = client
        .client_share(&identity, KeySelection::Only, DtaSelection::All)
        .await
        .inspect_err(explain)?;

    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let today = PermitDate::from_unix_seconds(now).ok_or("no such day")?;
    let days = DayRange {
        from: today,
        days: 2,
    };
    let permits = client
        .time_permits(&[identity], days, KeySelection::Only, DtaSelection::All)
        .await
        .inspect_err(explain)?;

    Ok(Enrolled {
        mpin_id: device.as_str().to_owned(),
        client_share: share.share.to_compressed().to_vec(),
        permits: permits.share.len(),
    })
}

/// What a device gets.
pub struct Enrolled {
    /// Its mpin_id.
    pub mpin_id: String,
    /// 48 bytes. The client wipes its own copy; the caller must wipe this one.
    pub client_share: Vec<u8>,
    /// The number of permits.
    pub permits: usize,
}

/// An error names the D-TA. Its source gives the cause, and its remedy tells you what to do.
fn explain(error: &ClientError) {
    eprintln!("error: {error}");
    let mut source = error.source();
    while let Some(cause) = source {
        eprintln!("caused by: {cause}");
        source = cause.source();
    }
    if let Some(remedy) = error.remedy() {
        eprintln!("try: {remedy}");
    }
}
