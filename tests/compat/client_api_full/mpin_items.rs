//! The names in `mpin` that `client` exposes, and those that devices and servers need for a login.

use mpin::device::{DatedPermit, Device, DeviceError, Ephemeral, Factors, TwoPass};
use mpin::group::{Combine, Weight};
use mpin::pass::{CUSTOMER_SUFFIX, Pass, SUITE};
use mpin::server::{
    DeviceKey, Login, LoginError, OnePassLimits, PendingLogin, PermitPolicy, ReplayCache, Verifier,
};
use mpin::two_servers::{Challenged, Confirming, Counted, Opened, Place, Server, Uncounted};
use mpin::{
    Blst, Challenge, Claim, ClientShare, CombineError, Commitment, Curve, Day, DecodeError,
    DefaultCurve, Encoding, Identity, IdentityError, IdentityPoint, KeyContext, KnowledgeProof,
    LoginPoint, OnePassLogin, PermitPoint, Pin, PinError, PointFault, ProofError, ProofVersion,
    RandomError, ScalarError, ServerShare, ShareMismatch, ShareProof, Statement, Suite, TimePermit,
    Token, TokenError, UncheckedPermit, UnknownEncoding, UnknownSuite,
};

use super::any;

fn challenge() {
    let _ = <Challenge>::random;
    let _ = <Challenge>::of_one_pass;
    let _ = <Challenge>::from_be_bytes;
    let _ = <Challenge>::to_be_bytes;
}

fn claim() {
    let _ = <Claim>::without_permit;
    let _ = <Claim>::with_permit;
    let _ = <Claim>::identity_point;
    let _ = <Claim>::day;
}

fn client_share() {
    let _ = <ClientShare>::LEN;
    let _ = <ClientShare>::from_compressed;
    let _ = <ClientShare>::decode;
    let _ = <ClientShare>::to_compressed;
    let _ = <ClientShare>::encode;
    let _ = <ClientShare>::combine;
    let _ = <ClientShare>::first_of_two;
    let _ = <ClientShare>::as_two;
}

fn combine_error() {
    let _ = CombineError::Empty;
    let _ = CombineError::Equal {
        first: any(),
        second: any(),
    };
    let _ = CombineError::ZeroSum;
    let _ = CombineError::remedy;
}

fn commitment() {
    let _ = <Commitment>::from_compressed;
    let _ = <Commitment>::to_compressed;
    let _ = <Commitment>::combine;
    let _ = <Commitment>::times;
}

fn curve<T: Curve>() {
    let _ = T::NAME;
    let _: T::Scalar;
    let _: T::G1;
    let _: T::G2;
    let _: T::Prepared;
    let _: T::Comb;
    let _ = T::scalar_from_be_bytes;
    let _ = T::scalar_reduce;
    let _ = T::hash_to_scalar;
    let _ = T::scalar_to_be_bytes;
    let _ = T::scalar_add;
    let _ = T::scalar_sub;
    let _ = T::scalar_mul;
    let _ = T::scalar_invert;
    let _ = T::hash_to_g1;
    let _ = T::encode_to_g1;
    let _ = T::legacy_point;
    let _ = T::g1_generator;
    let _ = T::g1_add;
    let _ = T::g1_neg;
    let _ = T::g1_mul;
    let _ = T::g1_generator_mul;
    let _ = T::g1_comb;
    let _ = T::g1_comb_mul;
    let _ = T::g1_public_sum;
    T::g1_normalise(any::<Vec<&mut T::G1>>());
    let _ = T::g1_is_identity;
    let _ = T::g1_to_compressed;
    let _ = T::g1_to_uncompressed;
    let _ = T::g1_from_compressed;
    let _ = T::g1_from_uncompressed;
    let _ = T::g1_on_curve;
    let _ = T::g1_is_in_subgroup;
    let _ = T::g2_generator;
    let _ = T::g2_add;
    let _ = T::g2_mul;
    let _ = T::g2_is_identity;
    let _ = T::g2_to_compressed;
    let _ = T::g2_to_uncompressed;
    let _ = T::g2_from_compressed;
    let _ = T::g2_from_uncompressed;
    let _ = T::pairings_cancel;
    let _ = T::prepare;
    let _ = T::prepared_cancel;
}

fn day() {
    let _ = Day::new;
    let _ = Day::from_unix_seconds;
    let _ = Day::number;
}

