//! The shares that the test D-TA issues, correct or deliberately wrong.

use mpin::{
    ClientShare, Day, Identity, IdentityPoint, KeyContext, MasterSecret, PermitPoint, ServerShare,
    ShareStatement, TimePermit, UncheckedPermit,
};
use wire::api::{
    AUTHORITY_PATH, AuthorityReply, Blind, CLIENT_SHARES_PATH, ClientShareReply,
    ClientShareRequest, CommitmentHex, CustomerInfo, CustomerLimits, CustomerStatus, IdentityHex,
    IssuedPermit, KeyRole, KeyVersion, MasterKeyInfo, PermitChunk, PermitDate, ProofHex,
    RecipientHex, RevokedIdentity, SERVER_SHARES_PATH, ServerShareReply, ServerShareRequest,
    ShareHex, TIME_PERMITS_PATH, ThresholdShareInfo, TimePermitRequest, share_proof_context,
};
use wire::chunk_line::{ChunkLine, ChunkPosition};
use wire::sealed::{RecipientKey, ReplyContext, SealedReply};
use wire::signature::{RequestParts, VerifiedRequest};
use wire::{Problem, ProblemType};

use crate::server::{DtaMisbehaviour, TestDtaState};

const GENERATOR_AND_ORDER_3: &str = "85020378a6838af221e734b3a81940eb3ff19c2a7f8cf26150dfc38fc41c37551dc92bb5593d30d4dfc2ee4bb09ad05b";
const MINUS_GENERATOR: &str = "b7f1d3a73197d7942695638c4fa9ac0fc3688c4f9774b905a14e3a3f171bac586c55e83ff97a1aeffb3af00adb22c6bb";

impl TestDtaState {
    pub(crate) fn issue(
        &self,
        parts: &RequestParts<'_>,
        body: &[u8],
        who: &VerifiedRequest,
    ) -> Result<Vec<u8>, Problem> {
        let stranger = MasterSecret::random().unwrap();
        let other_secret = self.misbehaviour == DtaMisbehaviour::OtherSecret;
        let master = if other_secret {
            &stranger
        } else {
            &self.master
        };
        let (recipient, body) = match parts.path {
            CLIENT_SHARES_PATH => {
                let request = ClientShareRequest::parse(body)?;
                (request.recipient, self.client_share(master, &request)?)
            }
            SERVER_SHARES_PATH => {
                let request = ServerShareRequest::parse(body)?;
                (request.recipient, self.server_share(master, &request)?)
            }
            TIME_PERMITS_PATH => {
                let request = TimePermitRequest::parse(body)?;
                return Ok(self.lines(master, &request, who));
            }
            AUTHORITY_PATH => return Ok(self.introduction(who).to_json()),
            _ => return Err(Problem::new(ProblemType::NotFound, "no such path")),
        };
        Ok(self.sealed(recipient, body, who))
    }

    fn sealed(
        &self,
        recipient: Option<RecipientHex>,
        body: Vec<u8>,
        who: &VerifiedRequest,
    ) -> Vec<u8> {
        let recipient = recipient.expect("this client always names one");
        let (recipient, base) = match self.misbehaviour {
            DtaMisbehaviour::Open => return body,
            DtaMisbehaviour::OtherRecipient => {
                (RecipientKey::derive(&[7; 32]).public(), &who.signature_base)
            }
            DtaMisbehaviour::OtherRequest => (recipient, &who.keyid),
            _ => (recipient, &who.signature_base),
        };
        let context = ReplyContext::of_signed(self.authority, base);
        let sealed = SealedReply::seal(&recipient, &context, &body).unwrap();
        sealed.to_json()
    }

    /// The lines of a stream of permits.
    fn lines(
        &self,
        master: &MasterSecret,
        request: &TimePermitRequest,
        who: &VerifiedRequest,
    ) -> Vec<u8> {
        let base = match self.misbehaviour {
            DtaMisbehaviour::ForeignChunks => &who.keyid,
            _ => &who.signature_base,
        };
        let context = ReplyContext::of_signed(self.authority, base);
        let count = request.chunk_count();
        let line = |number: u32| {
            let content = self.time_permits(master, request, number);
            let content = self.sealed(request.recipient, content, who);
            let last = number + 1 == count || self.misbehaviour == DtaMisbehaviour::EarlyLast;
            let position = ChunkPosition { number, last };
            ChunkLine::sign(&context, position, &content, self.response_key()).unwrap()
        };
        let mut lines: Vec<_> = (request.first_chunk..count).map(line).collect();
        match self.misbehaviour {
            DtaMisbehaviour::Cut => drop(lines.pop()),
            DtaMisbehaviour::CutOnce if request.first_chunk == 0 => drop(lines.pop()),
            DtaMisbehaviour::EarlyLast => lines.truncate(1),
            DtaMisbehaviour::Swapped => lines.reverse(),
            _ => {}
        }
        let mut all: Vec<u8> = lines.iter().flat_map(|line| line.to_vec()).collect();
        if self.misbehaviour == DtaMisbehaviour::Broken {
            let problem = Problem::new(ProblemType::Suspended, "acme is suspended");
            all = wire::chunk_line::abort_line(&problem);
        }
        all
    }

