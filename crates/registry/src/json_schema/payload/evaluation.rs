//! The application of a schema's rules to a payload.
//!
//! Of two members with one name the last holds, as in Jackson. Looking for such duplicates is costly, so every member is checked, and a
//! fault is dropped if a later member has the same name.
//!
//! A string that passes a `format` here may fail it in Confluent's serializer: `1.2.3.4` is no `hostname` there. Such a pass is therefore
//! never the reason for a refusal by `oneOf`, `not` or `if`.

use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use super::canonical::{self, JsonNumber};
use super::rules::{AllowedValues, CompiledRules, JsonRule, NameTable, PropertyRules, TypeSet};
use crate::json::Quoted;
use crate::json::tape::{JsonType, JsonView, TapeItems, TapeMembers, TapeValue};
use crate::json_schema::graph::NodeKey;
use crate::json_schema::steps::{Metered, Steps, StepsExhausted};

/// The most subschemas that the check may be inside at once. In the dev profile they take about half of a thread's 2 MiB of stack.
const DEPTH_MAX: usize = 500;

/// The steps that a `format` or a `multipleOf` takes besides reading its value.
const FORMAT_STEPS: usize = 32;
const DIVISION_STEPS: usize = 64;

pub(super) struct PayloadCheck<'a> {
    rules: &'a CompiledRules,
    steps: Steps,
    depth: usize,
    /// How often a string has passed a `format`.
    format_passes: usize,
}

/// Whether a value fits a subschema.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    No,
    /// The value fits, but has passed a `format` that Confluent's serializer may refuse.
    Probably,
    Yes,
}

/// Why a check has not passed. `{}` names the path but not the value, since the reason goes into logs.
pub(super) enum CheckError<'a> {
    Mistyped(TapeValue<'a>, TypeSet),
    Breaks(TapeValue<'a>, &'a JsonRule),
    /// An object, and the name of a property that it needs.
    Lacks(TapeValue<'a>, &'a str),
    Exhausted,
    TooDeep,
}

/// A set of indexes: the items or members of a value that a subschema has evaluated, or the ranks of required properties.
#[derive(Default)]
pub(super) struct IndexSet {
    low: u64,
    high: Vec<u64>,
}

type Verdict<'a, T = ()> = Result<T, CheckError<'a>>;

/// The set that collects the evaluated indexes, or `None` if no `unevaluatedItems` or `unevaluatedProperties` needs them.
type Marks<'m> = Option<&'m mut IndexSet>;

impl<'a> PayloadCheck<'a> {
    pub(super) fn new(rules: &'a CompiledRules, steps: Steps) -> Self {
        Self { rules, steps, depth: 0, format_passes: 0 }
    }

