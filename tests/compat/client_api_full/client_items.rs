//! Every item that `client` exports, with its types and traits.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::{Debug, Display};
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use audit::{Checkpoint, CheckpointFault, Hash, Origin, Timestamp, VerifierKey};
use auditor::ConsistencyProof;
use client::config::{ConfigError, DtaPins, KeyPin, read_signing_key};
use client::mpin_id::{MAX_NAME, MpinId, MpinIdError};
use client::{
    AcceptedLog, Answered, Chunk, Client, ClientError, Config, DayRange, DtaError, Endpoint,
    Follower, ForDevice, Group, IdentityHex, Issued, KeyOf, KeyVersion, LogError, LogReview,
    LoggedRequest, MOST_SYNCED, News, Note, NoteFiles, NoteIndex, Notebook, Offer, Page, Permit,
    PermitChunks, PermitDate, ResponseKeyError, Retry, Revocations, Revoked, Role, SealedShare,
    Source, Suite, Survey, Synced, TicketOrder, Tickets, Together, Unproved, Wait, Which,
    checkpoints_in,
};
use mpin::{
    ClientShare, CombineError, Commitment, DecodeError, ProofError, ProofVersion, ServerShare,
    ShareMismatch, TimePermit,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use wire::Problem;
use wire::api::{
    AuthorityIdHex, AuthorityInfo, CommitmentHex, CustomerInfo, DayCount, FieldError, Limits,
    LogBeginning, MasterKeyInfo, Operation, PartInfo, RecipientHex, RevocationInfo,
};
use wire::chunk_line::ChunkError;
use wire::keys::{KeyError, SigningKey, VerifyingKey};
use wire::sealed::{DoesNotOpen, RecipientKey, ReplyContext, SealedReply};
use wire::signature::{CertificateError, ResponseError};
use wire::ticket::Grant;

use super::{any, is};

fn value_traits<T>()
where
    T: Copy + Debug + Display + Ord + std::hash::Hash + Send + Sync,
    T: FromStr + Serialize + DeserializeOwned,
{
}

fn accepted_log() {
    let _ = AcceptedLog {
        authority: any::<AuthorityIdHex>(),
        since: any::<u64>(),
        checkpoint: any::<String>(),
    };

    fn traits<T: Clone + Debug + Eq + Serialize + DeserializeOwned + Send + Sync>() {}
    traits::<AcceptedLog>();
}

fn chunk() {
    let _ = Chunk {
        identities: any::<usize>(),
        permits: any::<Vec<Permit>>(),
        revoked: any::<Vec<Revoked>>(),
    };

    fn traits<T: Debug + Send + Sync>() {}
    traits::<Chunk>();
}

async fn client() {
    is::<Result<Client, ClientError>>(Client::new(any::<Config>()));
    is::<Vec<&str>>(any::<&Client>().names().collect());
    is::<Option<&Group>>(any::<&Client>().group());
    is::<Vec<(String, String)>>(any::<&Client>().troubles().await);
    is::<Result<Vec<(String, String)>, ClientError>>(
        any::<&Client>().tickets(any::<&TicketOrder>(), any::<Source>()),
    );
    is::<Result<Issued<ClientShare>, ClientError>>(
        any::<&Client>()
            .client_share(any::<&IdentityHex>(), any::<Which>(), any::<Source>())
            .await,
    );
    is::<Result<Issued<ClientShare>, ClientError>>(
        any::<&Client>()
            .redeem_client_share(
                any::<&Tickets>(),
                any::<&IdentityHex>(),
                any::<Which>(),
                any::<Source>(),
            )
            .await,
    );
    is::<Result<Vec<SealedShare>, ClientError>>(
        any::<&Client>()
            .sealed_client_shares(any::<&IdentityHex>(), any::<RecipientHex>())
            .await,
    );
    is::<Result<Vec<SealedShare>, ClientError>>(
        any::<&Client>()
            .sealed_client_shares_for(
                any::<&IdentityHex>(),
                any::<RecipientHex>(),
                any::<ForDevice>(),
            )
            .await,
    );
    is::<Result<Issued<ServerShare>, ClientError>>(
        any::<&Client>()
            .server_share(any::<Which>(), any::<Source>())
            .await,
    );
    is::<Result<Issued<Vec<Permit>>, ClientError>>(
        any::<&Client>()
            .time_permits(
                any::<&[IdentityHex]>(),
                any::<DayRange>(),
                any::<Which>(),
                any::<Source>(),
            )
            .await,
    );
    is::<Result<PermitChunks, ClientError>>(
        any::<&Client>()
            .permit_chunks(
                any::<&[IdentityHex]>(),
                any::<DayRange>(),
                any::<Which>(),
                any::<Source>(),
            )
            .await,
    );
    is::<Result<Issued<Vec<Permit>>, ClientError>>(
        any::<&Client>()
            .redeem_time_permits(
                any::<&Tickets>(),
                any::<&IdentityHex>(),
                any::<DayRange>(),
                any::<Which>(),
                any::<Source>(),
            )
            .await,
    );
    is::<Result<Vec<(String, AuthorityInfo)>, ClientError>>(
        any::<&Client>().authorities(any::<Source>()).await,
    );
    is::<Result<&BTreeMap<KeyVersion, KeyPin>, ClientError>>(
        any::<&Client>().pinned(any::<&str>()),
    );
    is::<Result<LogReview, ClientError>>(any::<&Client>().review_log(any::<&str>()).await);
    is::<Result<Option<PathBuf>, ClientError>>(any::<&Client>().accept_log(any::<&AcceptedLog>()));
    is::<Result<Vec<Answered<RevocationInfo>>, ClientError>>(
        any::<&Client>()
            .revoke(
                any::<&IdentityHex>(),
                any::<Option<PermitDate>>(),
                any::<Source>(),
            )
            .await,
    );
    is::<Result<Vec<Answered<RevocationInfo>>, ClientError>>(
        any::<&Client>()
            .lift(any::<&IdentityHex>(), any::<Source>())
            .await,
    );
    is::<Result<Vec<Answered<Revocations>>, ClientError>>(
        any::<&Client>().revocations(any::<Source>()).await,
    );
    any::<&Client>().keep_notes_in(any::<Arc<dyn Notebook>>());
    any::<&Client>().when_unsaved(any::<fn(&LogError)>());
    is::<Result<(), String>>(any::<&Client>().write_late_notes());
    is::<Option<String>>(any::<&Client>().keyid());
    is::<Result<AuthorityIdHex, ClientError>>(any::<&Client>().authority_id(any::<&str>()));
    is::<Result<Option<Unproved>, ClientError>>(any::<&Client>().prove_log(any::<&str>()).await);
    is::<Result<bool, ClientError>>(
        any::<&Client>().adopt_checkpoints(any::<&str>(), any::<&Path>()),
    );
    is::<Result<usize, ClientError>>(any::<&Client>().logs_accepted(any::<&str>()));
    is::<Result<Page, ClientError>>(
        any::<&Client>()
            .log_page(any::<&str>(), any::<u64>(), any::<Option<u64>>())
            .await,
    );
    is::<Result<u64, ClientError>>(
        any::<&Client>()
            .log_index_at(any::<&str>(), any::<Timestamp>())
            .await,
    );
    is::<Result<Survey, ClientError>>(
        any::<&Client>()
            .survey(any::<Source>(), any::<&[Role]>(), any::<Wait>())
            .await,
    );
    is::<Result<Vec<Answered<Synced>>, ClientError>>(
        any::<&Client>().sync_revocations(any::<usize>()).await,
    );

    fn traits<T: Debug + Send + Sync>() {}
    traits::<Client>();
}

fn client_error() {
    let _ = ClientError::Dta {
        dta: any::<String>(),
        source: any::<Box<DtaError>>(),
    };
    let _ = ClientError::UnknownDta {
        name: any::<String>(),
        known: any::<String>(),
    };
    let _ = ClientError::Suites {
        first: any::<String>(),
        first_suite: any::<Suite>(),
        second: any::<String>(),
        second_suite: any::<Suite>(),
    };
    let _ = ClientError::NoKey;
    let _ = ClientError::NoCustomerName {
        dta: any::<String>(),
    };
    let _ = ClientError::NoTicket {
        dta: any::<String>(),
    };
    let _ = ClientError::NotATicket {
        line: any::<usize>(),
        reason: any::<String>(),
    };
    let _ = ClientError::UnknownTogether {
        name: any::<String>(),
        known: any::<String>(),
    };
    let _ = ClientError::NotTogether {
        keys: any::<String>(),
        known: any::<String>(),
    };
    let _ = ClientError::Combine(any::<CombineError>());
    let _ = ClientError::Permits;
    let _ = ClientError::Revoked {
        identity: any::<IdentityHex>(),
        dta: any::<String>(),
        from: any::<PermitDate>(),
    };
    let _ = ClientError::Tls(any::<rustls::Error>());
    is::<Option<String>>(any::<&ClientError>().remedy());
    is::<bool>(any::<&ClientError>().is_a_contradiction());
    is::<bool>(any::<&ClientError>().is_crowded_out());
    is::<bool>(any::<&ClientError>().is_disk_full());
    is::<String>(any::<&ClientError>().why_unread());
    is::<Option<&Problem>>(any::<&ClientError>().problem());
    is::<ClientError>(any::<CombineError>().into());
    is::<ClientError>(any::<rustls::Error>().into());

    fn traits<T: Error + Send + Sync>() {}
    traits::<ClientError>();
}

fn config() {
    let _ = Config {
        key: any::<Option<SigningKey>>(),
        timeout: any::<Duration>(),
        retry: any::<Retry>(),
        seen_dir: any::<PathBuf>(),
        dtas: any::<Vec<DtaPins>>(),
        together: any::<Together>(),
    };
    is::<Result<Config, ConfigError>>(Config::load(any::<&Path>()));
    is::<Result<Config, ConfigError>>(Config::parse(any::<&str>(), any::<&Path>()));

    fn traits<T: Debug + Send + Sync>() {}
    traits::<Config>();
}

fn day_range() {
    let _ = DayRange {
        from: any::<PermitDate>(),
        days: any::<u8>(),
    };

    fn traits<T: Copy + Debug + Eq + Send + Sync>() {}
    traits::<DayRange>();
}

fn dta_error() {
    let _ = DtaError::Connect(any::<io::Error>());
    let _ = DtaError::Tls(any::<io::Error>());
    let _ = DtaError::Http(any::<hyper::Error>());
    let _ = DtaError::Timeout(any::<Duration>());
    let _ = DtaError::TooLong {
        most: any::<usize>(),
    };
    let _ = DtaError::Request;
    let _ = DtaError::Sign(any::<KeyError>());
    let _ = DtaError::Random;
    let _ = DtaError::Unverified {
        source: any::<ResponseError>(),
        status: any::<u16>(),
        claim: any::<Option<Problem>>(),
    };
    let _ = DtaError::Certificate(any::<CertificateError>());
    let _ = DtaError::ResponseKey(any::<Box<ResponseKeyError>>());
    let _ = DtaError::Log(any::<Box<LogError>>());
    let _ = DtaError::NoResponseKey;
    let _ = DtaError::Refused(any::<Problem>());
    let _ = DtaError::Form(any::<FieldError>());
    let _ = DtaError::Sealed(any::<DoesNotOpen>());
    let _ = DtaError::Status {
        status: any::<u16>(),
        content_type: any::<String>(),
    };
    let _ = DtaError::NotPinned(any::<KeyVersion>());
    let _ = DtaError::OtherCommitment {
        key: any::<KeyVersion>(),
        found: any::<CommitmentHex>(),
    };
    let _ = DtaError::Share(any::<DecodeError>());
    let _ = DtaError::NoProof;
    let _ = DtaError::Proof {
        key: any::<KeyVersion>(),
        source: any::<ProofError>(),
    };
    let _ = DtaError::Knowledge {
        key: any::<KeyVersion>(),
        source: any::<ProofError>(),
    };
    let _ = DtaError::ServerShare {
        key: any::<KeyVersion>(),
        source: any::<ShareMismatch>(),
    };
    let _ = DtaError::Cut {
        chunk: any::<u32>(),
        chunks: any::<u32>(),
        source: any::<Option<hyper::Error>>(),
    };
    let _ = DtaError::Broken {
        chunk: any::<u32>(),
        claim: any::<Box<Problem>>(),
    };
    let _ = DtaError::Chunk(any::<ChunkError>());
    let _ = DtaError::OtherPermits;
    is::<DtaError>(DtaError::stray_part(any::<KeyVersion>()));
    is::<bool>(any::<&DtaError>().is_balancer_outage());
    is::<Option<String>>(any::<&DtaError>().remedy());
    is::<DtaError>(any::<CertificateError>().into());
    is::<DtaError>(any::<FieldError>().into());
    is::<DtaError>(any::<DoesNotOpen>().into());
    is::<DtaError>(any::<DecodeError>().into());
    is::<DtaError>(any::<ChunkError>().into());
    is::<DtaError>(any::<ResponseKeyError>().into());
    is::<DtaError>(any::<LogError>().into());

    fn traits<T: Error + Send + Sync>() {}
    traits::<DtaError>();
}

fn endpoint() {
    let _ = Endpoint {
        host: any::<String>(),
        port: any::<u16>(),
        public_authority: any::<String>(),
    };
    is::<Result<Endpoint, String>>(Endpoint::parse(any::<&str>()));

    fn traits<T: Clone + Debug + Eq + Send + Sync>() {}
    traits::<Endpoint>();
}

async fn follower() {
    is::<Result<Follower, String>>(Follower::new(
        any::<&str>(),
        any::<Option<&str>>(),
        any::<VerifierKey>(),
        any::<&Path>(),
    ));
    is::<Result<(Checkpoint, Option<Unproved>), DtaError>>(any::<&Follower>().follow().await);
    is::<Result<(Checkpoint, Option<ConsistencyProof>), DtaError>>(
        any::<&Follower>().proof_from(any::<u64>()).await,
    );
    is::<Result<PathBuf, DtaError>>(any::<&Follower>().begin_anew().await);
    is::<&Path>(any::<&Follower>().evidence());

    fn traits<T: Send + Sync>() {}
    traits::<Follower>();
}

fn for_device() {
    let _ = ForDevice {
        proof: any::<ProofVersion>(),
        is_patient: any::<bool>(),
    };

    fn traits<T: Copy + Debug + Send + Sync>() {}
    traits::<ForDevice>();
}

fn group() {
    is::<u8>(any::<&Group>().threshold());
    is::<u8>(any::<&Group>().parties());
    is::<Commitment>(any::<&Group>().commitment());
    is::<Suite>(any::<&Group>().suite());
    is::<Option<u8>>(any::<&Group>().number_of(any::<&str>()));
    is::<i32>(any::<&Group>().spare(any::<Vec<&str>>()));
    is::<Option<PermitDate>>(any::<&Group>().in_force(any::<&[Answered<RevocationInfo>]>()));

    fn traits<T: Clone + Debug + Eq + Send + Sync>() {}
    traits::<Group>();
}

fn identity_hex() {
    is::<IdentityHex>(IdentityHex::from_bytes(any::<[u8; 32]>()));
    is::<&[u8; 32]>(any::<&IdentityHex>().as_bytes());
    value_traits::<IdentityHex>();
}

fn issued() {
    let _ = Issued {
        share: any::<u8>(),
        suite: any::<Suite>(),
        commitment: any::<Commitment>(),
        keys: any::<Vec<KeyOf>>(),
    };

    fn traits<T: Debug + Send + Sync>() {}
    traits::<Issued<u8>>();
}

fn key_of() {
    let _ = KeyOf {
        dta: any::<String>(),
        key: any::<KeyVersion>(),
    };

    fn traits<T: Clone + Debug + Eq + Send + Sync>() {}
    traits::<KeyOf>();
}

fn key_version() {
    is::<KeyVersion>(KeyVersion::FIRST);
    is::<Option<KeyVersion>>(KeyVersion::new(any::<u32>()));
    is::<u32>(any::<KeyVersion>().number());
    value_traits::<KeyVersion>();
}

fn log_error() {
    let _ = LogError::Checkpoint(any::<CheckpointFault>());
    let _ = LogError::Shorter {
        shown: any::<u64>(),
        seen: any::<u64>(),
        path: any::<PathBuf>(),
    };
    let _ = LogError::Differs {
        size: any::<u64>(),
        path: any::<PathBuf>(),
    };
    let _ = LogError::Forked {
        path: any::<PathBuf>(),
    };
    let _ = LogError::Damaged {
        path: any::<PathBuf>(),
        source: any::<CheckpointFault>(),
    };
    let _ = LogError::Keep {
        path: any::<PathBuf>(),
        source: any::<io::Error>(),
    };
    is::<bool>(any::<&LogError>().is_a_contradiction());
    is::<bool>(any::<&LogError>().is_disk_full());
    is::<String>(any::<&LogError>().remedy());
    is::<LogError>(any::<CheckpointFault>().into());

    fn traits<T: Error + Send + Sync>() {}
    traits::<LogError>();
}

fn log_review(it: LogReview) {
    is::<String>(it.dta);
    is::<Option<LogBeginning>>(it.began);
    is::<u64>(it.size);
    is::<Option<u64>>(it.seen);
    is::<bool>(it.is_refused);
    is::<AcceptedLog>(it.acceptance);

    fn traits<T: Clone + Debug + Serialize + Send + Sync>() {}
    traits::<LogReview>();
}

fn logged_request(it: LoggedRequest) {
    is::<u64>(it.index);
    is::<Timestamp>(it.time);
    is::<String>(it.event);
    is::<bool>(it.by_ticket);
    is::<Note>(it.note);
    is::<&'static str>(any::<&LoggedRequest>().what());
    is::<u64>(any::<&LoggedRequest>().signed_after());

    fn traits<T: Clone + Debug + Eq + Serialize + DeserializeOwned + Send + Sync>() {}
    traits::<LoggedRequest>();
}

fn news(it: News) {
    is::<u64>(it.index);
    is::<Timestamp>(it.time);
    is::<String>(it.text);
    is::<Option<Note>>(it.key_order);

    fn traits<T: Clone + Debug + Eq + Serialize + Send + Sync>() {}
    traits::<News>();
}

fn note() {
    let _ = Note {
        authority: any::<AuthorityIdHex>(),
        keyid: any::<String>(),
        nonce: any::<String>(),
        expires: any::<u64>(),
        path: any::<String>(),
    };
    is::<Note>(Note::of_key_order(
        any::<AuthorityIdHex>(),
        any::<&str>(),
        any::<Hash>(),
    ));
    is::<Hash>(any::<&Note>().digest());

    fn traits<T: Clone + Debug + Eq + Serialize + DeserializeOwned + Send + Sync>() {}
    traits::<Note>();
}

fn note_files() {
    is::<u64>(NoteFiles::KEPT_FOR);
    is::<NoteFiles>(NoteFiles::of(any::<&Path>()));
    any::<&NoteFiles>().remove_old();

    fn traits<T: Clone + Debug + Notebook + Send + Sync>() {}
    traits::<NoteFiles>();
}

fn note_index() {
    is::<NoteIndex>(NoteIndex::of(any::<Vec<NoteFiles>>()));
    is::<io::Result<bool>>(any::<&mut NoteIndex>().has(any::<&Note>()));

    fn traits<T: Debug + Send + Sync>() {}
    traits::<NoteIndex>();
}

fn notebook<T: Notebook>() {
    is::<Result<(), String>>(any::<&T>().write(any::<&Note>()));
}

fn offer(it: Offer) {
    is::<String>(it.dta);
    is::<String>(it.name);
    is::<u64>(it.time);
    is::<CustomerInfo>(it.customer);
    is::<Option<Vec<Operation>>>(it.operations);
    is::<Vec<PartInfo>>(it.parts);
    is::<bool>(any::<&Offer>().has_pinned_key());

    fn traits<T: Clone + Debug + Send + Sync>() {}
    traits::<Offer>();
}

fn page(it: Page) {
    is::<u64>(it.next);
    is::<u64>(it.size);
    is::<bool>(it.is_gap);
    is::<Vec<LoggedRequest>>(it.requests);
    is::<Vec<News>>(it.news);
    is::<Vec<DayCount>>(it.days);

    fn traits<T: Clone + Debug + Send + Sync>() {}
    traits::<Page>();
}

fn permit() {
    let _ = Permit {
        identity: any::<IdentityHex>(),
        day: any::<PermitDate>(),
        permit: any::<TimePermit>(),
    };

    fn traits<T: Debug + Send + Sync>() {}
    traits::<Permit>();
}

async fn permit_chunks() {
    is::<Result<Option<Issued<Chunk>>, ClientError>>(any::<&mut PermitChunks>().next().await);

    fn traits<T: Send + Sync>() {}
    traits::<PermitChunks>();
}

fn permit_date() {
    is::<Option<PermitDate>>(PermitDate::from_day_number(any::<u32>()));
    is::<Option<PermitDate>>(PermitDate::from_unix_seconds(any::<u64>()));
    is::<u32>(any::<PermitDate>().day_number());
    is::<Option<PermitDate>>(any::<PermitDate>().plus_days(any::<u32>()));
    value_traits::<PermitDate>();
}

fn response_key_error() {
    let _ = ResponseKeyError::Stale {
        found: any::<u64>(),
        seen: any::<u64>(),
        path: any::<PathBuf>(),
    };
    let _ = ResponseKeyError::Damaged {
        path: any::<PathBuf>(),
        source: any::<serde_json::Error>(),
    };
    let _ = ResponseKeyError::Keep {
        path: any::<PathBuf>(),
        source: any::<io::Error>(),
    };
    is::<String>(any::<&ResponseKeyError>().remedy());

    fn traits<T: Error + Send + Sync>() {}
    traits::<ResponseKeyError>();
}

fn retry() {
    let _ = Retry {
        attempts: any::<u32>(),
        deadline: any::<Duration>(),
    };

    fn traits<T: Copy + Debug + Default + Eq + Send + Sync>() {}
    traits::<Retry>();
}

fn revocations() {
    let _ = Revocations {
        named: any::<Vec<RevocationInfo>>(),
        unnamed: any::<u64>(),
    };

    fn traits<T: Clone + Debug + Default + Eq + Send + Sync>() {}
    traits::<Revocations>();
}

fn revoked() {
    let _ = Revoked {
        identity: any::<IdentityHex>(),
        dta: any::<String>(),
        from: any::<PermitDate>(),
    };

    fn traits<T: Clone + Debug + Eq + Send + Sync>() {}
    traits::<Revoked>();
}

fn role() {
    let _ = Role::Enrol;
    let _ = Role::Permit;
    let _ = Role::ServerShare;
    let _ = Role::Revoke;
    let _ = Role::Lift;
    let _ = Role::Ticket;
    is::<&'static [Role]>(Role::ALL);
    is::<&'static str>(any::<Role>().as_str());
    value_traits::<Role>();
}

fn sealed_share() {
    let _ = SealedShare {
        dta: any::<String>(),
        reply: any::<SealedReply>(),
        context: any::<ReplyContext>(),
        commitment: any::<Commitment>(),
        proof_context: any::<Vec<u8>>(),
    };

    fn traits<T: Debug + Send + Sync>() {}
    traits::<SealedShare>();
}

fn source() {
    let _ = Source::All;
    let _ = Source::One(any::<&str>());

    fn traits<T: Copy + Debug + Eq + Send + Sync>() {}
    traits::<Source>();
}

fn suite() {
    let _ = Suite::Ro;
    let _ = Suite::Nu;
    let _ = Suite::Milagro;
    is::<&'static [Suite]>(Suite::ALL);
    is::<&'static str>(any::<Suite>().as_str());
    value_traits::<Suite>();
}

fn survey(it: Survey) {
    is::<Vec<Offer>>(it.offers);
    is::<Vec<(String, ClientError)>>(it.absent);
    is::<Survey>(Survey::of(any::<Option<&Group>>(), any::<Vec<Offer>>()));
    is::<Result<Survey, ClientError>>(any::<Survey>().answered());
    is::<Option<String>>(any::<&Survey>().hindrance(any::<&Offer>(), any::<&[Role]>()));
    is::<Vec<(String, String)>>(any::<&Survey>().odd_ones(any::<&[Role]>()));
    is::<Option<i32>>(any::<&Survey>().spare(any::<&[Role]>()));
    is::<Option<Limits>>(any::<&Survey>().limits());
    is::<Vec<Role>>(any::<&Survey>().usual_needs());

    fn traits<T: Debug + Send + Sync>() {}
    traits::<Survey>();
}

fn synced(it: Synced) {
    is::<usize>(it.added);
    is::<usize>(it.withheld);
    is::<bool>(it.is_left_out);
    is::<u64>(it.unnamed);

    fn traits<T: Copy + Debug + Default + Eq + Send + Sync>() {}
    traits::<Synced>();
}

fn ticket_order() {
    let _ = TicketOrder {
        grant: any::<Grant>(),
        identity: any::<IdentityHex>(),
        recipient: any::<RecipientHex>(),
        seconds: any::<u64>(),
    };

    fn traits<T: Copy + Debug + Send + Sync>() {}
    traits::<TicketOrder>();
}

fn tickets() {
    is::<Result<Tickets, ClientError>>(Tickets::parse(any::<&str>(), any::<RecipientKey>()));

    fn traits<T: Debug + Send + Sync>() {}
    traits::<Tickets>();
}

fn together() {
    is::<Option<&Group>>(any::<&Together>().group());
    is::<Vec<&str>>(any::<&Together>().names().collect());

    fn traits<T: Clone + Debug + Default + Display + Eq + Send + Sync>() {}
    traits::<Together>();
}

fn unproved(it: Unproved) {
    is::<u64>(it.since);
    is::<String>(it.why);
    is::<u64>(Unproved::PATIENCE);
    is::<bool>(any::<&Unproved>().is_overdue());

    fn traits<T: Clone + Debug + Eq + Serialize + DeserializeOwned + Send + Sync>() {}
    traits::<Unproved>();
}

fn wait() {
    let _ = Wait::No;
    let _ = Wait::Briefly;
    let _ = Wait::ForEach;

    fn traits<T: Copy + Debug + Eq + Send + Sync>() {}
    traits::<Wait>();
}

fn which() {
    let _ = Which::Only;
    let _ = Which::Version(any::<KeyVersion>());
    let _ = Which::Together(any::<&str>());
    is::<Which>(any::<Option<KeyVersion>>().into());
    is::<Which>(any::<KeyVersion>().into());

    fn traits<T: Copy + Debug + Default + Eq + Send + Sync>() {}
    traits::<Which>();
}

fn config_error() {
    let _ = ConfigError::In {
        path: any::<PathBuf>(),
        source: any::<Box<ConfigError>>(),
    };
    let _ = ConfigError::Read {
        path: any::<PathBuf>(),
        source: any::<io::Error>(),
    };
    let _ = ConfigError::Toml(any::<String>());
    let _ = ConfigError::UnknownKey {
        key: any::<String>(),
        nearest: any::<&'static str>(),
    };
    let _ = ConfigError::NoDta;
    let _ = ConfigError::Value {
        key: any::<String>(),
        reason: any::<String>(),
    };
    let _ = ConfigError::Same {
        first: any::<String>(),
        second: any::<String>(),
        what: any::<&'static str>(),
    };
    let _ = ConfigError::OpenKeyFile {
        path: any::<PathBuf>(),
    };
    let _ = ConfigError::KeyFile {
        path: any::<PathBuf>(),
        source: any::<KeyError>(),
    };
    is::<Option<String>>(any::<&ConfigError>().remedy());

    fn traits<T: Error + Send + Sync>() {}
    traits::<ConfigError>();
}

fn dta_pins() {
    let _ = DtaPins {
        name: any::<String>(),
        endpoint: any::<Endpoint>(),
        roots: any(),
        authority: any::<AuthorityIdHex>(),
        customer: any::<Option<String>>(),
        node_key: any::<VerifyingKey>(),
        more_node_keys: any::<Vec<VerifyingKey>>(),
        keys: any::<BTreeMap<KeyVersion, KeyPin>>(),
    };

    fn traits<T: Clone + Debug + Send + Sync>() {}
    traits::<DtaPins>();
}

fn key_pin() {
    let _ = KeyPin {
        suite: any::<Suite>(),
        commitment: any::<Commitment>(),
    };
    is::<bool>(any::<&KeyPin>().is_of(any::<&MasterKeyInfo>()));

    fn traits<T: Copy + Debug + Eq + Send + Sync>() {}
    traits::<KeyPin>();
}

fn mpin_id() {
    is::<Result<MpinId, MpinIdError>>(MpinId::new(any::<&str>()));
    is::<Result<MpinId, MpinIdError>>(MpinId::with_salt(any::<&str>(), any::<&[u8; 16]>()));
    is::<Result<MpinId, MpinIdError>>(MpinId::parse(any::<&str>()));
    is::<&str>(any::<&MpinId>().as_str());
    is::<IdentityHex>(any::<&MpinId>().identity());

    fn traits<T: Clone + Debug + Eq + Send + Sync>() {}
    traits::<MpinId>();
}

fn mpin_id_error() {
    let _ = MpinIdError::Length(any::<usize>());
    let _ = MpinIdError::Control;
    let _ = MpinIdError::Format;
    let _ = MpinIdError::Random;

    fn traits<T: Clone + Error + Eq + Send + Sync>() {}
    traits::<MpinIdError>();
}

fn other_items() {
    is::<(String, Result<u8, ClientError>)>(any::<Answered<u8>>());
    is::<usize>(MOST_SYNCED);
    is::<io::Result<Vec<PathBuf>>>(checkpoints_in(any::<&Path>(), any::<&Origin>()));
    is::<Result<SigningKey, ConfigError>>(read_signing_key(any::<&Path>()));
    is::<usize>(MAX_NAME);
}

/// The other public paths of the items above.
#[allow(unused_imports)]
mod other_paths {
    use client::config::{Config, Endpoint};
    use wire::address::Endpoint as _;
    use wire::api::{IdentityHex, KeyVersion, PermitDate, Role, Suite};
}
