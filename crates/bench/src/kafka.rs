//! Apache Kafka 4.4.0 and MirrorMaker 2, fetched once from Maven Central and kept outside the checkout.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::Result;

pub(crate) const VERSION: &str = "4.4.0";
pub(crate) const MIRROR_MAKER_VERSION: &str = "4.3.2";
const CLUSTER_ID: &str = "sordini-bench-clusterA";

/// The collector of Kafka's scripts.
const JAVA_FLAGS: [&str; 6] = [
    "-server",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-Djava.awt.headless=true",
];

#[derive(Debug)]
pub(crate) struct Kafka {
    jars: PathBuf,
}

impl Kafka {
    /// Fetches what is not in the cache yet (`SORDINI_BENCH_CACHE`, or a directory under the user's cache).
    pub(crate) fn fetch() -> Result<Kafka> {
        let cache = cache_dir()?;
        Ok(Kafka { jars: fetch_jars("broker.xml", &cache.join(format!("kafka-{VERSION}")))? })
    }

    /// `kafka-storage.sh format`: Kafka does not start on an unformatted directory.
    pub(crate) fn format(&self, properties: &Path) -> Result<()> {
        let mut java = java(&self.jars, &["-Xmx256m"]);
        java.args(["kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c"]).arg(properties);
        run(&mut java).map(drop)
    }

    /// It has the heap of `kafka-server-start.sh`.
    pub(crate) fn broker(&self, properties: &Path) -> Command {
        let mut java = java(&self.jars, &[&["-Xms1G", "-Xmx1G"], &JAVA_FLAGS[..]].concat());
        java.arg("kafka.Kafka").arg(properties);
        java
    }
}

#[derive(Debug)]
pub(crate) struct MirrorMaker {
    jars: PathBuf,
}

impl MirrorMaker {
    pub(crate) fn fetch() -> Result<MirrorMaker> {
        let dir = cache_dir()?.join(format!("mirror-maker-{MIRROR_MAKER_VERSION}"));
        Ok(MirrorMaker { jars: fetch_jars("mirror-maker.xml", &dir)? })
    }

    /// It has the heap of `connect-mirror-maker.sh`.
    pub(crate) fn command(&self, properties: &Path) -> Command {
        let mut java = java(&self.jars, &[&["-Xms256M", "-Xmx2G"], &JAVA_FLAGS[..]].concat());
        java.arg("org.apache.kafka.connect.mirror.MirrorMaker").arg(properties);
        java
    }
}

/// The version of the Java that runs the opponent, in its own words.
pub(crate) fn java_version() -> Option<String> {
    let output = Command::new("java").arg("-version").output().ok()?;
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    text.lines().nth(1).map(|line| line.trim().to_owned())
}

fn java(jars: &Path, flags: &[&str]) -> Command {
    let mut java = Command::new("java");
    java.args(flags)
        .arg(format!("-Dlog4j2.configurationFile={}", source("log4j2.yaml").display()))
        .arg("-cp")
        .arg(jars.join("*"));
    java
}

fn cache_dir() -> Result<PathBuf> {
    if let Some(dir) = env::var_os("SORDINI_BENCH_CACHE") {
        return Ok(dir.into());
    }
    let cache = env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let cache = cache.or_else(|| env::home_dir().map(|home| home.join(".cache")));
    let cache =
        cache.ok_or("no home directory: say where jars are kept with SORDINI_BENCH_CACHE")?;
    Ok(cache.join("sordini").join("bench"))
}

fn fetch_jars(pom: &str, dir: &Path) -> Result<PathBuf> {
    // Written last, so that an interrupted download is done again.
    let whole = dir.join(".whole");
    if !whole.exists() {
        eprintln!("fetching the jars of crates/bench/kafka/{pom}");
        let mut maven = Command::new("mvn");
        maven.args(["-q", "-B", "dependency:copy-dependencies", "-DincludeScope=runtime", "-f"]);
        maven.arg(source(pom)).arg(format!("-DoutputDirectory={}", dir.display()));
        run(&mut maven)?;
        fs::write(whole, "")?;
    }
    Ok(dir.to_owned())
}

fn source(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("kafka").join(file)
}

/// Runs a program to its end and returns what it printed.
pub(crate) fn run(command: &mut Command) -> Result<String> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = command
        .output()
        .map_err(|err| format!("cannot run {program}: {err} (is it installed?)"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() {
        Ok(text)
    } else {
        Err(format!(
            "{program} failed ({}): {text}{}",
            output.status,
            String::from_utf8_lossy(&output.stderr)
        )
        .into())
    }
}
