//! Charts of the last hour. The server draws them as SVG, and the script replaces a chart's drawing with one that has axes and a cursor.

use std::fmt::Write;

use maud::{Html, html};
use serde::Serialize;
use serde_json::json;

use super::fmt;
use crate::reports::history::{MetricLine, STEP_MS, VALUES_MAX};

/// The unit of a chart's values. Rates are per second.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub(crate) enum ChartUnit {
    Count,
    Rate,
    Bytes,
    ByteRate,
    Millis,
}

impl ChartUnit {
    fn format(self, value: f64) -> String {
        match self {
            Self::Count => fmt::rounded(value),
            Self::Rate => fmt::rate(value),
            Self::Bytes => fmt::size(value),
            Self::ByteRate => fmt::byte_rate(value),
            Self::Millis if value < 1000.0 => fmt::rounded(value) + " ms",
            Self::Millis => fmt::rounded(value / 1000.0) + " s",
        }
    }
}

/// Renders a small line without axes, from 0 to its largest value.
pub(crate) fn sparkline(values: &[Option<f32>]) -> Html {
    html! {
        svg.sparkline viewBox="0 0 1000 100" preserveAspectRatio="none" aria-hidden="true" {
            path d=(path(values, largest(values))) {}
        }
    }
}

/// Renders a card with labelled lines. Its legend has the latest value of each.
pub(crate) fn chart(title: &str, unit: ChartUnit, lines: &[(&str, &MetricLine)]) -> Html {
    let (end_ms, series) = aligned(lines.iter().map(|(_, line)| *line));
    let top = largest(&series.concat());
    let has_line = series.iter().any(|it| 1 < it.iter().flatten().count());
    let data = json!({ "unit": unit, "endMs": end_ms, "stepMs": STEP_MS, "series": series });
    html! {
        figure.card.chart {
            figcaption {
                h2 { (title) }
                time {}
                ul.legend {
                    @for (label, line) in lines {
                        @let latest = line.last();
                        li { (label) " " b { (latest.map_or("–".to_owned(), |it| unit.format(it.into()))) } }
                    }
                }
            }
            @if has_line {
                .plot data-chart=(data.to_string()) {
                    svg viewBox="0 0 1000 100" preserveAspectRatio="none" role="img" aria-label={ "From 0 to " (unit.format(top.into())) } {
                        @for values in &series { path d=(path(values, top)) {} }
                    }
                }
            } @else {
                p.plot { "No data yet. Brokers take a sample every 10 s." }
            }
        }
    }
}

/// Pads the lines with gaps, so that they begin and end together. Also returns the time of their last values.
fn aligned<'a>(
    lines: impl Iterator<Item = &'a MetricLine> + Clone,
) -> (i64, Vec<Vec<Option<f32>>>) {
    let end_ms = lines.clone().map(|line| line.end_ms).max().unwrap_or(0);
    let behind = |line: &MetricLine| {
        if line.values.is_empty() {
            0
        } else {
            usize::try_from(end_ms.abs_diff(line.end_ms) / STEP_MS.unsigned_abs())
                .map_or(VALUES_MAX, |steps| steps.min(VALUES_MAX))
        }
    };
    let lengths = lines.clone().map(|line| line.values.len() + behind(line));
    let length = lengths.max().unwrap_or(0).min(VALUES_MAX);
    let padded = |line: &MetricLine| {
        let value = |age: usize| {
            let mut newest_first = line.values.iter().rev();
            *newest_first.nth(age.checked_sub(behind(line))?)?
        };
        (0..length).rev().map(value).collect()
    };
    (end_ms, lines.map(padded).collect())
}

fn largest(values: &[Option<f32>]) -> f32 {
    values.iter().flatten().copied().fold(0.0, f32::max)
}

/// Draws the values as an SVG path in a box of 1000 by 100. A missing value interrupts it.
fn path(values: &[Option<f32>], top: f32) -> String {
    let step = 1000.0 / (values.len().max(2) - 1) as f32;
    let mut path = String::new();
    let mut pen = 'M';
    for (at, value) in values.iter().enumerate() {
        let Some(value) = value.filter(|value| value.is_finite()) else {
            pen = 'M';
            continue;
        };
        let height = (value / top.max(f32::MIN_POSITIVE)).clamp(0.0, 1.0);
        let x = at as f32 * step;
        let y = 100.0 - 100.0 * height;
        // Writing to a string cannot fail.
        let _ = write!(path, "{pen}{x:.0} {y:.0}");
        pen = 'L';
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_end_at_different_times_are_aligned() {
        let line = |end_ms, values: &[f32]| MetricLine {
            end_ms,
            values: values.iter().copied().map(Some).collect(),
        };
        let lines = [line(50_000, &[1.0]), line(40_000, &[2.0, 3.0]), line(0, &[])];
        let series =
            vec![vec![None, None, Some(1.0)], vec![Some(2.0), Some(3.0), None], vec![None; 3]];
        assert_eq!(aligned(lines.iter()), (50_000, series));
    }

    #[test]
    fn a_gap_interrupts_the_line_and_zeros_lie_at_the_bottom() {
        let values = [Some(0.0), Some(2.0), None, Some(1.0), Some(1.0)];
        assert_eq!(path(&values, 2.0), "M0 100L250 0M750 50L1000 50");
        assert_eq!(path(&[Some(0.0); 2], 0.0), "M0 100L1000 100");
    }
}
