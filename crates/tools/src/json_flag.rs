//! The option `--json` of the commands that list or describe.
//!
//! A command applies it before it prints anything or connects. [`ToolConsole`] then takes the command's data in place of its text.

use clap::Args;

use crate::{ToolConsole, ToolResult, usage};

#[derive(Debug, Clone, Copy, Args)]
pub(super) struct JsonFlag {
    /// Print what is listed or described as one JSON document
    #[arg(long = "json", id = "json")]
    pub(super) is_given: bool,
}

impl JsonFlag {
    pub(super) fn apply(self, console: &mut ToolConsole) {
        if self.is_given {
            console.use_json();
        }
    }

    /// Works like [`Self::apply`], for a tool that also has actions without JSON. `actions` names those with it, and `is_chosen` says
    /// whether the command line has one of them.
    pub(super) fn apply_to(
        self,
        actions: &str,
        is_chosen: bool,
        console: &mut ToolConsole,
    ) -> ToolResult {
        if self.is_given && !is_chosen {
            return usage(format!("--json can only be used with {actions}."));
        }
        self.apply(console);
        Ok(())
    }
}
