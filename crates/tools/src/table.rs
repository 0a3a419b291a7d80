//! Tables whose columns have a minimum width, as Kafka's tools lay them out (pure).
//!
//! Cells are escaped before they are measured, so that columns stay aligned and a tab in a name begins no column.
//!
//! For `--json`, a row is an object with a key for each column, whether or not the text shows that column.

use security::escape::Escaped;
use serde_json::Value;

/// A column's heading and its minimum width.
#[derive(Debug, Clone, Copy)]
pub(super) struct TableColumn {
    heading: &'static str,
    width: usize,
    /// The column is as wide as its widest cell, rather than letting a long one push the others aside.
    grows: bool,
    is_shown: bool,
    /// The key in JSON, if it is not the heading in snake case.
    key: Option<&'static str>,
}

/// A cell's JSON value, and the text that a table shows for it.
#[derive(Debug, Clone)]
pub(super) struct TableCell {
    pub(super) text: String,
    pub(super) value: Value,
}

impl TableColumn {
    /// Hides the column unless `is_shown`. Rows have a cell for it either way.
    pub(super) fn only_if(self, is_shown: bool) -> TableColumn {
        TableColumn { is_shown, ..self }
    }

    /// Gives the column another key in JSON than its heading.
    pub(super) const fn keyed(self, key: &'static str) -> TableColumn {
        TableColumn { key: Some(key), ..self }
    }
}

impl TableCell {
    /// Returns a cell whose text differs from the usual one for its value.
    pub(super) fn new(text: impl Into<String>, value: impl Into<Value>) -> TableCell {
        TableCell { text: text.into(), value: value.into() }
    }

    /// Returns a cell for an optional value. Its text is `missing` if there is no value.
    pub(super) fn or(value: Option<impl Into<Value>>, missing: &str) -> TableCell {
        value.map_or_else(|| TableCell::new(missing, Value::Null), TableCell::from)
    }

    /// Returns a cell for a number that is negative if it is unknown. The text then shows the number, and JSON has null.
    pub(super) fn unless_negative(number: impl Into<i64>) -> TableCell {
        let number = number.into();
        TableCell::new(number.to_string(), known(number))
    }
}

