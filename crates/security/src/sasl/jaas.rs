//! JAAS texts: the format in which Kafka's users configure credentials.
//!
//! ```text
//! sasl.jaas.config    org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b";
//! a file              KafkaServer { org.apache...PlainLoginModule required user_alice="secret"; };
//! ```
//!
//! Four modules are known by name, and none is ever loaded: what others do in Java may be anything. Errors never show a
//! value, because most of them are passwords.

use std::{collections::BTreeMap, fmt};

use super::{Mechanism, Secret};

/// One module with its options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub module: Module,
    options: BTreeMap<String, Secret>,
}

/// A login module, which a client or a server uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Module {
    Plain,
    Scram,
    OAuthBearer,
    Kerberos,
}

const MODULES: [(&str, Module); 4] = [
    ("org.apache.kafka.common.security.plain.PlainLoginModule", Module::Plain),
    ("org.apache.kafka.common.security.scram.ScramLoginModule", Module::Scram),
    ("org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule", Module::OAuthBearer),
    ("com.sun.security.auth.module.Krb5LoginModule", Module::Kerberos),
];

/// Why a text cannot be used: a sentence that says what to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    /// Where, from 1 on.
    pub line: usize,
    pub reason: String,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 | 1 => f.write_str(&self.reason),
            line => write!(f, "line {line}: {}", self.reason),
        }
    }
}

impl std::error::Error for Error {}

impl Module {
    pub fn serves(self, mechanism: Mechanism) -> bool {
        match mechanism {
            Mechanism::Plain => self == Self::Plain,
            Mechanism::Scram(_) => self == Self::Scram,
            Mechanism::OAuthBearer => self == Self::OAuthBearer,
            Mechanism::Gssapi => self == Self::Kerberos,
        }
    }
}

impl Entry {
    pub fn option(&self, name: &str) -> Option<&Secret> {
        self.options.get(name)
    }

    pub fn options(&self) -> impl Iterator<Item = (&str, &Secret)> {
        self.options.iter().map(|(name, value)| (name.as_str(), value))
    }

    /// Two entries of the same module as one. Kafka takes each option from the first that has it.
    pub fn followed_by(self, mut later: Entry) -> Entry {
        later.options.extend(self.options);
        later
    }

    /// Puts Java's properties in the place of each `${name}`, as Java does in files. Fails if one is not set: the reference
    /// itself would be the password.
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

/// Reads the value of `sasl.jaas.config`: exactly one module.
pub fn parse(text: &str) -> Result<Entry, Error> {
    let mut parser = Parser::new(text);
    let entry = parser.entry()?;
    match parser.next()? {
        None => Ok(entry),
        Some(_) => Err(parser.error(
            "there is more than one login module, and each mechanism has a text of its own",
        )),
    }
}

/// The module with a password for ZooKeeper. It has the options of [`Module::Plain`].
const DIGEST_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";

/// The user and the password for ZooKeeper in a JAAS file.
pub fn zookeeper_entry(text: &str) -> Option<Entry> {
    let contexts = parse_file(&text.replace(DIGEST_MODULE, MODULES[0].0));
    let mut entries = contexts.ok()?.remove("Client")?.into_iter();
    entries.find(|it| it.credentials().is_some())
}

/// Reads a JAAS file: contexts by name, each with its modules. Contexts that Kafka's brokers do not use may have modules that
/// are not known here, as that of a ZooKeeper client does.
pub fn parse_file(text: &str) -> Result<BTreeMap<String, Vec<Entry>>, Error> {
    let mut parser = Parser::new(text);
    let mut contexts = BTreeMap::new();
    while let Some(token) = parser.next()? {
        let (Token::Word(name) | Token::Quoted(name)) = token else {
            return Err(parser.error("the name of a context is expected, such as KafkaServer"));
        };
        if parser.next()? != Some(Token::Symbol('{')) {
            return Err(parser.error(&format!("a {{ is expected after {name}")));
        }
        let is_server = name == SERVER || name.ends_with(&format!(".{SERVER}"));
        let mut entries = Vec::new();
        while parser.peek()? != Some(&Token::Symbol('}')) {
            let entry = parser.entry_or_unknown()?;
            match entry {
                Ok(entry) => entries.push(entry),
                Err(unknown) if is_server => return Err(unknown),
                Err(_) => (),
            }
        }
        parser.next()?;
        if parser.next()? != Some(Token::Symbol(';')) {
            return Err(parser.error(&format!("a semicolon is missing after the }} of {name}")));
        }
        contexts.insert(name, entries);
    }
    Ok(contexts)
}

/// The context of brokers, which a listener's name in lower case and a dot may precede.
pub const SERVER: &str = "KafkaServer";

#[derive(Debug, Clone, PartialEq, Eq)]
enum Token {
    Word(String),
    Quoted(String),
    /// Java reads these apart, and has no text for them.
    Number,
    Symbol(char),
}

struct Parser<'a> {
    rest: std::iter::Peekable<std::str::Chars<'a>>,
    line: usize,
    peeked: Option<Option<Token>>,
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || "-_$.*".contains(c)
}

