//! A small user agent: one request at a time, with cookies. For logouts at applications, and for the commands that
//! call a portal.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use base::Result;
use base::error::failed;
use bytes::Bytes;
use http::header::{ACCEPT, CONTENT_TYPE, COOKIE, HOST, LOCATION, SET_COOKIE};
use http::{Request, Response, request};
use login::settings::is_secure_url;
use server_support::certificates::{certificates_to_pem, read_certificates};
use server_support::http::exchange;
use server_support::tls::PemFileSetting;
use url::{Position, Url};

use crate::plain_http_networks;

pub const FORM: &str = "application/x-www-form-urlencoded";
const REPLY_TIMEOUT: Duration = Duration::from_secs(45);
const MAX_REPLY_LEN: usize = 8 << 20;
const MAX_REDIRECTS: usize = 10;

/// Makes this process call out through the proxy of the instance that has this configuration file.
pub fn use_proxy_beside(config: &Path) {
    client::outbound::use_settings_in(&config.with_file_name(""));
}

#[derive(Clone)]
pub struct HttpUserAgent {
    ca: Option<String>,
    /// Whether plain HTTP may leave this machine, for a private network.
    pub(crate) allows_private_http: bool,
    /// By origin, then by name.
    cookies: BTreeMap<String, BTreeMap<String, String>>,
}

impl HttpUserAgent {
    pub fn new(ca_file: Option<&Path>) -> Result<Self> {
        let key = "ca_file";
        let ca = ca_file.map(|path| read_certificates(PemFileSetting { key, path }));
        Ok(Self {
            ca: ca.transpose()?.as_deref().map(certificates_to_pem),
            allows_private_http: false,
            cookies: BTreeMap::new(),
        })
    }

    /// The certificates that it trusts in place of the system's.
    pub(crate) fn ca(&self) -> Option<&str> {
        self.ca.as_deref()
    }

    pub async fn get(&mut self, url: &Url) -> Result<Response<Bytes>> {
        self.send(url, Request::builder(), Vec::new()).await
    }

    pub async fn post(
        &mut self,
        url: &Url,
        media_type: &str,
        body: Vec<u8>,
    ) -> Result<Response<Bytes>> {
        self.send(
            url,
            Request::builder()
                .method("POST")
                .header(CONTENT_TYPE, media_type),
            body,
        )
        .await
    }

    /// Follows redirects. Returns the final URL and its response.
    pub async fn follow_redirects(&mut self, mut url: Url) -> Result<(Url, Response<Bytes>)> {
        for _ in 0..MAX_REDIRECTS {
            let reply = self.get(&url).await?;
            match reply
                .headers()
                .get(LOCATION)
                .and_then(|next| url.join(next.to_str().ok()?).ok())
            {
                Some(next) => url = next,
                None => return Ok((url, reply)),
            }
        }
        Err(failed("too many redirects"))
    }

    /// Errors name only the origin, because the rest of a URL may contain a code.
    async fn send(
        &mut self,
        url: &Url,
        mut request: request::Builder,
        body: Vec<u8>,
    ) -> Result<Response<Bytes>> {
        let origin = url.origin().ascii_serialization();
        if !(is_secure_url(url) || (self.allows_private_http && url.scheme() == "http")) {
            return Err(failed(format!(
                "{origin} is neither https nor on this machine"
            )));
        }

        let cookies = self.cookies.entry(origin.clone()).or_default();
        if !cookies.is_empty() {
            request = request.header(
                COOKIE,
                Vec::from_iter(
                    cookies
                        .iter()
                        .map(|(name, value)| format!("{name}={value}")),
                )
                .join("; "),
            );
        }
        let request = request
            .uri(&url[Position::BeforePath..Position::AfterQuery])
            .header(ACCEPT, "*/*")
            .header(HOST, &url[Position::BeforeHost..Position::AfterPort])
            .body(body.into())
            .map_err(failed)?;

        let asking = async {
            Ok::<_, Box<dyn std::error::Error + Send + Sync>>(match url.scheme() {
                "https" => {
                    exchange(
                        client::dial_http1(&origin, self.ca.as_deref()).await?,
                        request,
                        MAX_REPLY_LEN,
                    )
                    .await?
                }
                _ => {
                    exchange(
                        dial::connect(&*private_addresses(url).await?).await?,
                        request,
                        MAX_REPLY_LEN,
                    )
                    .await?
                }
            })
        };

        let reply = tokio::time::timeout(REPLY_TIMEOUT, asking)
            .await
            .unwrap_or_else(|late| Err(late.into()));
        let reply = reply.map_err(|error| {
            failed(format!(
                "no answer from {origin}: {}",
                base::error::error_chain(&*error)
            ))
            .remedy_is("check the address; for a private CA, pass --ca-file")
        })?;

        for (name, value) in reply
            .headers()
            .get_all(SET_COOKIE)
            .iter()
            .filter_map(|field| field.to_str().ok()?.split(';').next()?.split_once('='))
        {
            cookies.insert(name.to_owned(), value.to_owned());
        }
        Ok(reply)
    }
}

/// Where plain HTTP for this URL may go. The caller connects to these very addresses, so a second answer of the DNS
/// cannot lead elsewhere.
async fn private_addresses(url: &Url) -> Result<Vec<SocketAddr>> {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let found = tokio::net::lookup_host((host, url.port_or_known_default().unwrap_or_default()));
    only_private(found.await.map_err(failed)?)
}

fn only_private(found: impl Iterator<Item = SocketAddr>) -> Result<Vec<SocketAddr>> {
    let addresses = found
        .filter(|address| plain_http_networks::contains(address.ip()))
        .map(|address| SocketAddr::new(address.ip().to_canonical(), address.port()));
    Some(Vec::from_iter(addresses))
        .filter(|addresses| !addresses.is_empty())
        .ok_or_else(|| failed("the host is not on a private network, so it needs https"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_redirect_to_plain_http_on_another_machine_is_refused() {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};

        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let redirect = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(stream.read_u8().await.unwrap());
            }
            // Without the check, `only_private` would refuse this address in other words, so nothing ever calls it.
            let reply = "HTTP/1.1 302 Found\r\nlocation: http://192.0.2.1/?code=secret\r\ncontent-length: 0\r\n\r\n";
            stream.write_all(reply.as_bytes()).await.unwrap();
            stream
        };

        let mut agent = HttpUserAgent::new(None).unwrap();
        let (followed, _stream) =
            tokio::join!(agent.follow_redirects(url.parse().unwrap()), redirect);
        assert_eq!(
            followed.unwrap_err().to_string(),
            "http://192.0.2.1 is neither https nor on this machine"
        );
    }

    #[test]
    fn plain_http_goes_only_to_the_private_addresses_of_a_host() {
        let [public, private] = ["192.0.2.1:80", "10.89.0.3:80"].map(|text| text.parse().unwrap());
        assert_eq!(
            only_private([public, private].into_iter()).unwrap(),
            [private]
        );
        assert_eq!(
            only_private([public].into_iter()).unwrap_err().to_string(),
            "the host is not on a private network, so it needs https"
        );
    }
}
