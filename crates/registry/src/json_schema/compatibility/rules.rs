//! Confluent's rules for one pair of subschemas.
//!
//! Users rely on its verdicts, so they hold here also where they are not exact. They ignore `if`,
//! `contains`, `propertyNames`, `format`, changes within `patternProperties`, required names that
//! `properties` lacks, and overlapping branches of `oneOf`. A default excuses a required property.

use std::collections::{BTreeSet, HashMap, VecDeque};

use super::term::{Combinator, Term, TermShape};
use super::{FaultCause, GraphComparison, PairFault, PairId};
use crate::json::{Json, tape::JsonType};
use crate::json_schema::graph::{Operand, Subschema};
use crate::json_schema::{CompatibilityPolicy, decimal};
use crate::source::Result;

type CheckResult<T = ()> = Result<T>;

/// The bytes of a name or a value that one step compares.
const BYTES_PER_STEP: usize = 32;

/// Each keyword that bounds a number or a size, with Confluent's names for adding and tightening it.
#[rustfmt::skip]
const BOUNDS: [(JsonType, &str, BoundSide, &str, &str); 12] = [
    (JsonType::Number, "minimum",          BoundSide::Lower, "MINIMUM_ADDED",           "MINIMUM_INCREASED"),
    (JsonType::Number, "maximum",          BoundSide::Upper, "MAXIMUM_ADDED",           "MAXIMUM_DECREASED"),
    (JsonType::Number, "exclusiveMinimum", BoundSide::Lower, "EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"),
    (JsonType::Number, "exclusiveMaximum", BoundSide::Upper, "EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"),
    (JsonType::String, "minLength",        BoundSide::Lower, "MIN_LENGTH_ADDED",        "MIN_LENGTH_INCREASED"),
    (JsonType::String, "maxLength",        BoundSide::Upper, "MAX_LENGTH_ADDED",        "MAX_LENGTH_DECREASED"),
    (JsonType::Array,  "minItems",         BoundSide::Lower, "MIN_ITEMS_ADDED",         "MIN_ITEMS_INCREASED"),
    (JsonType::Array,  "maxItems",         BoundSide::Upper, "MAX_ITEMS_ADDED",         "MAX_ITEMS_DECREASED"),
    (JsonType::Array,  "minContains",      BoundSide::Lower, "MIN_CONTAINS_ADDED",      "MIN_CONTAINS_INCREASED"),
    (JsonType::Array,  "maxContains",      BoundSide::Upper, "MAX_CONTAINS_ADDED",      "MAX_CONTAINS_DECREASED"),
    (JsonType::Object, "minProperties",    BoundSide::Lower, "MIN_PROPERTIES_ADDED",    "MIN_PROPERTIES_INCREASED"),
    (JsonType::Object, "maxProperties",    BoundSide::Upper, "MAX_PROPERTIES_ADDED",    "MAX_PROPERTIES_DECREASED"),
];

/// The keywords for undeclared members, with Confluent's names for closing and narrowing them.
/// Of a type's two keywords, the first that a schema has is its content model.
#[rustfmt::skip]
const RESTS: [(JsonType, &str, &str, &str); 4] = [
    (JsonType::Array,  "additionalItems",       "ADDITIONAL_ITEMS_REMOVED",       "ADDITIONAL_ITEMS_NARROWED"),
    (JsonType::Array,  "unevaluatedItems",      "UNEVALUATED_ITEMS_REMOVED",      "UNEVALUATED_ITEMS_NARROWED"),
    (JsonType::Object, "additionalProperties",  "ADDITIONAL_PROPERTIES_REMOVED",  "ADDITIONAL_PROPERTIES_NARROWED"),
    (JsonType::Object, "unevaluatedProperties", "UNEVALUATED_PROPERTIES_REMOVED", "UNEVALUATED_PROPERTIES_NARROWED"),
];

const ADDED: &str = "has a constraint that the writer's lacks";
const CHANGED: &str = "has another constraint than the writer's";
const NARROWED: &str = "allows less than the writer's";
const CLOSED: &str = "has a closed content model, and lacks a property or item of the writer's";
const OPEN: &str = "has a property or item that the writer's open content model leaves free";
const REQUIRED: &str = "requires a property that the writer's does not, and has no default";

#[derive(Clone, Copy)]
enum BoundSide {
    Lower,
    Upper,
}

/// The content that an object or an array allows for a member that it does not declare.
#[derive(Clone, Copy)]
enum ContentModel<'a> {
    Open,
    Closed,
    Partial(Subschema<'a>),
}

