//! Dates and times in ISO 8601, which compare by their meaning (pure).

use std::cmp::Ordering;

use chrono::{FixedOffset, NaiveDate, NaiveDateTime, NaiveTime};

#[derive(Debug, Clone, Copy)]
pub(super) enum FieldTime {
    /// A date and a time in UTC. A date alone means its midnight.
    Absolute(NaiveDateTime),
    OfDay(NaiveTime),
}

impl FieldTime {
    /// Reads `2030-01-31`, `12:00[:00[.123]]`, or both with `T` or a space between them. These may have a zone, and are otherwise in UTC.
    pub(super) fn parse(text: &str) -> Option<Self> {
        // The places of the separators are checked, because chrono would take a name such as `1-2-3` for a date.
        match text.as_bytes() {
            [_, _, b':', _, _, ..] => match time_of_day(text)? {
                (time, "") => Some(Self::OfDay(time)),
                _ => None,
            },
            [_, _, _, _, b'-', _, _, b'-', _, _, ..] => absolute(text).map(Self::Absolute),
            _ => None,
        }
    }

    /// Returns `None` if only one of the two has a date.
    pub(super) fn compare(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Absolute(own), Self::Absolute(other)) => Some(own.cmp(&other)),
            (Self::OfDay(own), Self::OfDay(other)) => Some(own.cmp(&other)),
            _ => None,
        }
    }
}

fn absolute(text: &str) -> Option<NaiveDateTime> {
    let (date, rest) = NaiveDate::parse_and_remainder(text, "%F").ok()?;
    let (time, zone) = match rest {
        "" => (NaiveTime::MIN, ""),
        _ => time_of_day(rest.strip_prefix(['T', ' '])?)?,
    };
    match zone {
        "" | "Z" => Some(date.and_time(time)),
        _ => date.and_time(time).checked_sub_offset(zone.parse::<FixedOffset>().ok()?),
    }
}

/// Returns the time with which the text begins, and the rest.
fn time_of_day(text: &str) -> Option<(NaiveTime, &str)> {
    ["%T%.f", "%R"].into_iter().find_map(|format| NaiveTime::parse_and_remainder(text, format).ok())
}
