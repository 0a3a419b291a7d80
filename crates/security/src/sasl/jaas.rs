//! JAAS texts: the format in which Kafka's users configure credentials.
//!
//! ```text
//! sasl.jaas.config    org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b";
//! a file              KafkaServer { org.apache...PlainLoginModule required user_alice="secret"; };
//! ```
//!
//! Four login modules are recognized by name. No other can be used, because no Java class is ever loaded. Errors never show a
//! value, because most of them are passwords.

use std::{collections::BTreeMap, fmt};

use super::{SaslMechanism, Secret};

/// A login module with its options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JaasEntry {
    pub module: JaasModule,
    options: BTreeMap<String, Secret>,
}

/// A login module, which a client or a server uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JaasModule {
    Plain,
    Scram,
    OAuthBearer,
    Kerberos,
}

const MODULES: [(&str, JaasModule); 4] = [
    ("org.apache.kafka.common.security.plain.PlainLoginModule", JaasModule::Plain),
    ("org.apache.kafka.common.security.scram.ScramLoginModule", JaasModule::Scram),
    (
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
        JaasModule::OAuthBearer,
    ),
    ("com.sun.security.auth.module.Krb5LoginModule", JaasModule::Kerberos),
];

/// Why a JAAS text cannot be used. The reason is a sentence that says what to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JaasError {
    /// The line of the error, counted from 1.
    pub line: usize,
    pub reason: String,
}

impl fmt::Display for JaasError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 | 1 => f.write_str(&self.reason),
            line => write!(f, "line {line}: {}", self.reason),
        }
    }
}

impl std::error::Error for JaasError {}

impl JaasModule {
    pub fn serves(self, mechanism: SaslMechanism) -> bool {
        match mechanism {
            SaslMechanism::Plain => self == Self::Plain,
            SaslMechanism::Scram(_) => self == Self::Scram,
            SaslMechanism::OAuthBearer => self == Self::OAuthBearer,
            SaslMechanism::Gssapi => self == Self::Kerberos,
        }
    }
}

impl JaasEntry {
    pub fn option(&self, name: &str) -> Option<&Secret> {
        self.options.get(name)
    }

    pub fn options(&self) -> impl Iterator<Item = (&str, &Secret)> {
        self.options.iter().map(|(name, value)| (name.as_str(), value))
    }

    /// Merges two entries of the same module. As in Kafka, an option comes from the first entry that has it.
    pub fn followed_by(self, mut later: JaasEntry) -> JaasEntry {
        later.options.extend(self.options);
        later
    }

    /// Replaces each `${name}` by that system property, as Java does in files. Fails if a property is not set, because the reference itself
    /// would become the password.
    pub fn expand(&mut self, property: impl Fn(&str) -> Option<String>) -> Result<(), String> {
        for (option, value) in &mut self.options {
            let mut expanded = String::new();
            let mut rest = value.reveal();
            while let Some((before, reference)) = rest.split_once("${")
                && let Some((name, after)) = reference.split_once('}')
            {
                let unset =
                    || format!("{option} refers to a property that no -D in KAFKA_OPTS sets");
                expanded.extend([before, &property(name).ok_or_else(unset)?]);
                rest = after;
            }
            expanded.push_str(rest);
            *value = Secret::new(&expanded);
        }
        Ok(())
    }

    /// Returns the user and the password with which this side authenticates where it connects.
    pub fn credentials(&self) -> Option<(&str, &Secret)> {
        Some((self.option("username")?.reveal(), self.option("password")?))
    }
}

/// Parses the value of `sasl.jaas.config`, which must have exactly one module.
pub fn parse(text: &str) -> Result<JaasEntry, JaasError> {
    let mut parser = JaasParser::new(text);
    let entry = parser.entry()?;
    match parser.next()? {
        None => Ok(entry),
        Some(_) => Err(parser.error(
            "there is more than one login module, and each mechanism has a text of its own",
        )),
    }
}

/// ZooKeeper's login module for passwords. It has the options of [`JaasModule::Plain`].
const DIGEST_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";

