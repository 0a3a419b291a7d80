//! From rows to a table, on the terminal and in docs/benchmarks.md. There each table stands between two marker comments.
//! The benchmark leaves everything outside of them as it is.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
};

use crate::{Result, broker::Side, rows::Table, stats::Samples, turns::BySide};

const COLUMNS: [&str; 6] = ["work", "unit", "sordini", "Kafka", "ratio", "last release"];

/// Publishes each table as soon as all its parts are measured, so that a later failure does not lose it.
pub(crate) struct BenchmarkReport {
    /// The file that gets the tables too.
    page: Option<PathBuf>,
    /// A part that has failed is `None`.
    parts: BTreeMap<Table, Vec<Option<TablePart>>>,
}

/// The rows of one part of a table.
#[derive(Debug)]
pub(crate) struct TablePart {
    pub(crate) rows: Vec<Row>,
    /// How often each side had its turn.
    pub(crate) runs: u32,
    /// Sentences on the size of a run. The parts of a table have the same.
    pub(crate) note: String,
}

/// One figure of each broker that took part.
#[derive(Debug)]
pub(crate) struct Row {
    work: String,
    unit: &'static str,
    sordini: Option<Samples>,
    kafka: Option<Samples>,
    released: Option<Samples>,
}

pub(crate) fn page() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/benchmarks.md")
}

impl BenchmarkReport {
    pub(crate) fn new(page: Option<PathBuf>) -> BenchmarkReport {
        BenchmarkReport { page, parts: BTreeMap::new() }
    }

    pub(crate) fn add(&mut self, table: Table, part: Result<TablePart>) -> Result<()> {
        // The reason is on the terminal only, because it may name this machine's paths.
        let part = part.inspect_err(|err| eprintln!("sordini-bench: {}: {err}", table.name()));
        let parts = self.parts.entry(table).or_default();
        parts.push(part.ok());
        if parts.len() < table.part_count() {
            return Ok(());
        }
        let section = section(table.title(), parts);
        self.publish(&table.name(), &section)
    }

    /// Prints a section, and puts it between its markers in the page, or at the end of the page.
    pub(crate) fn publish(&self, name: &str, section: &str) -> Result<()> {
        println!("{section}\n");
        let Some(path) = &self.page else {
            return Ok(());
        };
        let page = match fs::read_to_string(path) {
            Err(err) if err.kind() == io::ErrorKind::NotFound => String::new(),
            page => page?,
        };
        Ok(fs::write(path, replace_section(&page, name, section))?)
    }

    /// Fails if a table has failed.
    pub(crate) fn outcome(&self) -> Result<()> {
        let tables = self.parts.iter();
        let failed = tables.filter(|(_, parts)| parts.iter().any(Option::is_none));
        let names = Vec::from_iter(failed.map(|(table, _)| table.name()));
        if names.is_empty() {
            Ok(())
        } else {
            Err(format!("not measured: {}", names.join(", ")).into())
        }
    }
}

impl<T> BySide<Vec<T>> {
    /// One figure of every run of each side.
    pub(crate) fn row(
        &self,
        work: impl Into<String>,
        unit: &'static str,
        figure: impl Fn(&T) -> f64,
    ) -> Row {
        Row {
            work: work.into(),
            unit,
            sordini: self.samples(Side::Sordini, &figure),
            kafka: self.samples(Side::Kafka, &figure),
            released: self.samples(Side::Released, &figure),
        }
    }
}

impl Row {
    pub(crate) fn without_kafka(self) -> Row {
        Row { kafka: None, ..self }
    }

    fn ratio(&self) -> Option<f64> {
        let kafka = self.kafka.as_ref()?.median();
        (kafka > 0.0).then_some(self.sordini.as_ref()?.median() / kafka)
    }

    /// Returns the cells for the [`COLUMNS`].
    fn cells(&self) -> [String; 6] {
        // A difference of resident memory is negative if a heap shrinks meanwhile, and then says nothing.
        let cell = |samples: &Option<Samples>| {
            samples.as_ref().filter(|it| 0.0 <= it.median()).map(spread).unwrap_or_default()
        };
        [
            self.work.clone(),
            self.unit.to_owned(),
            cell(&self.sordini),
            cell(&self.kafka),
            self.ratio().map(ratio).unwrap_or_default(),
            cell(&self.released),
        ]
    }
}

fn section(title: &str, parts: &[Option<TablePart>]) -> String {
    let parts: Option<Vec<&TablePart>> = parts.iter().map(Option::as_ref).collect();
    let Some(parts @ [first, ..]) = parts.as_deref() else {
        return format!("### {title}\n\nThe last measurement of this table failed.");
    };
    let runs = match first.runs {
        1 => "One run.".to_owned(),
        runs => format!("Median (least to most) of {runs} runs."),
    };
    let table = table(parts.iter().flat_map(|part| &part.rows));
    format!("### {title}\n\n{table}\n{runs} {}", first.note)
}

/// Leaves out the columns that are empty.
fn table<'a>(rows: impl IntoIterator<Item = &'a Row>) -> String {
    let mut lines = vec![COLUMNS.map(str::to_owned)];
    lines.extend(rows.into_iter().map(Row::cells));
    let columns: Vec<(usize, usize)> = (0..COLUMNS.len())
        .filter(|&column| lines[1..].iter().any(|line| !line[column].is_empty()))
        .map(|column| {
            let widths = lines.iter().map(|line| line[column].chars().count());
            (column, widths.fold(0, usize::max))
        })
        .collect();

    let mut text = String::new();
    for (number, line) in lines.iter().enumerate() {
        for &(column, width) in &columns {
            text += &format!("| {:width$} ", line[column]);
        }
        text += "|\n";
        if number == 0 {
            for (_, width) in &columns {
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

fn replace_section(page: &str, name: &str, section: &str) -> String {
    let (begin, end) = (format!("<!-- {name} -->"), format!("<!-- /{name} -->"));
    let section = format!("{begin}\n{}\n{end}", section.trim_end());
    match (page.find(&begin), page.find(&end)) {
        (Some(from), Some(to)) if from < to => {
            format!("{}{section}{}", &page[..from], &page[to + end.len()..])
        }
        _ => format!("{}\n\n{section}\n", page.trim_end()).trim_start().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(sordini: f64, kafka: Option<f64>) -> Row {
        let samples = |value| Samples::new([value]);
        Row {
            work: "produce".into(),
            unit: "MB/s",
            sordini: samples(sordini),
            kafka: kafka.and_then(samples),
            released: None,
        }
    }

    #[test]
    fn a_table_has_the_rows_of_all_its_parts_or_none() {
        let part = |sordini| {
            Some(TablePart { rows: vec![row(sordini, None)], runs: 1, note: "A note.".into() })
        };
        assert_eq!(
            section("Title", &[part(100.0), part(200.0)]),
            "### Title

| work    | unit | sordini |
|---------|------|---------|
| produce | MB/s | 100     |
| produce | MB/s | 200     |

One run. A note."
        );
        assert_eq!(
            section("Title", &[part(100.0), None]),
            "### Title\n\nThe last measurement of this table failed."
        );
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
    fn a_table_has_columns_only_for_the_brokers_that_took_part() {
        assert_eq!(
            table(&[row(612.345, Some(405.0))]),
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
            let [.., ratio, _] = row(sordini, Some(kafka)).cells();
            assert_eq!(ratio, shown);
        }
    }
}