    #[inline(always)]
    pub(super) fn check(
        &mut self,
        id: NodeKey,
        value: TapeValue<'a>,
        outer: Marks<'_>,
    ) -> Verdict<'a> {
        let schema = &self.rules.subschemas[id];
        self.steps.spend(1 + schema.rules.len())?;
        if !schema.types.has(value.kind()) {
            self.check_whole(schema.types, value)?;
        }
        if schema.rules.is_empty() { Ok(()) } else { self.apply_all(&schema.rules, value, outer) }
    }

    /// Accepts a number like `1.0` as an integer, and fails for any other value.
    fn check_whole(&mut self, types: TypeSet, value: TapeValue<'a>) -> Verdict<'a> {
        match value.view() {
            JsonView::Number(text)
                if types.has(JsonType::Integer) && self.number(text)?.is_whole() =>
            {
                Ok(())
            }
            _ => Err(CheckError::Mistyped(value, types)),
        }
    }

    fn apply_all(
        &mut self,
        rules: &'a [JsonRule],
        value: TapeValue<'a>,
        outer: Marks<'_>,
    ) -> Verdict<'a> {
        if self.depth == DEPTH_MAX {
            return Err(CheckError::TooDeep);
        }
        self.depth += 1;
        let verdict = if outer.is_some() || matches!(rules.last(), Some(JsonRule::Unevaluated(..)))
        {
            self.apply_marking(rules, value, outer)
        } else {
            rules.iter().try_for_each(|rule| self.apply(rule, value, None))
        };
        self.depth -= 1;
        verdict
    }

    /// Applies the rules, and adds the indexes that they have evaluated to `outer`. A subschema that fails adds none.
    fn apply_marking(
        &mut self,
        rules: &'a [JsonRule],
        value: TapeValue<'a>,
        outer: Marks<'_>,
    ) -> Verdict<'a> {
        let mut own = IndexSet::default();
        for rule in rules {
            self.apply(rule, value, Some(&mut own))?;
        }
        if let Some(outer) = outer {
            self.steps.spend(own.high.len())?;
            outer.extend(&own);
        }
        Ok(())
    }

    fn fit(&mut self, id: NodeKey, value: TapeValue<'a>, marks: Marks<'_>) -> Verdict<'a, Fit> {
        let format_passes = self.format_passes;
        match self.check(id, value, marks) {
            Ok(()) if self.format_passes == format_passes => Ok(Fit::Yes),
            Ok(()) => Ok(Fit::Probably),
            Err(CheckError::Mistyped(..) | CheckError::Breaks(..) | CheckError::Lacks(..)) => {
                Ok(Fit::No)
            }
            Err(stop) => Err(stop),
        }
    }

    /// Applies a rule. Those with subschemas recurse, so the others, which need a large stack frame, are in a function of their own.
    fn apply(
        &mut self,
        rule: &'a JsonRule,
        value: TapeValue<'a>,
        mut marks: Marks<'_>,
    ) -> Verdict<'a> {
        let holds = match (rule, value.view()) {
            (JsonRule::Properties(properties), JsonView::Object(members)) => {
                return self.properties(properties, value, members, marks);
            }
            (JsonRule::Items { prefix, rest }, JsonView::Array(items)) => {
                return self.items(prefix, *rest, items, marks);
            }
            (JsonRule::AllOf(ids), _) => {
                let mut ids = ids.iter();
                return ids.try_for_each(|id| self.check(*id, value, marks.as_deref_mut()));
            }
            (JsonRule::Unevaluated(of, id), _) => {
                return marks.map_or(Ok(()), |marks| self.unevaluated(*of, *id, value, marks));
            }
            (JsonRule::PropertyNames(id), JsonView::Object(mut members)) => {
                return members.try_for_each(|(name, member)| {
                    self.steps.spend_on(&name)?;
                    self.check(*id, member.name(), None)
                });
            }
            (JsonRule::DependentSchemas(ids), JsonView::Object(members)) => {
                return self.dependent_schemas(ids, value, members, marks);
            }
            (JsonRule::If { condition, then, otherwise }, _) => {
                return self.conditional(*condition, *then, *otherwise, value, marks);
            }
            (JsonRule::AnyOf(ids), _) => self.any_of(ids, value, marks),
            (JsonRule::OneOf(ids), _) => self.one_of(ids, value, marks),
            (JsonRule::Not(id), _) => self.fit(*id, value, None).map(|it| it != Fit::Yes),
            (JsonRule::Contains { schema, min, max }, JsonView::Array(items)) => {
                let count = self.count_items(*schema, items, marks);
                count.map(|count| (*min..=*max).contains(&count))
            }
            (_, view) => self.holds(rule, value, view),
        };
        if holds? { Ok(()) } else { Err(CheckError::Breaks(value, rule)) }
    }

    /// Whether a rule without subschemas holds. A rule about another type of value always does.
    fn holds(
        &mut self,
        rule: &'a JsonRule,
        value: TapeValue<'a>,
        view: JsonView<'a>,
    ) -> Verdict<'a, bool> {
        Ok(match (rule, view) {
            (JsonRule::Never, _) => false,
            (JsonRule::Values(values), _) => self.is_one_of(values, value)?,
            (JsonRule::Bound { limit, excluded, is_exclusive }, JsonView::Number(text)) => {
                let order = self.number(text)?.compare(**limit);
                order != *excluded && !(*is_exclusive && order.is_eq())
            }
            (JsonRule::MultipleOf(divisor), JsonView::Number(text)) => {
                self.steps.spend(DIVISION_STEPS)?;
                self.number(text)?.is_multiple_of(**divisor)
            }
            (JsonRule::MinCount(of, min), view) if *of == value.kind() => {
                *min <= self.count(view)?
            }
            (JsonRule::MaxCount(of, max), view) if *of == value.kind() => self.count(view)? <= *max,
            (JsonRule::Format(format), JsonView::String(text)) => {
                let text = text.decoded();
                self.steps.spend(FORMAT_STEPS + text.len())?;
                let passes = format.allows(&text);
                self.format_passes += usize::from(passes);
                passes
            }
            (JsonRule::Pattern(index), JsonView::String(text)) => {
                self.rules.patterns[*index].is_match(&text.decoded(), &mut self.steps)?
            }
            (JsonRule::UniqueItems, JsonView::Array(items)) => self.are_unique(items)?,
            (JsonRule::DependentRequired(lists), JsonView::Object(members)) => {
                self.dependent_required(lists, value, members)?;
                true
            }
            _ => true,
        })
    }

    #[inline(never)]
    fn properties(
        &mut self,
        properties: &'a PropertyRules,
        object: TapeValue<'a>,
        mut members: TapeMembers<'a>,
        mut marks: Marks<'_>,
    ) -> Verdict<'a> {
        let mut present = IndexSet::default();
        let mut index = 0;
        while let Some((name, value)) = members.next() {
            let name = &*name;
            self.steps.spend_on(name)?;
            let property = properties.named.get(name);
            if let Some(rank) = property.and_then(|it| it.rank) {
                present.insert(rank);
            }
            let mut matched = property.and_then(|it| it.schema);
            for (pattern, id) in &properties.patterns {
                if self.rules.patterns[*pattern].is_match(name, &mut self.steps)?
                    && let Some(earlier) = matched.replace(*id)
                {
                    self.member(earlier, name, value, &members)?;
                }
            }
            if let Some(id) = matched.or(properties.additional) {
                self.member(id, name, value, &members)?;
                if let Some(marks) = &mut marks {
                    marks.insert(index);
                }
            }
            index += 1;
        }
        self.steps.spend(present.high.len())?;
        if present.count() == properties.required_count {
            return Ok(());
        }
        self.steps.spend(properties.named.0.len())?;
        let mut named = properties.named.0.iter();
        let missing = named.find(|it| it.1.rank.is_some_and(|rank| !present.contains(rank)));
        missing.map_or(Ok(()), |it| Err(CheckError::Lacks(object, &it.0)))
    }

    #[inline(always)]
    fn member(
        &mut self,
        id: NodeKey,
        name: &str,
        value: TapeValue<'a>,
        later: &TapeMembers<'a>,
    ) -> Verdict<'a> {
        match self.check(id, value, None) {
            Err(CheckError::Mistyped(..) | CheckError::Breaks(..) | CheckError::Lacks(..))
                if self.has(*later, name)? =>
            {
                Ok(())
            }
            verdict => verdict,
        }
    }

    fn items(
        &mut self,
        prefix: &[NodeKey],
        rest: Option<NodeKey>,
        items: TapeItems<'a>,
        mut marks: Marks<'_>,
    ) -> Verdict<'a> {
        for (index, item) in items.enumerate() {
            let Some(id) = prefix.get(index).copied().or(rest) else {
                break;
            };
            self.check(id, item, None)?;
            if let Some(marks) = &mut marks {
                marks.insert(index);
            }
        }
        Ok(())
    }

    fn unevaluated(
        &mut self,
        of: JsonType,
        id: NodeKey,
        value: TapeValue<'a>,
        marks: &mut IndexSet,
    ) -> Verdict<'a> {
        match (of, value.view()) {
            (JsonType::Array, JsonView::Array(items)) => {
                self.steps.spend(items.len())?;
                for (index, item) in items.enumerate() {
                    if marks.insert(index) {
                        self.check(id, item, None)?;
                    }
                }
            }
            (JsonType::Object, JsonView::Object(mut members)) => {
                let mut index = 0;
                while let Some((name, member)) = members.next() {
                    self.steps.spend_on(&name)?;
                    if marks.insert(index) {
                        self.member(id, &name, member, &members)?;
                    }
                    index += 1;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn dependent_schemas(
        &mut self,
        ids: &NameTable<NodeKey>,
        object: TapeValue<'a>,
        members: TapeMembers<'a>,
        mut marks: Marks<'_>,
    ) -> Verdict<'a> {
        for (name, _) in members {
            self.steps.spend_on(&name)?;
            if let Some(id) = ids.get(&name) {
                self.check(*id, object, marks.as_deref_mut())?;
            }
        }
        Ok(())
    }

    fn dependent_required(
        &mut self,
        lists: &'a NameTable<Vec<String>>,
        object: TapeValue<'a>,
        members: TapeMembers<'a>,
    ) -> Verdict<'a> {
        for (name, _) in members {
            self.steps.spend_on(&name)?;
            for needed in lists.get(&name).into_iter().flatten() {
                if !self.has(members, needed)? {
                    return Err(CheckError::Lacks(object, needed));
                }
            }
        }
        Ok(())
    }

    fn conditional(
        &mut self,
        condition: NodeKey,
        then: Option<NodeKey>,
        otherwise: Option<NodeKey>,
        value: TapeValue<'a>,
        mut marks: Marks<'_>,
    ) -> Verdict<'a> {
        let fit = self.fit(condition, value, marks.as_deref_mut())?;
        let Some(branch) = (if fit == Fit::No { otherwise } else { then }) else {
            return Ok(());
        };
        match self.check(branch, value, marks.as_deref_mut()) {
            Err(CheckError::Mistyped(..) | CheckError::Breaks(..) | CheckError::Lacks(..))
                if fit == Fit::Probably =>
            {
                otherwise.map_or(Ok(()), |id| self.check(id, value, marks))
            }
            verdict => verdict,
        }
    }

    fn any_of(
        &mut self,
        ids: &[NodeKey],
        value: TapeValue<'a>,
        mut marks: Marks<'_>,
    ) -> Verdict<'a, bool> {
        let mut fits = false;
        for id in ids {
            fits |= self.fit(*id, value, marks.as_deref_mut())? != Fit::No;
            if fits && marks.is_none() {
                break;
            }
        }
        Ok(fits)
    }

    fn one_of(
        &mut self,
        ids: &[NodeKey],
        value: TapeValue<'a>,
        mut marks: Marks<'_>,
    ) -> Verdict<'a, bool> {
        let mut best = Fit::No;
        for id in ids {
            match self.fit(*id, value, marks.as_deref_mut())? {
                Fit::Yes if best == Fit::Yes => return Ok(false),
                fit => best = best.max(fit),
            }
        }
        Ok(best != Fit::No)
    }

    /// Counts the items that fit the subschema `id`.
    fn count_items(
        &mut self,
        id: NodeKey,
        items: TapeItems<'a>,
        mut marks: Marks<'_>,
    ) -> Verdict<'a, usize> {
        let mut count = 0;
        for (index, item) in items.enumerate() {
            if self.fit(id, item, None)? != Fit::No {
                count += 1;
                if let Some(marks) = &mut marks {
                    marks.insert(index);
                }
            }
        }
        Ok(count)
    }

    /// Counts the characters, the items or the distinct members of a value.
    fn count(&mut self, view: JsonView<'a>) -> Metered<usize> {
        Ok(match view {
            JsonView::String(text) => {
                let text = text.decoded();
                self.steps.spend_on(&text)?;
                text.chars().count()
            }
            JsonView::Array(items) => items.len(),
            JsonView::Object(members) => canonical::members(members, &mut self.steps)?.len(),
            JsonView::Null | JsonView::Bool(_) | JsonView::Number(_) => 0,
        })
    }

    fn has(&mut self, members: TapeMembers<'a>, wanted: &str) -> Metered<bool> {
        for (name, _) in members {
            self.steps.spend_on(&name)?;
            if name == wanted {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn is_one_of(&mut self, values: &AllowedValues, value: TapeValue<'a>) -> Metered<bool> {
        if let JsonView::String(text) = value.view() {
            let text = text.decoded();
            self.steps.spend_on(&text)?;
            return Ok(values.strings.get(&text).is_some());
        }
        let text = canonical::text(value, &mut self.steps)?;
        Ok(values.others.get(&text).is_some())
    }

    /// Whether all items differ. It keeps only a hash of each, because their texts would take many times the payload's bytes.
    fn are_unique(&mut self, items: TapeItems<'a>) -> Metered<bool> {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let mut text = |item| canonical::text(item, &mut self.steps);
        let hashed = items.map(|item| Ok((hasher.hash_one(text(item)?), item)));
        let mut hashed = hashed.collect::<Result<Vec<_>, _>>()?;
        hashed.sort_unstable_by_key(|it| it.0);
        for (index, (hash, item)) in hashed.iter().enumerate() {
            for (_, other) in hashed[index + 1..].iter().take_while(|it| it.0 == *hash) {
                if text(*item)? == text(*other)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    #[inline(always)]
    fn number(&mut self, text: &str) -> Metered<JsonNumber> {
        self.steps.spend(text.len())?;
        Ok(JsonNumber::parse(text))
    }
}

impl IndexSet {
    /// Returns whether the index is new.
    #[inline(always)]
    fn insert(&mut self, index: usize) -> bool {
        let word = match (index / 64).checked_sub(1) {
            None => &mut self.low,
            Some(at) => {
                self.high.resize(self.high.len().max(at + 1), 0);
                &mut self.high[at]
            }
        };
        let bit = 1 << (index % 64);
        std::mem::replace(word, *word | bit) & bit == 0
    }

    fn contains(&self, index: usize) -> bool {
        let word = match (index / 64).checked_sub(1) {
            None => Some(&self.low),
            Some(at) => self.high.get(at),
        };
        word.is_some_and(|word| word & 1 << (index % 64) != 0)
    }

    fn count(&self) -> usize {
        let high = self.high.iter().map(|word| word.count_ones() as usize);
        self.low.count_ones() as usize + high.sum::<usize>()
    }

    fn extend(&mut self, other: &Self) {
        self.low |= other.low;
        self.high.resize(self.high.len().max(other.high.len()), 0);
        for (own, other) in self.high.iter_mut().zip(&other.high) {
            *own |= other;
        }
    }
}

impl From<StepsExhausted> for CheckError<'_> {
    fn from(_: StepsExhausted) -> Self {
        CheckError::Exhausted
    }
}

impl fmt::Display for CheckError<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CheckError::Mistyped(value, types) => {
                write!(f, "at #{:.500}: value is not of type {types}", value.pointer())
            }
            CheckError::Breaks(value, rule) => {
                write!(f, "at #{:.500}: value {rule}", value.pointer())
            }
            CheckError::Lacks(object, name) => {
                let pointer = object.pointer();
                let name = Quoted(name);
                write!(f, "at #{pointer:.500}: {name} is a required property")
            }
            CheckError::Exhausted => f.write_str("checking the payload takes too many steps"),
            CheckError::TooDeep => write!(
                f,
                "the payload leads through more than {DEPTH_MAX} subschemas within each other"
            ),
        }
    }
}
