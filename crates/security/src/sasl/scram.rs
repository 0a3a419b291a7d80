//! SCRAM (RFC 5802): both sides prove that they know the password, and neither sends it.
//!
//! ```text
//! client -> server   n,,n=user,r=NONCE                 ClientFirst
//! client <- server   r=NONCE+MORE,s=SALT,i=ROUNDS      ScramServer::begin
//! client -> server   c=biws,r=NONCE+MORE,p=PROOF       ScramClient::prove
//! client <- server   v=SIGNATURE                       ScramServer::finish, ExpectedSignature::verify
//! ```
//!
//! - Names are not prepared by SASLprep: Kafka takes passwords as the bytes that they are.
//! - An unknown user gets a salt like any other, and is refused in the same step as a wrong password.
//! - librdkafka before 2.6.1 sends its part of the nonce twice. Its last message may therefore end with the nonce that the
//!   server has sent, instead of being equal to it.

use std::num::NonZeroU32;

use aws_lc_rs::{constant_time, digest, hmac, pbkdf2, rand};
use base64::{Engine, engine::general_purpose::STANDARD};

use super::{AuthenticationRefusal, Secret, shown};

/// The iteration counts that Kafka accepts for a new account.
pub const ITERATIONS: std::ops::RangeInclusive<u32> = 4096..=16_384;

/// The most iterations that a client accepts. A server that demands more would only keep it busy.
const ITERATIONS_MAX: u32 = 1_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ScramHash {
    Sha256,
    Sha512,
}

impl ScramHash {
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    pub fn mechanism(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Returns the mechanism's number in Kafka's records and requests.
    pub fn code(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.code() == code)
    }

    fn hash(self, data: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        };
        digest::digest(algorithm, data).as_ref().to_vec()
    }

    fn hmac(self, key: &[u8], data: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        };
        let key = hmac::Key::new(algorithm, key);
        hmac::sign(&key, data).as_ref().to_vec()
    }

    /// Derives the salted password, which takes milliseconds of CPU time.
    pub fn salted_password(self, password: &Secret, salt: &[u8], iterations: u32) -> Vec<u8> {
        let (algorithm, size) = match self {
            Self::Sha256 => (pbkdf2::PBKDF2_HMAC_SHA256, 32),
            Self::Sha512 => (pbkdf2::PBKDF2_HMAC_SHA512, 64),
        };
        let mut salted = vec![0; size];
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        let password = password.reveal().as_bytes();
        pbkdf2::derive(algorithm, iterations, salt, password, &mut salted);
        salted
    }
}

/// The server's stored form of a password. It is enough to verify a client, and not enough to authenticate as one.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("[hidden, {iterations} iterations]")]
pub struct ScramCredential {
    pub salt: Vec<u8>,
    pub stored_key: Vec<u8>,
    pub server_key: Vec<u8>,
    pub iterations: u32,
}

impl ScramCredential {
    pub fn new(hash: ScramHash, password: &Secret, salt: Vec<u8>, iterations: u32) -> Self {
        let salted = hash.salted_password(password, &salt, iterations);
        Self::of_salted_password(hash, &salted, salt, iterations)
    }

    pub fn of_salted_password(
        hash: ScramHash,
        salted_password: &[u8],
        salt: Vec<u8>,
        iterations: u32,
    ) -> Self {
        let client_key = hash.hmac(salted_password, b"Client Key");
        Self {
            stored_key: hash.hash(&client_key),
            server_key: hash.hmac(salted_password, b"Server Key"),
            salt,
            iterations,
        }
    }

    /// Returns the text form, which is the one that Apache Kafka kept in ZooKeeper.
    pub fn reveal(&self) -> String {
        let [salt, stored_key, server_key] =
            [&self.salt, &self.stored_key, &self.server_key].map(|it| STANDARD.encode(it));
        let iterations = self.iterations;
        format!(
            "salt={salt},stored_key={stored_key},server_key={server_key},iterations={iterations}"
        )
    }

