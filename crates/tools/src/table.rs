//! Tables in columns of a least width, the way Kafka's tools lay them out (pure).
//!
//! Cells are escaped before they are measured, so that columns stay aligned and a tab in a name begins no column.

use security::escape::Escaped;

/// A column: its heading, and how wide it is at least.
#[derive(Debug, Clone, Copy)]
pub(super) struct Column {
    heading: &'static str,
    width: usize,
    /// The column is as wide as its widest cell, rather than letting a long one push the others aside.
    grows: bool,
    is_shown: bool,
}

impl Column {
    /// Hides the column unless `is_shown`. Rows have a cell for it either way.
    pub(super) fn only_if(self, is_shown: bool) -> Column {
        Column { is_shown, ..self }
    }
}

/// Columns, and the rows under them.
pub(super) type Table = (Vec<Column>, Vec<Vec<String>>);

/// The cell for a value that may be unknown.
pub(super) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or("-".to_owned(), |value| value.to_string())
}

/// A column that long cells run out of.
pub(super) const fn fixed(heading: &'static str, width: usize) -> Column {
    Column { heading, width, grows: false, is_shown: true }
}

/// A column that is as wide as its widest cell.
pub(super) const fn growing(heading: &'static str, width: usize) -> Column {
    Column { grows: true, ..fixed(heading, width) }
}

/// Lays out rows under their headings: cells are filled up to the column's width and joined with a blank.
///
/// The last column is filled up too where it has a width; Kafka's tools leave such blanks at the ends of lines.
pub(super) fn lines(columns: &[Column], rows: &[Vec<String>]) -> Vec<String> {
    let shown_cells = |row: &Vec<String>| {
        let cells = row.iter().zip(columns).filter(|(_, it)| it.is_shown);
        cells.map(|(cell, _)| Escaped(cell).to_string()).collect()
    };
    let rows: Vec<Vec<String>> = rows.iter().map(shown_cells).collect();
    let columns: Vec<&Column> = columns.iter().filter(|it| it.is_shown).collect();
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

/// `format!` panics at a width above 65,535, which an escaped name can reach.
fn padded(cell: &str, width: usize) -> String {
    cell.to_owned() + &" ".repeat(width.saturating_sub(cell.chars().count()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_cells_are_filled_up_and_long_ones_run_over_or_widen_the_column() {
        let columns = [growing("A", 3), fixed("B", 3), fixed("C", 0)];
        let rows = [
            vec!["1".to_owned(), "2".to_owned(), "3".to_owned()],
            vec!["first".to_owned(), "second".to_owned(), "third".to_owned()],
        ];
        assert_eq!(lines(&columns, &rows), ["A     B   C", "1     2   3", "first second third"]);
    }

    #[test]
    fn a_cell_is_as_wide_as_its_escaped_text_however_long_that_is() {
        let rows = [["\0".repeat(30_000)]];
        assert_eq!(tabbed(["A"], rows.clone())[0].len(), 180_001);
        let rows = rows.map(Vec::from);
        assert_eq!(lines(&[growing("A", 0)], &rows)[0].len(), 180_000);
    }
}
