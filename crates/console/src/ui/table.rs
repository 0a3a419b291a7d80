//! A table that the server filters, sorts and pages by the URL's parameters `q`, `sort`, `order` and `page`.
//!
//! Only the rows of one page are rendered. An invalid parameter counts as missing, so an old link still shows the table.

use std::cmp::Ordering;

use maud::{Html, ToHtml, html};

use super::{fmt, url};
use crate::context::{PageCx, Params};

const PAGE_ROWS: usize = 50;

/// A table with at most this many rows needs no search field.
const FEW_ROWS: usize = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SortOrder {
    Ascending,
    Descending,
}

#[must_use]
pub(crate) struct Table<'a, T> {
    path: &'a str,
    params: &'a Params,
    id: &'a str,
    rows: Vec<T>,
    searched: Vec<SearchRule<'a, T>>,
    columns: Vec<Column<'a, T>>,
    default_sort: Option<(&'a str, SortOrder)>,
    empty: Option<Html>,
}

struct Column<'a, T> {
    label: &'a str,
    is_number: bool,
    cell: Box<dyn Fn(&T) -> Html + 'a>,
    sort: Option<SortRows<'a, T>>,
}

/// Tells whether a row matches a search, which is in lower case and may be empty.
type SearchRule<'a, T> = Box<dyn Fn(&T, &str) -> bool + 'a>;
/// Returns the positions of the rows in sorted order.
type SortRows<'a, T> = Box<dyn Fn(&[&T], SortOrder) -> Vec<usize> + 'a>;

impl<'a, T> Table<'a, T> {
    /// `id` is a prefix for the parameters, which tells the tables of one page apart. It is empty for a page's main table.
    pub(crate) fn new(cx: &'a PageCx, id: &'a str, rows: Vec<T>) -> Self {
        Self::at(&cx.path, &cx.params, id, rows)
    }

    fn at(path: &'a str, params: &'a Params, id: &'a str, rows: Vec<T>) -> Self {
        Self {
            path,
            params,
            id,
            rows,
            searched: Vec::new(),
            columns: Vec::new(),
            default_sort: None,
            empty: None,
        }
    }

    /// Adds a text of each row to those that the search field looks in, ignoring case.
    pub(crate) fn search(self, text: impl Fn(&T) -> &str + 'a) -> Self {
        self.search_by(move |row, wanted| {
            wanted.is_empty() || text(row).to_lowercase().contains(wanted)
        })
    }

    /// Adds a [`SearchRule`]. A row is shown if any rule accepts it.
    pub(crate) fn search_by(mut self, rule: impl Fn(&T, &str) -> bool + 'a) -> Self {
        self.searched.push(Box::new(rule));
        self
    }

    pub(crate) fn column<R: ToHtml>(mut self, label: &'a str, cell: impl Fn(&T) -> R + 'a) -> Self {
        self.columns.push(Column {
            label,
            is_number: false,
            cell: Box::new(move |row| cell(row).to_html()),
            sort: None,
        });
        self
    }

    /// Adds a column that is aligned to the right, and sorts its largest values first.
    pub(crate) fn number<R: ToHtml>(self, label: &'a str, cell: impl Fn(&T) -> R + 'a) -> Self {
        let mut table = self.column(label, cell);
        if let Some(column) = table.columns.last_mut() {
            column.is_number = true;
        }
        table
    }

    /// Makes the column before this call sortable. Rows with equal keys keep their order.
    pub(crate) fn sorted_by<K: Ord>(mut self, key: impl Fn(&T) -> K + 'a) -> Self {
        if let Some(column) = self.columns.last_mut() {
            column.sort = Some(Box::new(move |rows, order| {
                let mut keys = Vec::with_capacity(rows.len());
                for row in rows {
                    keys.push(key(row));
                }
                sorted_positions(keys.len(), order, &|a, b| keys[a].cmp(&keys[b]))
            }));
        }
        self
    }

    /// Sorts by the column `label` until the user picks one. Without this call, the rows keep their order until then.
    pub(crate) fn default_sort(mut self, label: &'a str, order: SortOrder) -> Self {
        self.default_sort = Some((label, order));
        self
    }

