//! The names in `wire` that a customer reaches through `client`.

use wire::api::{
    AuthorityIdHex, AuthorityInfo, CommitmentHex, CustomerInfo, CustomerStatus, DayCount,
    FieldError, Limits, LogBeginning, LogCause, MasterKeyInfo, NodeKeyInfo, Operation, PartInfo,
    RecipientHex, RevocationInfo,
};
use wire::chunk_line::ChunkError;
use wire::keys::{Algorithm, KeyError, KeyForm, SignatureMismatch, SigningKey, VerifyingKey};
use wire::problem::NotAProblem;
use wire::sealed::{
    CannotSeal, CiphertextHex, DoesNotOpen, EncapsulatedHex, RecipientKey, ReplyContext,
    SealedReply,
};
use wire::signature::{CertificateError, ResponseCertificate, ResponseError, ResponseStatement};
use wire::ticket::{Grant, TicketDigest, TicketOperation};
use wire::{Problem, ProblemType};

use super::any;

fn problem() {
    let _ = Problem::new(any(), any::<String>());
    let _ = Problem::with_signature_base;
    let _ = Problem::with_retry_after;
    let _ = Problem::with_verdict;
    let _ = Problem::with;
    let _ = Problem::kind;
    let _ = Problem::status;
    let _ = Problem::detail;
    let _ = Problem::extension;
    let _ = Problem::signature_base;
    let _ = Problem::retry_after;
    let _ = Problem::verdict;
    let _ = Problem::remedy;
    let _ = Problem::to_json;
    let _ = Problem::from_json;
}

fn problem_type() {
    let _ = ProblemType::Sealed;
    let _ = ProblemType::HsmUnavailable;
    let _ = ProblemType::AuditUnavailable;
    let _ = ProblemType::Overloaded;
    let _ = ProblemType::AuthorityUnavailable;
    let _ = ProblemType::Internal;
    let _ = ProblemType::Malformed;
    let _ = ProblemType::TooLarge;
    let _ = ProblemType::NotFound;
    let _ = ProblemType::MethodNotAllowed;
    let _ = ProblemType::Conflict;
    let _ = ProblemType::Unsigned;
    let _ = ProblemType::BadSignature;
    let _ = ProblemType::InsufficientCoverage;
    let _ = ProblemType::WrongAuthority;
    let _ = ProblemType::Expired;
    let _ = ProblemType::TooEarly;
    let _ = ProblemType::Replayed;
    let _ = ProblemType::UnknownKey;
    let _ = ProblemType::Suspended;
    let _ = ProblemType::NotPermitted;
    let _ = ProblemType::WrongDay;
    let _ = ProblemType::Revoked;
    let _ = ProblemType::RateLimited;
    let _ = ProblemType::KeyUnknown;
    let _ = ProblemType::KeyRequired;
    let _ = ProblemType::RecipientRequired;
    let _ = ProblemType::ShareRefused;
    let _ = ProblemType::ALL;
    let _ = ProblemType::name;
    let _ = ProblemType::status;
    let _ = ProblemType::title;
    let _ = ProblemType::remedy;
    let _ = ProblemType::uri;
    let _ = ProblemType::from_name;
    let _ = ProblemType::from_uri;
    let _ = ProblemType::is_failure;
}

fn authority_id_hex() {
    let _ = AuthorityIdHex::from_bytes;
    let _ = AuthorityIdHex::as_bytes;
}

fn authority_info(it: AuthorityInfo) {
    let _ = (it.name, it.authority, it.node_key, it.response_key, it.time);
    let _ = it.customer;
    let _ = AuthorityInfo::parse;
    let _ = AuthorityInfo::to_json;
}

fn commitment_hex() {
    let _ = CommitmentHex::from_bytes;
    let _ = CommitmentHex::as_bytes;
}

fn customer_info(it: CustomerInfo) {
    let _ = (it.id, it.status, it.keyid, it.roles, it.keys, it.limits);
}

fn customer_status() {
    let _ = CustomerStatus::Active;
    let _ = CustomerStatus::Suspended;
    let _ = CustomerStatus::ALL;
    let _ = CustomerStatus::as_str;
}

fn day_count(it: DayCount) {
    let _ = (it.day, it.permits, it.refused);
}

fn field_error(it: FieldError) {
    let _ = (it.field, it.reason);
    let _ = FieldError::new(any::<String>(), any::<String>());
}

fn limits(it: Limits) {
    let _ = (it.permit_days, it.permits_at_once);
}

fn log_beginning(it: LogBeginning) {
    let _ = (it.time, it.cause, it.backup, it.backup_made);
}

fn log_cause() {
    let _ = LogCause::Restore;
    let _ = LogCause::Recovery;
    let _ = LogCause::ALL;
    let _ = LogCause::as_str;
}

fn master_key_info(it: MasterKeyInfo) {
    let _ = (it.key, it.suite, it.commitment, it.proof);
}

fn node_key_info(it: NodeKeyInfo) {
    let _ = (it.node, it.alg, it.public_key);
    let _ = NodeKeyInfo::new(any::<String>(), any());
}

fn operation() {
    let _ = Operation::ClientShare;
    let _ = Operation::ServerShare;
    let _ = Operation::TimePermit;
    let _ = Operation::ALL;
    let _ = Operation::as_str;
}

fn part_info(it: PartInfo) {
    let _ = (it.key, it.threshold);
}

fn recipient_hex() {
    let _ = RecipientHex::from_bytes;
    let _ = RecipientHex::as_bytes;
}

