//! A Kerberos realm of the test's own: a key distribution center on loopback, with its database in a temporary directory.
//!
//! The Kerberos library finds its settings by the environment, which a test cannot change for itself. So a test runs itself again,
//! in a process that has them.

#![allow(dead_code, reason = "each test uses its part of this")]

use std::{
    env,
    fs::{self, File},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
};

use security::sasl::{gssapi, jaas};
use tempfile::TempDir;

const SETTINGS: &str = "KRB5_CONFIG";
const CENTER_SETTINGS: &str = "KRB5_KDC_PROFILE";

/// Where Debian has the programs.
const PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";

/// Returns the JAAS text for these keys.
pub(crate) fn jaas(keytab: &str, principal: &str) -> String {
    let module =
        "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true";
    format!("{module} keyTab=\"{keytab}\" principal=\"{principal}\";")
}

pub(crate) fn entry(keytab: &str, principal: &str) -> jaas::JaasEntry {
    jaas::parse(&jaas(keytab, principal)).expect("an entry")
}

/// A realm as a test sees it, from the process that it runs in.
pub(crate) struct Realm {
    dir: PathBuf,
}

struct Center {
    process: Child,
    dir: TempDir,
}

impl Drop for Center {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Runs the body of the test `name` in a realm that no other test uses.
pub(crate) fn within(name: &str, test: impl FnOnce(&Realm)) {
    if let Some(center) = env::var_os(CENTER_SETTINGS) {
        let dir = Path::new(&center).parent().expect("a directory").to_owned();
        return test(&Realm { dir });
    }
    let center = Center::start();
    let mut again = Command::new(env::current_exe().expect("this program"));
    again.args([name, "--exact", "--nocapture"]);
    let ended = in_realm(&mut again, center.dir.path()).status();
    assert!(ended.expect("it runs").success(), "see above");
}

fn in_realm<'a>(command: &'a mut Command, dir: &Path) -> &'a mut Command {
    command
        .env("PATH", PATH)
        .env(SETTINGS, dir.join("krb5.conf"))
        .env(CENTER_SETTINGS, dir.join("kdc.conf"))
        .env("KRB5CCNAME", dir.join("tickets"))
        .env("KRB5RCACHENAME", format!("file2:{}", dir.join("seen").display()))
}

impl Center {
    fn start() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        // The port stays free when it is given back, because no other process uses this host.
        let [.., high, low] = std::process::id().to_be_bytes();
        let free = TcpListener::bind((Ipv4Addr::new(127, 1, high, low), 0)).expect("a free port");
        let address = free.local_addr().expect("its address");
        drop(free);
        write_settings(dir.path(), address);
        let create = ["create", "-s", "-P", "master"];
        run(Command::new("kdb5_util").args(create), dir.path());
        let mut command = Command::new("krb5kdc");
        command.arg("-n").stdout(Stdio::null());
        command.stderr(File::create(dir.path().join("errors")).expect("a file"));
        let process = in_realm(&mut command, dir.path()).spawn();
        let process = process.expect("krb5kdc: it is in Debian's package krb5-kdc");
        let mut center = Self { process, dir };
        while TcpStream::connect(address).is_err() {
            let ended = center.process.try_wait().expect("its state");
            assert!(ended.is_none(), "krb5kdc has ended");
            thread::yield_now();
        }
        center
    }
}

fn write_settings(dir: &Path, address: SocketAddr) {
    let settings = format!(
        "[libdefaults]
           default_realm = EXAMPLE.COM
           dns_lookup_kdc = false
           dns_canonicalize_hostname = false
           rdns = false
         [realms]
           EXAMPLE.COM = {{
             kdc = {address}
           }}\n"
    );
    fs::write(dir.join("krb5.conf"), settings).expect("written");
    let own = dir.display();
    let settings = format!(
        "[kdcdefaults]
           kdc_listen = {address}
           kdc_tcp_listen = {address}
         [realms]
           EXAMPLE.COM = {{
             database_name = {own}/principal
             key_stash_file = {own}/stash
             acl_file = {own}/acl
           }}
         [logging]
           kdc = FILE:{own}/log\n"
    );
    fs::write(dir.join("kdc.conf"), settings).expect("written");
}

#[track_caller]
fn run(command: &mut Command, dir: &Path) {
    let output = in_realm(command, dir).output().expect("Debian's package krb5-admin-server");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {said}");
}

impl Realm {
    fn kadmin(&self, query: &str) {
        run(Command::new("kadmin.local").args(["-q", query]), &self.dir);
    }

    /// The file with new keys of this principal, in place of those that it had before.
    pub(crate) fn keys(&self, principal: &str, file: &str) -> String {
        let file = self.path(file);
        self.kadmin(&format!("addprinc -randkey {principal}"));
        self.kadmin(&format!("ktadd -k {file} {principal}"));
        file
    }

    /// Deletes the principal.
    pub(crate) fn forget(&self, principal: &str) {
        self.kadmin(&format!("delprinc -force {principal}"));
    }

    /// Returns credentials with new keys of this principal.
    pub(crate) fn owner(&self, principal: &str) -> gssapi::KerberosCredentials {
        let keytab = self.keys(principal, &format!("{principal}.keytab"));
        let credentials =
            gssapi::KerberosCredentials::new(&entry(&keytab, principal), Some("kafka"));
        credentials.expect("credentials")
    }

    pub(crate) fn path(&self, file: &str) -> String {
        self.dir.join(file).display().to_string()
    }
}