pub(super) struct PairRules<'c, 'a> {
    comparison: &'c mut GraphComparison<'a>,
    pair: PairId,
    writer: Subschema<'a>,
    reader: Subschema<'a>,
    faults: Vec<PairFault>,
}

impl<'c, 'a> PairRules<'c, 'a> {
    pub(super) fn apply(
        comparison: &'c mut GraphComparison<'a>,
        pair: PairId,
    ) -> CheckResult<Vec<PairFault>> {
        let writer = comparison.pairs[pair].writer;
        let reader = comparison.pairs[pair].reader;
        let mut rules = PairRules {
            comparison,
            pair,
            writer: writer.schema,
            reader: reader.schema,
            faults: Vec::new(),
        };
        rules.terms(writer, reader)?;
        Ok(rules.faults)
    }

    fn terms(&mut self, writer: Term<'a>, reader: Term<'a>) -> CheckResult {
        self.comparison.spend(writer.width() + reader.width())?;
        let compatible = match (writer.shape(), reader.shape()) {
            (TermShape::Never, _) | (_, TermShape::Any) => true,
            (TermShape::Reference(w), TermShape::Reference(r)) => return self.nested(&[], w, r),
            (TermShape::Reference(w), _) => return self.nested(&[], w, reader),
            (_, TermShape::Reference(r)) => return self.nested(&[], writer, r),
            (TermShape::Combined(w, written), TermShape::Combined(r, read)) => {
                return self.combined((w, &written), (r, &read));
            }
            (_, TermShape::Combined(combinator, read)) => {
                (combinator != Combinator::All || read.len() == 1)
                    && self.any_fits(read.iter().map(|branch| (writer, *branch)))?
            }
            (TermShape::Combined(combinator, written), _) => {
                (combinator == Combinator::All || written.len() == 1)
                    && self.any_fits(written.iter().map(|branch| (*branch, reader)))?
            }
            (TermShape::Type(JsonType::Number), TermShape::Type(JsonType::Integer)) => {
                return self.fault(&[], "TYPE_NARROWED", NARROWED);
            }
            (
                TermShape::Type(JsonType::Integer),
                TermShape::Type(JsonType::Integer | JsonType::Number),
            ) => {
                return self.constraints(JsonType::Number);
            }
            (TermShape::Type(w), TermShape::Type(r)) if w == r => return self.constraints(r),
            (TermShape::Keyword(w), TermShape::Keyword(r)) if w == r => return self.keyword(r),
            _ => false,
        };
        // Two types of Connect's `bytes` always fit, because its converter has written decimals both as numbers and as strings.
        if compatible || (self.writer.is_connect_bytes && self.reader.is_connect_bytes) {
            return Ok(());
        }
        self.fault(&[], "TYPE_CHANGED", "has another type than the writer's")
    }

