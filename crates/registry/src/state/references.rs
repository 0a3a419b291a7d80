//! The schemas that a schema refers to, directly or through others (pure).

use std::{cell::Cell, collections::HashMap};

use super::{State, StoredSchema};
use crate::{
    record::{content::Content, subject},
    schema::Schema,
    source::{Invalid, Source},
};

/// References in a row.
const CHAIN_MAX: usize = 100;

/// References of one schema, and schemas in a closure.
pub(crate) const COUNT_MAX: usize = 1000;

/// The texts of a closure together, in bytes.
const SIZE_MAX: usize = 8 << 20;

/// The closures that one [`Parser`] parses together, in bytes.
const PARSED_SIZE_MAX: usize = 64 << 20;

/// A schema with all that its parser needs.
pub(crate) struct Closure<'a> {
    content: &'a Content,
    /// Each name once, after the schemas that it refers to.
    sources: Vec<Source<'a>>,
}

/// Parses the versions of a subject for one request, without caching them.
pub(crate) struct Parser<'a> {
    state: &'a State,
    parsed_size: Cell<usize>,
}

/// A schema on the path of the depth-first walk.
struct Step<'a> {
    name: &'a str,
    context: &'a str,
    content: &'a Content,
    visited_count: usize,
}

impl State {
    pub(crate) fn parser(&self) -> Parser<'_> {
        Parser { state: self, parsed_size: Cell::new(0) }
    }

    /// Soft-deleted versions count. Of two references with one name the first holds, as at Confluent.
    pub(crate) fn closure<'a>(
        &'a self,
        context: &'a str,
        content: &'a Content,
    ) -> Result<Closure<'a>, Invalid> {
        let mut path = vec![Step::new("", context, content)];
        // By name, the longest chain that starts there. It is 0 while the name is on the path, which ends a cycle.
        let mut chains: HashMap<&str, usize> = HashMap::new();
        let mut sources = Vec::new();
        let mut size = 0;
        while let Some(mut step) = path.pop() {
            let references = &step.content.references;
            let Some(reference) = references.get(step.visited_count) else {
                let below = references.iter().filter_map(|it| chains.get(&*it.name));
                let chain = below.max().copied().unwrap_or(0);
                at_most(CHAIN_MAX, chain, "references in a chain")?;
                if !path.is_empty() {
                    let name = step.name;
                    let text = &step.content.text;
                    chains.insert(name, chain + 1);
                    sources.push(Source { name, text });
                }
                continue;
            };
            at_most(COUNT_MAX, references.len(), "references")?;
            let name = subject::qualify(step.context, &reference.subject);
            let Some(version) = self.version(&name, reference.version) else {
                return Err(missing(&name, reference.version));
            };
            step.visited_count += 1;
            path.push(step);
            if !chains.contains_key(&*reference.name) {
                let schema = &version.schema;
                chains.insert(&reference.name, 0);
                size += schema.content.text.len();
                at_most(COUNT_MAX, chains.len(), "references")?;
                at_most(SIZE_MAX, size, "bytes of referenced schemas")?;
                path.push(Step::new(&reference.name, &schema.id.context, &schema.content));
            }
        }
        Ok(Closure { content, sources })
    }
}

impl Closure<'_> {
    /// The bytes that the parser reads.
    pub(crate) fn size(&self) -> usize {
        let sources = self.sources.iter().map(|it| it.text.len());
        self.content.text.len() + sources.sum::<usize>()
    }

    pub(crate) fn parse(&self) -> Result<Schema, Invalid> {
        Schema::parse(self.content.format, &self.content.text, &self.sources)
    }

    pub(crate) fn parse_stored(&self) -> Result<Schema, Invalid> {
        Schema::parse_stored(self.content.format, &self.content.text, &self.sources)
    }
}

impl Parser<'_> {
    /// `None` once the parser has read its share of bytes.
    pub(crate) fn parse(&self, stored: &StoredSchema) -> Option<Result<Schema, Invalid>> {
        let closure = self.state.closure(&stored.id.context, &stored.content);
        let size = self.parsed_size.get() + closure.as_ref().map_or(0, Closure::size);
        self.parsed_size.set(size);
        (size <= PARSED_SIZE_MAX).then(|| closure?.parse_stored())
    }
}

impl<'a> Step<'a> {
    fn new(name: &'a str, context: &'a str, content: &'a Content) -> Self {
        Self { name, context, content, visited_count: 0 }
    }
}

pub(crate) fn missing(subject: &str, version: i32) -> Invalid {
    Invalid::new(format_args!(
        "No schema reference found for subject \"{subject}\" and version {version}"
    ))
}

pub(crate) fn at_most(limit: usize, count: usize, things: &str) -> Result<(), Invalid> {
    if limit < count {
        return Err(Invalid::new(format_args!("the schema has more than {limit} {things}")));
    }
    Ok(())
}
