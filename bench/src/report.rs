//! From rows to a table, on the terminal and in docs/benchmarks.md. There each table stands between two marker comments.
//! Everything outside of them is written by hand. Targets are on the terminal only: the page says what was measured.

use std::{fs, io, path::Path};

use crate::{Result, broker::Side, stats::Samples, turns::BySide};

/// One line of a table: a figure of both brokers, and what it should be.
#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) work: String,
    pub(crate) unit: &'static str,
    pub(crate) sordini: Option<Samples>,
    pub(crate) kafka: Option<Samples>,
    pub(crate) wanted: Wanted,
}

/// The bar for our figure; `Ratio` is ours by Kafka's.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Wanted {
    RatioAtLeast(f64),
    RatioAtMost(f64),
    AtMost(f64),
    /// Printed to explain another row.
    Nothing,
}

impl<T> BySide<Vec<T>> {
    /// One figure of every run of both.
    pub(crate) fn row(
        &self,
        work: impl Into<String>,
        unit: &'static str,
        figure: impl Fn(&T) -> f64,
        wanted: Wanted,
    ) -> Row {
        Row {
            work: work.into(),
            unit,
            sordini: self.samples(Side::Sordini, &figure),
            kafka: self.samples(Side::Kafka, &figure),
            wanted,
        }
    }
}

impl Row {
    /// A row without a figure of Kafka's and without a target.
    pub(crate) fn alone(
        work: impl Into<String>,
        unit: &'static str,
        samples: Option<Samples>,
    ) -> Row {
        Row {
            work: work.into(),
            unit,
            sordini: samples,
            kafka: None,
            wanted: Wanted::Nothing,
        }
    }

    fn ratio(&self) -> Option<f64> {
        let kafka = self.kafka.as_ref()?.median();
        (kafka > 0.0).then_some(self.sordini.as_ref()?.median() / kafka)
    }

    fn reached(&self) -> Option<bool> {
        match self.wanted {
            Wanted::RatioAtLeast(bar) => self.ratio().map(|ratio| ratio >= bar),
            Wanted::RatioAtMost(bar) => self.ratio().map(|ratio| ratio <= bar),
            Wanted::AtMost(bar) => self.sordini.as_ref().map(|samples| samples.median() <= bar),
            Wanted::Nothing => None,
        }
    }

    /// For the [`COLUMNS`].
    fn cells(&self) -> [String; 7] {
        let target = match self.wanted {
            Wanted::RatioAtLeast(bar) => format!("≥ {bar} ×"),
            Wanted::RatioAtMost(bar) => format!("≤ {bar} ×"),
            Wanted::AtMost(bar) => format!("≤ {bar}"),
            Wanted::Nothing => String::new(),
        };
        // A ratio of two ratios means nothing.
        let is_ratio = matches!(self.unit, "times" | "share");
        [
            self.work.clone(),
            self.unit.to_owned(),
            self.sordini.as_ref().map(spread).unwrap_or_default(),
            self.kafka.as_ref().map(spread).unwrap_or_default(),
            self.ratio()
                .filter(|_| !is_ratio)
                .map(ratio)
                .unwrap_or_default(),
            target,
            self.reached()
                .map(|reached| if reached { "yes" } else { "no" }.to_owned())
                .unwrap_or_default(),
        ]
    }
}

/// The page has those before `target`.
const COLUMNS: [&str; 7] = [
    "work", "unit", "sordini", "Kafka", "ratio", "target", "reached",
];

/// Where a table goes.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Output {
    Terminal,
    Page,
}

/// A headed table, with how it was taken.
pub(crate) fn section(title: &str, rows: &Measured, output: Output) -> String {
    let mut section = format!("### {title}\n\n{}", table(&rows.rows, output));
    let has_both = |row: &Row| row.sordini.is_some() && row.kafka.is_some();
    let turns = if rows.rows.iter().any(has_both) {
        "in turns"
    } else {
        "alone"
    };
    section += &match rows.runs {
        1 => format!("\nOne run, {turns}."),
        runs => format!("\nMedian (least to most) of {runs} runs, {turns}."),
    };
    for note in &rows.notes {
        section += &format!(" {note}");
    }
    section + "\n"
}

/// Why is in the terminal only: it may name this machine's paths.
pub(crate) fn failed_section(title: &str) -> String {
    format!("### {title}\n\nNot measured: the last run of this row failed.\n")
}

/// What a group of rows brings home.
#[derive(Debug)]
pub(crate) struct Measured {
    pub(crate) rows: Vec<Row>,
    /// How often each side had its turn.
    pub(crate) runs: u32,
    /// Sentences about what was done, or why a row is missing.
    pub(crate) notes: Vec<String>,
}

fn table(rows: &[Row], output: Output) -> String {
    let columns = match output {
        Output::Terminal => COLUMNS.len(),
        Output::Page => COLUMNS.len() - 2,
    };
    let lines: Vec<[String; 7]> = std::iter::once(COLUMNS.map(str::to_owned))
        .chain(rows.iter().map(Row::cells))
        .collect();
    let width = |column: usize| lines.iter().map(|line| line[column].chars().count()).max();
    let widths: Vec<usize> = (0..columns).filter_map(width).collect();

    let mut text = String::new();
    for (number, line) in lines.iter().enumerate() {
        for (cell, &width) in line.iter().zip(&widths) {
            text += &format!("| {cell:width$} ");
        }
        text += "|\n";
        if number == 0 {
            for width in &widths {
                text += &format!("|{}", "-".repeat(width + 2));
            }
            text += "|\n";
        }
    }
    text
}

