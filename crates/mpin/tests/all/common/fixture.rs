//! Two D-TAs, one user and one server, for the tests of the login protocol.

use mpin::device::{DatedPermit, Device, LoginFactors};
use mpin::server::{LoginError, LoginVerdict, MpinVerifier, PermitPolicy};
use mpin::{
    ChallengeScalar, ClientShare, Curve, Day, DeviceToken, Identity, IdentityPoint, LoginPoint,
    MasterSecret, PermitPoint, Pin, ServerShare, Suite, TimePermit,
};

use super::secret;

pub const PIN: u32 = 1234;
pub const NOW: u64 = 1_795_200_000;

pub fn today() -> Day {
    Day::from_unix_seconds(NOW)
}

/// Two D-TAs, one user and one server.
pub struct MpinFixture<C: Curve> {
    pub suite: Suite,
    pub identity: Identity,
    pub issuers: [MasterSecret<C>; 2],
    pub token: DeviceToken<C>,
    pub permit: TimePermit<C>,
}

impl<C: Curve> MpinFixture<C> {
    pub fn new(suite: Suite) -> Self {
        let identity = Identity::of_mpin_id(b"alice@example.com and 16 byte salt");
        let issuers = [secret(1), secret(2)];
        let token = token(suite, &identity, &issuers, PIN);
        let permit = permit(suite, &identity, today(), &issuers);
        Self {
            suite,
            identity,
            issuers,
            token,
            permit,
        }
    }

    pub fn verifier(&self, policy: PermitPolicy) -> MpinVerifier<C> {
        let shares = self.issuers.each_ref().map(MasterSecret::server_share);
        MpinVerifier::new(ServerShare::combine(&shares).unwrap(), policy)
    }

    pub fn device(&self, pin: u32) -> Device<C> {
        device(self.suite, &self.identity, &self.token, pin)
    }

    pub fn device_with_permit(&self, pin: u32) -> Device<C> {
        self.device_with(&self.permit, pin)
    }

    pub fn device_with(&self, permit: &TimePermit<C>, pin: u32) -> Device<C> {
        let pin = Pin::new(pin).unwrap();
        let factors = LoginFactors {
            suite: self.suite,
            identity: &self.identity,
            token: &self.token,
            pin: &pin,
        };
        Device::with_permit(
            &factors,
            &DatedPermit {
                day: today(),
                permit,
            },
        )
        .unwrap()
    }
}

pub fn token<C: Curve>(
    suite: Suite,
    identity: &Identity,
    issuers: &[MasterSecret<C>],
    pin: u32,
) -> DeviceToken<C> {
    let point = IdentityPoint::hash(suite, identity);
    let shares: Vec<_> = issuers
        .iter()
        .map(|issuer| issuer.client_share(&point))
        .collect();
    let share = ClientShare::combine(&shares).unwrap();
    DeviceToken::extract(share, &point, &Pin::new(pin).unwrap()).unwrap()
}

pub fn permit<C: Curve>(
    suite: Suite,
    identity: &Identity,
    day: Day,
    issuers: &[MasterSecret<C>],
) -> TimePermit<C> {
    let point = PermitPoint::hash(suite, day, identity);
    let permits: Vec<_> = issuers
        .iter()
        .map(|issuer| issuer.time_permit(&point))
        .collect();
    TimePermit::combine(&permits).unwrap()
}

pub fn device<C: Curve>(
    suite: Suite,
    identity: &Identity,
    token: &DeviceToken<C>,
    pin: u32,
) -> Device<C> {
    let pin = Pin::new(pin).unwrap();
    Device::without_permit(&LoginFactors {
        suite,
        identity,
        token,
        pin: &pin,
    })
    .unwrap()
}

/// Runs a two-pass login, encoding and decoding every message.
pub fn two_pass<C: Curve>(
    device: &Device<C>,
    verifier: &MpinVerifier<C>,
) -> Result<LoginVerdict, LoginError> {
    let login = device.begin().unwrap();
    let u = LoginPoint::from_compressed(&login.u().to_compressed()).unwrap();
    let pending = verifier.open(device.claim(), today(), u)?;
    let y = ChallengeScalar::from_be_bytes(&pending.challenge().to_be_bytes()).unwrap();
    let v = login.respond(&y).unwrap();
    Ok(verifier.finish_unproven(
        pending,
        &LoginPoint::from_compressed(&v.to_compressed()).unwrap(),
    ))
}
