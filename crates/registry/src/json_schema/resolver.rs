//! The resolution of a `$ref` to its target among the given documents.

use std::{collections::HashMap, ptr};

use fluent_uri::{Uri, UriRef};
use percent_encoding::percent_decode_str;

use crate::{
    json::Json,
    source::{InvalidInput, Result},
};

/// The most bytes of a URI. Each `$ref` and `$id` is joined to a base, so a long base would cost quadratic time.
const URI_SIZE_MAX: usize = 2048;

/// The base of a document without an `$id`.
const DEFAULT_BASE: &str = "json-schema:///";

/// The stand-in for the meta-schemas, which Confluent's registry resolves without a reference.
static ANY: Json = Json::Bool(true);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Draft {
    Four,
    Six,
    Seven,
    /// `json-schema.org/schema`, which is draft 4 at Confluent. It is draft 7 that also takes draft 4's boolean bounds.
    Unnumbered,
    /// 2019-09 and 2020-12. Confluent's registry takes the keywords of either in both.
    Modern,
}

/// A value in one of the documents.
#[derive(Clone, Copy)]
pub(super) struct Location<'a> {
    pub(super) json: &'a Json,
    resource: usize,
}

/// A document, or a subschema with an `$id` of its own.
struct SchemaResource<'a> {
    json: &'a Json,
    base: Option<Uri<String>>,
    draft: Draft,
    /// The resource at the root of the same document.
    document: usize,
}

pub(super) struct RefResolver<'a> {
    /// The first one is the schema's own document.
    resources: Vec<SchemaResource<'a>>,
    by_address: HashMap<*const Json, usize>,
    by_name: HashMap<&'a str, usize>,
    by_uri: HashMap<String, usize>,
    anchors: HashMap<(usize, &'a str), &'a Json>,
    /// An index of the members of each object that a pointer went through, since `Json::get` is linear.
    members: HashMap<*const Json, HashMap<&'a str, &'a Json>>,
}

impl Draft {
    fn of(schema: &Json) -> Option<Self> {
        match meta_schema_path(schema.get("$schema")?.as_str()?)? {
            "draft-04/schema" => Some(Self::Four),
            "draft-06/schema" => Some(Self::Six),
            "draft-07/schema" => Some(Self::Seven),
            "schema" => Some(Self::Unnumbered),
            "draft/2019-09/schema" | "draft/2020-12/schema" => Some(Self::Modern),
            _ => None,
        }
    }
}

impl<'a> RefResolver<'a> {
    pub(super) fn new(document: &'a Json, references: &'a [(&'a str, Json)]) -> Self {
        let mut resolver = RefResolver {
            resources: Vec::new(),
            by_address: HashMap::new(),
            by_name: HashMap::new(),
            by_uri: HashMap::new(),
            anchors: HashMap::new(),
            members: HashMap::new(),
        };
        let base = Uri::parse(DEFAULT_BASE.to_owned()).ok();
        resolver.add_document(document, base, Draft::Seven);
        for (name, json) in references {
            let name = name.trim_start_matches("./").trim_end_matches('#');
            resolver.by_name.insert(name, resolver.resources.len());
            let draft = resolver.resources[0].draft;
            resolver.add_document(json, resolver.join(0, name), draft);
        }
        resolver
    }

    pub(super) fn root(&self) -> Location<'a> {
        self.start_of(0)
    }

    pub(super) fn draft(&self, at: Location<'a>) -> Draft {
        self.resources[at.resource].draft
    }

    /// Returns the draft whose formats hold at a location. Confluent's serializer chooses its validator by the root, so a reference adds no
    /// format to those of the root's draft.
    pub(super) fn format_draft(&self, at: Location<'a>) -> Draft {
        match [self.draft(self.root()), self.draft(at)] {
            [Draft::Modern, _] | [_, Draft::Modern] => Draft::Modern,
            [Draft::Unnumbered, _] | [_, Draft::Unnumbered] => Draft::Four,
            [root, own] => root.min(own),
        }
    }

    /// Returns the location of `json`, which lies within `parent`.
    pub(super) fn child(&self, parent: Location<'a>, json: &'a Json) -> Location<'a> {
        let own = self.by_address.get(&ptr::from_ref(json));
        let resource = own.copied().unwrap_or(parent.resource);
        Location { json, resource }
    }

