//! `dta audit follow`: follows a log over the network, and has witnesses cosign it (c2sp.org/tlog-witness).

use std::path::{Path, PathBuf};

use audit::{Checkpoint, Timestamp, VerifierKey};
use auditor::{ConsistencyProof, CosignatureError, WitnessKey};
use base::error::{error_chain, failed, refused, usage};
use base::files::{self, FileVisibility};
use base::plural::{pluralise, pluralise_with};
use base::time::unix_seconds;
use base::{Error, ExitKind, Result};
use bytes::Bytes;
use cli_support::output::{is_json, print_json};
use client::{ClientError, DtaError, LogFollower, MissingProof, failure};
use http::Response;
use http::header::CONTENT_TYPE;
use login::settings::is_secure_url;
use login_server::http_client::HttpUserAgent;
use serde_json::json;
use server_support::certificates::{certificates_to_pem, read_certificates};
use server_support::process::run_blocking;
use server_support::tls::PemFileSetting;
use url::Url;

use super::input_files;
use super::witness::{WITNESS_KEY_REMEDY, read_witness};

/// How often a witness may name another size before the run gives up. Other followers may be sending checkpoints too.
const MAX_ATTEMPTS: usize = 4;

/// Arguments of `dta audit follow`.
#[derive(Debug, clap::Args)]
pub(crate) struct FollowArgs {
    /// The D-TA's address, such as `https://east.example`.
    #[arg(long, value_name = "URL")]
    url: String,
    /// The authority's verifier key, `authority.vkey`.
    #[arg(long, value_name = "FILE")]
    vkey: PathBuf,
    /// The directory that stores the checkpoints. You can pass it to `dta audit verify --seen`.
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// The certificate of the D-TA's private CA.
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// A witness's verifier key (or a file that contains the key), followed by its submission URL prefix; repeat for
    /// several witnesses.
    #[arg(long = "witness", value_names = ["KEY", "URL"], num_args = 2)]
    witnesses: Vec<String>,
    /// The certificate of the witnesses' private CA.
    #[arg(long, value_name = "FILE", requires = "witnesses")]
    witness_ca_file: Option<PathBuf>,
    /// Start following a new log, and keep the evidence of the old one. Use it only after the operators have confirmed
    /// a restore or a recovery.
    #[arg(long)]
    accept_new_log: bool,
}

struct RemoteWitness {
    key: WitnessKey,
    /// The address of `add-checkpoint`.
    url: Url,
}

/// Why a witness has not cosigned.
enum CosignFailure {
    /// The witness gave no usable answer, and may well cosign at the next run.
    NoAnswer(String),
    Refused(Error),
}

/// What a reply to `add-checkpoint` means.
#[derive(Debug, PartialEq, Eq)]
enum WitnessReply {
    /// The body of a success, which should be signature lines.
    Lines(String),
    /// The witness wants a proof from this size.
    OtherSize(u64),
    /// The log does not extend the one that the witness has cosigned.
    OtherLog,
    /// The reply says nothing about the log, for this reason.
    NoAnswer(String),
}