fn revocation_info(it: RevocationInfo) {
    let _ = (it.identity, it.effective_from, it.revoked_at);
    let _ = it.not_enforced_against;
    let _ = RevocationInfo::parse;
    let _ = RevocationInfo::to_json;
}

fn chunk_error() {
    let _ = ChunkError::OtherKey {
        expected: any(),
        found: any(),
    };
    let _ = ChunkError::BadSignature;
}

fn algorithm() {
    let _ = Algorithm::Ed25519;
    let _ = Algorithm::EcdsaP256Sha256;
    let _ = Algorithm::as_str;
    let _ = Algorithm::from_name;
}

fn key_error() {
    let _ = KeyError::Pem { label: any() };
    let _ = KeyError::Spki;
    let _ = KeyError::Pkcs8;
    let _ = KeyError::Form;
    let _ = KeyError::Hex;
    let _ = KeyError::Length { got: any() };
    let _ = KeyError::NotAPoint;
    let _ = KeyError::SmallOrder;
    let _ = KeyError::Vkey;
    let _ = KeyError::Library;
    let _ = KeyError::remedy;
}

fn key_form() {
    let _ = KeyForm::Encrypted;
    let _ = KeyForm::EncryptedSsh;
    let _ = KeyForm::Putty;
    let _ = KeyForm::Public;
    let _ = KeyForm::Certificate;
    let _ = KeyForm::Compressed;
    let _ = KeyForm::OtherAlgorithm;
    let _ = KeyForm::Damaged;
    let _ = KeyForm::remedy;
}

fn signing_key() {
    let _ = SigningKey::generate;
    let _ = SigningKey::from_pkcs8_der;
    let _ = SigningKey::from_pem;
    let _ = SigningKey::to_pem;
    let _ = SigningKey::verifying_key;
    let _ = SigningKey::sign;
}

fn verifying_key() {
    let _ = VerifyingKey::Ed25519;
    let _ = VerifyingKey::EcdsaP256;
    let _ = VerifyingKey::from_ed25519;
    let _ = VerifyingKey::from_p256;
    let _ = VerifyingKey::from_raw;
    let _ = VerifyingKey::from_hex;
    let _ = VerifyingKey::from_spki_der;
    let _ = VerifyingKey::from_pem;
    let _ = VerifyingKey::to_spki_der;
    let _ = VerifyingKey::to_pem;
    let _ = VerifyingKey::as_bytes;
    let _ = VerifyingKey::to_hex;
    let _ = VerifyingKey::algorithm;
    let _ = VerifyingKey::keyid;
    let _ = VerifyingKey::verify;
    let _ = VerifyingKey::from_vkey;
    let _ = VerifyingKey::to_vkey;
}

fn ciphertext_hex() {
    let _ = CiphertextHex::into_bytes;
}

fn encapsulated_hex() {
    let _ = EncapsulatedHex::from_bytes;
    let _ = EncapsulatedHex::as_bytes;
}

fn recipient_key() {
    let _ = RecipientKey::derive;
    let _ = RecipientKey::from_bytes;
    let _ = RecipientKey::to_bytes;
    let _ = RecipientKey::public;
}

fn reply_context() {
    let _ = ReplyContext::of_signed;
    let _ = ReplyContext::of_ticket;
    let _ = ReplyContext::of_log_key;
    let _ = ReplyContext::authority;
    let _ = ReplyContext::request;
    let _ = ReplyContext::info;
}

fn sealed_reply(it: SealedReply) {
    let _ = (it.enc, it.ciphertext);
    let _ = SealedReply::seal;
    let _ = SealedReply::parse;
    let _ = SealedReply::to_json;
    let _ = SealedReply::open;
}

fn certificate_error() {
    let _ = CertificateError::Version;
    let _ = CertificateError::Signature;
    let _ = CertificateError::Authority { found: any() };
    let _ = CertificateError::NotEd25519;
    let _ = CertificateError::Key;
    let _ = CertificateError::remedy;
}

fn response_certificate(it: ResponseCertificate) {
    let _ = (it.statement, it.signature);
    let _ = ResponseCertificate::verify;
}

fn response_error() {
    let _ = ResponseError::Unsigned;
    let _ = ResponseError::Malformed;
    let _ = ResponseError::Coverage;
    let _ = ResponseError::OtherKey {
        expected: any(),
        found: any(),
    };
    let _ = ResponseError::Digest;
    let _ = ResponseError::BadSignature;
    let _ = ResponseError::Stale {
        created: any(),
        now: any(),
    };
    let _ = ResponseError::remedy;
}

fn response_statement(it: ResponseStatement) {
    let _ = (it.v, it.authority, it.node, it.public_key, it.created);
    let _ = ResponseStatement::new(any(), any::<String>(), any(), any());
    let _ = ResponseStatement::message;
    let _ = ResponseStatement::certify;
}

fn grant() {
    let _ = Grant::ClientShare;
    let _ = Grant::TimePermit { last: any() };
    let _ = Grant::operation;
}

fn ticket_digest() {
    let _ = TicketDigest::of(any::<&[u8]>(), any());
    let _ = TicketDigest::as_bytes;
    let _ = TicketDigest::field;
}

fn ticket_operation() {
    let _ = TicketOperation::ClientShare;
    let _ = TicketOperation::TimePermit;
    let _ = TicketOperation::ALL;
    let _ = TicketOperation::as_str;
}

fn other_items() {
    let _: SignatureMismatch;
    let _: NotAProblem;
    let _: CannotSeal;
    let _: DoesNotOpen;
}

/// The other public paths of the items above.
#[allow(unused_imports)]
mod other_paths {
    use wire::problem::{Problem, ProblemType};
}
