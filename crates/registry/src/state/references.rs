//! The schemas that a schema refers to, directly or through others (pure).

use std::{cell::Cell, collections::HashMap};

use super::{RegistryState, StoredSchema};
use crate::{
    record::{content::SchemaContent, subject},
    schema::ParsedSchema,
    source::{InvalidInput, Result, SchemaSource},
};

/// The longest chain of references.
const CHAIN_MAX: usize = 100;

/// The most references of one schema, and the most schemas in a closure.
pub(crate) const COUNT_MAX: usize = 1000;

/// The most bytes of all texts of a closure.
const SIZE_MAX: usize = 8 << 20;

/// The most bytes of all closures that one [`BoundedParser`] parses.
const PARSED_SIZE_MAX: usize = 64 << 20;

/// A schema with all that its parser needs.
pub(crate) struct ReferenceClosure<'a> {
    content: &'a SchemaContent,
    /// The referenced schemas, each name once and after the schemas that it refers to.
    sources: Vec<SchemaSource<'a>>,
}

/// A parser of a subject's versions for one request, which caches nothing.
pub(crate) struct BoundedParser<'a> {
    state: &'a RegistryState,
    parsed_size: Cell<usize>,
}

/// A schema on the path of the depth-first walk.
struct WalkStep<'a> {
    name: &'a str,
    context: &'a str,
    content: &'a SchemaContent,
    visited_count: usize,
}

impl RegistryState {
    pub(crate) fn parser(&self) -> BoundedParser<'_> {
        BoundedParser { state: self, parsed_size: Cell::new(0) }
    }

    /// Collects a schema's references, including soft-deleted ones. Of two with one name the first holds, as at Confluent.
    pub(crate) fn closure<'a>(
        &'a self,
        context: &'a str,
        content: &'a SchemaContent,
    ) -> Result<ReferenceClosure<'a>> {
        let mut path = vec![WalkStep::new("", context, content)];
        // `chains` has the longest chain of references from each name. It is 0 while the name is on the path, which ends a cycle.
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
                    sources.push(SchemaSource { name, text });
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
                path.push(WalkStep::new(&reference.name, &schema.id.context, &schema.content));
            }
        }
        Ok(ReferenceClosure { content, sources })
    }
}

impl ReferenceClosure<'_> {
    /// Returns the number of bytes that the parser reads.
    pub(crate) fn size(&self) -> usize {
        let sources = self.sources.iter().map(|it| it.text.len());
        self.content.text.len() + sources.sum::<usize>()
    }

    pub(crate) fn parse(&self) -> Result<ParsedSchema> {
        ParsedSchema::parse(self.content.format, &self.content.text, &self.sources)
    }

    pub(crate) fn parse_stored(&self) -> Result<ParsedSchema> {
        ParsedSchema::parse_stored(self.content.format, &self.content.text, &self.sources)
    }
}

impl BoundedParser<'_> {
    /// Parses a stored schema, or returns `None` once the parser has read its share of bytes.
    pub(crate) fn parse(&self, stored: &StoredSchema) -> Option<Result<ParsedSchema>> {
        let closure = self.state.closure(&stored.id.context, &stored.content);
        let size = self.parsed_size.get() + closure.as_ref().map_or(0, ReferenceClosure::size);
        self.parsed_size.set(size);
        (size <= PARSED_SIZE_MAX).then(|| closure?.parse_stored())
    }
}

impl<'a> WalkStep<'a> {
    fn new(name: &'a str, context: &'a str, content: &'a SchemaContent) -> Self {
        Self { name, context, content, visited_count: 0 }
    }
}

pub(crate) fn missing(subject: &str, version: i32) -> InvalidInput {
    InvalidInput::new(format_args!(
        "No schema reference found for subject \"{subject}\" and version {version}"
    ))
}

pub(crate) fn at_most(limit: usize, count: usize, things: &str) -> Result<()> {
    if limit < count {
        return Err(InvalidInput::new(format_args!("the schema has more than {limit} {things}")));
    }
    Ok(())
}
