//! YAML as a tree whose nodes know their lines (pure).
//!
//! A scalar stays the text that the file has, so `no`, `1.10` and `010` are not changed by a guess of their type. Aliases and merge keys
//! work. A repeated key and a tag are errors, because passing over either would drop a part of the file.

use std::{
    collections::{HashMap, HashSet},
    rc::Rc,
    str::FromStr,
    sync::Arc,
};

use saphyr_parser::{Event, Parser, ScalarStyle, StrInput, Tag};

use super::{FileLine, suggestion};
use crate::words;

/// The size that a node counts besides its text.
const NODE_SIZE: usize = 16;

/// The largest size of a file with all its aliases written out.
const EXPANDED_SIZE_MAX: usize = 256 << 20;

/// The key whose mappings are merged into the mapping that has it.
const MERGE_KEY: &str = "<<";

/// The characters with which word processors begin a quotation.
pub(super) const TYPOGRAPHIC_QUOTES: [char; 6] = ['‘', '’', '‚', '“', '”', '„'];

#[derive(Debug, Clone)]
pub(super) struct YamlNode {
    pub(super) line: FileLine,
    value: YamlValue,
}

#[derive(Debug, Clone)]
enum YamlValue {
    Empty,
    Text(Rc<str>),
    List(Rc<[YamlNode]>),
    Mapping(Rc<[YamlEntry]>),
}

#[derive(Debug, Clone)]
pub(super) struct YamlEntry {
    pub(super) key: Rc<str>,
    /// The value, with the line of its key.
    pub(super) node: YamlNode,
}

/// Returns the documents of a file.
pub(super) fn parse(file: &str, text: &str) -> Result<Vec<YamlNode>, String> {
    let mut builder = TreeBuilder {
        parser: Parser::new_from_str(text),
        file: file.into(),
        anchors: HashMap::new(),
        size: 0,
    };
    let mut documents = Vec::new();
    loop {
        match builder.event()? {
            (Event::StreamEnd, _) => return Ok(documents),
            (Event::DocumentStart(_), _) => documents.extend(builder.node()?),
            _ => (),
        }
    }
}

impl YamlNode {
    pub(super) fn text(&self) -> Result<&str, String> {
        match &self.value {
            YamlValue::Text(text) => Ok(text),
            YamlValue::Empty => Err(self.line.error("the value is missing.")),
            _ => Err(self.line.error("a single value is expected here.")),
        }
    }

    pub(super) fn list(&self) -> Result<&[YamlNode], String> {
        match &self.value {
            YamlValue::List(items) => Ok(items),
            YamlValue::Empty => Ok(&[]),
            _ => Err(self
                .line
                .error("a list is expected here. Begin each of its items with \"- \".")),
        }
    }

    pub(super) fn entries(&self) -> Result<&[YamlEntry], String> {
        match &self.value {
            YamlValue::Mapping(entries) => Ok(entries),
            YamlValue::Empty => Ok(&[]),
            _ => Err(self.line.error("lines of the form \"key: value\" are expected here.")),
        }
    }

    /// Returns the items of a list, or the parts of a text between its commas.
    pub(super) fn words(&self) -> Result<Vec<&str>, String> {
        match &self.value {
            YamlValue::List(items) => items.iter().map(Self::text).collect(),
            _ => Ok(words(self.text()?).collect()),
        }
    }

    /// Returns a text, or the items of a list with commas between them.
    pub(super) fn joined_text(&self) -> Result<String, String> {
        match &self.value {
            YamlValue::List(_) => Ok(self.words()?.join(",")),
            _ => self.text().map(str::to_owned),
        }
    }

    /// Refuses anything but a mapping whose keys are among `known`.
    pub(super) fn check_keys(&self, known: &[&str]) -> Result<(), String> {
        self.entries()?.iter().try_for_each(|entry| entry.check_key(known))
    }

    pub(super) fn get(&self, key: &str) -> Option<&YamlNode> {
        Some(&self.entries().ok()?.iter().find(|it| *it.key == *key)?.node)
    }

    pub(super) fn required(&self, key: &str) -> Result<&YamlNode, String> {
        self.get(key).ok_or_else(|| self.line.error(format!("the key {key} is missing.")))
    }

    /// Returns the value of `key`, which is false if the mapping lacks it.
    pub(super) fn flag(&self, key: &str) -> Result<bool, String> {
        let Some(node) = self.get(key) else { return Ok(false) };
        let flag = node.text()?.to_ascii_lowercase().parse();
        flag.map_err(|_| node.line.error(format!("{key} is true or false.")))
    }

    /// Returns the value of `key`, which must be a whole number from `min` on.
    pub(super) fn number<T>(&self, key: &str, min: i8) -> Result<Option<T>, String>
    where
        T: FromStr + From<i8> + PartialOrd,
    {
        let Some(node) = self.get(key) else { return Ok(None) };
        let text = node.text()?;
        match text.trim().parse::<T>() {
            Ok(number) if T::from(min) <= number => Ok(Some(number)),
            _ => Err(node.line.error(format!(
                "{text} is not valid for {key}, which is a whole number from {min} on."
            ))),
        }
    }
}