fn spread(samples: &Samples) -> String {
    let (median, min, max) = (samples.median(), samples.min(), samples.max());
    if min == max {
        figure(median)
    } else {
        format!("{} ({} to {})", figure(median), figure(min), figure(max))
    }
}

/// Three digits that mean something.
fn figure(value: f64) -> String {
    let decimals = if value >= 100.0 {
        0
    } else if value >= 10.0 {
        1
    } else {
        2
    };
    format!("{value:.decimals$}")
}

/// Two significant digits, because runs differ by more than the third. Below a tenth a fraction is easier to read.
fn ratio(value: f64) -> String {
    // The bounds are where rounding adds a digit.
    let digits = |value: f64| match value {
        ..0.995 => format!("{value:.2}"),
        0.995..9.95 => format!("{value:.1}"),
        _ => {
            let step = 10_f64.powf(value.log10().floor() - 1.0);
            format!("{:.0}", (value / step).round() * step)
        }
    };
    if value <= 0.0 {
        String::new()
    } else if value < 0.1 {
        format!("1/{}", digits(value.recip()))
    } else {
        format!("{} ×", digits(value))
    }
}

/// Puts a section between its markers in docs/benchmarks.md, or at the end of the file.
pub(crate) fn write(name: &str, section: &str) -> Result<()> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/benchmarks.md");
    let page = match fs::read_to_string(&path) {
        Err(err) if err.kind() == io::ErrorKind::NotFound => String::new(),
        page => page?,
    };
    fs::write(&path, replace_section(&page, name, section))?;
    Ok(())
}

fn replace_section(page: &str, name: &str, section: &str) -> String {
    let (begin, end) = (format!("<!-- {name} -->"), format!("<!-- /{name} -->"));
    let section = format!("{begin}\n{}\n{end}", section.trim_end());
    match (page.find(&begin), page.find(&end)) {
        (Some(from), Some(to)) if from < to => {
            format!("{}{section}{}", &page[..from], &page[to + end.len()..])
        }
        _ => format!("{}\n\n{section}\n", page.trim_end())
            .trim_start()
            .to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(sordini: f64, kafka: Option<f64>, wanted: Wanted) -> Row {
        let samples = |value| Samples::new([value]);
        Row {
            work: "produce".into(),
            unit: "MB/s",
            sordini: samples(sordini),
            kafka: kafka.and_then(samples),
            wanted,
        }
    }

    #[test]
    fn a_ratio_is_judged_only_when_both_took_part() {
        assert_eq!(
            row(600.0, Some(400.0), Wanted::RatioAtLeast(1.5)).reached(),
            Some(true)
        );
        assert_eq!(
            row(599.0, Some(400.0), Wanted::RatioAtLeast(1.5)).reached(),
            Some(false)
        );
        assert_eq!(row(600.0, None, Wanted::RatioAtLeast(1.5)).reached(), None);
        assert_eq!(row(51.0, None, Wanted::AtMost(50.0)).reached(), Some(false));
    }

    #[test]
    fn a_section_replaces_its_predecessor_and_nothing_else() {
        let page = "# Benchmarks\n\n<!-- small -->\nold\n<!-- /small -->\n\nBy hand.\n";
        let replaced = replace_section(page, "small", "new");
        assert_eq!(replaced, page.replace("old", "new"));
        assert_eq!(
            replace_section(&replaced, "tail", "more"),
            replaced.trim_end().to_owned() + "\n\n<!-- tail -->\nmore\n<!-- /tail -->\n"
        );
    }

    #[test]
    fn targets_are_on_the_terminal_and_not_on_the_page() {
        let rows = [row(612.345, Some(405.0), Wanted::RatioAtLeast(1.5))];
        assert_eq!(
            table(&rows, Output::Terminal),
            "| work    | unit | sordini | Kafka | ratio | target  | reached |
|---------|------|---------|-------|-------|---------|---------|
| produce | MB/s | 612     | 405   | 1.5 × | ≥ 1.5 × | yes     |
"
        );
        assert_eq!(
            table(&rows, Output::Page),
            "| work    | unit | sordini | Kafka | ratio |
|---------|------|---------|-------|-------|
| produce | MB/s | 612     | 405   | 1.5 × |
"
        );
    }

    #[test]
    fn a_ratio_has_two_significant_digits() {
        for (sordini, kafka, shown) in [
            (17.9, 3698.0, "1/210"),
            (11.7, 378.0, "1/32"),
            (0.1, 1.0, "0.10 ×"),
            (0.7, 1.03, "0.68 ×"),
            (0.999, 1.0, "1.0 ×"),
            (9.96, 1.0, "10 ×"),
            (117.39, 1.0, "120 ×"),
            (0.0, 1.0, ""),
            (1.0, 0.0, ""),
        ] {
            let [.., ratio, _, _] = row(sordini, Some(kafka), Wanted::Nothing).cells();
            assert_eq!(ratio, shown);
        }
    }

    #[test]
    fn two_ratios_are_not_divided_by_each_other() {
        let slowdown = Row {
            unit: "times",
            ..row(22.7, Some(0.19), Wanted::AtMost(1.3))
        };
        assert_eq!(slowdown.cells()[4..], ["", "≤ 1.3", "no"]);
    }
}