pub(super) fn follow(args: &FollowArgs) -> Result {
    let key = input_files::read_verifier_key(&args.vkey)?;
    let witnesses = args
        .witnesses
        .chunks(2)
        .map(|pair| RemoteWitness::parse(&pair[0], &pair[1]));
    let witnesses = witnesses.collect::<Result<Vec<_>>>()?;

    let ca = args.ca_file.as_deref().map(|path| {
        read_certificates(PemFileSetting {
            key: "--ca-file",
            path,
        })
    });
    let ca = ca.transpose()?.as_deref().map(certificates_to_pem);
    let follower = LogFollower::new(&args.url, ca.as_deref(), key.clone(), &args.dir);
    let follower = follower.map_err(|why| usage(format!("--url: {why}")))?;
    let agent = HttpUserAgent::new(args.witness_ca_file.as_deref())?;

    run_blocking(async {
        let explain = |error| explain_error(&args.url, error);
        if args.accept_new_log {
            let stored = follower.begin_anew().await.map_err(explain)?;
            cli_support::terminal_io::print_diagnostic(
                "note: ",
                &format!("the old evidence is in {}", stored.display()),
            );
        }

        let (latest, unproved) = follower.follow().await.map_err(explain)?;
        let mut errors = Vec::from_iter(
            unproved
                .iter()
                .filter(|it| it.is_overdue())
                .map(|it| crate::commands::request::unproved_log_error(&args.url, it)),
        );

        let mut results = Vec::new();
        for witness in &witnesses {
            let outcome = witness
                .request_cosignature(&follower, &key, agent.clone())
                .await;
            let last = witness.last_cosigned(follower.evidence(), &key);
            let why = outcome.as_ref().err().map(|why| match why {
                CosignFailure::NoAnswer(why) => why.clone(),
                CosignFailure::Refused(error) => error_chain(error),
            });
            errors.extend(
                outcome
                    .err()
                    .and_then(|why| witness.reportable_error(why, last.map(|(_, time)| time))),
            );
            results.push((witness.key.name(), last, why));
        }

        let size = latest.head().size;
        if is_json() {
            let each = results.iter().map(|(name, last, why)| {
                json!({ "name": name.as_str(), "size": last.map(|it| it.0), "time": last.map(|it| it.1), "error": why })
            });
            let root = latest.head().root;
            print_json(
                &json!({ "size": size, "root": root, "unproved": unproved, "witnesses": Vec::from_iter(each) }),
            )?;
        } else {
            match &unproved {
                None => {
                    println!(
                        "followed: {} every earlier checkpoint",
                        pluralise_with(size, "entry, which contains", "entries, which contain")
                    )
                }
                Some(MissingProof { why, .. }) => {
                    println!("followed: {}, NOT PROVED: {why}", pluralise(size, "entry"))
                }
            }
            for (name, last, why) in &results {
                match (why, last) {
                    (None, Some((size, time))) => {
                        println!("cosigned: {} by {name} at {time}", pluralise(size, "entry"))
                    }
                    _ => println!(
                        "NOT COSIGNED by {name}: {}",
                        why.as_deref().unwrap_or_default()
                    ),
                }
            }
        }

        errors.sort_by_key(|error| error.exit() != ExitKind::Refused);
        errors.into_iter().next().map_or(Ok(()), Err)
    })?
}

/// Adds the exit code and the remedy to an error. Exit code 4 is an alarm here, so a D-TA that merely does not answer
/// must not cause it.
fn explain_error(url: &str, error: DtaError) -> Error {
    let is_about_the_log = matches!(error, DtaError::Log(_));
    let error = ClientError::Dta {
        dta: url.to_owned(),
        source: Box::new(error),
    };

    match (error.is_a_contradiction(), is_about_the_log) {
        _ if error.is_disk_full() => {
            failed(error.why_unread()).remedy_is("free some space for --dir, and run this again")
        }
        (true, _) => failure::from_client_error(error).remedy_is(
            "keep --dir as evidence, and warn everyone who relies on the log. Only if the operators confirm a restore, \
             run this once with --accept-new-log",
        ),
        (false, true) => failure::from_client_error(error).remedy_is(
            "check that --dir is writable, and that --vkey contains all of this D-TA's keys. After a recovery, run \
             this once with the new --vkey and --accept-new-log",
        ),
        (false, false) => failed(format!("cannot follow {url}: {}", error.why_unread()))
            .remedy_is("check the address, and pass a private CA with --ca-file. A sealed D-TA does not serve its log"),
    }
}

impl RemoteWitness {
    fn parse(key: &str, prefix: &str) -> Result<Self> {
        let url = Url::parse(&format!("{}/add-checkpoint", prefix.trim_end_matches('/')));
        let url = url.ok().filter(is_secure_url).ok_or_else(|| {
            usage(format!(
                "--witness: {prefix:?} is neither an https address nor one on this machine"
            ))
            .remedy_is("pass the witness's key first, and then its address")
        })?;

        let key = match key.parse() {
            Ok(key) => key,
            Err(error) if key.contains('+') && !Path::new(key).exists() => {
                // The rest may be a private key, or thousands of characters.
                let name = key.split('+').next().unwrap_or_default();
                let what =
                    format!("--witness: cannot use the key that begins with {name:?}: {error}");
                return Err(usage(what).remedy_is(WITNESS_KEY_REMEDY));
            }
            Err(_) => read_witness(Path::new(key))?,
        };
        Ok(Self { key, url })
    }

