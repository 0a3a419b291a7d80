//! A server on loopback with as much of S3's, GCS's and Azure's protocols as the bucket uses, and with faults.
//!
//! It checks no signature. The bucket or container is `tiered`.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex, MutexGuard},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::Notify,
};

#[derive(Clone)]
pub(crate) struct Mock {
    pub(crate) url: String,
    state: Arc<Mutex<State>>,
    changed: Arc<Notify>,
}

type Rule = Box<dyn FnMut(&Request) -> Option<Fault> + Send>;

#[derive(Default)]
pub(crate) struct State {
    pub(crate) objects: BTreeMap<String, Bytes>,
    /// The parts of unfinished uploads, by their object and their number or id.
    pub(crate) uploads: BTreeMap<String, BTreeMap<String, Bytes>>,
    pub(crate) requests: Vec<Request>,
    /// The bytes of the objects' contents that were sent.
    pub(crate) sent_bytes: usize,
    pub(crate) checksums: Checksums,
    rule: Option<Rule>,
    /// How often the rule has been replaced.
    generation: usize,
}

/// The checksums that the responses to uploads report. The mock never refuses an upload for its checksum.
#[derive(Default, Clone, Copy, PartialEq)]
pub(crate) enum Checksums {
    #[default]
    None,
    /// The request's own.
    Repeated,
    /// Those of the received bytes, in the forms of all three stores.
    Computed,
}

#[derive(Debug, Clone)]
pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) target: String,
    pub(crate) headers: BTreeMap<String, String>,
}

#[derive(Clone)]
pub(crate) enum Fault {
    /// Serves the request only when the rule is replaced.
    Hold,
    /// Sends half of the response's body, and the rest when the rule is replaced.
    HoldBody,
    /// Sends half of the response's body, and closes the connection.
    Cut,
    Close,
    Respond(u16, String),
}

struct Response {
    status: u16,
    headers: String,
    body: Bytes,
}

impl Fault {
    pub(crate) fn error(status: u16, code: &str, message: &str) -> Fault {
        Fault::Respond(status, error(code, message))
    }
}

impl Mock {
    /// Runs until its runtime ends.
    pub(crate) async fn start() -> Mock {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mock = Mock {
            url: format!("http://{}", listener.local_addr().unwrap()),
            state: Arc::default(),
            changed: Arc::default(),
        };
        let server = mock.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(server.clone().serve(stream));
            }
        });
        mock
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    pub(crate) fn rule(&self, rule: impl FnMut(&Request) -> Option<Fault> + Send + 'static) {
        let mut state = self.state();
        state.rule = Some(Box::new(rule));
        state.generation += 1;
        self.changed.notify_waiters();
    }

    pub(crate) fn heal(&self) {
        self.rule(|_| None);
    }

    pub(crate) async fn until(&self, holds: impl Fn(&State) -> bool) {
        let wait = async {
            loop {
                let changed = self.changed.notified();
                if holds(&self.state()) {
                    return;
                }
                changed.await;
            }
        };
        let limit = std::time::Duration::from_secs(120);
        tokio::time::timeout(limit, wait).await.unwrap();
    }

    async fn serve(self, stream: TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let mut stream = BufReader::new(stream);
        while let Some((request, body)) = receive(&mut stream).await? {
            let (fault, generation) = {
                let mut state = self.state();
                state.requests.push(request.clone());
                let fault = state.rule.as_mut().and_then(|rule| rule(&request));
                (fault, state.generation)
            };
            self.changed.notify_waiters();
            let new_rule = self.until(|state| state.generation > generation);
            let response = match &fault {
                Some(Fault::Close) => break,
                Some(Fault::Respond(status, body)) => Response::new(*status, body.clone()),
                Some(Fault::Hold) => {
                    new_rule.await;
                    self.state().respond(&request, body)
                }
                _ => self.state().respond(&request, body),
            };
            self.changed.notify_waiters();
            let Response { status, headers, body } = response;
            let head = format!(
                "HTTP/1.1 {status} X\r\ncontent-length: {}\r\netag: \"1\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n{headers}\r\n",
                body.len()
            );
            stream.write_all(head.as_bytes()).await?;
            if request.method == "HEAD" {
                continue;
            }
            let (first, second) = body.split_at(body.len() / 2);
            stream.write_all(first).await?;
            match fault {
                Some(Fault::Cut) => break,
                Some(Fault::HoldBody) => self.until(|it| it.generation > generation).await,
                _ => {}
            }
            stream.write_all(second).await?;
        }
        Ok(())
    }
}

