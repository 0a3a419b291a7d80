//! Applies the rules of a schema to a payload.
//!
//! Of two members with one name the last holds, as in Jackson. Looking for such twins is costly, so every member is checked, and a fault
//! is dropped if a later member has the same name.
//!
//! A string that passes a `format` here may fail it in Confluent's serializer: `1.2.3.4` is no `hostname` there. Such a pass is therefore
//! never the reason for a refusal by `oneOf`, `not` or `if`.

use std::{
    fmt,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
};

use super::{
    canonical::{self, Number},
    rules::{Properties, Rule, Rules, Table, Types, Values},
};
use crate::{
    json::{
        Quoted,
        tape::{Items, Kind, Members, Value, View},
    },
    json_schema::{
        graph::{Id, Type},
        steps::{Steps, StepsExhausted},
    },
};

/// The most subschemas that the check may be inside at once. In the dev profile they take about half of a thread's 2 MiB of stack.
const DEPTH_MAX: usize = 500;

/// The steps that a `format` or a `multipleOf` takes besides reading its value.
const FORMAT_STEPS: usize = 32;
const DIVISION_STEPS: usize = 64;

pub(super) struct Evaluation<'a> {
    rules: &'a Rules,
    steps: Steps,
    depth: usize,
    /// How often a string has passed a `format`.
    format_passes: usize,
}

/// Whether a value fits a subschema.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    No,
    /// It fits, and has passed a `format` on the way.
    Probably,
    Yes,
}

/// Why a check has not passed. `{}` names the path but not the value, since the reason goes into logs.
pub(super) enum Stop<'a> {
    Mistyped(Value<'a>, Types),
    Breaks(Value<'a>, &'a Rule),
    /// An object, and the name of a property that it needs.
    Lacks(Value<'a>, &'a str),
    Exhausted,
    TooDeep,
}

/// A set of indexes: the items or members of a value that a subschema has evaluated, or the ranks of required properties.
#[derive(Default)]
pub(super) struct Marks {
    low: u64,
    high: Vec<u64>,
}

type Verdict<'a> = Result<(), Stop<'a>>;

/// `None` if no `unevaluatedItems` or `unevaluatedProperties` needs the marks.
type Evaluated<'m> = Option<&'m mut Marks>;

impl<'a> Evaluation<'a> {
    pub(super) fn new(rules: &'a Rules, steps: Steps) -> Self {
        Self { rules, steps, depth: 0, format_passes: 0 }
    }

