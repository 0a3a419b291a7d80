//! Random filters on random records, against a plain evaluation that knows the meaning of each value without parsing it.

use std::cmp::Ordering;

use chrono::{DateTime, FixedOffset, SecondsFormat};
use proptest::{collection::vec, option, prelude::*, sample::select, test_runner::RngSeed};
use protocol::batch::BatchBuilder;

use super::{CandidateRecord, RecordFilter};
use crate::schemas::ScanSchemas;

const NOON_MS: i64 = 1_896_091_200_000;

/// A value with one of its spellings.
#[derive(Debug, Clone)]
enum Scalar {
    Word(&'static str),
    Tenths(i32, String),
    Time(i64, String),
}

#[derive(Debug, Clone)]
enum Member {
    Null,
    Scalar(Scalar),
    /// A scalar as a string, even if it is a number.
    Quoted(Scalar),
    List(Vec<Scalar>),
}

#[derive(Debug)]
struct Order {
    key: Option<Scalar>,
    header: Option<Scalar>,
    /// The members `a` and `inner.b` of the value, or `None` for a value that is no JSON.
    members: Option<[Option<Member>; 2]>,
}

#[derive(Debug, Clone)]
enum Expression {
    /// The index in [`FIELDS`], the operator and the literal.
    Compare(usize, &'static str, Scalar),
    IsNull(usize),
    Text(&'static str),
    Not(Box<Expression>),
    And(Box<Expression>, Box<Expression>),
    Or(Box<Expression>, Box<Expression>),
}

const FIELDS: [&str; 4] = ["value.a", "value.inner.b", "key", "header.h"];

proptest! {
    #![proptest_config(ProptestConfig { cases: 3000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_filter_finds_the_records_of_a_plain_evaluation(expression in expression(), orders in vec(order(), 1..8)) {
        let text = expression.text();
        let filter = RecordFilter::parse(&text).unwrap();
        let schemas = ScanSchemas::new(&|_, _| Err(String::new()));
        for order in orders {
            let mut builder = BatchBuilder::new();
            let headers = Vec::from_iter(order.header.iter().map(|it| (&b"h"[..], Some(it.text().as_bytes()))));
            builder.push(0, order.key.as_ref().map(|it| it.text().as_bytes()), Some(order.value().as_bytes()), &headers);
            let batch = builder.build().unwrap();
            let records = batch.records(usize::MAX).unwrap();
            let candidate = CandidateRecord::new(records.views().next().unwrap().unwrap(), &schemas);
            let expected = expression.holds(&order);
            prop_assert_eq!(filter.matches(&candidate), expected, "{} on {:?}", text, order);
            prop_assert!(!expected || filter.may_match_within(batch.bytes()));
        }
    }
}

impl Expression {
    fn text(&self) -> String {
        match self {
            Self::Compare(field, operator, literal) => {
                format!("{} {operator} {}", FIELDS[*field], literal.text())
            }
            Self::IsNull(field) => format!("{}=null", FIELDS[*field]),
            Self::Text(word) => (*word).to_owned(),
            Self::Not(inner) => format!("not ({})", inner.text()),
            Self::And(left, right) => format!("({}) and ({})", left.text(), right.text()),
            Self::Or(left, right) => format!("{} or {}", left.text(), right.text()),
        }
    }

    fn holds(&self, order: &Order) -> bool {
        match self {
            Self::Compare(field, operator, literal) => {
                let is_equality = matches!(*operator, "=" | "!=");
                let accepts = |value: &Scalar, is_quoted: bool| {
                    let by_spelling = is_equality
                        && (2 <= *field || is_quoted && matches!(value, Scalar::Tenths(..)));
                    let ordering = match (value, literal) {
                        _ if by_spelling => Some(value.text().cmp(literal.text())),
                        (Scalar::Tenths(own, _), Scalar::Tenths(other, _)) => Some(own.cmp(other)),
                        (Scalar::Time(own, _), Scalar::Time(other, _)) => Some(own.cmp(other)),
                        (_, Scalar::Tenths(..)) => None,
                        (Scalar::Tenths(..), Scalar::Time(..)) if !is_quoted => None,
                        _ => Some(value.text().cmp(literal.text())),
                    };
                    ordering.map_or(*operator == "!=", |it| is_accepted(operator, it))
                };
                match order.field(*field) {
                    Member::Scalar(value) => accepts(&value, false),
                    Member::Quoted(value) => accepts(&value, true),
                    Member::List(items) if !items.is_empty() => {
                        items.iter().any(|it| accepts(it, false))
                    }
                    Member::Null | Member::List(_) => *operator == "!=",
                }
            }
            Self::IsNull(field) => matches!(order.field(*field), Member::Null),
            Self::Text(word) => {
                order.value().contains(word)
                    || order.key.iter().chain(&order.header).any(|it| it.text().contains(word))
            }
            Self::Not(inner) => !inner.holds(order),
            Self::And(left, right) => left.holds(order) && right.holds(order),
            Self::Or(left, right) => left.holds(order) || right.holds(order),
        }
    }
}

fn is_accepted(operator: &str, ordering: Ordering) -> bool {
    match operator {
        "=" => ordering.is_eq(),
        "!=" => ordering.is_ne(),
        "<" => ordering.is_lt(),
        "<=" => ordering.is_le(),
        ">" => ordering.is_gt(),
        _ => ordering.is_ge(),
    }
}

impl Order {
    fn field(&self, index: usize) -> Member {
        let member = match index {
            2 => self.key.clone().map(Member::Quoted),
            3 => self.header.clone().map(Member::Quoted),
            _ => self.members.as_ref().and_then(|it| it[index].clone()),
        };
        member.unwrap_or(Member::Null)
    }