    fn file(&self, directory: &Path) -> PathBuf {
        let name = base::sha256(self.key.to_string().as_bytes());
        directory.join(format!("witness-{}.cosigned", hex::encode(&name.0[..8])))
    }

    /// The size and the time of the last checkpoint that this witness has cosigned here.
    fn last_cosigned(&self, directory: &Path, log: &VerifierKey) -> Option<(u64, Timestamp)> {
        let checkpoint = Checkpoint::read(&self.file(directory), log).ok()?;
        Some((
            checkpoint.head().size,
            self.key.verify_cosignature(&checkpoint).ok()?,
        ))
    }

    /// Asks the witness to cosign the latest checkpoint. Does so even if the log has not grown, because the
    /// cosignature's time is worth having.
    async fn request_cosignature(
        &self,
        follower: &LogFollower,
        log: &VerifierKey,
        mut agent: HttpUserAgent,
    ) -> Result<(), CosignFailure> {
        let no_answer = |error: &dyn std::error::Error| CosignFailure::NoAnswer(error_chain(error));
        let mut old = self
            .last_cosigned(follower.evidence(), log)
            .map_or(0, |(size, _)| size);

        for _ in 0..MAX_ATTEMPTS {
            let (latest, proof) = follower
                .proof_from(old)
                .await
                .map_err(|error| no_answer(&error))?;
            let proof: ConsistencyProof = match proof {
                Some(proof) => proof,
                None if old > latest.head().size => {
                    return Err(self.contradiction(&format!(
                        "has cosigned {}, more than the log has",
                        pluralise(old, "entry")
                    )));
                }
                None => {
                    return Err(CosignFailure::NoAnswer(format!(
                        "the D-TA returned no valid consistency proof from {}",
                        pluralise(old, "entry")
                    )));
                }
            };

            let reply = agent
                .post(&self.url, "text/plain", proof.to_string().into_bytes())
                .await;
            let reply = reply.map_err(|error| no_answer(&error))?;

            match WitnessReply::from_response(&reply, old) {
                WitnessReply::Lines(lines) => {
                    return self.store_cosignature(&latest, &lines, follower.evidence());
                }
                WitnessReply::OtherSize(size) => old = size,
                WitnessReply::OtherLog => {
                    let how = format!("has cosigned another log of {}", pluralise(old, "entry"));
                    return Err(self.contradiction(&how));
                }
                WitnessReply::NoAnswer(why) => return Err(CosignFailure::NoAnswer(why)),
            }
        }

        Err(CosignFailure::NoAnswer(
            "it reports a different log size each time".to_owned(),
        ))
    }

    /// Saves the checkpoint in `directory`, with the witness's cosignature from among these signature lines.
    fn store_cosignature(
        &self,
        latest: &Checkpoint,
        lines: &str,
        directory: &Path,
    ) -> Result<(), CosignFailure> {
        let cosigned = match self.key.attach_cosignature(latest, lines) {
            Ok(cosigned) => cosigned,
            // Many web servers answer every address with a page.
            Err(CosignatureError::None { .. }) => {
                let why = "its response contains no cosignature by that key";
                return Err(CosignFailure::NoAnswer(why.to_owned()));
            }
            Err(error) => {
                let what = format!("the witness {} answers, but {error}", self.key.name());
                let remedy = "check the witness's key and address, and tell its operator";
                return Err(CosignFailure::Refused(refused(what).remedy_is(remedy)));
            }
        };

        let file = self.file(directory);
        let stored = files::replace(&file, cosigned.note().as_bytes(), FileVisibility::Public);
        stored.map_err(|error| CosignFailure::Refused(error.into()))
    }

    fn contradiction(&self, how: &str) -> CosignFailure {
        CosignFailure::Refused(refused(format!("the witness {} {how}", self.key.name())).remedy_is(
            "the log was rewritten or replaced by a new one: ask the witness's operator for its checkpoint, and \
             warn everyone who relies on the log",
        ))
    }

