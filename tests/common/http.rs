//! An HTTP client that sends exactly the headers a test wants, on a connection for each request.

use std::{
    io::{self, Read, Write},
    net::{SocketAddr, TcpStream},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use regex::regex;
use serde_json::{Value, json};

use super::{TestBroker, wait::WAIT_TIMEOUT};

/// The setting that turns the schema registry on.
pub(crate) const REGISTRY: (&str, &str) = ("sordini.registry.listener", "127.0.0.1:0");

#[derive(Debug, Clone)]
pub(crate) struct Http {
    pub(crate) address: SocketAddr,
    headers: Vec<(String, String)>,
}

#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    /// The status line and the headers.
    pub(crate) head: String,
    pub(crate) body: String,
}

/// The setting that turns the console on.
pub(crate) const CONSOLE: (&str, &str) = ("sordini.console.listener", "127.0.0.1:0");

impl TestBroker {
    /// A client of the console, which must be on. It says that it is on one of the console's pages.
    pub(crate) fn console(&self) -> Http {
        let running = self.running.as_ref().expect("it runs");
        let client = Http::new(running.console_address().expect("the console is on"));
        client.with("Sec-Fetch-Site", "same-origin")
    }

    /// A client of the schema registry, which must be on.
    pub(crate) fn registry(&self) -> Http {
        let running = self.running.as_ref().expect("it runs");
        Http::new(running.registry_address().expect("the registry is on"))
    }
}

impl Http {
    pub(crate) fn new(address: SocketAddr) -> Self {
        let headers = vec![("Host".to_owned(), address.to_string())];
        Self { address, headers }
    }

    /// The same client with one more header, or with another value for it.
    pub(crate) fn with(&self, name: &str, value: &str) -> Self {
        let mut client = self.clone();
        client.headers.retain(|(other, _)| other != name);
        client.headers.push((name.to_owned(), value.to_owned()));
        client
    }

    pub(crate) fn with_password(&self, user: &str, password: &str) -> Self {
        let encoded = STANDARD.encode(format!("{user}:{password}"));
        self.with("Authorization", &format!("Basic {encoded}"))
    }

    pub(crate) fn get(&self, target: &str) -> Response {
        self.call("GET", target, "")
    }

    pub(crate) fn call(&self, method: &str, target: &str, body: &str) -> Response {
        self.try_call(method, target, body).expect("a response")
    }

    /// Posts a form and follows the redirects, as a browser does.
    pub(crate) fn submit(&self, target: &str, form: &str) -> Response {
        let mut response = self.call("POST", target, form);
        while let Some(next) = response.header("Location").map(str::to_owned) {
            response = self.get(&next);
        }
        response
    }

    /// Like [`Self::call`], where the server may be gone.
    pub(crate) fn try_call(&self, method: &str, target: &str, body: &str) -> io::Result<Response> {
        let mut socket = TcpStream::connect(self.address)?;
        socket.set_read_timeout(Some(WAIT_TIMEOUT))?;
        socket.write_all(self.request(method, target, body).as_bytes())?;
        let mut text = String::new();
        socket.read_to_string(&mut text)?;
        Response::parse(&text).ok_or(io::ErrorKind::UnexpectedEof.into())
    }

    pub(crate) fn request(&self, method: &str, target: &str, body: &str) -> String {
        let header = |(name, value): &(String, String)| format!("{name}: {value}\r\n");
        let (headers, size) = (self.headers.iter().map(header), body.len());
        let headers: String = headers.collect();
        format!(
            "{method} {target} HTTP/1.1\r\n{headers}Connection: close\r\nContent-Length: {size}\r\n\r\n{body}"
        )
    }

    /// Registers a schema of the type `AVRO`, `PROTOBUF` or `JSON`, and returns its id.
    #[track_caller]
    pub(crate) fn register(&self, subject: &str, schema_type: &str, schema: &str) -> i32 {
        let body = json!({"schemaType": schema_type, "schema": schema}).to_string();
        let response = self.call("POST", &format!("/subjects/{subject}/versions"), &body);
        assert_eq!(response.status, 200, "{response:?}");
        response.id()
    }
}

impl Response {
    /// `None` if the text ends before the body does.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (head, body) = text.split_once("\r\n\r\n")?;
        let response = Self {
            status: head.split(' ').nth(1)?.parse().ok()?,
            head: head.to_owned(),
            body: body.to_owned(),
        };
        let size = response.header("Content-Length");
        size.is_none_or(|size| size == body.len().to_string()).then_some(response)
    }

    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        let found = headers.find(|(other, _)| other.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value)
    }

    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|err| panic!("{err}: {self:?}"))
    }

    /// The text of a page as a reader sees it: without tags, and with single spaces. A link does not part a sentence.
    pub(crate) fn text(&self) -> String {
        let inline = regex!(r"</?(a|code|em|mark|span|strong|time)\b[^>]*>");
        let text = inline.replace_all(&self.body, "");
        let text = regex!(r"(<[^>]*>|\s)+").replace_all(&text, " ");
        let text = text.into_owned();
        let entities = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&amp;", "&")];
        (entities.iter()).fold(text, |text, (entity, c)| text.replace(entity, c))
    }

    /// The schema id in a registry's response.
    #[track_caller]
    pub(crate) fn id(&self) -> i32 {
        let id = self.json()["id"].as_i64().and_then(|id| id.try_into().ok());
        id.unwrap_or_else(|| panic!("no id: {self:?}"))
    }
}
