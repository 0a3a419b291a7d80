//! Makes control and bidirectional characters visible in finished HTML (pure).
//!
//! They are written as in the broker's log: `\n`, `\u202e`. `maud` escapes `<`, `>` and `"` in all text, so each one here is markup.

use std::fmt::Write;

use maud::Html;
use security::escape::{Escaped, is_special};

/// The HTML of a page or of a stream's event, with special characters made visible.
///
/// `pre` keeps its line feeds and tabs. Text areas, hidden fields and options keep their values, which a form must send back unchanged.
pub(crate) fn fragment(markup: Html) -> String {
    let html = markup.into_string();
    let mut visible = String::with_capacity(html.len());
    let mut kept = "";
    for piece in html.split_inclusive('>') {
        let (text, tag) = piece.split_at(piece.find('<').unwrap_or(piece.len()));
        let name = tag.split([' ', '>']).next().unwrap_or_default();
        if name == "</textarea" {
            visible.push_str(text)
        } else {
            push(&mut visible, text, kept)
        }
        match name {
            "<pre" => kept = "\n\t",
            "</pre" => kept = "",
            _ => {}
        }
        if name == "<option" || name == "<input" && tag.contains(r#" type="hidden""#) {
            visible.push_str(tag)
        } else {
            push(&mut visible, tag, "")
        }
    }
    visible
}

fn push(visible: &mut String, text: &str, kept: &str) {
    for c in text.chars() {
        // Writing to a string cannot fail.
        let _ = match c {
            '\u{200e}' | '\u{200f}' | '\u{61c}' => write!(visible, r"\u{:04x}", u32::from(c)),
            _ if is_special(c) && !kept.contains(c) => write!(visible, "{}", Escaped(c)),
            _ => visible.write_char(c),
        };
    }
}

#[cfg(test)]
mod tests {
    use maud::html;

    use super::*;

    #[test]
    fn special_characters_become_visible_in_text_and_attributes() {
        let text = "<pre>ü\n\u{202e}\u{200f}\x1b";
        let visible = r"&lt;pre&gt;ü\n\u202e\u200f\u001b";
        assert_eq!(
            fragment(html! { p title=(text) { (text) } }),
            format!(r#"<p title="{visible}">{visible}</p>"#)
        );
    }

    #[test]
    fn blocks_keep_their_lines_until_they_end() {
        let text = "\r\n\t\0";
        assert_eq!(
            fragment(html! { pre.code { b { (text) } } (text) textarea { (text) } (text) }),
            "<pre class=\"code\"><b>\\r\n\t\\u0000</b></pre>\\r\\n\\t\\u0000<textarea>\r\n\t\0</textarea>\\r\\n\\t\\u0000"
        );
    }

    #[test]
    fn a_form_sends_back_the_name_that_it_was_given() {
        let name = "a\u{202e}";
        assert_eq!(
            fragment(html! { input type="hidden" value=(name); option value=(name) { (name) } }),
            format!(
                r#"<input type="hidden" value="{name}"><option value="{name}">a\u202e</option>"#
            )
        );
    }
}