/// Returns the entry of a JAAS file that has the user and the password for ZooKeeper, if any.
pub fn zookeeper_entry(text: &str) -> Option<JaasEntry> {
    let contexts = parse_file(&text.replace(DIGEST_MODULE, MODULES[0].0));
    let mut entries = contexts.ok()?.remove("Client")?.into_iter();
    entries.find(|it| it.credentials().is_some())
}

/// Parses a JAAS file into the entries of each context. An unknown module is an error only in a broker's context, because other contexts,
/// such as a ZooKeeper client's, have modules of their own.
pub fn parse_file(text: &str) -> Result<BTreeMap<String, Vec<JaasEntry>>, JaasError> {
    let mut parser = JaasParser::new(text);
    let mut contexts = BTreeMap::new();
    while let Some(token) = parser.next()? {
        let (JaasToken::Word(name) | JaasToken::Quoted(name)) = token else {
            return Err(parser.error("the name of a context is expected, such as KafkaServer"));
        };
        if parser.next()? != Some(JaasToken::Symbol('{')) {
            return Err(parser.error(&format!("a {{ is expected after {name}")));
        }
        let is_server = name == SERVER || name.ends_with(&format!(".{SERVER}"));
        let mut entries = Vec::new();
        while parser.peek()? != Some(&JaasToken::Symbol('}')) {
            let entry = parser.entry_or_unknown()?;
            match entry {
                Ok(entry) => entries.push(entry),
                Err(unknown) if is_server => return Err(unknown),
                Err(_) => (),
            }
        }
        parser.next()?;
        if parser.next()? != Some(JaasToken::Symbol(';')) {
            return Err(parser.error(&format!("a semicolon is missing after the }} of {name}")));
        }
        contexts.insert(name, entries);
    }
    Ok(contexts)
}

/// The name of the brokers' context. A listener's name in lower case and a dot may precede it.
pub const SERVER: &str = "KafkaServer";

#[derive(Debug, Clone, PartialEq, Eq)]
enum JaasToken {
    Word(String),
    Quoted(String),
    /// A word that begins with a digit. Java reads it as a number, and does not keep its text.
    Number,
    Symbol(char),
}

struct JaasParser<'a> {
    rest: std::iter::Peekable<std::str::Chars<'a>>,
    line: usize,
    peeked: Option<Option<JaasToken>>,
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || "-_$.*".contains(c)
}

impl<'a> JaasParser<'a> {
    fn new(text: &'a str) -> Self {
        Self { rest: text.chars().peekable(), line: 1, peeked: None }
    }

    fn error(&self, reason: &str) -> JaasError {
        JaasError { line: self.line, reason: reason.to_owned() }
    }

    fn entry(&mut self) -> Result<JaasEntry, JaasError> {
        self.entry_or_unknown()?
    }