    /// Parses the text of [`Self::reveal`]. Returns `None` unless the keys are those of `hash`, and the iterations are allowed.
    pub fn parse(hash: ScramHash, text: &str) -> Option<Self> {
        let mut fields = text.split(',');
        let mut next = |name: &str| fields.next()?.strip_prefix(name)?.strip_prefix('=');
        let credential = Self {
            salt: STANDARD.decode(next("salt")?).ok()?,
            stored_key: STANDARD.decode(next("stored_key")?).ok()?,
            server_key: STANDARD.decode(next("server_key")?).ok()?,
            iterations: next("iterations")?.parse().ok()?,
        };
        let size = hash.hash(&[]).len();
        let is_valid = fields.next().is_none()
            && credential.stored_key.len() == size
            && credential.server_key.len() == size
            && ITERATIONS.contains(&credential.iterations);
        is_valid.then_some(credential)
    }

    /// Compares the stored key in constant time.
    pub fn has_stored_key(&self, key: &[u8]) -> bool {
        constant_time::verify_slices_are_equal(&self.stored_key, key).is_ok()
    }

    /// Returns a credential for a missing user, which looks like a real one and fits no password. It is the same each time,
    /// on every broker that has the same `secret`.
    ///
    /// Any client can request the salt. The secret must therefore not come from a password: the salt would confirm guesses of it.
    pub fn decoy(hash: ScramHash, user: &str, secret: &[u8], iterations: u32) -> Self {
        let seed = hash.hmac(secret, user.as_bytes());
        Self {
            salt: base36(&seed),
            stored_key: hash.hmac(&seed, b"Stored Key"),
            server_key: hash.hmac(&seed, b"Server Key"),
            iterations,
        }
    }

    /// Salts a password that is stored without a salt. Without a password the result is a [decoy](Self::decoy) that looks the same. It
    /// takes milliseconds.
    pub fn salted_by_name(hash: ScramHash, user: &str, password: Option<&Secret>) -> Self {
        let decoy = Self::decoy(hash, user, &[], *ITERATIONS.start());
        match password {
            Some(password) => Self::new(hash, password, decoy.salt, decoy.iterations),
            None => decoy,
        }
    }
}

/// Returns a salt that looks like Kafka's, which are 130 random bits in base 36.
pub fn new_salt() -> Vec<u8> {
    base36(&random())
}

/// Returns the random text that one side adds to an exchange, so that the exchange cannot be replayed.
pub fn new_nonce() -> String {
    String::from_utf8_lossy(&base36(&random())).into_owned()
}

fn random() -> [u8; 32] {
    let mut bytes = [0; 32];
    // This fails only if the system has no random numbers. An authentication that can be replayed would be worse than a panic.
    rand::fill(&mut bytes).expect("the system has random numbers");
    bytes
}

fn base36(random: &[u8]) -> Vec<u8> {
    const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
    /// Out of 256 random numbers of 130 bits, this many have 26 digits instead of 25.
    const LONG: u8 = 104;
    let long = random.first().is_some_and(|first| *first < LONG);
    let digits = random.iter().skip(1).take(25);
    let digits = digits.map(|byte| DIGITS[usize::from(*byte) % DIGITS.len()]);
    long.then_some(b'1').into_iter().chain(digits).collect()
}

/// A client's first message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientFirst {
    /// The user's name, or the id of a delegation token.
    pub user: String,
    pub by_token: bool,
    nonce: String,
    /// The message from the user's name on, which both sides sign.
    bare: String,
}

impl ClientFirst {
    pub fn parse(message: &[u8]) -> Result<Self, AuthenticationRefusal> {
        let malformed =
            || AuthenticationRefusal::silently("the first message of SCRAM is malformed");
        let text = std::str::from_utf8(message).map_err(|_| malformed())?;
        let text = text.strip_prefix("n,").ok_or_else(|| {
            AuthenticationRefusal::silently(
                "the client requests channel binding, which Kafka does not have",
            )
        })?;
        let (authzid, bare) = text.split_once(',').ok_or_else(malformed)?;
        let mut fields = bare.split(',').map(|field| field.split_once('='));
        let mut next = |name| match fields.next() {
            Some(Some((found, value))) if found == name => Ok(value),
            _ => Err(malformed()),
        };
        let user = unescape(next("n")?).ok_or_else(malformed)?;
        let nonce = next("r")?;
        if nonce.is_empty() || !nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(malformed());
        }
        if !authzid.is_empty() {
            let named = authzid.strip_prefix("a=").and_then(unescape);
            if named.ok_or_else(malformed)? != user {
                return Err(AuthenticationRefusal::silently(format!(
                    "user {} wants to act as another one",
                    shown(&user)
                )));
            }
        }
        let mut by_token = false;
        for field in fields {
            match field.ok_or_else(malformed)? {
                ("tokenauth", value) => by_token = value.eq_ignore_ascii_case("true"),
                // `m` is a mandatory extension, and this side knows none.
                ("m", _) => return Err(malformed()),
                _ => (),
            }
        }
        Ok(Self { user, by_token, nonce: nonce.to_owned(), bare: bare.to_owned() })
    }
}

