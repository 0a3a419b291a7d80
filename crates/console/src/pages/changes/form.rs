//! The fields of a change, and their values (pure).

use maud::{Html, html};
use security::escape::is_special;

use super::configs;
use crate::{
    context::Params,
    ui::{self, PageResult, invalid},
};

pub(super) struct Field {
    name: &'static str,
    label: &'static str,
    hint: &'static str,
    input: InputKind,
    is_required: bool,
}

enum InputKind {
    Line,
    /// A text area with this number of rows.
    Lines(u8),
    /// A list of choices, of which the first is the default.
    Choice(&'static [&'static str]),
}

impl Field {
    pub(super) const fn required(name: &'static str, label: &'static str) -> Self {
        Self { name, label, hint: "", input: InputKind::Line, is_required: true }
    }

    /// `hint` says what an empty field means.
    pub(super) const fn optional(
        name: &'static str,
        label: &'static str,
        hint: &'static str,
    ) -> Self {
        let mut field = Self::required(name, label).hint(hint);
        field.is_required = false;
        field
    }

    pub(super) const fn hint(mut self, hint: &'static str) -> Self {
        self.hint = hint;
        self
    }

    pub(super) const fn lines(self) -> Self {
        let rows = if self.is_required { 16 } else { 3 };
        self.rows(rows)
    }

    pub(super) const fn rows(mut self, rows: u8) -> Self {
        self.input = InputKind::Lines(rows);
        self
    }

    pub(super) const fn one_of(mut self, choices: &'static [&'static str]) -> Self {
        self.input = InputKind::Choice(choices);
        self
    }

    fn normalize(&self, value: &str) -> String {
        match self.input {
            InputKind::Line => value.to_owned(),
            InputKind::Lines(_) => value.replace("\r\n", "\n"),
            InputKind::Choice(choices) => {
                let word = |text: &str| text.replace('_', "").to_ascii_lowercase();
                let is_meant = |choice: &&str| value.is_empty() || word(choice) == word(value);
                let choice = choices.iter().copied().find(is_meant);
                choice.unwrap_or(value).to_owned()
            }
        }
    }

    /// Whether an input would not give the value back, because the page makes its special characters visible.
    fn is_fixed(&self, value: &str) -> bool {
        matches!(self.input, InputKind::Line) && value.contains(is_special)
    }
}

/// Returns the value of each field: the one that was sent, or else that of the URL. A password among them is dropped.
pub(super) fn values(fields: &[Field], sent: &Params, linked: &Params) -> Params {
    let all = Params([&sent.0[..], &linked.0[..]].concat());
    let fields = fields.iter();
    let values = fields.map(|it| (it.name.to_owned(), it.normalize(all.get(it.name))));
    let mut values = Params(values.collect());
    if configs::is_secret(&values) {
        values.0.retain(|(name, _)| name != "value");
    }
    values
}

pub(super) fn check(fields: &[Field], values: &Params) -> PageResult<()> {
    for field in fields {
        let label = field.label;
        let value = values.get(field.name);
        if field.is_required && value.is_empty() {
            return Err(invalid(format!("The field \"{label}\" is required.")));
        }
        if let InputKind::Choice(choices) = field.input
            && !choices.contains(&value)
        {
            let choices = choices.join(", ");
            return Err(invalid(format!("\"{label}\" is one of: {choices}.")));
        }
    }
    Ok(())
}

pub(super) fn render(path: &str, fields: &[Field], values: &Params) -> Html {
    let filled = || fields.iter().map(|field| (field, values.get(field.name)));
    let fixed = filled().filter(|(field, value)| field.is_fixed(value));
    let fixed: Vec<_> = fixed.map(|(field, value)| (field.name, value)).collect();
    html! {
        form.stack method="post" action=(ui::url(path, &fixed)) data-size-max=(crate::guard::form_size_max()) {
            @for (field, value) in filled() {
                label {
                    (field.label)
                    @match field.input {
                        _ if field.is_fixed(value) => { code { (security::escape::Escaped(value).to_string()) } }
                        InputKind::Line => {
                            input name=(field.name) value=(value) required[field.is_required] autocomplete="off" spellcheck="false";
                        }
                        InputKind::Lines(rows) => {
                            // A browser drops the first line feed of a text area.
                            textarea.mono name=(field.name) rows=(rows) required[field.is_required] spellcheck="false" { "\n" (value) }
                        }
                        InputKind::Choice(choices) => {
                            select name=(field.name) { @for choice in choices { option selected[*choice == value] { (choice) } } }
                        }
                    }
                    @if !field.hint.is_empty() { small.muted { (field.hint) } }
                }
            }
            div.actions { button.primary name="step" value="preview" { "Preview" } }
        }
    }
}

/// Returns the lines of a field that are not blank, without the spaces around them.
pub(super) fn lines(value: &str) -> impl Iterator<Item = &str> {
    value.lines().map(str::trim).filter(|it| !it.is_empty())
}
