//! Helpers for the benches: a signer, an event, and the process's resource usage.
#![allow(dead_code, unreachable_pub)]

use std::convert::Infallible;
use std::fs;

use audit::{
    AuditEvent, Hex, IssuanceRequestFields, LogOptions, LogOrigin, RotationPeriod, ShardPolicy,
    VerifierKey,
};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};

/// The size in bytes of a journal record that holds [`event`].
pub const RECORD_LEN: usize = 460;

/// A key that signs as an HSM does.
pub struct BenchNodeKey {
    pair: Ed25519KeyPair,
    pub key: VerifierKey,
}

impl BenchNodeKey {
    pub fn new() -> Self {
        let pair = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
        let public_key = pair.public_key().as_ref().try_into().unwrap();
        let key = VerifierKey::ed25519(LogOrigin::of_authority(&[7; 32]), public_key);
        Self { pair, key }
    }

    pub fn sign(&self, text: &[u8]) -> Result<Vec<u8>, Infallible> {
        Ok(self.pair.sign(text).as_ref().to_vec())
    }
}

pub fn event() -> AuditEvent {
    AuditEvent::ClientShare {
        request: IssuanceRequestFields {
            customer: "acme".to_owned(),
            key: "k1".to_owned(),
            keyid: "BhJw2PE3zR6qJZvIb0oMcA".to_owned(),
            nonce: "a-nonce-of-22-letters-".to_owned(),
            expires: 1_795_200_540,
            ticket: None,
        },
        identity: Hex([0x1d; 32]),
    }
}

/// Options for a log that never closes a shard.
pub fn options() -> LogOptions {
    LogOptions {
        shards: ShardPolicy {
            period: RotationPeriod::Never,
            bytes: u64::MAX,
        },
        ..LogOptions::default()
    }
}

/// The process's CPU time, in hundredths of a second.
pub fn cpu_seconds() -> f64 {
    let text = fs::read_to_string("/proc/self/stat").unwrap();
    let fields: Vec<&str> = text
        .rsplit(')')
        .next()
        .unwrap()
        .split_whitespace()
        .collect();
    let ticks = |at: usize| fields[at].parse::<f64>().unwrap();
    // USER_HZ is 100 on every current Linux.
    (ticks(11) + ticks(12)) / 100.0
}
