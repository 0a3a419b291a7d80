//! The `sordini` command that is equal to a change, as text for a shell.

use std::fmt::{self, Display};

use maud::{Html, html};
use security::escape::is_special;

use crate::{context::PageCx, ui};

/// Stands for a password, which no page shows.
const PASSWORD: &str = r#""$PASSWORD""#;

#[derive(Clone)]
pub(in crate::pages) struct ToolCommand {
    /// The command line, with its words already quoted.
    line: String,
    /// The command whose output this one reads.
    source: Option<String>,
    /// A sentence on how the command differs from the change, if it does.
    difference: Option<&'static str>,
    /// Whether the options of the `sordini` command can express the change.
    exists: bool,
}

/// A text that a shell reads as one word.
struct ShellWord<'a>(&'a str);

impl ToolCommand {
    /// Begins the command of a tool that connects to this broker.
    pub(super) fn new(cx: &PageCx, tool: &str) -> Self {
        let address = cx.address_of(cx.config().node_id);
        Self::bare(tool).option("bootstrap-server", address.unwrap_or_default())
    }

    pub(in crate::pages) fn bare(tool: &str) -> Self {
        Self { line: format!("sordini {tool}"), source: None, difference: None, exists: true }
    }

    /// Appends words that need no quotes.
    pub(in crate::pages) fn words(mut self, words: &'static str) -> Self {
        self.line = format!("{} {words}", self.line);
        self
    }

    pub(in crate::pages) fn option(mut self, name: &str, value: impl Display) -> Self {
        let value = value.to_string();
        // A value that begins with a hyphen would be read as an option if it were a word of its own.
        let separator = if value.starts_with('-') { '=' } else { ' ' };
        self.line += &format!(" --{name}{separator}{}", ShellWord(&value));
        self
    }

    /// Appends the option once for each value.
    pub(super) fn options(self, name: &str, values: impl IntoIterator<Item: Display>) -> Self {
        let values = values.into_iter();
        values.fold(self, |command, value| command.option(name, value))
    }

    /// Appends an option whose value has the shell's variable `PASSWORD` between `parts`.
    pub(super) fn option_with_password(mut self, name: &str, parts: &[String]) -> Self {
        let parts: Vec<String> = parts.iter().map(|it| ShellWord(it).to_string()).collect();
        self.line += &format!(" --{name} {}", parts.join(PASSWORD));
        self
    }

    /// Appends an option that names a file, whose text comes through a pipe.
    pub(super) fn file(self, name: &str, text: impl Display) -> Self {
        self.input(text).option(name, "/dev/stdin")
    }

    /// Sets the line that the command reads from its standard input.
    pub(super) fn input(self, text: impl Display) -> Self {
        self.piped_from(format!(r"printf '%s\n' {}", ShellWord(&text.to_string())))
    }

    pub(super) fn piped_from(mut self, source: impl Display) -> Self {
        self.source = Some(source.to_string());
        self
    }

    pub(super) fn differing(mut self, difference: &'static str) -> Self {
        self.difference = Some(difference);
        self
    }

    pub(super) fn only_if(mut self, is_equal: bool) -> Self {
        self.exists &= is_equal;
        self
    }

    pub(super) fn card(&self) -> Html {
        let body = html! {
            @if self.exists {
                (ui::command(self))
                @if let Some(difference) = self.difference { p.muted { (difference) } }
                p.muted { "With TLS or SASL, add " code { "--command-config" } " and your client's properties file." }
                @if self.line.contains(PASSWORD) { p.muted { "Set the shell's variable " code { "PASSWORD" } " first." } }
            } @else {
                p.muted { "The options of " code { "sordini" } " cannot express this change." }
            }
        };
        let title =
            if self.difference.is_some() { "The nearest command" } else { "The equal command" };
        ui::card(title, body)
    }
}

impl Display for ToolCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(source) = &self.source {
            writeln!(f, "{source} |")?;
        }
        f.write_str(&self.line)
    }
}

impl Display for ShellWord<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.0;
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.,:/=@".contains(c);
        if !text.is_empty() && !text.starts_with('=') && text.chars().all(is_plain) {
            return f.write_str(text);
        }
        if !text.contains(|c| c != '\n' && is_special(c)) {
            return write!(f, "'{}'", text.replace('\'', r"'\''"));
        }
        // Special characters are escaped, because a page cannot hold them and a terminal would obey them.
        write!(f, "$'{}'", text.as_bytes().escape_ascii())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_one_word_and_never_an_option() {
        for (value, shown) in [
            ("orders", "--group orders"),
            ("", "--group ''"),
            ("--all-groups", "--group=--all-groups"),
            ("a b; $(c) *", "--group 'a b; $(c) *'"),
            ("it's", r"--group 'it'\''s'"),
            ("a\x1b'\u{202e}", r"--group $'a\x1b\'\xe2\x80\xae'"),
        ] {
            let command = ToolCommand::bare("groups").option("group", value);
            assert_eq!(command.to_string(), format!("sordini groups {shown}"));
        }
    }
}