fn decode_error() {
    let _ = DecodeError::Length {
        expected: any(),
        found: any(),
    };
    let _ = DecodeError::Form;
    let _ = DecodeError::Coordinate;
    let _ = DecodeError::Infinity;
    let _ = DecodeError::NotOnCurve;
    let _ = DecodeError::NotInSubgroup;
}

fn encoding() {
    let _ = Encoding::Compressed;
    let _ = Encoding::Uncompressed;
    let _ = Encoding::Milagro;
    let _ = Encoding::Miracl;
    let _ = Encoding::ALL;
    let _ = Encoding::as_str;
    let _ = Encoding::g1_len;
    let _ = Encoding::g2_len;
}

fn identity() {
    let _ = Identity::from_bytes;
    let _ = Identity::of_mpin_id;
    let _ = Identity::from_hex;
    let _ = Identity::as_bytes;
}

fn identity_error() {
    let _ = IdentityError::Length { found: any() };
    let _ = IdentityError::NotHex;
    let _ = IdentityError::remedy;
}

fn identity_point() {
    let _ = <IdentityPoint>::hash;
    let _ = <IdentityPoint>::normalised;
    let _ = <IdentityPoint>::to_compressed;
}

fn key_context(it: KeyContext) {
    let _ = (it.authority, it.customer, it.key, it.suite);
    let _ = KeyContext::to_bytes;
}

fn knowledge_proof() {
    let _ = <KnowledgeProof>::verify;
    let _ = <KnowledgeProof>::to_bytes;
    let _ = <KnowledgeProof>::from_bytes;
}

fn login_point() {
    let _ = <LoginPoint>::from_compressed;
    let _ = <LoginPoint>::decode;
    let _ = <LoginPoint>::to_compressed;
    let _ = <LoginPoint>::encode;
}

fn one_pass_login(it: OnePassLogin) {
    let _ = (it.time, it.message, it.u, it.v, it.proof);
}

fn permit_point() {
    let _ = <PermitPoint>::hash;
    let _ = <PermitPoint>::to_compressed;
}

fn pin() {
    let _ = Pin::MAX;
    let _ = Pin::new;
    let _ = Pin::from_digits;
}

fn pin_error() {
    let _ = PinError::remedy;
}

fn point_fault() {
    let _ = PointFault::NotOnCurve;
    let _ = PointFault::NotInSubgroup;
}

fn proof_error() {
    let _ = ProofError::Length { found: any() };
    let _ = ProofError::Version { found: any() };
    let _ = ProofError::Scalar;
    let _ = ProofError::Empty;
    let _ = ProofError::TooMany { found: any() };
    let _ = ProofError::Refused;
    let _ = ProofError::Random;
    let _ = ProofError::remedy;
}

fn proof_version() {
    let _ = ProofVersion::V1;
    let _ = ProofVersion::V2;
    let _ = ProofVersion::ALL;
}

fn random_error() {
    let _ = RandomError::remedy;
}

fn scalar_error() {
    let _ = ScalarError::Zero;
    let _ = ScalarError::NotBelowOrder;
}

fn server_share() {
    let _ = <ServerShare>::LEN;
    let _ = <ServerShare>::from_compressed;
    let _ = <ServerShare>::decode;
    let _ = <ServerShare>::to_compressed;
    let _ = <ServerShare>::encode;
    let _ = <ServerShare>::combine;
    let _ = <ServerShare>::verify;
}

fn share_mismatch() {
    let _ = ShareMismatch::remedy;
}

fn share_proof() {
    let _ = <ShareProof>::verify;
    let _ = <ShareProof>::version;
    let _ = <ShareProof>::to_bytes;
    let _ = <ShareProof>::from_bytes;
}

fn statement() {
    let _ = <Statement>::client_share;
    let _ = <Statement>::time_permit;
    let _ = <Statement>::unchecked_permit;
}

fn suite() {
    let _ = Suite::Ro;
    let _ = Suite::Nu;
    let _ = Suite::Milagro;
    let _ = Suite::ALL;
    let _ = Suite::as_str;
}

fn time_permit() {
    let _ = <TimePermit>::LEN;
    let _ = <TimePermit>::from_compressed;
    let _ = <TimePermit>::decode;
    let _ = <TimePermit>::to_compressed;
    let _ = <TimePermit>::encode;
    let _ = <TimePermit>::combine;
}