    /// The error to report, if any. A witness that does not answer is an error only once its last cosignature is an
    /// hour old.
    fn reportable_error(&self, why: CosignFailure, last: Option<Timestamp>) -> Option<Error> {
        let since = match (&why, last) {
            (CosignFailure::NoAnswer(_), Some(last))
                if unix_seconds().saturating_sub(last.unix_seconds()) <= MissingProof::PATIENCE =>
            {
                return None;
            }
            (_, Some(last)) => format!("since {last}"),
            (_, None) => "yet".to_owned(),
        };

        Some(match why {
            CosignFailure::Refused(error) => error,
            CosignFailure::NoAnswer(why) => failed(format!(
                "the witness {} has not cosigned {since}: {why}",
                self.key.name()
            ))
            .remedy_is(
                "check the witness's key and address, and ask its operator whether the witness is configured with this log's key",
            ),
        })
    }
}

impl WitnessReply {
    /// Reads the reply to a proof from `old` entries.
    ///
    /// A web server in front of the witness, or in its place, has error pages of its own. A witness's 400, 403 and 404
    /// look just like them, so only a 409 or a 422 in a witness's form counts against the log.
    fn from_response(reply: &Response<Bytes>, old: u64) -> Self {
        let status = reply.status().as_u16();
        let text = String::from_utf8_lossy(reply.body());
        let body = text.trim();

        let media_type = reply.headers().get(CONTENT_TYPE);
        let media_type = media_type.and_then(|value| value.to_str().ok());
        let is_markup = |name: &str| name.contains("html") || name.contains("json");
        let is_a_page =
            body.starts_with(['<', '{']) || (!body.is_empty() && media_type.is_some_and(is_markup));

        // Every log extends the empty one.
        let can_contradict = old > 0;
        match (status, body.parse::<u64>()) {
            (200, _) => Self::Lines(text.into_owned()),
            (409, Ok(size)) if size != old => Self::OtherSize(size),
            _ if is_a_page => Self::NoAnswer(format!(
                "it returned a web server's error page (status {status})"
            )),
            (422, _) | (409, Ok(_)) if can_contradict => Self::OtherLog,
            // The witness of transparency-dev gives this answer to another root of the same size.
            (409, _) if can_contradict && body.is_empty() => Self::OtherLog,
            (403 | 404, _) => Self::NoAnswer(format!(
                "no witness at its address knows this log and its key (status {status})"
            )),
            _ => Self::NoAnswer(format!("it returned HTTP status {status}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(status: u16, media_type: &str, body: &'static str, old: u64) -> WitnessReply {
        let reply = Response::builder().status(status);
        let reply = reply.header(CONTENT_TYPE, media_type);
        WitnessReply::from_response(&reply.body(Bytes::from(body)).unwrap(), old)
    }

    #[test]
    fn only_a_witness_that_has_cosigned_something_can_contradict_the_log() {
        let size = answer(409, "text/x.tlog.size", "12\n", 7);
        assert_eq!(size, WitnessReply::OtherSize(12));

        for (status, body) in [(422, ""), (422, "bad consistency proof\n"), (409, "")] {
            assert_eq!(
                answer(status, "text/plain", body, 7),
                WitnessReply::OtherLog
            );

            let why = format!("it returned HTTP status {status}");
            assert_eq!(
                answer(status, "text/plain", body, 0),
                WitnessReply::NoAnswer(why)
            );
        }
    }

    #[test]
    fn an_error_page_is_silence_whatever_its_status() {
        for status in [400, 403, 404, 405, 409, 422, 502] {
            let why = format!("it returned a web server's error page (status {status})");
            for (media_type, body) in [
                ("text/html; charset=utf-8", "Not here"),
                ("text/plain", "\n<html>Not here</html>"),
                ("application/json", r#"{"detail":"Not here"}"#),
            ] {
                let said = answer(status, media_type, body, 7);
                assert_eq!(said, WitnessReply::NoAnswer(why.clone()));
            }
        }

        for (status, body, why) in [
            (400, "", "it returned HTTP status 400"),
            (409, "error code: 1001", "it returned HTTP status 409"),
            (
                404,
                "404 page not found\n",
                "no witness at its address knows this log and its key (status 404)",
            ),
        ] {
            let said = answer(status, "text/plain", body, 7);
            assert_eq!(said, WitnessReply::NoAnswer(why.to_owned()));
        }
    }
}