/// Decodes a user's name, in which commas and equals signs are written as `=2C` and `=3D`. Returns `None` if it is malformed.
fn unescape(name: &str) -> Option<String> {
    let mut parts = name.split('=');
    let mut text = parts.next()?.to_owned();
    for part in parts {
        let (c, rest) = match (part.strip_prefix("2C"), part.strip_prefix("3D")) {
            (Some(rest), _) => (',', rest),
            (_, Some(rest)) => ('=', rest),
            _ => return None,
        };
        text.push(c);
        text.push_str(rest);
    }
    (!text.is_empty() && !text.contains('\0')).then_some(text)
}

/// The server's side of one authentication, after its first response.
#[derive(Debug)]
pub struct ScramServer {
    hash: ScramHash,
    credential: ScramCredential,
    nonce: String,
    /// The messages so far, which both sides sign.
    auth_message: String,
}

impl ScramServer {
    /// Begins an authentication, and returns its state and the response to the client's first message.
    pub fn begin(
        hash: ScramHash,
        first: &ClientFirst,
        credential: ScramCredential,
        nonce: &str,
    ) -> (Self, Vec<u8>) {
        let nonce = format!("{}{nonce}", first.nonce);
        let response = format!(
            "r={nonce},s={},i={}",
            STANDARD.encode(&credential.salt),
            credential.iterations
        );
        let server =
            Self { hash, credential, nonce, auth_message: format!("{},{response}", first.bare) };
        (server, response.into_bytes())
    }

    /// Checks the client's proof, and returns the server's own.
    pub fn finish(self, message: &[u8]) -> Result<Vec<u8>, AuthenticationRefusal> {
        let malformed =
            || AuthenticationRefusal::silently("the last message of SCRAM is malformed");
        let text = std::str::from_utf8(message).map_err(|_| malformed())?;
        let (signed, proof) = text.rsplit_once(",p=").ok_or_else(malformed)?;
        let proof = STANDARD.decode(proof).map_err(|_| malformed())?;
        let mut fields = signed.split(',');
        let binding = fields.next().and_then(|field| field.strip_prefix("c="));
        let nonce = fields.next().and_then(|field| field.strip_prefix("r="));
        let (Some(_), Some(nonce)) = (binding, nonce) else {
            return Err(malformed());
        };
        if !nonce.ends_with(&self.nonce) {
            return Err(AuthenticationRefusal::silently(
                "the client's last message belongs to another exchange",
            ));
        }
        let auth_message = format!("{},{signed}", self.auth_message);
        let signature = self.hash.hmac(&self.credential.stored_key, auth_message.as_bytes());
        if proof.len() != signature.len() {
            return Err(malformed());
        }
        let client_key = xor(&proof, &signature);
        let stored_key = self.hash.hash(&client_key);
        constant_time::verify_slices_are_equal(&stored_key, &self.credential.stored_key)
            .map_err(|_| AuthenticationRefusal::silently("wrong password"))?;
        let signature = self.hash.hmac(&self.credential.server_key, auth_message.as_bytes());
        Ok(format!("v={}", STANDARD.encode(signature)).into_bytes())
    }
}

/// The client's side of one authentication, after its first message.
#[derive(Debug)]
pub struct ScramClient {
    hash: ScramHash,
    password: Secret,
    nonce: String,
    bare: String,
}

/// The signature that the server's last message must have.
#[derive(Debug)]
pub(crate) struct ExpectedSignature(String);

/// Why the client's side of an authentication has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ScramError {
    #[error("the server's response is malformed")]
    Malformed,
    #[error("the server's response belongs to another exchange")]
    Nonce,
    /// The iteration count is higher than any server needs, or too low to be safe.
    #[error(
        "the server demands {0} iterations, and {min} to {ITERATIONS_MAX} are accepted",
        min = ITERATIONS.start()
    )]
    Iterations(u32),
    #[error("the server has not proved that it knows the password")]
    Signature,
}