    fn combined(
        &mut self,
        (writer, written): (Combinator, &[Term<'a>]),
        (reader, read): (Combinator, &[Term<'a>]),
    ) -> CheckResult {
        let comparable = match (writer, reader) {
            (_, Combinator::Any) => true,
            _ if writer == reader => true,
            (Combinator::All, Combinator::One) => written.len() == 1 || read.len() == 1,
            (_, Combinator::One) => written.len() == 1,
            (_, Combinator::All) => written.len() == 1 && read.len() == 1,
        };
        if !comparable {
            return self.fault(&[], "COMBINED_TYPE_CHANGED", CHANGED);
        }
        if written.len() < read.len() && reader == Combinator::All {
            return self.fault(&[], "PRODUCT_TYPE_EXTENDED", ADDED);
        }
        if read.len() < written.len() && writer != Combinator::All {
            return self.fault(&[], "SUM_TYPE_NARROWED", NARROWED);
        }
        let Some(index) = self.unmatched(written, read)? else {
            return Ok(());
        };
        self.fault(&[], "COMBINED_TYPE_SUBSCHEMAS_CHANGED", CHANGED)?;
        if written.len() == read.len() {
            // The faults are reported against the branch at the same place, which is most likely the one that was edited.
            let path = [reader.keyword(), &index.to_string()];
            self.nested(&path, written[index], read[index])?;
        }
        Ok(())
    }

    /// Gives each branch of the shorter list a compatible partner of its own, by augmenting paths.
    /// Returns the first branch for which there is none.
    fn unmatched(&mut self, written: &[Term<'a>], read: &[Term<'a>]) -> CheckResult<Option<usize>> {
        let shorter = written.len().min(read.len());
        let longer = written.len().max(read.len());
        let pair = |branch: usize, partner: usize| {
            if written.len() <= read.len() {
                (written[branch], read[partner])
            } else {
                (written[partner], read[branch])
            }
        };
        let mut partners = vec![None; shorter];
        let mut owners = vec![None; longer];
        for start in 0..shorter {
            let mut reached_from = HashMap::new();
            let mut queue = VecDeque::from([start]);
            let mut free = None;
            while let (None, Some(branch)) = (free, queue.pop_front()) {
                // Branches seldom move, so beginning at the same place is linear in most cases.
                for partner in (branch..longer).chain(0..branch) {
                    let (w, r) = pair(branch, partner);
                    if self.fits(w, r)? && !reached_from.contains_key(&partner) {
                        reached_from.insert(partner, branch);
                        queue.extend(owners[partner]);
                        if owners[partner].is_none() {
                            free = Some(partner);
                            break;
                        }
                    }
                }
            }
            if free.is_none() {
                return Ok(Some(start));
            }
            while let Some(partner) = free {
                let branch = reached_from[&partner];
                owners[partner] = Some(branch);
                free = partners[branch].replace(partner);
            }
        }
        Ok(None)
    }

    fn keyword(&mut self, keyword: &'static str) -> CheckResult {
        if let ("not", Some(w), Some(r)) =
            (keyword, self.writer.child("not"), self.reader.child("not"))
        {
            // The writer must exclude everything that the reader excludes.
            if !self.fits(r.into(), w.into())? {
                self.fault(&["not"], "NOT_TYPE_EXTENDED", NARROWED)?;
            }
            return Ok(());
        }
        let written = self.writer.set(keyword);
        let read = self.reader.set(keyword);
        if self.is_subset(written, read)? {
            Ok(())
        } else if self.is_subset(read, written)? {
            self.fault(&[keyword], "ENUM_ARRAY_NARROWED", NARROWED)
        } else {
            self.fault(&[keyword], "ENUM_ARRAY_CHANGED", CHANGED)
        }
    }

    fn constraints(&mut self, kind: JsonType) -> CheckResult {
        for (_, keyword, side, added, tightened) in BOUNDS.iter().filter(|row| row.0 == kind) {
            match (self.numbers(keyword)?, side) {
                ((None, Some(_)), _) => self.fault(&[keyword], added, ADDED)?,
                ((Some(low), Some(high)), BoundSide::Lower)
                | ((Some(high), Some(low)), BoundSide::Upper)
                    if low < high =>
                {
                    self.fault(&[keyword], tightened, NARROWED)?;
                }
                _ => {}
            }
        }
        for (_, keyword, closed, narrowed) in RESTS.iter().filter(|row| row.0 == kind) {
            let [written, read] = [self.writer, self.reader].map(|it| it.child(keyword));
            match (ContentModel::of(written), ContentModel::of(read)) {
                (ContentModel::Closed, _) | (_, ContentModel::Open) => {}
                (ContentModel::Partial(w), ContentModel::Partial(r)) => {
                    self.nested(&[keyword], w, r)?
                }
                _ if kind == JsonType::Object && self.is_lenient() => {}
                (_, ContentModel::Closed) => self.fault(&[keyword], closed, NARROWED)?,
                (ContentModel::Open, _) => self.fault(&[keyword], narrowed, NARROWED)?,
            }
        }
        match kind {
            JsonType::Number => self.multiple_of(),
            JsonType::String => self.pattern(),
            JsonType::Array => self.items().and_then(|()| self.tuple()),
            JsonType::Object => self.properties().and_then(|()| self.dependencies()),
            _ => Ok(()),
        }
    }

    fn multiple_of(&mut self) -> CheckResult {
        let (kind, change) = match self.numbers("multipleOf")? {
            (_, None) => return Ok(()),
            (None, Some(_)) => ("MULTIPLE_OF_ADDED", ADDED),
            (Some(w), Some(r)) if w == r || decimal::divides(r, w) => return Ok(()),
            (Some(w), Some(r)) if decimal::divides(w, r) => ("MULTIPLE_OF_EXPANDED", NARROWED),
            _ => ("MULTIPLE_OF_CHANGED", CHANGED),
        };
        self.fault(&["multipleOf"], kind, change)
    }

    fn pattern(&mut self) -> CheckResult {
        match self.scalars("pattern")? {
            (None, Some(_)) => self.fault(&["pattern"], "PATTERN_ADDED", ADDED),
            (Some(w), Some(r)) if w != r => self.fault(&["pattern"], "PATTERN_CHANGED", CHANGED),
            _ => Ok(()),
        }
    }

    fn items(&mut self) -> CheckResult {
        let unique = Some(&Json::Bool(true));
        let (written, read) = self.scalars("uniqueItems")?;
        if written != unique && read == unique {
            self.fault(&["uniqueItems"], "UNIQUE_ITEMS_ADDED", ADDED)?;
        }
        match (self.writer.child("items"), self.reader.child("items")) {
            (Some(w), Some(r)) => self.nested(&["items"], w, r),
            (None, Some(r)) if r.literal != Some(true) => {
                self.fault(&["items"], "SCHEMA_ADDED", ADDED)
            }
            _ => Ok(()),
        }
    }

    fn tuple(&mut self) -> CheckResult {
        let writer = self.writer;
        let reader = self.reader;
        let length = |schema: Subschema<'a>| schema.list("prefixItems").len();
        for index in 0..length(writer).max(length(reader)) {
            self.comparison.spend(2)?;
            let item = |schema: Subschema<'a>| match schema.list("prefixItems").get(index) {
                Some(id) => ContentModel::Partial(schema.at(*id)),
                None => ContentModel::model(schema, JsonType::Array),
            };
            let path = ["items", &index.to_string()];
            match (item(writer), item(reader)) {
                (ContentModel::Partial(w), ContentModel::Partial(r)) => self.nested(&path, w, r)?,
                (ContentModel::Partial(w), ContentModel::Closed) if w.literal != Some(false) => {
                    self.fault(&path, "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", CLOSED)?;
                }
                (ContentModel::Open, ContentModel::Partial(r)) if !r.allows_all() => {
                    self.fault(&path, "ITEM_ADDED_TO_OPEN_CONTENT_MODEL", OPEN)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn properties(&mut self) -> CheckResult {
        let writer = self.writer;
        let reader = self.reader;
        let written = writer.map("properties");
        let read = reader.map("properties");
        for (name, id) in read {
            self.spend_on(name)?;
            let path = ["properties", name];
            let property = reader.at(*id);
            let Some(id) = written.get(name) else {
                self.added_property(name, property)?;
                continue;
            };
            let requires = |schema: Subschema<'a>| schema.set("required").contains(name);
            if requires(reader) && !requires(writer) && !property.has_default {
                self.fault(&["required", name], "REQUIRED_ATTRIBUTE_ADDED", REQUIRED)?;
            }
            self.nested(&path, writer.at(*id), property)?;
        }
        for (name, id) in written {
            self.spend_on(name)?;
            if !read.contains_key(name) {
                self.removed_property(name, writer.at(*id))?;
            }
        }
        Ok(())
    }

    fn added_property(&mut self, name: &str, property: Subschema<'a>) -> CheckResult {
        let path = ["properties", name];
        let required = self.reader.set("required").contains(name);
        let content = self.content(self.writer, name)?;
        if let ContentModel::Partial(written) = content {
            self.nested(&path, written, property)?;
        }
        let (kind, change) = match (content, required, property.has_default) {
            (ContentModel::Open, ..) if property.allows_all() => return Ok(()),
            (ContentModel::Open, true, false) => {
                ("REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", OPEN)
            }
            (_, true, false) => ("REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", REQUIRED),
            _ if self.is_lenient() => return Ok(()),
            (ContentModel::Open, true, true) => {
                ("REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL", OPEN)
            }
            (ContentModel::Open, false, _) => {
                ("OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", OPEN)
            }
            _ => return Ok(()),
        };
        self.fault(&path, kind, change)
    }

    fn removed_property(&mut self, name: &str, property: Subschema<'a>) -> CheckResult {
        let path = ["properties", name];
        match self.content(self.reader, name)? {
            ContentModel::Partial(read) => self.nested(&path, property, read),
            ContentModel::Closed if property.literal != Some(false) && !self.is_lenient() => {
                self.fault(&path, "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", CLOSED)
            }
            _ => Ok(()),
        }
    }

    fn content(&mut self, object: Subschema<'a>, name: &str) -> CheckResult<ContentModel<'a>> {
        let patterns = object.map("patternProperties");
        for (pattern, id) in patterns {
            if self.comparison.matches(pattern, name)? {
                return Ok(ContentModel::Partial(object.at(*id)));
            }
        }
        Ok(match ContentModel::model(object, JsonType::Object) {
            // Confluent's registry takes the patterns for a complete list of names.
            ContentModel::Open if !patterns.is_empty() => ContentModel::Closed,
            content => content,
        })
    }

    fn dependencies(&mut self) -> CheckResult {
        let writer = self.writer;
        let reader = self.reader;
        let lists = |schema: Subschema<'a>| match schema.operand("dependentRequired") {
            Some(Operand::NamesByName(lists)) => Some(lists),
            _ => None,
        };
        for (name, read) in lists(reader).into_iter().flatten() {
            self.spend_on(name)?;
            let (kind, change) = match lists(writer).and_then(|lists| lists.get(name)) {
                _ if read.is_empty() => continue,
                None => ("DEPENDENCY_ARRAY_ADDED", ADDED),
                Some(written) if self.is_subset(read, written)? => continue,
                Some(written) if self.is_subset(written, read)? => {
                    ("DEPENDENCY_ARRAY_EXTENDED", NARROWED)
                }
                Some(_) => ("DEPENDENCY_ARRAY_CHANGED", CHANGED),
            };
            self.fault(&["dependencies", name], kind, change)?;
        }
        for (name, read) in reader.map("dependentSchemas") {
            self.spend_on(name)?;
            let path = ["dependencies", name];
            match writer.map("dependentSchemas").get(name) {
                Some(written) => self.nested(&path, writer.at(*written), reader.at(*read))?,
                None => self.fault(&path, "DEPENDENCY_SCHEMA_ADDED", ADDED)?,
            }
        }
        Ok(())
    }

    fn scalars(&mut self, keyword: &str) -> CheckResult<(Option<&'a Json>, Option<&'a Json>)> {
        let written = self.writer.scalar(keyword);
        let read = self.reader.scalar(keyword);
        for scalar in [written, read] {
            if let Some(Json::Number(text) | Json::String(text)) = scalar {
                self.spend_on(text)?;
            }
        }
        Ok((written, read))
    }

    fn numbers(&mut self, keyword: &str) -> CheckResult<(Option<f64>, Option<f64>)> {
        let (written, read) = self.scalars(keyword)?;
        Ok((written.and_then(Json::as_f64), read.and_then(Json::as_f64)))
    }

    fn is_subset(&mut self, part: &BTreeSet<String>, all: &BTreeSet<String>) -> CheckResult<bool> {
        for text in part {
            self.spend_on(text)?;
            if !all.contains(text) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn any_fits(&mut self, pairs: impl Iterator<Item = (Term<'a>, Term<'a>)>) -> CheckResult<bool> {
        for (writer, reader) in pairs {
            if self.fits(writer, reader)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn fits(&mut self, writer: Term<'a>, reader: Term<'a>) -> CheckResult<bool> {
        let pair = self.comparison.pair(writer, reader)?;
        Ok(self.comparison.holds(pair, self.pair))
    }

    /// Makes the faults of another pair faults of this one.
    fn nested<T: Into<Term<'a>>>(&mut self, path: &[&str], writer: T, reader: T) -> CheckResult {
        let pair = self.comparison.pair(writer.into(), reader.into())?;
        if self.comparison.holds(pair, self.pair) {
            return Ok(());
        }
        self.push(path, FaultCause::Nested(pair))
    }

    fn fault(&mut self, path: &[&str], kind: &'static str, change: &'static str) -> CheckResult {
        self.push(path, FaultCause::Change(kind, change))
    }

    fn push(&mut self, segments: &[&str], cause: FaultCause) -> CheckResult {
        let path: String = segments.iter().flat_map(|it| ["/", it]).collect();
        // A fault costs steps, so that the limit on steps also bounds the memory of faults.
        self.comparison.spend(4 + path.len() / 8)?;
        self.faults.push(PairFault { path, cause });
        Ok(())
    }

    fn spend_on(&mut self, text: &str) -> CheckResult {
        self.comparison.spend(1 + text.len() / BYTES_PER_STEP)
    }

    fn is_lenient(&self) -> bool {
        self.comparison.policy == CompatibilityPolicy::Lenient
    }
}

impl<'a> ContentModel<'a> {
    fn model(schema: Subschema<'a>, kind: JsonType) -> Self {
        let mut rests = RESTS.iter().filter(|row| row.0 == kind);
        ContentModel::of(rests.find_map(|row| schema.child(row.1)))
    }

    fn of(rest: Option<Subschema<'a>>) -> Self {
        rest.map_or(ContentModel::Open, |rest| match rest.literal {
            Some(true) => ContentModel::Open,
            Some(false) => ContentModel::Closed,
            None => ContentModel::Partial(rest),
        })
    }
}
