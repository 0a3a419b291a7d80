//! `--entity-name` and `--entity-default`, in the order in which they were typed: the first belongs to the first
//! `--entity-type`, and so on.

use clap::{Arg, ArgAction, ArgMatches, Args, Command, Error, FromArgMatches};

const NAME: &str = "entity_name";
const DEFAULT: &str = "entity_default";

#[derive(Debug, Default)]
pub(super) struct EntityNames {
    /// The names in their order. `--entity-default` gives the empty name.
    names: Vec<String>,
    pub(super) has_default: bool,
}

impl EntityNames {
    /// Returns the name that belongs to the entity type at position `at`.
    pub(super) fn get(&self, at: usize) -> Option<&str> {
        self.names.get(at).map(String::as_str)
    }
}

impl FromArgMatches for EntityNames {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let typed = |id: &str| {
            let places = matches.indices_of(id).into_iter().flatten();
            let names = matches.get_many::<String>(id).into_iter().flatten();
            places.zip(names.cloned()).collect::<Vec<_>>()
        };
        let defaults = typed(DEFAULT);
        let has_default = !defaults.is_empty();
        let mut names = typed(NAME);
        names.extend(defaults);
        names.sort_unstable();
        Ok(Self { names: names.into_iter().map(|(_, name)| name).collect(), has_default })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for EntityNames {
    fn augment_args(command: Command) -> Command {
        let name = Arg::new(NAME)
            .long("entity-name")
            .value_name("name")
            .action(ArgAction::Append)
            .help("The name of the entity, or the id of the broker. One for each type");
        let default = Arg::new(DEFAULT)
            .long("entity-default")
            .num_args(0)
            .default_missing_value("")
            .action(ArgAction::Append)
            .help("The default for all brokers, users, clients or ips, in place of a name");
        command.arg(name).arg(default)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}
