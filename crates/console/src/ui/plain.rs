//! Turns a sentence of a page into plain text (pure).

use maud::Html;

/// The text of `markup`, without the labels of its buttons.
///
/// `maud` escapes `<`, `>` and `"` in all text, so each one here is markup.
pub(crate) fn plain_text(markup: Html) -> String {
    let mut plain = String::new();
    let mut is_in_button = false;
    for piece in markup.into_string().split_inclusive('>') {
        let (text, tag) = piece.split_at(piece.find('<').unwrap_or(piece.len()));
        if !is_in_button {
            plain.push_str(text);
        }
        is_in_button = tag.starts_with(r#"<a class="button"#);
        let name = tag.trim_start_matches(['<', '/']).split([' ', '>']).next();
        if matches!(name, Some("br" | "div" | "li" | "p" | "pre")) && !plain.ends_with(' ') {
            plain.push(' ');
        }
    }
    // `&amp;` comes last, so that no text is unescaped twice.
    let entities = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&amp;", "&")];
    entities.iter().fold(plain.trim().to_owned(), |text, (entity, c)| text.replace(entity, c))
}

#[cfg(test)]
mod tests {
    use maud::html;

    use super::*;

    #[test]
    fn names_stay_as_they_are_and_buttons_are_left_out() {
        let name = "<b>\"&lt;\n";
        let sentence = html! {
            a href=(name) { (name) } " is stuck." (crate::ui::command("sordini groups")) a.button href="/" { "Reset" }
        };
        assert_eq!(plain_text(sentence), format!("{name} is stuck. sordini groups"));
    }
}