impl ScramClient {
    /// Begins an authentication, and returns its state and the first message. With `by_token`, `user` is the id of a delegation token.
    pub fn begin(
        hash: ScramHash,
        user: &str,
        password: &Secret,
        by_token: bool,
        nonce: &str,
    ) -> (Self, Vec<u8>) {
        let user = user.replace('=', "=3D").replace(',', "=2C");
        let extension = if by_token { ",tokenauth=true" } else { "" };
        let bare = format!("n={user},r={nonce}{extension}");
        let message = format!("n,,{bare}").into_bytes();
        let client = Self { hash, password: password.clone(), nonce: nonce.to_owned(), bare };
        (client, message)
    }

    /// Takes the server's first message. Returns the signature to expect from the server, and the message with the client's proof.
    pub(crate) fn prove(self, message: &[u8]) -> Result<(ExpectedSignature, Vec<u8>), ScramError> {
        let response = std::str::from_utf8(message).map_err(|_| ScramError::Malformed)?;
        let mut fields = response.split(',');
        let mut next = |name| {
            let field = fields.next().and_then(|field| field.strip_prefix(name));
            field.ok_or(ScramError::Malformed)
        };
        let nonce = next("r=")?;
        let salt = STANDARD.decode(next("s=")?);
        let salt = salt.map_err(|_| ScramError::Malformed)?;
        let iterations = next("i=")?.parse();
        let iterations: u32 = iterations.map_err(|_| ScramError::Malformed)?;
        if !nonce.starts_with(&self.nonce) || nonce == self.nonce {
            return Err(ScramError::Nonce);
        }
        if !(*ITERATIONS.start()..=ITERATIONS_MAX).contains(&iterations) {
            return Err(ScramError::Iterations(iterations));
        }
        let salted = self.hash.salted_password(&self.password, &salt, iterations);
        let signed = format!("c=biws,r={nonce}");
        let auth_message = format!("{},{response},{signed}", self.bare);
        let client_key = self.hash.hmac(&salted, b"Client Key");
        let stored_key = self.hash.hash(&client_key);
        let signature = self.hash.hmac(&stored_key, auth_message.as_bytes());
        let proof = STANDARD.encode(xor(&client_key, &signature));
        let server_key = self.hash.hmac(&salted, b"Server Key");
        let expected = self.hash.hmac(&server_key, auth_message.as_bytes());
        let expected = ExpectedSignature(format!("v={}", STANDARD.encode(expected)));
        Ok((expected, format!("{signed},p={proof}").into_bytes()))
    }
}

impl ExpectedSignature {
    /// Checks the server's last message.
    pub(crate) fn verify(&self, message: &[u8]) -> Result<(), ScramError> {
        constant_time::verify_slices_are_equal(self.0.as_bytes(), message)
            .map_err(|_| ScramError::Signature)
    }
}