async fn receive(stream: &mut BufReader<TcpStream>) -> io::Result<Option<(Request, Bytes)>> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        if stream.read_line(&mut head).await? == 0 {
            return Ok(None);
        }
    }
    let mut words = head.split(' ').map(str::to_owned);
    let headers = head.lines().filter_map(|line| line.split_once(": "));
    let request = Request {
        method: words.next().unwrap(),
        target: decode(&words.next().unwrap()),
        headers: headers.map(|(name, value)| (name.to_lowercase(), value.into())).collect(),
    };
    let mut body = vec![0; request.header("content-length").parse().unwrap_or(0)];
    stream.read_exact(&mut body).await?;
    Ok(Some((request, body.into())))
}

impl State {
    /// The requests for objects with this suffix.
    pub(crate) fn count(&self, method: &str, suffix: &str) -> usize {
        self.requests.iter().filter(|it| it.is(method, suffix)).count()
    }

    fn respond(&mut self, request: &Request, body: Bytes) -> Response {
        let Some(key) = request.path().strip_prefix("/tiered") else {
            return Response::new(404, error("NoSuchBucket", "No such bucket."));
        };
        let key = key.trim_start_matches('/').to_owned();
        let part = request.query("partNumber").or(request.query("blockid"));
        let is_upload = request.query("uploadId").is_some();
        let text = || String::from_utf8(body.to_vec()).unwrap();
        let (headers, name) = (self.checksum_headers(request, &body), key.clone());
        match (request.method.as_str(), request.query("comp"), part) {
            ("GET", ..) if key.is_empty() => return self.list(request),
            ("GET", ..) => return self.get(&key, request.header("range")),
            ("HEAD", ..) => {
                let object = self.objects.get(&key).cloned();
                return object.map_or_else(no_such_key, |object| Response::new(200, object));
            }
            ("PUT", _, Some(part)) => {
                self.uploads.entry(key).or_default().insert(part.into(), body);
            }
            ("PUT", Some("blocklist"), _) => self.complete(key, &text(), "<Uncommitted>"),
            ("PUT", ..) => drop(self.objects.insert(key, body)),
            ("POST", Some("batch"), _) => return self.delete_batch(&text()),
            ("POST", ..) if is_upload => self.complete(key, &text(), "<PartNumber>"),
            ("POST", ..) => drop(self.uploads.insert(key, BTreeMap::new())),
            ("DELETE", ..) if is_upload => drop(self.uploads.remove(&key)),
            _ if self.objects.remove(&key).is_none() => return no_such_key(),
            _ => {}
        }
        let mut fields = format!("<Key>{name}</Key><UploadId>1</UploadId><ETag>1</ETag>");
        if self.checksums == Checksums::Computed
            && request.method == "POST"
            && is_upload
            && !request.header("x-amz-date").is_empty()
        {
            let crc = STANDARD.encode(crc64(&self.objects[&name]).to_be_bytes());
            fields += &format!("<ChecksumCRC64NVME>{crc}</ChecksumCRC64NVME>");
        }
        let mut response = Response::new(200, format!("<Result>{fields}</Result>"));
        response.headers = headers;
        response
    }

    fn checksum_headers(&self, request: &Request, body: &[u8]) -> String {
        let sent = request.header("x-amz-checksum-crc64nvme");
        match self.checksums {
            Checksums::None => String::new(),
            _ if !sent.is_empty() => format!("x-amz-checksum-crc64nvme: {sent}\r\n"),
            Checksums::Repeated => String::new(),
            Checksums::Computed if request.query("sig").is_some() => {
                let crc = STANDARD.encode(crc64(body).to_le_bytes());
                format!("x-ms-content-crc64: {crc}\r\n")
            }
            Checksums::Computed => {
                let crc = STANDARD.encode(crc32c::crc32c(body).to_be_bytes());
                format!("x-goog-hash: md5=AAAA\r\nx-goog-hash: crc32c={crc}\r\n")
            }
        }
    }

