//! The sentence of a finding, as data (pure). A page renders it as HTML, and `sordini cluster health` as plain text.
//!
//! Every value in a sentence is text, whatever it spells. A page escapes the value, and `sordini cluster health` prints it as it is.

use std::fmt::Display;

use maud::{Html, Output, ToHtml, html};

/// Builds a [`Sentence`] of literals, of values in parentheses, and of these forms:
///
/// - `[Code: parts]`, `[Link(url): parts]`, and the same for any other [`TextStyle`]
/// - `[Effect { parts } Action { parts }]`, the [`advice`] that ends a finding of trouble
/// - `[if condition => parts]`, `[if condition => { parts } else { parts }]`, `[if let ... => parts]` and `[for ... => parts]`
macro_rules! sentence {
    (@$to:ident [if let $pattern:pat = $value:expr => $($part:tt)*]) => { if let $pattern = $value { $(sentence!(@$to $part);)* } };
    (@$to:ident [if $condition:expr => { $($part:tt)* } else { $($other:tt)* }]) => {
        if $condition { $(sentence!(@$to $part);)* } else { $(sentence!(@$to $other);)* }
    };
    (@$to:ident [if $condition:expr => $($part:tt)*]) => { if $condition { $(sentence!(@$to $part);)* } };
    (@$to:ident [for $pattern:pat in $items:expr => $($part:tt)*]) => { for $pattern in $items { $(sentence!(@$to $part);)* } };
    (@$to:ident [Effect { $($effect:tt)* } Action { $($action:tt)* }]) => {
        $to.push($crate::ui::advice(sentence! { $($effect)* }, sentence! { $($action)* }))
    };
    (@$to:ident [$style:ident $(($value:expr))? : $($part:tt)*]) => {
        $to.push_styled($crate::ui::TextStyle::$style $(($value.to_string()))?, sentence! { $($part)* })
    };
    (@$to:ident $value:tt) => { $to.push($crate::ui::Sentence::from(&$value)) };
    ($($part:tt)*) => {{
        let mut built = $crate::ui::Sentence::default();
        $(sentence!(@built $part);)*
        built
    }};
}

/// A table may break the text of a longer link into lines, to keep its columns in view.
const SHORT_LINK_SIZE_MAX: usize = 24;

/// A sentence with its links and styles, or a part of one.
#[derive(Debug, Clone, Default)]
pub(crate) struct Sentence(Vec<SentencePart>);

#[derive(Debug, Clone)]
enum SentencePart {
    Text(String),
    Styled(TextStyle, Sentence),
    PageOnly(Html),
    Advice { effect: Sentence, action: Sentence },
}

/// The way in which a page sets off a part of a sentence.
#[derive(Debug, Clone)]
pub(crate) enum TextStyle {
    Code,
    /// A command for a shell. Plain text has it in backticks, which show where it ends.
    Command,
    Mono,
    Strong,
    Emphasis,
    Muted,
    Link(String),
    /// A time, with its exact value in ISO 8601.
    Time(String),
}

/// Returns a part that plain text leaves out, such as a button.
pub(crate) fn page_only(markup: Html) -> Sentence {
    Sentence(vec![SentencePart::PageOnly(markup)])
}

/// Returns the part that follows the cause in a finding of trouble: what clients notice, and what the operator can do.
pub(crate) fn advice(effect: Sentence, action: Sentence) -> Sentence {
    Sentence(vec![SentencePart::Advice { effect, action }])
}

impl Sentence {
    pub(crate) fn push(&mut self, next: Self) {
        self.0.extend(next.0);
    }

    pub(crate) fn push_styled(&mut self, style: TextStyle, next: Self) {
        self.0.push(SentencePart::Styled(style, next));
    }

    /// Returns the effect and the action of the sentence's [`advice`].
    pub(crate) fn advice(&self) -> Option<(&Self, &Self)> {
        self.0.iter().find_map(|part| match part {
            SentencePart::Advice { effect, action } => Some((effect, action)),
            _ => None,
        })
    }

    pub(crate) fn without_advice(&self) -> Self {
        Self(
            self.0
                .iter()
                .filter(|it| !matches!(it, SentencePart::Advice { .. }))
                .cloned()
                .collect(),
        )
    }

    /// Returns the text of the sentence, without its advice.
    pub(crate) fn to_text(&self) -> String {
        let texts = self.0.iter().map(|part| match part {
            SentencePart::Text(text) => text.clone(),
            SentencePart::Styled(TextStyle::Command, inner) => format!("`{}`", inner.to_text()),
            SentencePart::Styled(_, inner) => inner.to_text(),
            SentencePart::PageOnly(_) | SentencePart::Advice { .. } => String::new(),
        });
        texts.collect()
    }
}

impl ToHtml for Sentence {
    fn append_html_to(&self, output: &mut Output) {
        for part in &self.0 {
            output.push(match part {
                SentencePart::Text(text) => text.to_html(),
                SentencePart::Styled(style, inner) => match style {
                    TextStyle::Code | TextStyle::Command => html! { code { (inner) } },
                    TextStyle::Mono => html! { span.mono { (inner) } },
                    TextStyle::Strong => html! { strong { (inner) } },
                    TextStyle::Emphasis => html! { em { (inner) } },
                    TextStyle::Muted => html! { span.muted { (inner) } },
                    TextStyle::Link(url) if SHORT_LINK_SIZE_MAX < inner.to_text().len() => {
                        html! { a.long href=(url) { (inner) } }
                    }
                    TextStyle::Link(url) => html! { a href=(url) { (inner) } },
                    TextStyle::Time(at) => html! { time datetime=(at) title=(at) { (inner) } },
                },
                SentencePart::PageOnly(markup) => markup.clone(),
                SentencePart::Advice { effect, action } => html! {
                    dl.advice { dt { "Effect" } dd { (effect) } dt { "What to do" } dd { (action) } }
                },
            });
        }
    }
}

impl<T: Display + ?Sized> From<&T> for Sentence {
    fn from(value: &T) -> Self {
        Self(vec![SentencePart::Text(value.to_string())])
    }
}

impl From<&Self> for Sentence {
    fn from(sentence: &Self) -> Self {
        sentence.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_text_and_only_a_page_has_buttons() {
        let name = "<b>\"&lt;";
        let sentence = sentence! { [Link(name): (name)] " is stuck." (page_only(html! { button { "Reset" } })) };
        assert_eq!(sentence.to_text(), format!("{name} is stuck."));
        let name = "&lt;b&gt;&quot;&amp;lt;";
        let page = format!(r#"<a href="{name}">{name}</a> is stuck.<button>Reset</button>"#);
        assert_eq!(sentence.to_html().into_string(), page);
    }
}