    fn client_share(
        &self,
        master: &MasterSecret,
        request: &ClientShareRequest,
    ) -> Result<Vec<u8>, Problem> {
        let point = IdentityPoint::hash(self.suite, &self.person(&request.identity));
        let share: ClientShare = master.client_share(&point);
        let statement = [ShareStatement::client_share(&point, &share)];
        let reply = ClientShareReply {
            share: self.share(&*share.to_compressed()),
            key: self.version(),
            commitment: self.named_commitment(),
            part: self.misbehaviour == DtaMisbehaviour::Part,
            proof: self.proof(master, &statement),
            blind: Blind::from_bytes([3; 32]),
        };
        Ok(reply.to_json().to_vec())
    }

    fn server_share(
        &self,
        master: &MasterSecret,
        _request: &ServerShareRequest,
    ) -> Result<Vec<u8>, Problem> {
        let share: ServerShare = master.server_share();
        let reply = ServerShareReply {
            share: self.share(&*share.to_compressed()),
            key: self.version(),
            commitment: self.named_commitment(),
            part: self.misbehaviour == DtaMisbehaviour::Part,
            blind: Blind::from_bytes([3; 32]),
        };
        Ok(reply.to_json().to_vec())
    }

    fn time_permits(
        &self,
        master: &MasterSecret,
        request: &TimePermitRequest,
        chunk: u32,
    ) -> Vec<u8> {
        let late = u32::from(self.misbehaviour == DtaMisbehaviour::OtherDays);
        let asked: Vec<(IdentityHex, PermitDate)> = request.permits_of(chunk).collect();
        let points: Vec<PermitPoint> = asked
            .iter()
            .map(|(identity, day)| {
                let day = Day::new(day.day_number());
                PermitPoint::hash(self.suite, day, &self.person(identity))
            })
            .collect();
        let permits: Vec<TimePermit> = points
            .iter()
            .map(|point| master.time_permit(point))
            .collect();
        let statements: Vec<_> = points
            .iter()
            .zip(&permits)
            .map(|(point, permit)| ShareStatement::time_permit(point, permit))
            .collect();
        let mut issued: Vec<_> = asked
            .iter()
            .zip(&permits)
            .map(|((identity, day), permit)| IssuedPermit {
                identity: *identity,
                day: day.plus_days(late).unwrap(),
                share: self.share(&*permit.to_compressed()),
            })
            .collect();
        if self.misbehaviour == DtaMisbehaviour::FewerPermits {
            issued.pop();
        }
        let mut forged = None;
        if self.misbehaviour == DtaMisbehaviour::OutsideTheGroup {
            let (at, permit, proof) = self.outside_the_group(&points, &permits);
            (issued[at].share, forged) = (permit, Some(proof));
        }
        let mut revoked = Vec::new();
        if self.misbehaviour == DtaMisbehaviour::Revoked {
            let first = asked[0].0;
            issued.retain(|permit| permit.identity != first);
            revoked.push(RevokedIdentity {
                requested_from: None,
                identity: first,
                from: asked[0].1,
            });
        }
        if self.misbehaviour == DtaMisbehaviour::RevokedStranger {
            revoked.push(RevokedIdentity {
                requested_from: None,
                identity: IdentityHex::from_bytes([0xee; 32]),
                from: request.from,
            });
        }
        let left = |(identity, _): &(IdentityHex, PermitDate)| {
            !revoked.iter().any(|one| one.identity == *identity)
        };
        let of_them = asked.iter().zip(statements);
        let statements: Vec<_> = of_them
            .filter(|(one, _)| left(one))
            .map(|(_, statement)| statement)
            .collect();
        let reply = PermitChunk {
            permits: issued,
            revoked: revoked.clone(),
            key: match self.misbehaviour {
                DtaMisbehaviour::LaterVersion => KeyVersion::new(chunk + 1).unwrap(),
                _ => self.version(),
            },
            commitment: self.named_commitment(),
            part: self.misbehaviour == DtaMisbehaviour::Part,
            proof: match statements.is_empty() {
                true => None,
                false => forged.or_else(|| self.proof(master, &statements)),
            },
            blind: Blind::from_bytes([3; 32]),
        };
        reply.to_json().to_vec()
    }

