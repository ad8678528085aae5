//! Tests the link against an authority that disconnects in the middle of a reply.
use std::convert::Infallible;

use futures_util::stream;
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper::header::CONTENT_LENGTH;
use hyper::service::service_fn;
use tokio::io::duplex;
use tokio::sync::Notify;

use super::*;

/// Serves both halves of a reply, or only the first and then disconnects when `cut` fires.
async fn asked(
    length: usize,
    cut: Option<Arc<Notify>>,
) -> Result<Response<Either<Full<Bytes>, Incoming>>, Problem> {
    let (near, far) = duplex(1 << 20);
    let breaks = cut.is_some();
    let service = service_fn(move |_: Request<Incoming>| async move {
        let half = move |last: bool| async move {
            if last && breaks {
                std::future::pending::<()>().await;
            }
            Ok::<_, std::io::Error>(Frame::data(Bytes::from(vec![b'x'; length / 2])))
        };
        let halves = stream::once(half(false));
        let halves = futures_util::StreamExt::chain(halves, stream::once(half(true)));
        let reply = Response::builder().header(CONTENT_LENGTH, length);
        Ok::<_, Infallible>(reply.body(StreamBody::new(Box::pin(halves))).unwrap())
    });
    let serving = hyper::server::conn::http2::Builder::new(TokioExecutor::new())
        .serve_connection(TokioIo::new(far), service);
    tokio::spawn(async move {
        match cut {
            Some(cut) => tokio::select! {
                _ = serving => {}
                () = cut.notified() => {}
            },
            None => {
                let _ = serving.await;
            }
        }
    });
    let link = Builder::new(TokioExecutor::new()).handshake(TokioIo::new(near));
    let (sender, connection) = link.await.unwrap();
    tokio::spawn(connection);
    let mut request = Request::new(Bytes::new());
    *request.uri_mut() = internal_uri("/v1/client-shares");
    AuthorityLink {
        streams: sender,
        fast_path: None,
    }
    .send(request)
    .await
}

#[tokio::test]
async fn a_short_reply_that_breaks_off_is_a_refusal_and_not_an_answer_without_an_end() {
    let cut = Arc::new(Notify::new());
    let later = Arc::clone(&cut);
    tokio::spawn(async move {
        // Give the head time to arrive. If it has not, the refusal is the same.
        tokio::time::sleep(Duration::from_millis(100)).await;
        later.notify_one();
    });
    let broken = asked(2_000, Some(cut)).await;
    assert_eq!(
        broken.unwrap_err().kind(),
        ProblemType::AuthorityUnavailable
    );
    let whole = asked(2_000, None).await.unwrap().into_body();
    assert!(matches!(whole, Either::Left(_)));
    assert_eq!(whole.collect().await.unwrap().to_bytes().len(), 2_000);
}

#[tokio::test]
async fn a_long_reply_is_passed_on_as_it_comes() {
    let length = 2 * usize::try_from(MAX_BUFFERED_REPLY_LEN).unwrap();
    let cut = Arc::new(Notify::new());
    let body = asked(length, Some(Arc::clone(&cut))).await;
    let body = body.unwrap().into_body();
    assert!(matches!(body, Either::Right(_)));
    cut.notify_one();
    assert!(body.collect().await.is_err());
}

/// The view of an authority that checks nothing. It answers each request with the fields that have reached it.
pub(crate) async fn echo_authority(snapshot: RegistrySnapshot) -> AuthorityView {
    let (near, far) = duplex(1 << 16);
    let echo = service_fn(|request: Request<Incoming>| async move {
        let fields = format!("forwarded {:?}", request.headers());
        request.into_body().collect().await.unwrap();
        Ok::<_, Infallible>(Response::new(Full::new(Bytes::from(fields))))
    });
    let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    tokio::spawn(server.serve_connection(TokioIo::new(far), echo));

    let link = Builder::new(TokioExecutor::new()).handshake(TokioIo::new(near));
    let (streams, connection) = link.await.unwrap();
    tokio::spawn(connection);
    read_snapshot(
        snapshot,
        AuthorityLink {
            streams,
            fast_path: None,
        },
        "dta.example",
    )
    .unwrap()
}