    fn value(&self) -> String {
        let Some([a, b]) = &self.members else {
            return "plain text".to_owned();
        };
        let a = a.as_ref().map(|it| format!(r#""a": {}, "#, it.json())).unwrap_or_default();
        let b = b.as_ref().map(|it| format!(r#""b":{}"#, it.json())).unwrap_or_default();
        format!(r#"{{{a}"inner":{{{b}}}}}"#)
    }
}

impl Member {
    fn json(&self) -> String {
        match self {
            Self::Null => "null".to_owned(),
            Self::Scalar(Scalar::Tenths(_, text)) => text.clone(),
            Self::Scalar(value) | Self::Quoted(value) => format!("\"{}\"", value.text()),
            Self::List(items) => {
                let items = items.iter().map(|it| Self::Scalar(it.clone()).json());
                format!("[{}]", Vec::from_iter(items).join(","))
            }
        }
    }
}

impl Scalar {
    fn text(&self) -> &str {
        match self {
            Self::Word(text) => text,
            Self::Tenths(_, text) | Self::Time(_, text) => text,
        }
    }
}

fn scalar() -> impl Strategy<Value = Scalar> {
    let number =
        (select(&[-11, 0, 11, 100][..]), 0..3_u8).prop_map(|(tenths, spelling): (i32, u8)| {
            let number = f64::from(tenths) / 10.0;
            Scalar::Tenths(
                tenths,
                match spelling {
                    0 => format!("{number}"),
                    1 => format!("{number:.2}"),
                    _ => format!("{number:e}"),
                },
            )
        });
    let time = (select(&[-1000, 0, 123][..]), -1..2_i32, any::<bool>()).prop_map(
        |(ms, hours, has_micros): (i64, _, _)| {
            let time = DateTime::from_timestamp_millis(NOON_MS + ms).unwrap();
            let time = time.with_timezone(&FixedOffset::east_opt(3600 * hours).unwrap());
            let digits = if has_micros { SecondsFormat::Micros } else { SecondsFormat::AutoSi };
            Scalar::Time(NOON_MS + ms, time.to_rfc3339_opts(digits, true))
        },
    );
    prop_oneof![select(&["web", "app", "webshop"][..]).prop_map(Scalar::Word), number, time]
}

fn order() -> impl Strategy<Value = Order> {
    let member = || {
        option::of(prop_oneof![
            Just(Member::Null),
            scalar().prop_map(Member::Scalar),
            scalar().prop_map(Member::Quoted),
            vec(scalar(), 0..3).prop_map(Member::List),
        ])
    };
    (option::of(scalar()), option::of(scalar()), option::weighted(0.9, [member(), member()]))
        .prop_map(|(key, header, members)| Order { key, header, members })
}

fn expression() -> impl Strategy<Value = Expression> {
    let operator = select(&["=", "!=", "<", "<=", ">", ">="][..]);
    let term = prop_oneof![
        6 => (0..FIELDS.len(), operator, scalar()).prop_map(|(field, operator, literal)| Expression::Compare(field, operator, literal)),
        1 => (0..FIELDS.len()).prop_map(Expression::IsNull),
        1 => select(&["web", "shop"][..]).prop_map(Expression::Text),
    ];
    term.prop_recursive(3, 8, 2, |inner| {
        let inner = inner.prop_map(Box::new);
        prop_oneof![
            inner.clone().prop_map(Expression::Not),
            (inner.clone(), inner.clone()).prop_map(|(left, right)| Expression::And(left, right)),
            (inner.clone(), inner).prop_map(|(left, right)| Expression::Or(left, right)),
        ]
    })
}