fn xor(a: &[u8], b: &[u8]) -> Vec<u8> {
    a.iter().zip(b).map(|(a, b)| a ^ b).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn credential(hash: ScramHash, password: &str) -> ScramCredential {
        ScramCredential::new(hash, &Secret::new(password), b"salt".to_vec(), 4096)
    }

    /// Runs a whole authentication of `user`, whose messages `change` may spoil.
    fn log_in(
        hash: ScramHash,
        known: &ScramCredential,
        user: &str,
        password: &str,
        change: impl Fn(Vec<u8>) -> Vec<u8>,
    ) -> Result<String, String> {
        let password = Secret::new(password);
        let (client, message) = ScramClient::begin(hash, user, &password, false, "abc");
        let first = ClientFirst::parse(&message).map_err(|err| err.reason)?;
        let (server, response) = ScramServer::begin(hash, &first, known.clone(), "XYZ");
        let (expected, proof) = client.prove(&response).map_err(|err| err.to_string())?;
        let signature = server.finish(&change(proof)).map_err(|err| err.reason)?;
        expected.verify(&signature).map_err(|err| err.to_string())?;
        Ok(first.user)
    }

    /// The example of RFC 7677.
    #[test]
    fn the_example_of_the_standard_is_reproduced() {
        let password = Secret::new("pencil");
        let nonce = "rOprNGfwEbeRWgbNEkqO";
        let (client, first) =
            ScramClient::begin(ScramHash::Sha256, "user", &password, false, nonce);
        assert_eq!(first, b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let response = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
        let (expected, last) = client.prove(response.as_bytes()).expect("a response");
        assert_eq!(
            String::from_utf8_lossy(&last),
            "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
        );
        let signature = b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
        assert_eq!(expected.verify(signature), Ok(()));
        assert_eq!(expected.verify(b"v=AAAA"), Err(ScramError::Signature));
    }

    #[test]
    fn the_right_password_logs_in_and_no_other() {
        for hash in ScramHash::ALL {
            let known = credential(hash, "geheim");
            for user in ["alice", "a=b,c", "jörg"] {
                let user = log_in(hash, &known, user, "geheim", |it| it).map(|it| it == user);
                assert_eq!(user, Ok(true));
            }
            let wrong = log_in(hash, &known, "alice", "falsch", |it| it);
            assert_eq!(wrong, Err("wrong password".to_owned()));
            let decoy = ScramCredential::decoy(hash, "bob", b"secret", 4096);
            assert_eq!(log_in(hash, &decoy, "bob", "geheim", |it| it), wrong);
            let again = ScramCredential::decoy(hash, "bob", b"secret", 4096);
            assert!(again == decoy && (25..=26).contains(&decoy.salt.len()));
            assert!(ScramCredential::decoy(hash, "rob", b"secret", 4096) != decoy);
        }
    }

    /// librdkafka before 2.6.1 sends such a nonce. Debian 12 has it.
    #[test]
    fn a_nonce_that_has_the_clients_part_twice_is_accepted_and_that_of_another_exchange_is_not() {
        let hash = ScramHash::Sha256;
        let known = credential(hash, "geheim");
        let first = ClientFirst::parse(b"n,,n=alice,r=abc").expect("a message");
        for (nonce, is_accepted) in
            [("abcXYZ", true), ("abcabcXYZ", true), ("XYZ", false), ("abcXYZ1", false), ("", false)]
        {
            let (server, response) = ScramServer::begin(hash, &first, known.clone(), "XYZ");
            // The proof is right for each of them.
            let auth_message =
                format!("{},{},c=biws,r={nonce}", first.bare, String::from_utf8_lossy(&response));
            let salted = hash.salted_password(&Secret::new("geheim"), b"salt", 4096);
            let key = hash.hmac(&salted, b"Client Key");
            let proof = xor(&key, &hash.hmac(&known.stored_key, auth_message.as_bytes()));
            let last = format!("c=biws,r={nonce},p={}", STANDARD.encode(proof));
            assert_eq!(server.finish(last.as_bytes()).is_ok(), is_accepted, "{nonce}");
        }
    }

    #[test]
    fn a_first_message_names_the_user_and_how_it_logs_in() {
        let parse = |text: &str| ClientFirst::parse(text.as_bytes());
        let first = parse("n,a=x=2Cy,n=x=2Cy,r=1,tokenauth=true,other=x=y").expect("a message");
        assert_eq!((first.user.as_str(), first.by_token), ("x,y", true));
        for bad in [
            "",
            "y,,n=a,r=1",
            "p=x,,n=a,r=1",
            "n,,r=1,n=a",
            "n,,n=a",
            "n,,n=a,r=",
            "n,,n=,r=1",
            "n,,n=a=2D,r=1",
            "n,a=b,n=a,r=1",
            "n,b,n=a,r=1",
            "n,,m=1,n=a,r=1",
            "n,,n=a,r=1,m=1",
            "n,,n=a,r=1,x",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    proptest! {
        #[test]
        fn no_message_makes_either_side_panic(
            bytes: Vec<u8>,
            text in "(n,,|n,a=|n=|r=abc|r=|s=|i=|c=biws|p=|v=|,|=|4096|[a-zA-Z0-9+/=]|\\PC){0,20}",
        ) {
            let known = ScramCredential { salt: vec![1], stored_key: vec![2; 32], server_key: vec![3; 32], iterations: 4096 };
            for message in [&bytes[..], text.as_bytes()] {
                let _ = ClientFirst::parse(message);
                let first = ClientFirst::parse(b"n,,n=a,r=abc").unwrap();
                let (server, _) = ScramServer::begin(ScramHash::Sha256, &first, known.clone(), "X");
                prop_assert!(server.finish(message).is_err());
                let (client, _) = ScramClient::begin(ScramHash::Sha256, "a", &Secret::new("b"), false, "abc");
                let _ = client.prove(message);
            }
        }
    }
}