impl<'a> Parser<'a> {
    fn new(text: &'a str) -> Self {
        Self { rest: text.chars().peekable(), line: 1, peeked: None }
    }

    fn error(&self, reason: &str) -> Error {
        Error { line: self.line, reason: reason.to_owned() }
    }

    fn entry(&mut self) -> Result<Entry, Error> {
        self.entry_or_unknown()?
    }

    /// The inner error is a module that is not known; what follows it can be read all the same.
    fn entry_or_unknown(&mut self) -> Result<Result<Entry, Error>, Error> {
        let class = match self.next()? {
            Some(Token::Word(class) | Token::Quoted(class)) => class,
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
            Some(Token::Word(flag) | Token::Quoted(flag))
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
                Some(Token::Symbol(';')) => break,
                Some(Token::Word(key) | Token::Quoted(key)) => key,
                None | Some(Token::Symbol('}')) => {
                    return Err(self.error("the semicolon after the last option is missing"));
                }
                Some(_) => {
                    return Err(self.error(
                        "an option of the form name=\"value\" is expected. Values with special characters need quotes",
                    ));
                }
            };
            if self.next()? != Some(Token::Symbol('=')) {
                return Err(self.error(
                    "an option of the form name=\"value\" is expected. Values with special characters need quotes, and \
                     quotes in them a backslash",
                ));
            }
            match self.next()? {
                Some(Token::Word(value) | Token::Quoted(value)) => {
                    options.insert(key, Secret::new(value));
                }
                Some(Token::Number) => {
                    return Err(self.error(&format!(
                        "the value of {key} begins with a digit and needs double quotes"
                    )));
                }
                _ => return Err(self.error(&format!("the option {key} has no value"))),
            }
        }
        Ok(module.map(|module| Entry { module, options }))
    }

    fn peek(&mut self) -> Result<Option<&Token>, Error> {
        if self.peeked.is_none() {
            self.peeked = Some(self.read()?);
        }
        Ok(self.peeked.as_ref().and_then(Option::as_ref))
    }

    fn next(&mut self) -> Result<Option<Token>, Error> {
        match self.peeked.take() {
            Some(token) => Ok(token),
            None => self.read(),
        }
    }

    fn read(&mut self) -> Result<Option<Token>, Error> {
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
                '"' | '\'' => Token::Quoted(self.quoted(c)?),
                c if is_word(c) => {
                    let mut word = String::from(c);
                    while let Some(c) = self.rest.next_if(|c| is_word(*c)) {
                        word.push(c);
                    }
                    if c.is_ascii_digit() { Token::Number } else { Token::Word(word) }
                }
                other => Token::Symbol(other),
            }));
        }
    }

    fn comment(&mut self) -> Result<(), Error> {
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

    /// With the escapes of Java's reader: those of C.
    fn quoted(&mut self, quote: char) -> Result<String, Error> {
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

    fn escaped(&mut self) -> Result<char, Error> {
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
                // Three digits, if the first of them leaves room for that in a byte.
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

    fn options(entry: &Entry) -> String {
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
            assert_eq!(entry.module, Module::Plain);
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
        assert_eq!(modules, [Module::Plain, Module::Scram]);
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