impl YamlEntry {
    pub(super) fn check_key(&self, known: &[&str]) -> Result<(), String> {
        let key = &*self.key;
        if known.contains(&key) {
            return Ok(());
        }
        let (suggestion, known) = (suggestion(key, known), known.join(", "));
        Err(self
            .node
            .line
            .error(format!("the key {key} is unknown.{suggestion} The keys here are: {known}.")))
    }
}

struct TreeBuilder<'a> {
    parser: Parser<'a, StrInput<'a>>,
    file: Arc<str>,
    /// The node of each anchor, with its size.
    anchors: HashMap<usize, (YamlNode, usize)>,
    /// The size of all nodes so far, with their aliases written out.
    size: usize,
}

impl<'a> TreeBuilder<'a> {
    fn event(&mut self) -> Result<(Event<'a>, FileLine), String> {
        let file = Arc::clone(&self.file);
        match self.parser.next_event() {
            Some(Ok((event, span))) => Ok((event, FileLine { file, number: span.start.line() })),
            Some(Err(err)) => {
                let line = FileLine { file, number: err.marker().line() };
                Err(line.error(format!("this is not valid YAML: {}.", err.info())))
            }
            None => Ok((Event::StreamEnd, FileLine { file, number: 0 })),
        }
    }

    /// Returns the next node, or `None` at the end of a list or a mapping. The parser limits the depth of this recursion.
    fn node(&mut self) -> Result<Option<YamlNode>, String> {
        let (event, line) = self.event()?;
        let size_before = self.size;
        self.size += NODE_SIZE;
        let (value, anchor, tag) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                self.size += text.len();
                (scalar(&text, style).map_err(|why| line.error(why))?, anchor, tag)
            }
            Event::SequenceStart(anchor, tag) => {
                let mut items = Vec::new();
                while let Some(item) = self.node()? {
                    items.push(item);
                }
                (YamlValue::List(items.into()), anchor, tag)
            }
            Event::MappingStart(anchor, tag) => (self.mapping()?, anchor, tag),
            Event::Alias(anchor) => {
                let endless = || line.error("the alias is inside of its own anchor.");
                let (node, size) = self.anchors.get(&anchor).ok_or_else(endless)?;
                self.size += size;
                (node.value.clone(), 0, None)
            }
            _ => return Ok(None),
        };
        if tag.as_deref().is_some_and(|it| !only_names_type(it)) {
            return Err(
                line.error("tags are not supported. Put a value that begins with ! in quotes.")
            );
        }
        if EXPANDED_SIZE_MAX < self.size {
            return Err(line.error("the file is too large when its aliases are written out."));
        }
        let node = YamlNode { line, value };
        // The parser numbers the anchors from 1 on.
        if anchor != 0 {
            self.anchors.insert(anchor, (node.clone(), self.size - size_before));
        }
        Ok(Some(node))
    }

    fn mapping(&mut self) -> Result<YamlValue, String> {
        let mut entries = Vec::new();
        let mut merged = Vec::new();
        let mut keys = HashSet::new();
        while let Some(YamlNode { line, value: key }) = self.node()? {
            let (YamlValue::Text(key), Some(YamlNode { value, .. })) = (key, self.node()?) else {
                return Err(line.error("a key is expected here."));
            };
            if !keys.insert(Rc::clone(&key)) {
                return Err(line.error(format!("the key {key} is repeated.")));
            }
            let node = YamlNode { line, value };
            match &node.value {
                YamlValue::List(items) if *key == *MERGE_KEY => {
                    merged.extend(items.iter().cloned())
                }
                _ if *key == *MERGE_KEY => merged.push(node),
                _ => entries.push(YamlEntry { key, node }),
            }
        }
        for mapping in &merged {
            let inherited = mapping.entries()?.iter();
            entries.extend(inherited.filter(|it| keys.insert(Rc::clone(&it.key))).cloned());
        }
        Ok(YamlValue::Mapping(entries.into()))
    }
}

fn scalar(text: &str, style: ScalarStyle) -> Result<YamlValue, &'static str> {
    match (style, text) {
        (ScalarStyle::Plain, "" | "~" | "null" | "Null" | "NULL") => Ok(YamlValue::Empty),
        (ScalarStyle::Plain, _) if text.starts_with(TYPOGRAPHIC_QUOTES) => {
            Err("the value has typographic quotes. Write \" or ' in their place.")
        }
        _ => Ok(YamlValue::Text(text.into())),
    }
}

/// Whether the tag only names the type of a value, as `!!str` does. That changes no text.
fn only_names_type(tag: &Tag) -> bool {
    tag.is_yaml_core_schema()
        && matches!(&*tag.suffix, "str" | "int" | "float" | "bool" | "seq" | "map")
}