    /// Sets the markup that takes the table's place if there are no rows.
    pub(crate) fn empty(mut self, empty: Html) -> Self {
        self.empty = Some(empty);
        self
    }

    pub(crate) fn render(self) -> Html {
        if self.rows.is_empty() {
            return (self.empty).unwrap_or_else(|| html! { p.muted { "None." } });
        }
        let rows = self.chosen_rows();
        let sorting = self.sorting();
        let (page, last_page) = self.page(rows.len());
        let skipped = (page - 1) * PAGE_ROWS;
        let shown = &rows[skipped..rows.len().min(skipped + PAGE_ROWS)];
        let count = |count: usize| fmt::count(count.try_into().unwrap_or(i64::MAX));
        let turn = |to: usize| self.url_with(&[("page", &to.to_string())]);
        html! {
            .table {
                (self.search_form())
                .scroll {
                    table {
                        thead { tr { @for column in &self.columns { (self.heading(column, sorting)) } } }
                        tbody {
                            @for row in shown {
                                tr { @for column in &self.columns { td.number[column.is_number] { ((column.cell)(row)) } } }
                            }
                        }
                    }
                }
                @if rows.is_empty() {
                    p.pager { "Nothing matches the search. " a href=(self.url_with(&[("q", "")])) { "Show all" } }
                } @else if 1 < last_page {
                    nav.pager aria-label="Pages" {
                        span { (count(skipped + 1)) "–" (count(skipped + shown.len())) " of " (count(rows.len())) }
                        @if 1 < page { a.button rel="prev" href=(turn(page - 1)) { "Previous" } }
                        @if page < last_page { a.button rel="next" href=(turn(page + 1)) { "Next" } }
                    }
                }
            }
        }
    }

    /// Returns the rows that [`Self::render`] would show, for a page that requests their details first.
    pub(crate) fn shown_rows(&self) -> Vec<&T> {
        let rows = self.chosen_rows();
        let skipped = (self.page(rows.len()).0 - 1) * PAGE_ROWS;
        rows.into_iter().skip(skipped).take(PAGE_ROWS).collect()
    }

    /// Returns the current page and the last one, counted from 1.
    fn page(&self, row_count: usize) -> (usize, usize) {
        let last_page = row_count.div_ceil(PAGE_ROWS).max(1);
        let page = self.param("page").parse().unwrap_or(1).clamp(1, last_page);
        (page, last_page)
    }

    /// Returns the rows that match the search, sorted.
    fn chosen_rows(&self) -> Vec<&T> {
        let wanted = self.param("q").trim().to_lowercase();
        let mut rows: Vec<&T> = self.rows.iter().collect();
        if !self.searched.is_empty() {
            rows.retain(|row| self.searched.iter().any(|matches| matches(row, &wanted)));
        }
        if let Some((label, order)) = self.sorting()
            && let Some(sort) = self.sort_of(label)
        {
            rows = sort(&rows, order).iter().map(|at| rows[*at]).collect();
        }
        rows
    }

    fn sorting(&self) -> Option<(&str, SortOrder)> {
        let label = self.param("sort");
        match (self.sort_of(label), self.param("order")) {
            (None, _) => self.default_sort,
            (Some(_), "descending") => Some((label, SortOrder::Descending)),
            (Some(_), _) => Some((label, SortOrder::Ascending)),
        }
    }

