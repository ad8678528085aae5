//! The published logins of `tests/vectors/login_v1.json`, which another implementation has computed.

use mpin::device::{DatedPermit, Device, EphemeralScalar, LoginFactors};
use mpin::server::{LoginError, LoginVerdict, MpinVerifier, PermitPolicy};
use mpin::{
    ChallengeScalar, Curve, Day, DecodeError, DeviceToken, Identity, IdentityClaim, IdentityPoint,
    KnowledgeProof, LoginPoint, MasterSecret, PermitPoint, Pin, ServerShare, Suite,
};
use serde::Deserialize;

use crate::common::{unhex, vectors};

on_both_backends!(
    a_server_gives_each_published_login_its_result,
    a_device_sends_the_published_messages,
);

#[derive(Deserialize)]
struct LoginVector {
    name: String,
    result: String,
    suite: String,
    mpin_id: String,
    identity: String,
    server_share: String,
    today: u32,
    context: String,
    day: u32,
    u: String,
    y: String,
    v: String,
    proof: String,
    device: Option<LoginVectorSecrets>,
}

#[derive(Deserialize)]
struct LoginVectorSecrets {
    master_secret: String,
    commitment: String,
    identity_point: String,
    client_share: String,
    enrolled_pin: u32,
    token: String,
    typed_pin: u32,
    permit_day: u32,
    permit_point: String,
    permit: String,
    x: String,
}

fn a_server_gives_each_published_login_its_result<C: Curve>() {
    let records: Vec<LoginVector> = vectors("login_v1.json");
    assert_eq!(records.len(), 22);
    for record in &records {
        let result = decide::<C>(record).unwrap_or("bad-point");
        assert_eq!(result, record.result, "{}", record.name);
    }
}

fn decide<C: Curve>(record: &LoginVector) -> Result<&'static str, DecodeError> {
    let u = LoginPoint::<C>::from_compressed(&unhex(&record.u))?;
    let v = LoginPoint::<C>::from_compressed(&unhex(&record.v))?;

    let share = ServerShare::<C>::from_compressed(&unhex(&record.server_share)).unwrap();
    let verifier = MpinVerifier::new(share, PermitPolicy::Required);
    let suite: Suite = record.suite.parse().unwrap();
    let identity = Identity::from_hex(&record.identity).unwrap();
    let claim = IdentityClaim::<C>::with_permit(suite, &identity, Day::new(record.day));
    let y = ChallengeScalar::<C>::from_be_bytes(&scalar(&record.y)).unwrap();
    let pending = match verifier.open_with(&claim, Day::new(record.today), u, y) {
        Err(LoginError::WrongDay { .. }) => return Ok("wrong-day"),
        opened => opened.unwrap(),
    };

    let Ok(proof) = KnowledgeProof::<C>::from_bytes(&unhex(&record.proof)) else {
        return Ok("bad-proof");
    };

    let context = unhex(&record.context);
    Ok(match verifier.finish(pending, &v, &proof, &context) {
        Ok(LoginVerdict::Accepted) => "accepted",
        Ok(LoginVerdict::BadPin) => "bad-pin",
        Err(LoginError::BadProof) => "bad-proof",
        Err(other) => panic!("{other}"),
    })
}

fn a_device_sends_the_published_messages<C: Curve>() {
    let mut records: Vec<LoginVector> = vectors("login_v1.json");
    records.retain(|record| record.device.is_some());
    assert_eq!(records.len(), 4);

    for record in &records {
        let secrets = record.device.as_ref().unwrap();
        let same =
            |ours: &[u8], theirs: &str| assert_eq!(hex::encode(ours), theirs, "{}", record.name);
        let suite: Suite = record.suite.parse().unwrap();
        let identity = Identity::of_mpin_id(record.mpin_id.as_bytes());
        same(identity.as_bytes(), &record.identity);

        // What the D-TAs issue.
        let master = MasterSecret::<C>::from_be_bytes(&scalar(&secrets.master_secret)).unwrap();
        let point = IdentityPoint::<C>::hash(suite, &identity);
        let permit_point = PermitPoint::<C>::hash(suite, Day::new(secrets.permit_day), &identity);
        let share = master.client_share(&point);
        let permit = master.time_permit(&permit_point);
        same(
            &master.commitment().to_compressed()[..],
            &secrets.commitment,
        );
        same(
            &master.server_share().to_compressed()[..],
            &record.server_share,
        );
        same(&point.to_compressed()[..], &secrets.identity_point);
        same(&permit_point.to_compressed()[..], &secrets.permit_point);
        same(&share.to_compressed()[..], &secrets.client_share);
        same(&permit.to_compressed()[..], &secrets.permit);

        // The enrolment.
        let token =
            DeviceToken::extract(share, &point, &Pin::new(secrets.enrolled_pin).unwrap()).unwrap();
        same(&token.to_compressed()[..], &secrets.token);

        // The login.
        let pin = Pin::new(secrets.typed_pin).unwrap();
        let factors = LoginFactors {
            suite,
            identity: &identity,
            token: &token,
            pin: &pin,
        };
        let dated = DatedPermit {
            day: Day::new(record.day),
            permit: &permit,
        };
        let device = Device::with_permit(&factors, &dated).unwrap();
        let login = device.begin_with(EphemeralScalar::from_be_bytes(&scalar(&secrets.x)).unwrap());
        let y = ChallengeScalar::<C>::from_be_bytes(&scalar(&record.y)).unwrap();
        same(&login.u().to_compressed(), &record.u);
        same(
            &login.proof(&unhex(&record.context)).to_bytes(),
            &record.proof,
        );
        same(&login.respond(&y).unwrap().to_compressed(), &record.v);
    }
}

fn scalar(hex: &str) -> [u8; 32] {
    unhex(hex).try_into().unwrap()
}