    pub(super) fn resolve(&mut self, from: Location<'a>, reference: &str) -> Result<Location<'a>> {
        let (name, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let fragment = percent_decode_str(fragment).decode_utf8_lossy();
        let target = match self.resource(from.resource, name) {
            // The whole document is searched next, because Confluent's registry finds a bare fragment there, whatever `$id` says.
            Some(resource) => self
                .fragment(resource, &fragment)
                .or_else(|| self.fragment(self.resources[resource].document, &fragment)),
            None => meta_schema_path(name).map(|_| self.child(from, &ANY)),
        };
        target.ok_or_else(|| {
            InvalidInput::new(format_args!(
                "$ref {reference:?} leads neither into the schema nor into its references"
            ))
        })
    }

    /// Resolves `$dynamicRef` or `$recursiveRef`. Of the dynamic scope only the schema's own
    /// document counts, which is where every validation begins.
    pub(super) fn resolve_dynamic(
        &mut self,
        from: Location<'a>,
        reference: &str,
    ) -> Result<Location<'a>> {
        let target = self.resolve(from, reference)?;
        let (_, name) = reference.split_once('#').unwrap_or_default();
        let outermost = self.fragment(0, name).unwrap_or(target);
        let overrides = self.is_dynamic(target, name) && self.is_dynamic(outermost, name);
        Ok(if overrides { outermost } else { target })
    }

    fn is_dynamic(&mut self, at: Location<'a>, anchor: &str) -> bool {
        match anchor {
            "" => self.member(at.json, "$recursiveAnchor") == Some(&Json::Bool(true)),
            _ => self.member(at.json, "$dynamicAnchor").and_then(Json::as_str) == Some(anchor),
        }
    }

    fn add_document(&mut self, json: &'a Json, base: Option<Uri<String>>, default: Draft) {
        let document = self.resources.len();
        let draft = Draft::of(json).unwrap_or(default);
        self.add_resource(json, base, draft, document);
        self.index(json, document);
    }

    fn add_resource(
        &mut self,
        json: &'a Json,
        base: Option<Uri<String>>,
        draft: Draft,
        document: usize,
    ) -> usize {
        let resource = self.resources.len();
        self.by_address.insert(json, resource);
        self.resources.push(SchemaResource { json, base: None, draft, document });
        self.set_base(resource, base);
        resource
    }

    fn set_base(&mut self, resource: usize, base: Option<Uri<String>>) {
        if let Some(base) = base {
            self.by_uri.entry(base.to_string()).or_insert(resource);
            self.resources[resource].base = Some(base);
        }
    }

    /// Records the ids and anchors in a schema. Unknown keywords are searched too, because a
    /// pointer may lead into them.
    fn index(&mut self, json: &'a Json, mut resource: usize) {
        let SchemaResource { draft, document, .. } = self.resources[resource];
        let text = |keyword| json.get(keyword).and_then(Json::as_str);
        let id = text(if draft == Draft::Four { "id" } else { "$id" }).unwrap_or_default();
        let (name, anchor) = id.split_once('#').unwrap_or((id, ""));
        if !name.is_empty() {
            let base = self.join(resource, name);
            if ptr::eq(json, self.resources[resource].json) {
                self.set_base(resource, base);
            } else {
                let draft = Draft::of(json).unwrap_or(draft);
                resource = self.add_resource(json, base, draft, document);
            }
        }
        let anchors = [Some(anchor), text("$anchor"), text("$dynamicAnchor")];
        for anchor in anchors.into_iter().flatten().filter(|it| !it.is_empty()) {
            self.anchors.insert((resource, anchor), json);
        }
        for item in json.as_array().unwrap_or_default() {
            self.index(item, resource);
        }
        for (keyword, value) in json.as_object().unwrap_or_default() {
            match keyword.as_str() {
                "const" | "default" | "enum" | "examples" => {}
                "$defs" | "definitions" | "dependencies" | "dependentSchemas"
                | "patternProperties" | "properties" => {
                    for (_, schema) in value.as_object().unwrap_or_default() {
                        self.index(schema, resource);
                    }
                }
                _ => self.index(value, resource),
            }
        }
    }

    fn resource(&self, from: usize, name: &str) -> Option<usize> {
        if name.is_empty() {
            return Some(from);
        }
        let named = self.by_name.get(name.trim_start_matches("./"));
        let found = named.or_else(|| self.by_uri.get(self.join(from, name)?.as_str()));
        found.copied()
    }

    fn join(&self, resource: usize, name: &str) -> Option<Uri<String>> {
        let base = match &self.resources[resource].base {
            Some(base) => base.strip_fragment(),
            None => Uri::parse(DEFAULT_BASE).ok()?,
        };
        let joined = UriRef::parse(name).ok()?.resolve_against(&base).ok()?;
        Some(joined.normalize()).filter(|it| it.as_str().len() <= URI_SIZE_MAX)
    }

    fn fragment(&mut self, resource: usize, fragment: &str) -> Option<Location<'a>> {
        let mut at = self.start_of(resource);
        if !fragment.is_empty() && !fragment.starts_with('/') {
            let json = *self.anchors.get(&(resource, fragment))?;
            return Some(self.child(at, json));
        }
        let mut segments = fragment.split('/').skip(1).peekable();
        while let Some(segment) = segments.next() {
            let mut json = self.member(at.json, segment);
            // Confluent's registry finds `#/$defs/x` also in `definitions`.
            if let ("$defs", Some(name)) = (segment, segments.peek())
                && json.and_then(|defs| self.member(defs, name)).is_none()
            {
                json = self.member(at.json, "definitions");
            }
            at = self.child(at, json?);
        }
        Some(at)
    }

    fn member(&mut self, json: &'a Json, segment: &str) -> Option<&'a Json> {
        if let Some(items) = json.as_array() {
            return items.get(segment.parse::<usize>().ok()?);
        }
        let members = json.as_object()?.iter().map(|(k, v)| (k.as_str(), v));
        let members = self.members.entry(json).or_insert_with(|| members.collect());
        let key = segment.replace("~1", "/").replace("~0", "~");
        members.get(key.as_str()).copied()
    }

    fn start_of(&self, resource: usize) -> Location<'a> {
        let json = self.resources[resource].json;
        Location { json, resource }
    }
}

/// Returns the path that follows the host in the URL of a draft's meta-schema.
fn meta_schema_path(url: &str) -> Option<&str> {
    let (_, rest) = url.trim_end_matches('#').split_once("://")?;
    let path = rest.strip_prefix("json-schema.org/")?;
    (path == "schema" || path.starts_with("draft") && path.ends_with("/schema")).then_some(path)
}