    #[inline(always)]
    pub(super) fn check(&mut self, id: Id, value: Value<'a>, outer: Evaluated<'_>) -> Verdict<'a> {
        let schema = &self.rules.subschemas[id];
        self.steps.spend(1 + schema.rules.len())?;
        if !schema.types.has(type_of(value)) {
            self.check_whole(schema.types, value)?;
        }
        if schema.rules.is_empty() { Ok(()) } else { self.apply_all(&schema.rules, value, outer) }
    }

    /// `1.0` is an integer too.
    fn check_whole(&mut self, types: Types, value: Value<'a>) -> Verdict<'a> {
        match value.view() {
            View::Number(text) if types.has(Type::Integer) && self.number(text)?.is_whole() => {
                Ok(())
            }
            _ => Err(Stop::Mistyped(value, types)),
        }
    }

    fn apply_all(
        &mut self,
        rules: &'a [Rule],
        value: Value<'a>,
        outer: Evaluated<'_>,
    ) -> Verdict<'a> {
        if self.depth == DEPTH_MAX {
            return Err(Stop::TooDeep);
        }
        self.depth += 1;
        let verdict = if outer.is_some() || matches!(rules.last(), Some(Rule::Unevaluated(..))) {
            self.apply_marking(rules, value, outer)
        } else {
            rules.iter().try_for_each(|rule| self.apply(rule, value, None))
        };
        self.depth -= 1;
        verdict
    }

    /// A subschema that fails has evaluated nothing.
    fn apply_marking(
        &mut self,
        rules: &'a [Rule],
        value: Value<'a>,
        outer: Evaluated<'_>,
    ) -> Verdict<'a> {
        let mut own = Marks::default();
        for rule in rules {
            self.apply(rule, value, Some(&mut own))?;
        }
        if let Some(outer) = outer {
            self.steps.spend(own.high.len())?;
            outer.extend(&own);
        }
        Ok(())
    }

    fn fit(&mut self, id: Id, value: Value<'a>, marks: Evaluated<'_>) -> Result<Fit, Stop<'a>> {
        let format_passes = self.format_passes;
        match self.check(id, value, marks) {
            Ok(()) if self.format_passes == format_passes => Ok(Fit::Yes),
            Ok(()) => Ok(Fit::Probably),
            Err(Stop::Mistyped(..) | Stop::Breaks(..) | Stop::Lacks(..)) => Ok(Fit::No),
            Err(stop) => Err(stop),
        }
    }

    /// The rules that have subschemas. They recurse, so they are apart from the others, which need a large stack frame.
    fn apply(&mut self, rule: &'a Rule, value: Value<'a>, mut marks: Evaluated<'_>) -> Verdict<'a> {
        let holds = match (rule, value.view()) {
            (Rule::Properties(properties), View::Object(members)) => {
                return self.properties(properties, value, members, marks);
            }
            (Rule::Items { prefix, rest }, View::Array(items)) => {
                return self.items(prefix, *rest, items, marks);
            }
            (Rule::AllOf(ids), _) => {
                let mut ids = ids.iter();
                return ids.try_for_each(|id| self.check(*id, value, marks.as_deref_mut()));
            }
            (Rule::Unevaluated(of, id), _) => {
                return marks.map_or(Ok(()), |marks| self.unevaluated(*of, *id, value, marks));
            }
            (Rule::PropertyNames(id), View::Object(mut members)) => {
                return members.try_for_each(|(name, member)| {
                    self.steps.spend_on(&name)?;
                    self.check(*id, member.name(), None)
                });
            }
            (Rule::DependentSchemas(ids), View::Object(members)) => {
                return self.dependent_schemas(ids, value, members, marks);
            }
            (Rule::If { condition, then, otherwise }, _) => {
                return self.conditional(*condition, *then, *otherwise, value, marks);
            }
            (Rule::AnyOf(ids), _) => self.any_of(ids, value, marks),
            (Rule::OneOf(ids), _) => self.one_of(ids, value, marks),
            (Rule::Not(id), _) => self.fit(*id, value, None).map(|it| it != Fit::Yes),
            (Rule::Contains { schema, min, max }, View::Array(items)) => {
                let count = self.count_items(*schema, items, marks);
                count.map(|count| (*min..=*max).contains(&count))
            }
            (_, view) => self.holds(rule, value, view),
        };
        if holds? { Ok(()) } else { Err(Stop::Breaks(value, rule)) }
    }

    /// A rule about another type of value holds.
    fn holds(
        &mut self,
        rule: &'a Rule,
        value: Value<'a>,
        view: View<'a>,
    ) -> Result<bool, Stop<'a>> {
        Ok(match (rule, view) {
            (Rule::Never, _) => false,
            (Rule::Values(values), _) => self.is_one_of(values, value)?,
            (Rule::Bound { limit, excluded, is_exclusive }, View::Number(text)) => {
                let order = self.number(text)?.compare(**limit);
                order != *excluded && !(*is_exclusive && order.is_eq())
            }
            (Rule::MultipleOf(divisor), View::Number(text)) => {
                self.steps.spend(DIVISION_STEPS)?;
                self.number(text)?.is_multiple_of(**divisor)
            }
            (Rule::MinCount(of, min), view) if *of == type_of(value) => *min <= self.count(view)?,
            (Rule::MaxCount(of, max), view) if *of == type_of(value) => self.count(view)? <= *max,
            (Rule::Format(format), View::String(text)) => {
                let text = text.decoded();
                self.steps.spend(FORMAT_STEPS + text.len())?;
                let passes = format.allows(&text);
                self.format_passes += usize::from(passes);
                passes
            }
            (Rule::Pattern(index), View::String(text)) => {
                self.rules.patterns[*index].is_match(&text.decoded(), &mut self.steps)?
            }
            (Rule::UniqueItems, View::Array(items)) => self.are_unique(items)?,
            (Rule::DependentRequired(lists), View::Object(members)) => {
                self.dependent_required(lists, value, members)?;
                true
            }
            _ => true,
        })
    }

    #[inline(never)]
    fn properties(
        &mut self,
        properties: &'a Properties,
        object: Value<'a>,
        mut members: Members<'a>,
        mut marks: Evaluated<'_>,
    ) -> Verdict<'a> {
        let mut present = Marks::default();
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
        missing.map_or(Ok(()), |it| Err(Stop::Lacks(object, &it.0)))
    }

    #[inline(always)]
    fn member(&mut self, id: Id, name: &str, value: Value<'a>, later: &Members<'a>) -> Verdict<'a> {
        match self.check(id, value, None) {
            Err(Stop::Mistyped(..) | Stop::Breaks(..) | Stop::Lacks(..))
                if self.has(*later, name)? =>
            {
                Ok(())
            }
            verdict => verdict,
        }
    }

    fn items(
        &mut self,
        prefix: &[Id],
        rest: Option<Id>,
        items: Items<'a>,
        mut marks: Evaluated<'_>,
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
        of: Type,
        id: Id,
        value: Value<'a>,
        marks: &mut Marks,
    ) -> Verdict<'a> {
        match (of, value.view()) {
            (Type::Array, View::Array(items)) => {
                self.steps.spend(items.len())?;
                for (index, item) in items.enumerate() {
                    if marks.insert(index) {
                        self.check(id, item, None)?;
                    }
                }
            }
            (Type::Object, View::Object(mut members)) => {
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
        ids: &Table<Id>,
        object: Value<'a>,
        members: Members<'a>,
        mut marks: Evaluated<'_>,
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
        lists: &'a Table<Vec<String>>,
        object: Value<'a>,
        members: Members<'a>,
    ) -> Verdict<'a> {
        for (name, _) in members {
            self.steps.spend_on(&name)?;
            for needed in lists.get(&name).into_iter().flatten() {
                if !self.has(members, needed)? {
                    return Err(Stop::Lacks(object, needed));
                }
            }
        }
        Ok(())
    }

    fn conditional(
        &mut self,
        condition: Id,
        then: Option<Id>,
        otherwise: Option<Id>,
        value: Value<'a>,
        mut marks: Evaluated<'_>,
    ) -> Verdict<'a> {
        let fit = self.fit(condition, value, marks.as_deref_mut())?;
        let Some(branch) = (if fit == Fit::No { otherwise } else { then }) else {
            return Ok(());
        };
        match self.check(branch, value, marks.as_deref_mut()) {
            Err(Stop::Mistyped(..) | Stop::Breaks(..) | Stop::Lacks(..))
                if fit == Fit::Probably =>
            {
                otherwise.map_or(Ok(()), |id| self.check(id, value, marks))
            }
            verdict => verdict,
        }
    }

    fn any_of(
        &mut self,
        ids: &[Id],
        value: Value<'a>,
        mut marks: Evaluated<'_>,
    ) -> Result<bool, Stop<'a>> {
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
        ids: &[Id],
        value: Value<'a>,
        mut marks: Evaluated<'_>,
    ) -> Result<bool, Stop<'a>> {
        let mut best = Fit::No;
        for id in ids {
            match self.fit(*id, value, marks.as_deref_mut())? {
                Fit::Yes if best == Fit::Yes => return Ok(false),
                fit => best = best.max(fit),
            }
        }
        Ok(best != Fit::No)
    }

    /// The items that fit.
    fn count_items(
        &mut self,
        id: Id,
        items: Items<'a>,
        mut marks: Evaluated<'_>,
    ) -> Result<usize, Stop<'a>> {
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

    /// The characters, the items or the distinct members.
    fn count(&mut self, view: View<'a>) -> Result<usize, StepsExhausted> {
        Ok(match view {
            View::String(text) => {
                let text = text.decoded();
                self.steps.spend_on(&text)?;
                text.chars().count()
            }
            View::Array(items) => items.len(),
            View::Object(members) => canonical::members(members, &mut self.steps)?.len(),
            View::Null | View::Bool(_) | View::Number(_) => 0,
        })
    }

    fn has(&mut self, members: Members<'a>, wanted: &str) -> Result<bool, StepsExhausted> {
        for (name, _) in members {
            self.steps.spend_on(&name)?;
            if name == wanted {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn is_one_of(&mut self, values: &Values, value: Value<'a>) -> Result<bool, StepsExhausted> {
        if let View::String(text) = value.view() {
            let text = text.decoded();
            self.steps.spend_on(&text)?;
            return Ok(values.strings.get(&text).is_some());
        }
        let text = canonical::text(value, &mut self.steps)?;
        Ok(values.others.get(&text).is_some())
    }

    /// It keeps a hash of each item, because their texts would take many times the payload's bytes.
    fn are_unique(&mut self, items: Items<'a>) -> Result<bool, StepsExhausted> {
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
    fn number(&mut self, text: &str) -> Result<Number, StepsExhausted> {
        self.steps.spend(text.len())?;
        Ok(Number::parse(text))
    }
}

#[inline(always)]
fn type_of(value: Value<'_>) -> Type {
    match value.kind() {
        Kind::Null => Type::Null,
        Kind::Bool => Type::Boolean,
        Kind::Integer => Type::Integer,
        Kind::Number => Type::Number,
        Kind::String => Type::String,
        Kind::Array => Type::Array,
        Kind::Object => Type::Object,
    }
}

impl Marks {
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

    fn extend(&mut self, other: &Marks) {
        self.low |= other.low;
        self.high.resize(self.high.len().max(other.high.len()), 0);
        for (own, other) in self.high.iter_mut().zip(&other.high) {
            *own |= other;
        }
    }
}

impl From<StepsExhausted> for Stop<'_> {
    fn from(_: StepsExhausted) -> Self {
        Stop::Exhausted
    }
}

impl fmt::Display for Stop<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Stop::Mistyped(value, types) => {
                write!(f, "at #{:.500}: value is not of type {types}", value.pointer())
            }
            Stop::Breaks(value, rule) => write!(f, "at #{:.500}: value {rule}", value.pointer()),
            Stop::Lacks(object, name) => {
                let pointer = object.pointer();
                let name = Quoted(name);
                write!(f, "at #{pointer:.500}: {name} is a required property")
            }
            Stop::Exhausted => f.write_str("checking the payload takes too many steps"),
            Stop::TooDeep => write!(
                f,
                "the payload leads through more than {DEPTH_MAX} subschemas within each other"
            ),
        }
    }
}