impl<T: Into<Value>> From<T> for TableCell {
    fn from(value: T) -> TableCell {
        let value = value.into();
        let text = match &value {
            Value::Null => "-".to_owned(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        TableCell { text, value }
    }
}

/// Makes an array of cells from values of different types.
macro_rules! cells {
    ($($value:expr),* $(,)?) => { [$($crate::table::TableCell::from($value)),*] };
}
pub(super) use cells;

/// Columns, and the rows under them.
pub(super) type Table = (Vec<TableColumn>, Vec<Vec<TableCell>>);

/// Returns a number of the protocol, or `None` if it is negative, which means that it is unknown.
pub(super) fn known<T: Default + PartialOrd>(number: T) -> Option<T> {
    (T::default() <= number).then_some(number)
}

/// Formats a value, or returns a dash if there is none.
pub(super) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or("-".to_owned(), |value| value.to_string())
}

/// Returns a column of a fixed width. A longer cell pushes the rest of its row aside.
pub(super) const fn fixed(heading: &'static str, width: usize) -> TableColumn {
    TableColumn { heading, width, grows: false, is_shown: true, key: None }
}

/// Returns a column that is as wide as its widest cell.
pub(super) const fn growing(heading: &'static str, width: usize) -> TableColumn {
    TableColumn { grows: true, ..fixed(heading, width) }
}

/// Returns a column that only JSON has.
pub(super) const fn json_only(key: &'static str) -> TableColumn {
    TableColumn { is_shown: false, ..fixed(key, 0) }
}

/// Lays out rows under their headings: cells are filled up to the column's width and joined with a blank.
///
/// The last column is filled up too where it has a width; Kafka's tools leave such blanks at the ends of lines.
pub(super) fn lines(columns: &[TableColumn], rows: &[Vec<TableCell>]) -> Vec<String> {
    let shown_cells = |row: &Vec<TableCell>| {
        let cells = row.iter().zip(columns).filter(|(_, it)| it.is_shown);
        cells.map(|(cell, _)| Escaped(&cell.text).to_string()).collect()
    };
    let rows: Vec<Vec<String>> = rows.iter().map(shown_cells).collect();
    let columns: Vec<&TableColumn> = columns.iter().filter(|it| it.is_shown).collect();
    let widths: Vec<usize> = columns
        .iter()
        .enumerate()
        .map(|(at, column)| {
            let cells = rows.iter().filter_map(|row| row.get(at));
            let widest = cells.map(|cell| cell.chars().count()).max().unwrap_or(0);
            if column.grows { column.width.max(widest) } else { column.width }
        })
        .collect();
    let lay = |cells: &mut dyn Iterator<Item = &str>| {
        let cells = cells.zip(&widths).map(|(cell, width)| padded(cell, *width));
        cells.collect::<Vec<String>>().join(" ")
    };
    let headings = lay(&mut columns.iter().map(|column| column.heading));
    let rows = rows.iter().map(|row| lay(&mut row.iter().map(String::as_str)));
    std::iter::once(headings).chain(rows).collect()
}

/// Lays out rows under their headings in columns as wide as their widest cell, each with a tab after it.
pub(super) fn tabbed<const N: usize>(
    headings: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> Vec<String> {
    let rows = rows.into_iter().map(|row| row.map(|cell| Escaped(cell).to_string()));
    let rows: Vec<[String; N]> = std::iter::once(headings.map(str::to_owned)).chain(rows).collect();
    let widths: [usize; N] = std::array::from_fn(|at| {
        let cells = rows.iter().map(|row| row[at].chars().count());
        cells.max().unwrap_or(0)
    });
    let line = |row: &[String; N]| {
        let cells = row.iter().zip(widths);
        cells.map(|(cell, width)| padded(cell, width) + "\t").collect()
    };
    rows.iter().map(line).collect()
}

/// Returns the rows as JSON objects. A column without a heading only serves the layout, and is left out.
pub(super) fn objects(columns: &[TableColumn], rows: &[Vec<TableCell>]) -> Vec<Value> {
    let key = |it: &TableColumn| it.key.map_or_else(|| snake_case(it.heading), str::to_owned);
    let keys: Vec<String> = columns.iter().map(key).collect();
    let object = |row: &Vec<TableCell>| {
        let fields = keys.iter().zip(row).filter(|(key, _)| !key.is_empty());
        fields.map(|(key, cell)| (key, cell.value.clone())).collect()
    };
    rows.iter().map(object).collect()
}

/// Converts a heading to snake case. Both `LOG-END-OFFSET` and `LogEndOffset` become `log_end_offset`.
fn snake_case(heading: &str) -> String {
    let words = regex::regex!("[A-Z]?[a-z]+|[A-Z]+").find_iter(heading);
    words.map(|word| word.as_str().to_lowercase()).collect::<Vec<_>>().join("_")
}

/// Pads a cell with blanks. `format!` would panic at a width above 65,535, which an escaped name can reach.
fn padded(cell: &str, width: usize) -> String {
    cell.to_owned() + &" ".repeat(width.saturating_sub(cell.chars().count()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_cells_are_filled_up_and_long_ones_run_over_or_widen_the_column() {
        let columns = [growing("A", 3), fixed("B", 3), fixed("C", 0)];
        let rows = [cells![1, 2, 3], cells!["first", "second", "third"]].map(Vec::from);
        assert_eq!(lines(&columns, &rows), ["A     B   C", "1     2   3", "first second third"]);
    }

    #[test]
    fn a_cell_is_as_wide_as_its_escaped_text_however_long_that_is() {
        let rows = [["\0".repeat(30_000)]];
        assert_eq!(tabbed(["A"], rows.clone())[0].len(), 180_001);
        let rows = rows.map(|[text]| vec![TableCell::from(text)]);
        assert_eq!(lines(&[growing("A", 0)], &rows)[0].len(), 180_000);
    }

    #[test]
    fn an_object_has_the_values_of_all_columns_under_keys_in_snake_case() {
        let columns = [
            fixed("CLIENT-ID", 0),
            fixed("LogEndOffset", 0),
            fixed("Duration(min)", 0),
            fixed("#MEMBERS", 0).keyed("member_count"),
            json_only("is_open"),
            fixed("", 0),
        ];
        let rows =
            [Vec::from(cells!["-\n", None::<i64>, TableCell::unless_negative(-1), 2, true, ""])];
        assert_eq!(lines(&columns, &rows)[1], r"-\n - -1 2 ");
        let object = serde_json::json!({
            "client_id": "-\n", "log_end_offset": null, "duration_min": null, "member_count": 2, "is_open": true
        });
        assert_eq!(objects(&columns, &rows), [object]);
    }
}
