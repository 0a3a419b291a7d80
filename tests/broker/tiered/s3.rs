//! An S3 server with faults, whose one bucket is a directory. It checks no signature, and has no multipart upload.

use std::{
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::body::{self, Body};
use bytes::Bytes;
use hyper::{Method, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::{net::TcpListener, runtime::Runtime, sync::watch};

use super::cluster::{WITNESS, files_under};

pub(super) const BUCKET: &str = "tiered";

/// Stops when dropped.
pub(super) struct S3 {
    pub(super) address: SocketAddr,
    state: Arc<State>,
    _runtime: Runtime,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) method: Method,
    /// Empty for a listing.
    pub(super) key: String,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Fault {
    /// Closes the connection without a response.
    Disconnect,
    /// Responds with this status and this error code of S3.
    Refuse(u16, &'static str),
    /// Responds with the status 404 and no body, as a gateway without a route does.
    NotFound,
    Delay(Duration),
    /// The request takes effect after [`S3::heal`], if its client still waits.
    HoldRequest,
    /// The request takes effect at once, and its response waits for [`S3::heal`].
    HoldResponse,
}

struct Rule {
    fault: Fault,
    applies: Box<dyn Fn(&Request) -> bool + Send + Sync>,
}

struct State {
    root: PathBuf,
    /// Each request that is held has a receiver.
    rule: watch::Sender<Option<Rule>>,
    requests: Mutex<Vec<Request>>,
}

impl S3 {
    pub(super) fn start(root: &Path) -> S3 {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).enable_all().build().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = listener.local_addr().unwrap();
        let state = Arc::new(State {
            root: root.to_owned(),
            rule: watch::Sender::new(None),
            requests: Mutex::default(),
        });
        let shared = Arc::clone(&state);
        runtime.spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let _ = socket.set_nodelay(true);
                let state = Arc::clone(&shared);
                let service = service_fn(move |request| Arc::clone(&state).serve(request));
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
            }
        });
        S3 { address, state, _runtime: runtime }
    }

    /// Gives the chosen requests a fault from now on. Requests for the objects of a witness have none.
    pub(super) fn fail(
        &self,
        fault: Fault,
        applies: impl Fn(&Request) -> bool + Send + Sync + 'static,
    ) {
        let applies = Box::new(applies);
        self.state.rule.send_replace(Some(Rule { fault, applies }));
    }

    pub(super) fn heal(&self) {
        self.state.rule.send_replace(None);
    }

    /// The number of requests that are held, and whose clients still wait.
    pub(super) fn held(&self) -> usize {
        self.state.rule.receiver_count()
    }

    /// The keys of all requests so far that have this method, except for those by which an upload verifies its objects.
    pub(super) fn keys_of(&self, method: &Method) -> Vec<String> {
        let requests = self.state.requests.lock().unwrap();
        let chosen = requests.iter().filter(|it| it.method == method);
        chosen.map(|it| it.key.clone()).collect()
    }
}

impl State {
    /// An error closes the connection.
    async fn serve(self: Arc<Self>, http: hyper::Request<Incoming>) -> io::Result<Response<Body>> {
        let (head, body) = http.into_parts();
        let body = body::to_bytes(Body::new(body), usize::MAX).await;
        let body = body.map_err(io::Error::other)?;
        let Some(key) = head.uri.path()[1..].strip_prefix(BUCKET) else {
            return Ok(error(404, "NoSuchBucket"));
        };
        let request = Request { method: head.method, key: key.trim_start_matches('/').to_owned() };
        if !head.headers.contains_key("cache-control") {
            self.requests.lock().unwrap().push(request.clone());
        }
        let fault = self.fault_of(&request);
        match fault {
            Some(Fault::Disconnect) => return Err(io::ErrorKind::ConnectionAborted.into()),
            Some(Fault::Refuse(status, code)) => return Ok(error(status, code)),
            Some(Fault::NotFound) => return Ok(response(404, "")),
            Some(Fault::Delay(delay)) => tokio::time::sleep(delay).await,
            Some(Fault::HoldRequest) => self.until_healed().await,
            Some(Fault::HoldResponse) | None => (),
        }
        let path = self.root.join(&request.key);
        let range = head.headers.get("range").and_then(|it| it.to_str().ok());
        let response = match request.method {
            Method::GET if request.key.is_empty() => self.list(head.uri.query().unwrap_or("")),
            Method::GET | Method::HEAD => get(&path, range),
            Method::PUT => put(&path, &body)?,
            Method::DELETE => {
                // S3 reports no error for a missing object.
                let _ = fs::remove_file(path);
                response(204, "")
            }
            _ => error(501, "NotImplemented"),
        };
        if let Some(Fault::HoldResponse) = fault {
            self.until_healed().await;
        }
        Ok(response)
    }

    fn fault_of(&self, request: &Request) -> Option<Fault> {
        let rule = self.rule.borrow();
        let rule = rule.as_ref().filter(|rule| (rule.applies)(request))?;
        (!request.key.starts_with(WITNESS)).then_some(rule.fault)
    }

    async fn until_healed(&self) {
        let _ = self.rule.subscribe().wait_for(Option::is_none).await;
    }

    fn list(&self, query: &str) -> Response<Body> {
        let prefix = query.split('&').find_map(|it| it.strip_prefix("prefix="));
        let prefix = prefix.unwrap_or("").replace("%2F", "/");
        let mut xml = "<ListBucketResult>".to_owned();
        for key in files_under(&self.root) {
            if let Ok(file) = fs::metadata(self.root.join(&key))
                && key.starts_with(&prefix)
            {
                xml += &format!(
                    "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2020-01-01T00:00:00Z</LastModified></Contents>",
                    file.len()
                );
            }
        }
        response(200, xml + "</ListBucketResult>")
    }
}

fn get(path: &Path, range: Option<&str>) -> Response<Body> {
    let Ok(object) = fs::read(path).map(Bytes::from) else {
        return error(404, "NoSuchKey");
    };
    let Some((first, last)) = range.and_then(|it| it.strip_prefix("bytes=")?.split_once('-'))
    else {
        return response(200, object);
    };
    let (first, size) = (first.parse().unwrap(), object.len());
    if size <= first {
        return error(416, "InvalidRange");
    }
    let last = last.parse().unwrap_or(size).min(size - 1);
    let mut response = response(206, object.slice(first..=last));
    let range = format!("bytes {first}-{last}/{size}").parse().unwrap();
    response.headers_mut().insert("content-range", range);
    response
}

fn put(path: &Path, content: &[u8]) -> io::Result<Response<Body>> {
    fs::create_dir_all(path.parent().unwrap())?;
    fs::write(path, content)?;
    Ok(response(200, ""))
}

fn error(status: u16, code: &str) -> Response<Body> {
    response(status, format!("<Error><Code>{code}</Code></Error>"))
}

fn response(status: u16, body: impl Into<Body>) -> Response<Body> {
    let response = Response::builder()
        .status(status)
        .header("etag", "\"1\"")
        .header("last-modified", "Wed, 01 Jan 2020 00:00:00 GMT");
    response.body(body.into()).unwrap()
}