    /// Parses an entry. The inner error means that its module is unknown, and that parsing can continue after the entry.
    fn entry_or_unknown(&mut self) -> Result<Result<JaasEntry, JaasError>, JaasError> {
        let class = match self.next()? {
            Some(JaasToken::Word(class) | JaasToken::Quoted(class)) => class,
            None => return Err(self.error("no login module is named")),
            Some(_) => return Err(self.error("the class name of a login module is expected")),
        };
        let mut known = MODULES.iter();
        let module = known.find(|(name, _)| *name == class);
        let module = module.map(|(_, module)| *module).ok_or_else(|| {
            let names = MODULES.map(|(name, _)| name).join(", ");
            self.error(&format!("the login module {class} is not known, only {names}"))
        });
        match self.next()? {
            Some(JaasToken::Word(flag) | JaasToken::Quoted(flag))
                if ["required", "requisite", "sufficient", "optional"]
                    .iter()
                    .any(|known| known.eq_ignore_ascii_case(&flag)) => {}
            _ => {
                return Err(self.error(
                    "after the login module a flag is expected: required, requisite, sufficient or optional",
                ));
            }
        }
        let mut options = BTreeMap::new();
        loop {
            let key = match self.next()? {
                Some(JaasToken::Symbol(';')) => break,
                Some(JaasToken::Word(key) | JaasToken::Quoted(key)) => key,
                None | Some(JaasToken::Symbol('}')) => {
                    return Err(self.error("the semicolon after the last option is missing"));
                }
                Some(_) => {
                    return Err(self.error(
                        "an option of the form name=\"value\" is expected. Values with special characters need quotes",
                    ));
                }
            };
            if self.next()? != Some(JaasToken::Symbol('=')) {
                return Err(self.error(
                    "an option of the form name=\"value\" is expected. Values with special characters need quotes, and \
                     quotes in them a backslash",
                ));
            }
            match self.next()? {
                Some(JaasToken::Word(value) | JaasToken::Quoted(value)) => {
                    options.insert(key, Secret::new(value));
                }
                Some(JaasToken::Number) => {
                    return Err(self.error(&format!(
                        "the value of {key} begins with a digit and needs double quotes"
                    )));
                }
                _ => return Err(self.error(&format!("the option {key} has no value"))),
            }
        }
        Ok(module.map(|module| JaasEntry { module, options }))
    }

    fn peek(&mut self) -> Result<Option<&JaasToken>, JaasError> {
        if self.peeked.is_none() {
            self.peeked = Some(self.read()?);
        }
        Ok(self.peeked.as_ref().and_then(Option::as_ref))
    }

    fn next(&mut self) -> Result<Option<JaasToken>, JaasError> {
        match self.peeked.take() {
            Some(token) => Ok(token),
            None => self.read(),
        }
    }

    fn read(&mut self) -> Result<Option<JaasToken>, JaasError> {
        loop {
            let Some(c) = self.rest.next() else {
                return Ok(None);
            };
            return Ok(Some(match c {
                '\n' => {
                    self.line += 1;
                    continue;
                }
                c if c.is_whitespace() => continue,
                '/' => {
                    self.comment()?;
                    continue;
                }
                '"' | '\'' => JaasToken::Quoted(self.quoted(c)?),
                c if is_word(c) => {
                    let mut word = String::from(c);
                    while let Some(c) = self.rest.next_if(|c| is_word(*c)) {
                        word.push(c);
                    }
                    if c.is_ascii_digit() { JaasToken::Number } else { JaasToken::Word(word) }
                }
                other => JaasToken::Symbol(other),
            }));
        }
    }

    fn comment(&mut self) -> Result<(), JaasError> {
        match self.rest.next() {
            Some('/') => {
                while self.rest.next_if(|c| *c != '\n').is_some() {}
                Ok(())
            }
            Some('*') => {
                let mut before = ' ';
                for c in self.rest.by_ref() {
                    self.line += usize::from(c == '\n');
                    if (before, c) == ('*', '/') {
                        return Ok(());
                    }
                    before = c;
                }
                Err(self.error("a comment does not end"))
            }
            _ => Err(self.error("a value with a slash needs double quotes")),
        }
    }

    /// Reads the rest of a quoted string. As in Java's reader, the escape sequences are those of C.
    fn quoted(&mut self, quote: char) -> Result<String, JaasError> {
        let mut text = String::new();
        loop {
            match self.rest.next() {
                Some(c) if c == quote => return Ok(text),
                None | Some('\n' | '\r') => {
                    return Err(self.error("a value in quotes does not end on its line"));
                }
                Some('\\') => text.push(self.escaped()?),
                Some(c) => text.push(c),
            }
        }
    }

