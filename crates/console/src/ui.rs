//! The parts that pages are made of.
//!
//! `maud` escapes markup, and every response passes through [`fragment`], which makes control characters visible. A page can therefore
//! show any text of a client as it is.
//!
//! `tests/tidy.rs` forbids the ways around `maud`'s escaping.

#[macro_use]
mod sentence;

pub(crate) mod fmt;
pub(crate) mod link;

mod chart;
mod error;
mod page;
mod parts;
mod table;
mod visible;

pub(crate) use self::{
    chart::{ChartUnit, chart, sparkline},
    error::{PageError, PageResult, failure_page, invalid, not_found},
    link::url,
    page::{Page, Section, bare_page, topic_page},
    parts::{
        Finding, Level, action, badge, card, code, command, empty, facts, findings, grid, meter,
        stats,
    },
    sentence::{Sentence, TextStyle, advice, page_only},
    table::{
        SortOrder::{Ascending, Descending},
        Table,
    },
    visible::fragment,
};
