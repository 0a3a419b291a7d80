//! A real Prometheus that scrapes nodes, and answers queries.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    net::{SocketAddr, TcpStream},
    process::{Child, Command},
};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::common::ports::free_address;

/// Stops when dropped.
pub(crate) struct Prometheus {
    process: Child,
    address: SocketAddr,
    dir: TempDir,
}

impl Prometheus {
    pub(crate) fn is_installed() -> bool {
        Command::new("prometheus").arg("--version").output().is_ok()
    }

    /// `jobs` is the list `scrape_configs`. The API is served on the host of `beside`.
    pub(crate) fn start(jobs: &Value, beside: SocketAddr) -> Prometheus {
        let dir = tempfile::tempdir().expect("a directory");
        let config = json!({ "global": { "scrape_interval": "2s" }, "scrape_configs": jobs });
        // JSON is YAML.
        fs::write(dir.path().join("config.yml"), config.to_string()).expect("a file");
        let address = free_address(beside.ip());
        let process = Command::new("prometheus")
            .current_dir(dir.path())
            .args(["--config.file=config.yml", "--storage.tsdb.path=data"])
            .arg(format!("--web.listen-address={address}"))
            .stderr(File::create(dir.path().join("log")).expect("a file"))
            .spawn()
            .expect("Prometheus starts");
        Prometheus { process, address, dir }
    }

    /// The value of each series in the result of a query, or why there is no result.
    pub(crate) fn query(&self, expression: &str) -> Result<Vec<f64>, String> {
        let encoded: String = expression.bytes().map(|it| format!("%{it:02x}")).collect();
        let response = get(self.address, &format!("/api/v1/query?query={encoded}"));
        let response = response.map_err(|err| format!("{err}\n{}", self.log()))?;
        let parsed: Value = serde_json::from_str(&response).unwrap_or_default();
        let series = parsed["data"]["result"].as_array().ok_or(response)?;
        let value = |series: &Value| series["value"][1].as_str()?.parse().ok();
        Ok(series.iter().filter_map(value).collect())
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).expect("a log")
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        // It may have exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The body of the response.
pub(crate) fn get(address: SocketAddr, path: &str) -> io::Result<String> {
    let mut socket = TcpStream::connect(address)?;
    socket.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
    let mut response = String::new();
    socket.read_to_string(&mut response)?;
    let (_, body) = response.split_once("\r\n\r\n").unwrap_or_default();
    Ok(body.to_owned())
}