    fn escaped(&mut self) -> Result<char, JaasError> {
        Ok(match self.rest.next() {
            Some('n') => '\n',
            Some('t') => '\t',
            Some('r') => '\r',
            Some('f') => '\u{c}',
            Some('b') => '\u{8}',
            Some('a') => '\u{7}',
            Some('v') => '\u{b}',
            Some(c @ '0'..='7') => {
                let mut code = c.to_digit(8).unwrap_or_default();
                // An octal escape has three digits only if its value then fits in a byte.
                let more = if c <= '3' { 2 } else { 1 };
                for _ in 0..more {
                    let Some(c) = self.rest.next_if(|c| c.is_digit(8)) else {
                        break;
                    };
                    code = code * 8 + c.to_digit(8).unwrap_or_default();
                }
                char::from_u32(code).unwrap_or_default()
            }
            Some(c) => c,
            None => return Err(self.error("a value in quotes does not end on its line")),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

    fn options(entry: &JaasEntry) -> String {
        let options = entry.options();
        let options: Vec<_> = options.map(|(k, v)| format!("{k}={}", v.reveal())).collect();
        options.join(" ")
    }

    #[test]
    fn a_property_has_one_module_with_its_options() {
        for (text, want) in [
            (r#"required username="a" password="b";"#, "password=b username=a"),
            ("Required\n user_alice='x y' // comment\n;", "user_alice=x y"),
            (r#"optional /* no */ a="q\"\\\101;";"#, r#"a=q"\A;"#),
            (r#"required password="12345";"#, "password=12345"),
            ("required password=abc123;", "password=abc123"),
            ("required;", ""),
        ] {
            let entry = parse(&format!("{PLAIN} {text}")).expect(text);
            assert_eq!(entry.module, JaasModule::Plain);
            assert_eq!(options(&entry), want);
        }
    }

    #[test]
    fn what_is_wrong_is_said_without_the_password() {
        for (text, want) in [
            (r#"required password="geheim""#, "semicolon"),
            ("required password=12345geheim;", "the value of password begins with a digit"),
            ("required password=geheim@x;", "quotes"),
            (r#"required password="geheim;"#, "does not end"),
            ("required password=/geheim;", "slash"),
            ("required password;", "name=\"value\""),
            (r#"required a="b"; x.Y required;"#, "not known"),
            (
                r#"required a="b"; org.apache.kafka.common.security.plain.PlainLoginModule required;"#,
                "more than one",
            ),
            ("password=geheim;", "flag"),
        ] {
            let error = match parse(&format!("{PLAIN} {text}")) {
                // What follows the first module is not read further than that it is there.
                Err(error) if want == "not known" => {
                    assert!(error.to_string().contains("more than one"));
                    continue;
                }
                other => other.expect_err(text).to_string(),
            };
            assert!(error.contains(want), "{error}");
            assert!(!error.contains("geheim"), "{error}");
        }
        for class in [
            "com.sun.security.auth.module.JndiLoginModule",
            "com.sun.security.auth.module.LdapLoginModule",
        ] {
            let error = parse(&format!("{class} required;")).expect_err(class);
            assert!(error.to_string().contains("is not known"), "{error}");
        }
    }

    #[test]
    fn a_file_has_contexts_and_others_than_the_brokers_are_left_alone() {
        let text = format!(
            "// for ZooKeeper\nClient {{\n  org.apache.zookeeper.server.auth.DigestLoginModule required\n  username=\"z\";\n}};\n\
             KafkaServer {{\n  {PLAIN} required user_a=\"b\";\n  org.apache.kafka.common.security.scram.ScramLoginModule required;\n}};\n"
        );
        let contexts = parse_file(&text).expect("a file");
        let modules: Vec<_> = contexts[SERVER].iter().map(|entry| entry.module).collect();
        assert_eq!(modules, [JaasModule::Plain, JaasModule::Scram]);
        assert!(contexts["Client"].is_empty());
        let bad = text.replace("user_a=\"b\";", "user_a=\"b\"");
        let error = parse_file(&bad).expect_err("no semicolon");
        assert!(error.line > 6, "{error}");
    }

    proptest! {
        #[test]
        fn no_text_makes_the_reader_panic(
            text in r#"(org\.apache\.kafka\.common\.security\.plain\.PlainLoginModule|KafkaServer|required|[{};="'/*\\0-9 \n]|\PC){0,40}"#,
        ) {
            let _ = parse(&text);
            let _ = parse_file(&text);
        }
    }
}
