//! A small HTTP/1.1 client over TLS that sends exactly the bytes it is given.
//!
//! The tests send requests that no well-behaved library would, so they write them out by hand.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

#[derive(Debug)]
pub struct HttpResponse {
    pub status: u16,
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl HttpResponse {
    /// The body as JSON.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|e| panic!("{e}: {:?}", String::from_utf8_lossy(&self.body)))
    }

    /// The short name of the problem type, such as `sealed`. Empty if the answer is not a problem.
    pub fn problem(&self) -> String {
        let kind = self.json()["type"].as_str().unwrap_or_default().to_owned();
        kind.strip_prefix("/problems/")
            .unwrap_or_default()
            .to_owned()
    }

    /// The first value of a header field. `name` must be in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .iter()
            .find(|(found, _)| found == name)
            .map(|(_, value)| value.as_str())
    }
}

/// A TLS stream to a proxy.
pub type ClientTlsStream = StreamOwned<ClientConnection, TcpStream>;

/// A client that trusts this CA alone and speaks TLS 1.3.
pub fn tls_config(ca_pem: &str) -> ClientConfig {
    let mut roots = RootCertStore::empty();
    let ca = CertificateDer::from_pem_slice(ca_pem.as_bytes()).expect("our own CA is PEM");
    roots.add(ca).expect("our own CA is a certificate");
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    ClientConfig::builder_with_provider(provider.into())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth()
}

/// A TCP connection to `127.0.0.1:port` from another address of the loopback network.
pub fn connect_from(source: [u8; 4], port: u16) -> std::io::Result<TcpStream> {
    use rustix::net::{AddressFamily, SocketAddrV4, SocketType, bind, connect, socket};
    let socket = socket(AddressFamily::INET, SocketType::STREAM, None)?;
    bind(&socket, &SocketAddrV4::new(source.into(), 0))?;
    connect(&socket, &SocketAddrV4::new([127, 0, 0, 1].into(), port))?;
    let stream = TcpStream::from(socket);
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(Duration::from_secs(30)))?;
    Ok(stream)
}

/// TLS over a TCP connection. The first write starts the handshake.
pub fn tls_over(socket: TcpStream, config: ClientConfig) -> std::io::Result<ClientTlsStream> {
    let name = ServerName::try_from("localhost").expect("a valid name");
    let connection =
        ClientConnection::new(Arc::new(config), name).map_err(std::io::Error::other)?;
    Ok(StreamOwned::new(connection, socket))
}

/// A TLS connection to a proxy, kept open from one exchange to the next.
pub struct HttpsConnection(BufReader<ClientTlsStream>);

impl HttpsConnection {
    /// Connects to `127.0.0.1:port`, trusting this CA alone.
    pub fn open(ca_pem: &str, port: u16) -> std::io::Result<Self> {
        Self::open_from([127, 0, 0, 1], ca_pem, port)
    }

    /// The same from another address of the loopback network.
    pub fn open_from(source: [u8; 4], ca_pem: &str, port: u16) -> std::io::Result<Self> {
        let stream = tls_over(connect_from(source, port)?, tls_config(ca_pem))?;
        Ok(Self(BufReader::new(stream)))
    }

    /// The underlying TLS stream.
    pub fn stream(&mut self) -> &mut ClientTlsStream {
        self.0.get_mut()
    }

    /// Sends these bytes and reads one answer.
    pub fn exchange(&mut self, head: &str, body: &[u8]) -> std::io::Result<HttpResponse> {
        let stream = self.0.get_mut();
        let message = [head.as_bytes(), body].concat();
        // A server may refuse a large body before it has read all of it; its answer still counts.
        let _ = stream.write_all(&message).and_then(|()| stream.flush());
        self.read_response()
    }

    pub fn read_response(&mut self) -> std::io::Result<HttpResponse> {
        let status = self
            .read_line()?
            .split(' ')
            .nth(1)
            .and_then(|code| code.parse().ok())
            .ok_or_else(|| std::io::Error::other("no status line"))?;
        let mut headers = Vec::new();
        loop {
            let line = self.read_line()?;
            let Some((name, value)) = line.split_once(':') else {
                break;
            };
            headers.push((name.to_ascii_lowercase(), value.trim().to_owned()));
        }
        let mut answer = HttpResponse {
            status,
            headers,
            body: Vec::new(),
        };
        if answer.header("transfer-encoding") == Some("chunked") {
            while let Some(piece) = self.read_piece()? {
                answer.body.extend_from_slice(&piece);
            }
            return Ok(answer);
        }
        let length = answer
            .header("content-length")
            .and_then(|value| value.parse().ok())
            .or((answer.status == 204).then_some(0))
            .ok_or_else(|| std::io::Error::other("no content-length"))?;
        answer.body = vec![0; length];
        self.0.read_exact(&mut answer.body)?;
        Ok(answer)
    }

    /// One chunk of a chunked body, or `None` at its end.
    fn read_piece(&mut self) -> std::io::Result<Option<Vec<u8>>> {
        let length = usize::from_str_radix(&self.read_line()?, 16);
        let length = length.map_err(std::io::Error::other)?;
        let mut piece = vec![0; length + 2];
        self.0.read_exact(&mut piece)?;
        piece.truncate(length);
        Ok((length > 0).then_some(piece))
    }

    fn read_line(&mut self) -> std::io::Result<String> {
        let mut line = String::new();
        if self.0.read_line(&mut line)? == 0 {
            return Err(std::io::ErrorKind::UnexpectedEof.into());
        }
        line.truncate(line.trim_end().len());
        Ok(line)
    }
}