    fn sort_of(&self, label: &str) -> Option<&SortRows<'a, T>> {
        let column = self.columns.iter().find(|column| column.label == label);
        column?.sort.as_ref()
    }

    fn heading(&self, column: &Column<'a, T>, sorting: Option<(&str, SortOrder)>) -> Html {
        let order = sorting.filter(|(label, _)| *label == column.label);
        let (current, next) = match order.map(|(_, order)| order) {
            Some(SortOrder::Ascending) => (Some("ascending"), "descending"),
            Some(SortOrder::Descending) => (Some("descending"), "ascending"),
            None if column.is_number => (None, "descending"),
            None => (None, "ascending"),
        };
        html! {
            th.number[column.is_number] scope="col" aria-sort=[current] {
                @if column.sort.is_some() {
                    a href=(self.url_with(&[("sort", column.label), ("order", next)])) { (column.label) }
                } @else { (column.label) }
            }
        }
    }

    fn search_form(&self) -> Html {
        let wanted = self.param("q");
        let is_useful = FEW_ROWS < self.rows.len() || !wanted.is_empty();
        html! {
            @if is_useful && !self.searched.is_empty() {
                form.search role="search" action=(self.path) {
                    @for (name, value) in self.params_without(&["q"]) { input type="hidden" name=(name) value=(value); }
                    input type="search" name=(self.name("q")) value=(wanted) placeholder="Search" aria-label="Search" autocomplete="off";
                }
            }
        }
    }

    /// Returns this page's URL with some of the table's parameters replaced.
    fn url_with(&self, changes: &[(&str, &str)]) -> String {
        let changed: Vec<&str> = changes.iter().map(|(name, _)| *name).collect();
        let names: Vec<String> = changed.iter().map(|name| self.name(name)).collect();
        let mut params = self.params_without(&changed);
        let new = names.iter().zip(changes);
        params.extend(new.map(|(name, (_, value))| (name.as_str(), *value)));
        url(self.path, &params)
    }

    /// Returns this page's parameters without `names`, and without `page`, because another order or search starts at the first page.
    fn params_without(&self, names: &[&str]) -> Vec<(&str, &str)> {
        let names = names.iter().chain(&["page"]);
        let names: Vec<String> = names.map(|name| self.name(name)).collect();
        let kept = self.params.0.iter().filter(|(name, _)| !names.contains(name));
        kept.map(|(name, value)| (name.as_str(), value.as_str())).collect()
    }

    fn param(&self, name: &str) -> &str {
        self.params.get(&self.name(name))
    }

    fn name(&self, name: &str) -> String {
        match self.id {
            "" => name.to_owned(),
            id => format!("{id}.{name}"),
        }
    }
}

/// Sorts row positions. A generic function would compile the standard library's sort again for each column of each table.
fn sorted_positions(
    count: usize,
    order: SortOrder,
    compare: &dyn Fn(usize, usize) -> Ordering,
) -> Vec<usize> {
    let mut positions: Vec<usize> = (0..count).collect();
    positions.sort_by(|a, b| match order {
        SortOrder::Ascending => compare(*a, *b),
        SortOrder::Descending => compare(*b, *a),
    });
    positions
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The HTML of a table with the rows `Row0` to `Row119`, and the numbers in its cells.
    fn table(query: &str) -> (String, Vec<usize>) {
        let params = Params::parse(query.as_bytes());
        let rows = (0..120).map(|it| (format!("Row{it}"), it)).collect();
        let table = Table::<(String, usize)>::at("/list", &params, "t", rows)
            .search(|row| &row.0)
            .number("Size", |row| row.1)
            .sorted_by(|row| row.1)
            .default_sort("Size", SortOrder::Descending);
        let html = table.render().into_string();
        let cells = html.split("</td>");
        let numbers = cells.filter_map(|cell| cell.rsplit('>').next()?.parse().ok());
        let numbers = numbers.collect();
        (html, numbers)
    }

    #[test]
    fn rows_are_searched_then_sorted_then_paged() {
        let descending = |rows: std::ops::Range<usize>| rows.rev().collect::<Vec<_>>();
        for (query, rows) in [
            ("", descending(70..120)),
            ("t.sort=nothing&t.page=x&page=2", descending(70..120)),
            ("t.page=999", descending(0..20)),
            ("t.sort=Size&t.page=2", (50..100).collect()),
            ("t.q=rOW11", [descending(110..120), vec![11]].concat()),
            ("t.q=none&t.page=0", vec![]),
        ] {
            assert_eq!(table(query).1, rows, "{query}");
        }
    }

    #[test]
    fn links_keep_the_other_parameters_and_a_new_order_starts_at_the_first_page() {
        let html = table("name=a%26b&t.page=2").0.replace("&amp;", "&");
        for url in ["t.page=3", "t.sort=Size&t.order=ascending"] {
            let link = format!(r#"href="/list?name=a%26b&{url}""#);
            assert!(html.contains(&link), "{html}");
        }
    }
}
