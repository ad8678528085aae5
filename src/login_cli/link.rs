//! Finds the verifier and sends it a command.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::error::failed;
use base::{Error, Exit, Result};
use ceremony::cli::installed::logins;
use ceremony::terminal::print_json;
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use login_server::verifier::Config;
use login_server::verifier::operator::Order;
use serde::Serialize;
use serde::de::DeserializeOwned;
use service::http::exchange_with;
use tokio::net::UnixStream;

use crate::request::wait;

#[derive(Debug, clap::Args)]
pub(crate) struct Common {
    /// verifier.toml [default: $DTA_LOGIN_CONFIG, or the only one in /etc/dta].
    #[arg(long, value_name = "FILE", global = true)]
    config: Option<PathBuf>,
    /// Print JSON.
    #[arg(long, global = true)]
    json: bool,
}

/// The verifier's warnings about a change.
#[must_use]
pub(super) struct Doubts(Vec<String>);

impl Doubts {
    pub(super) fn warn(self) {
        self.0
            .iter()
            .for_each(|doubt| eprintln!("warning: {doubt}"));
    }
}

impl Common {
    pub(super) fn path(&self) -> Result<PathBuf> {
        let only_one = || match &logins(Path::new("/"))[..] {
            [(_, directory)] => Some(directory.join("verifier.toml")),
            _ => None,
        };
        self.config
            .clone()
            .or_else(|| std::env::var_os("DTA_LOGIN_CONFIG").map(PathBuf::from))
            .or_else(only_one)
            .ok_or_else(|| {
                Error::new(
                    Exit::Usage,
                    "/etc/dta has no login service, or more than one",
                )
                .remedy_is("pass the service's verifier.toml with --config")
            })
    }

    pub(super) fn config(&self) -> Result<Config> {
        Ok(Config::read(&self.path()?)?)
    }

    /// About those of these groups that no user has.
    pub(super) fn doubts(&self, groups: &[String]) -> Doubts {
        match groups {
            [] => Doubts(Vec::new()),
            _ => self.doubts_by(&Order::Doubts(groups.to_vec())),
        }
    }

    /// After a change that may have shut out the last one. An operator may have to, so it is not refused.
    pub(super) fn check_administrators(&self) {
        self.doubts_by(&Order::CheckAdministrators).warn();
    }

    /// A verifier that is stopped, or of an earlier release, has none.
    fn doubts_by(&self, order: &Order) -> Doubts {
        let asked = self.config().and_then(|config| ask(&config, order));
        Doubts(asked.unwrap_or_default())
    }

    /// Sends the command and prints its result.
    pub(super) fn order<T: Serialize + DeserializeOwned>(
        &self,
        order: &Order,
        print: impl FnOnce(&T),
    ) -> Result<T> {
        let result = ask(&self.config()?, order)?;
        self.print(&result, print)?;
        Ok(result)
    }

    pub(super) fn print<T: Serialize>(&self, result: &T, for_people: impl FnOnce(&T)) -> Result {
        if self.json {
            return print_json(result);
        }
        for_people(result);
        Ok(())
    }
}

pub(crate) fn ask<T: DeserializeOwned>(config: &Config, order: &Order) -> Result<T> {
    let mut body = Vec::new();
    wait(ask_into(&config.operator_socket, order, &mut body))??.map_err(failed)?;
    serde_json::from_slice(&body).map_err(|error| match error.is_eof() {
        true => failed("the verifier's answer broke off").remedy_is("its log has the cause"),
        false => failed(error),
    })
}

/// Writes the result to `out` as it arrives. The inner error is one of writing.
pub(super) async fn ask_into(
    socket: &Path,
    order: &Order,
    out: &mut impl Write,
) -> Result<io::Result<()>> {
    let request = Request::post("/")
        .body(serde_json::to_vec(order).map_err(failed)?.into())
        .map_err(failed)?;
    // An import has to wait for all its mails to be sent, and a backup or a list takes as long as the database is large.
    let patience = match order {
        Order::Import { .. } | Order::Backup | Order::List => Duration::MAX,
        _ => Duration::from_secs(90),
    };
    let asking = async {
        let stream = UnixStream::connect(socket).await?;
        tokio::time::timeout(
            patience,
            exchange_with(stream, request, |reply| receive(reply, out)),
        )
        .await?
    };
    asking.await.map_err(|error| {
        failed(format!(
            "no verifier answers on {}: {error}",
            socket.display()
        ))
        .remedy_is("start it (systemctl start dta-login@NAME.target), and run this as root")
    })?
}

/// Syncs a file as it grows. One sync of a whole backup would keep the disk from the verifier's commits.
pub(super) struct Paced<'f> {
    file: &'f File,
    unsynced: usize,
}

impl<'f> Paced<'f> {
    const STEP: usize = 4 << 20;

    pub(super) fn new(file: &'f File) -> Self {
        Self { file, unsynced: 0 }
    }
}

impl Write for Paced<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced >= Self::STEP {
            self.flush()?;
        }
        self.file
            .write(bytes)
            .inspect(|written| self.unsynced += written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.unsynced = 0;
        self.file.sync_data()
    }
}

/// The errors are, from the outside in: the connection's, the verifier's, and that of `out`.
async fn receive(
    reply: Response<Incoming>,
    out: &mut impl Write,
) -> io::Result<Result<io::Result<()>>> {
    let (head, mut body) = reply.into_parts();
    if head.status != 200 {
        let exit = if head.status == 409 {
            Exit::Refused
        } else {
            Exit::Failed
        };
        let text = body.collect().await.map_err(io::Error::other)?.to_bytes();
        return Ok(Err(Error::new(
            exit,
            String::from_utf8_lossy(&text).into_owned(),
        )));
    }
    while let Some(frame) = body.frame().await {
        let data = frame
            .map_err(io::Error::other)?
            .into_data()
            .unwrap_or_default();
        if let Err(error) = out.write_all(&data) {
            return Ok(Ok(Err(error)));
        }
    }
    Ok(Ok(Ok(())))
}