    fn introduction(&self, who: &VerifiedRequest) -> AuthorityReply {
        let mut introduction = AuthorityReply::of(self.info(Some(self.customer_info(who))));
        if self.misbehaviour == DtaMisbehaviour::Part {
            introduction.parts.push(ThresholdShareInfo {
                key: KeyVersion::FIRST,
                threshold: 2,
            });
        }
        introduction
    }

    fn customer_info(&self, who: &VerifiedRequest) -> CustomerInfo {
        CustomerInfo {
            id: "acme".into(),
            status: CustomerStatus::Active,
            keyid: who.keyid.clone(),
            roles: vec![KeyRole::Enrol, KeyRole::Permit],
            keys: vec![MasterKeyInfo {
                key: KeyVersion::FIRST,
                suite: self.suite.as_str().parse().unwrap(),
                commitment: self.commitment(),
                proof: (self.misbehaviour != DtaMisbehaviour::NoKnowledge)
                    .then(|| self.knowledge()),
            }],
            limits: CustomerLimits {
                permit_days: 2,
                permits_at_once: 1000,
            },
        }
    }

    fn knowledge(&self) -> String {
        let context = KeyContext {
            authority: self.authority.as_bytes(),
            customer: if self.misbehaviour == DtaMisbehaviour::OtherKnowledge {
                "zeta"
            } else {
                "acme"
            },
            key: "k1",
            suite: self.suite,
        };
        let proof = self.master.prove_knowledge(&context.to_bytes()).unwrap();
        hex::encode(proof.to_bytes())
    }

    fn person(&self, identity: &IdentityHex) -> Identity {
        let mut bytes = *identity.as_bytes();
        bytes[0] ^= u8::from(self.misbehaviour == DtaMisbehaviour::OtherPerson);
        Identity::from_bytes(bytes)
    }

    fn share(&self, bytes: &[u8]) -> ShareHex {
        match self.misbehaviour {
            DtaMisbehaviour::NoPoint => ShareHex::from_bytes([0x99; 48]),
            _ => ShareHex::from_bytes(bytes),
        }
    }

    fn version(&self) -> KeyVersion {
        KeyVersion::new(1 + u32::from(self.misbehaviour == DtaMisbehaviour::OtherVersion)).unwrap()
    }

    /// The proof holds for about every third place, because it weighs the extra point away.
    fn outside_the_group(
        &self,
        points: &[PermitPoint],
        permits: &[TimePermit],
    ) -> (usize, ShareHex, ProofHex) {
        let read = |bytes: &[u8]| <UncheckedPermit>::from_compressed(bytes).unwrap();
        let [plus, minus] =
            [GENERATOR_AND_ORDER_3, MINUS_GENERATOR].map(|point| hex::decode(point).unwrap());
        let context = share_proof_context(
            &self.authority,
            KeyVersion::FIRST,
            self.suite.as_str().parse().unwrap(),
        );
        let mut parts = Vec::from_iter(permits.iter().map(|permit| read(&*permit.to_compressed())));
        for at in 0..parts.len() {
            let right = permits[at].to_compressed();
            parts[at] =
                UncheckedPermit::combine(&[read(&*right), read(&plus), read(&minus)]).unwrap();
            let pairs = points.iter().zip(&parts);
            let statements = Vec::from_iter(
                pairs.map(|(point, part)| ShareStatement::unchecked_permit(point, part)),
            );
            let proof = self.master.prove(&statements, &context).unwrap();
            if proof
                .verify(&self.master.commitment(), &statements, &context)
                .is_ok()
            {
                let permit = ShareHex::from_bytes(*parts[at].to_compressed());
                return (at, permit, ProofHex::from_bytes(proof.to_bytes()));
            }
            parts[at] = read(&*right);
        }
        panic!("too few permits for this trick");
    }

    fn commitment(&self) -> CommitmentHex {
        CommitmentHex::from_bytes(self.master.commitment().to_compressed())
    }

    fn named_commitment(&self) -> CommitmentHex {
        match self.misbehaviour {
            DtaMisbehaviour::OtherCommitment => CommitmentHex::from_bytes([9; 48]),
            _ => self.commitment(),
        }
    }

    fn proof(&self, master: &MasterSecret, statements: &[ShareStatement<'_>]) -> Option<ProofHex> {
        let suite = self.suite.as_str().parse().unwrap();
        let context = share_proof_context(&self.authority, self.version(), suite);
        let proof = master.prove(statements, &context).unwrap();
        (self.misbehaviour != DtaMisbehaviour::NoProof)
            .then(|| ProofHex::from_bytes(proof.to_bytes()))
    }
}
