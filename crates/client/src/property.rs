//! The values of client properties, with the ranges and the error messages of Kafka's Java clients.

use std::{ops::RangeInclusive, time::Duration};

use crate::Error;

#[derive(Debug, Clone, Copy)]
pub(crate) struct ClientProperty<'a> {
    pub(crate) key: &'a str,
    pub(crate) value: &'a str,
}

impl ClientProperty<'_> {
    /// Parses an INT within `range`.
    pub(crate) fn int(self, range: RangeInclusive<i32>) -> Result<i32, Error> {
        let number = self.value.trim().parse();
        let number = number.map_err(|_| self.invalid("Not a number of type INT"))?;
        let why = match number {
            _ if number < *range.start() => format!("Value must be at least {}", range.start()),
            _ if *range.end() < number => format!("Value must be no more than {}", range.end()),
            _ => return Ok(number),
        };
        Err(self.invalid(&why))
    }

    /// Parses an INT of at least `min`, which is not negative.
    pub(crate) fn count(self, min: i32) -> Result<usize, Error> {
        Ok(self.int(min..=i32::MAX)?.unsigned_abs() as usize)
    }

    /// Parses a LONG that is not negative.
    pub(crate) fn long(self) -> Result<u64, Error> {
        let number: Result<i64, _> = self.value.trim().parse();
        let number = number.map_err(|_| self.invalid("Not a number of type LONG"))?;
        u64::try_from(number).map_err(|_| self.invalid("Value must be at least 0"))
    }

    /// Parses milliseconds. The result is at most 49 days, so that a sum of times cannot overflow.
    pub(crate) fn duration(self) -> Result<Duration, Error> {
        Ok(Duration::from_millis(self.long()?.min(u32::MAX.into())))
    }

    /// Parses the size of a socket's buffer. Returns `None` for -1 and 0, which leave it to the operating system.
    pub(crate) fn buffer_size(self) -> Result<Option<usize>, Error> {
        let size = self.int(-1..=i32::MAX)?;
        Ok(usize::try_from(size).ok().filter(|size| 0 < *size))
    }

    pub(crate) fn boolean(self) -> Result<bool, Error> {
        let value = self.value.trim().to_ascii_lowercase().parse();
        value.map_err(|_| self.invalid("Expected value to be either true or false"))
    }

    /// Returns the choice that the value names. Upper and lower case are equal.
    pub(crate) fn one_of<T: Copy>(self, choices: &[(&str, T)]) -> Result<T, Error> {
        let is_named = |(name, _): &&(&str, T)| name.eq_ignore_ascii_case(self.value.trim());
        let (_, choice) = choices.iter().find(is_named).ok_or_else(|| {
            let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
            self.invalid(&format!("String must be one of: {}", names.join(", ")))
        })?;
        Ok(*choice)
    }

    pub(crate) fn invalid(self, why: &str) -> Error {
        let Self { key, value } = self;
        Error::Setting(format!("Invalid value {value} for configuration {key}: {why}"))
    }
}

/// Converts a duration to ms, for a field of a request. The result saturates.
pub(crate) fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