    fn get(&mut self, key: &str, range: &str) -> Response {
        let Some(object) = self.objects.get(key) else {
            return no_such_key();
        };
        let mut response = Response::new(200, object.clone());
        if let Some((first, last)) = range.trim_start_matches("bytes=").split_once('-') {
            let (first, last): (usize, usize) = (first.parse().unwrap(), last.parse().unwrap());
            if first >= object.len() {
                return Response::new(416, error("InvalidRange", "Not satisfiable."));
            }
            let last = last.min(object.len() - 1);
            response = Response::new(206, object.slice(first..=last));
            response.headers = format!("content-range: bytes {first}-{last}/{}\r\n", object.len());
        }
        self.sent_bytes += response.body.len();
        response
    }

    fn complete(&mut self, key: String, list: &str, tag: &str) {
        let parts = self.uploads.remove(&key).unwrap();
        let ids = list.split(tag).skip(1).map(|it| it.split('<').next().unwrap());
        let parts: Vec<&[u8]> = ids.map(|id| &parts[id][..]).collect();
        self.objects.insert(key, parts.concat().into());
    }

    fn list(&self, request: &Request) -> Response {
        let prefix = request.query("prefix").unwrap();
        let keys = self.objects.keys().filter(|key| key.starts_with(prefix));
        let body = if request.query("comp").is_some() {
            let properties = "<Last-Modified>Thu, 01 Jan 2026 00:00:00 GMT</Last-Modified><Content-Length>1</Content-Length><Content-Type>a/b</Content-Type>";
            let blobs = keys.map(|key| {
                format!("<Blob><Name>{key}</Name><Properties>{properties}</Properties></Blob>")
            });
            format!("<Results><Blobs>{}</Blobs></Results>", blobs.collect::<String>())
        } else {
            let properties = "<Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>";
            let contents =
                keys.map(|key| format!("<Contents><Key>{key}</Key>{properties}</Contents>"));
            format!("<Result>{}</Result>", contents.collect::<String>())
        };
        Response::new(200, body)
    }

    /// Azure's batch, with one deletion in it.
    fn delete_batch(&mut self, batch: &str) -> Response {
        let (_, rest) = batch.split_once("DELETE /tiered/").unwrap();
        let status = match self.objects.remove(rest.split([' ', '?']).next().unwrap()) {
            Some(_) => "202 Accepted",
            None => "404 The specified blob does not exist.",
        };
        let body = format!(
            "--b\r\nContent-Type: application/http\r\nContent-ID: 0\r\n\r\nHTTP/1.1 {status}\r\nx-ms-version: 1\r\n\r\n\r\n--b--\r\n"
        );
        let mut response = Response::new(202, body);
        response.headers = "content-type: multipart/mixed; boundary=b\r\n".into();
        response
    }
}

impl Request {
    pub(crate) fn is(&self, method: &str, suffix: &str) -> bool {
        self.method == method && self.path().ends_with(suffix)
    }

    /// Empty if it is absent.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    pub(crate) fn query(&self, name: &str) -> Option<&str> {
        let pairs = self.target.split_once('?')?.1.split('&');
        let mut pairs = pairs.filter_map(|pair| pair.split_once('='));
        Some(pairs.find(|(key, _)| *key == name)?.1)
    }

    fn path(&self) -> &str {
        self.target.split('?').next().unwrap()
    }
}

impl Response {
    fn new(status: u16, body: impl Into<Bytes>) -> Response {
        Response { status, headers: String::new(), body: body.into() }
    }
}

fn crc64(bytes: &[u8]) -> u64 {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc64Nvme, bytes)
}

fn no_such_key() -> Response {
    Response::new(404, error("NoSuchKey", "No such key."))
}

fn error(code: &str, message: &str) -> String {
    format!("<Error><Code>{code}</Code><Message>{message}</Message><Id>detail</Id></Error>")
}

fn decode(text: &str) -> String {
    let mut pieces = text.split('%');
    let mut decoded = pieces.next().unwrap().to_owned();
    for piece in pieces {
        decoded.push(u8::from_str_radix(&piece[..2], 16).unwrap().into());
        decoded.push_str(&piece[2..]);
    }
    decoded
}