fn token() {
    let _ = <Token>::extract;
    let _ = <Token>::recombine;
    let _ = <Token>::from_compressed;
    let _ = <Token>::decode;
    let _ = <Token>::to_compressed;
    let _ = <Token>::encode;
}

fn unchecked_permit() {
    let _ = <UncheckedPermit>::from_compressed;
    let _ = <UncheckedPermit>::to_compressed;
    let _ = <UncheckedPermit>::combine;
    let _ = <UncheckedPermit>::check;
}

fn dated_permit(it: DatedPermit) {
    let _ = (it.day, it.permit);
}

fn device() {
    let _ = <Device>::without_permit;
    let _ = <Device>::with_permit;
    let _ = <Device>::claim;
    let _ = <Device>::begin;
    let _ = <Device>::begin_with;
    let _ = <Device>::one_pass;
    let _ = <Device>::one_pass_with;
}

fn device_error() {
    let _ = DeviceError::Cancelled;
    let _ = DeviceError::Random;
}

fn ephemeral() {
    let _ = <Ephemeral>::random;
    let _ = <Ephemeral>::from_random;
    let _ = <Ephemeral>::from_be_bytes;
}

fn factors(it: Factors) {
    let _ = (it.suite, it.identity, it.token, it.pin);
}

fn two_pass() {
    let _ = <TwoPass>::u;
    let _ = <TwoPass>::proof;
    let _ = <TwoPass>::respond;
}

fn combine<T: Combine>() {
    let _ = T::sum;
    let _ = T::interpolate;
}

fn weight() {
    let _ = <Weight>::one;
    let _ = <Weight>::of(any(), any::<Vec<u8>>());
}

fn pass() {
    let _ = <Pass>::new;
    let _ = <Pass>::from_compressed;
    let _ = <Pass>::to_compressed;
    let _ = <Pass>::is_for;
}

fn device_key() {
    let _ = <DeviceKey>::decode;
}

fn login() {
    let _ = Login::Accepted;
    let _ = Login::BadPin;
}

fn login_error() {
    let _ = LoginError::PermitRequired;
    let _ = LoginError::WrongDay {
        named: any(),
        today: any(),
    };
    let _ = LoginError::ProofRequired;
    let _ = LoginError::BadProof;
    let _ = LoginError::TooOld { by: any() };
    let _ = LoginError::TooEarly { by: any() };
    let _ = LoginError::Replayed;
    let _ = LoginError::CacheFull;
    let _ = LoginError::Random;
    let _ = LoginError::remedy;
}

fn one_pass_limits(it: OnePassLimits) {
    let _ = (it.max_age, it.max_skew, it.capacity);
}

fn pending_login() {
    let _ = <PendingLogin>::challenge;
    let _ = <PendingLogin>::check_proof;
}

fn permit_policy() {
    let _ = PermitPolicy::Required;
    let _ = PermitPolicy::NotRequired;
}

fn replay_cache() {
    let _ = ReplayCache::new;
    let _ = ReplayCache::len;
    let _ = ReplayCache::is_empty;
}

fn verifier() {
    let _ = <Verifier>::new;
    let _ = <Verifier>::open;
    let _ = <Verifier>::open_with;
    let _ = <Verifier>::finish;
    let _ = <Verifier>::finish_for;
    let _ = <Verifier>::finish_unproven;
    let _ = <Verifier>::one_pass;
    let _ = <Verifier>::one_pass_unproven;
}

fn challenged() {
    let _ = Challenged::challenge;
    let _ = Challenged::check;
}

fn confirming() {
    let _ = Confirming::finish;
}

fn counted() {
    let _ = Counted::confirm;
}

fn opened() {
    let _ = Opened::join;
}

fn place() {
    let _ = Place::First;
    let _ = Place::Second;
}

fn server() {
    let _ = Server::new;
    let _ = Server::in_group;
    let _ = Server::open;
}

fn uncounted() {
    let _ = any::<Uncounted>().count(any::<fn() -> Result<(), LoginError>>());
}

fn other_items() {
    let _: Blst;
    let _: DefaultCurve;
    let _: TokenError;
    let _: UnknownEncoding;
    let _: UnknownSuite;
    let _ = CUSTOMER_SUFFIX;
    let _ = SUITE;
}
