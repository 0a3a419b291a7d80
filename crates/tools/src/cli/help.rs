//! The help's list of commands by task, and the examples of each command.

use clap::Command;

/// A command's name, and two examples.
type CommandExamples = (&'static str, [&'static str; 2]);

/// The commands under their headings. A test checks that each command is here, and that each example is a valid command line.
#[rustfmt::skip]
const TASKS: [(&str, &[CommandExamples]); 8] = [
    ("Topics and settings", &[
        ("topics", [
            "sordini topics -b localhost:9092 --create --topic orders --partitions 6 --config retention.ms=30d",
            "sordini topics --cluster prod --list --size",
        ]),
        ("configs", [
            "sordini configs -b localhost:9092 --describe --topic orders --all",
            "sordini configs --cluster prod --alter --topic orders --add-config retention.bytes=10GiB",
        ]),
        ("export", [
            "sordini export -b localhost:9092 > cluster.yaml",
            "sordini export --cluster prod | diff cluster.yaml -",
        ]),
        ("apply", [
            "sordini apply -b localhost:9092 --dry-run cluster.yaml",
            "sordini apply --cluster prod topics.yaml accounts.yaml",
        ]),
    ]),
    ("Records and schemas", &[
        ("produce", [
            "sordini produce -b localhost:9092 --topic orders < lines.txt",
            "sordini produce --cluster prod --topic orders --json < records.jsonl",
        ]),
        ("consume", [
            "sordini consume -b localhost:9092 --topic orders --tail 10",
            "sordini consume --cluster prod --topic orders --from yesterday --to-end --json > records.jsonl",
        ]),
        ("share-consume", [
            "sordini share-consume -b localhost:9092 --topic jobs --group workers",
            "sordini share-consume --cluster prod --topic jobs --group workers --max-messages 1 --release",
        ]),
        ("get-offsets", [
            "sordini get-offsets -b localhost:9092 --topic orders",
            "sordini get-offsets --cluster prod --topic orders --time 2026-11-21T14:30",
        ]),
        ("delete-records", [
            "sordini delete-records -b localhost:9092 --offset-json-file offsets.json",
            "sordini delete-records --cluster prod --offset-json-file /dev/stdin < offsets.json",
        ]),
        ("schemas", [
            "sordini schemas --registry http://localhost:8081 --list",
            "sordini schemas --cluster prod --check --subject orders-value --file order.avsc",
        ]),
    ]),
    ("Groups and clients", &[
        ("groups", [
            "sordini groups -b localhost:9092 --list --lag",
            "sordini groups --cluster prod --reset-offsets --group billing --topic orders --by-duration 2h --dry-run",
        ]),
        ("share-groups", [
            "sordini share-groups -b localhost:9092 --describe --group workers",
            "sordini share-groups --cluster prod --reset-offsets --group workers --topic jobs --to-earliest --execute",
        ]),
        ("streams-groups", [
            "sordini streams-groups -b localhost:9092 --describe --group words --members",
            "sordini streams-groups --cluster prod --reset-offsets --group words --all-input-topics --to-earliest --dry-run",
        ]),
        ("transactions", [
            "sordini transactions -b localhost:9092 list --duration-filter 5m",
            "sordini transactions --cluster prod find-hanging --broker-id 1",
        ]),
        ("client-metrics", [
            "sordini client-metrics -b localhost:9092 --describe",
            "sordini client-metrics --cluster prod --alter --name all --metrics '*' --interval 30s",
        ]),
    ]),
    ("Security", &[
        ("accounts", [
            "sordini accounts -b localhost:9092 -c admin.properties --directory accounts --dry-run",
            "sordini accounts --cluster prod --directory accounts --prune",
        ]),
        ("acls", [
            "sordini acls -b localhost:9092 -c admin.properties --list --topic orders",
            "sordini acls --cluster prod --add --allow-principal User:billing --consumer --topic orders --group billing",
        ]),
        ("delegation-tokens", [
            "sordini delegation-tokens -b localhost:9092 -c alice.properties --describe",
            "sordini delegation-tokens --cluster prod --create --max-life-time-period 7d",
        ]),
    ]),
    ("The cluster", &[
        ("cluster", [
            "sordini cluster health -b localhost:9092",
            "sordini cluster decommission --cluster prod --id 4 --wait",
        ]),
        ("balance", [
            "sordini balance -b localhost:9092 --describe",
            "sordini balance --cluster prod --execute --wait",
        ]),
        ("reassign-partitions", [
            "sordini reassign-partitions -b localhost:9092 --list",
            "sordini reassign-partitions --cluster prod --execute --reassignment-json-file moves.json --throttle 50MiB",
        ]),
        ("leader-election", [
            "sordini leader-election -b localhost:9092 --dry-run",
            "sordini leader-election --cluster prod --election-type preferred --all-topic-partitions",
        ]),
        ("metadata-quorum", [
            "sordini metadata-quorum --bootstrap-controller localhost:9093 describe --status",
            "sordini metadata-quorum --cluster prod describe --replication",
        ]),
        ("features", [
            "sordini features -b localhost:9092 describe",
            "sordini features --cluster prod upgrade --feature streams.version=1 --dry-run",
        ]),
        ("api-versions", [
            "sordini api-versions -b localhost:9092",
            "sordini api-versions --cluster prod --json",
        ]),
        ("cluster-mirrors", [
            "sordini cluster-mirrors -b localhost:9092 --create --mirror from-east --mirror-config east.properties",
            "sordini cluster-mirrors --cluster west --start --mirror from-east --topics 'orders,billing-.*'",
        ]),
        ("migrate", [
            "sordini migrate check -b localhost:9092 server.properties",
            "sordini migrate status --cluster prod",
        ]),
    ]),
    ("Disks and recovery", &[
        ("log-dirs", [
            "sordini log-dirs -b localhost:9092 --describe --topic-list orders",
            "sordini log-dirs --cluster prod --describe --broker-list 1 --json",
        ]),
        ("scrub", [
            "sordini scrub -b localhost:9092 --topic orders",
            "sordini scrub --cluster prod --topic orders --json",
        ]),
        ("dump-log", [
            "sordini dump-log --print-data-log --files data/orders-0/00000000000000000000.log",
            "sordini dump-log --index-sanity-check --files data/orders-0/00000000000000000000.index",
        ]),
        ("tiered", [
            "sordini tiered verify -b localhost:9092 server.properties",
            "sordini tiered restore --cluster prod server.properties --topic history --as history-copy",
        ]),
        ("metadata", [
            "sordini metadata recover --config server.properties --from /tmp/node1",
            "sordini metadata recover --config server.properties --from /tmp/node1 --voters 1,2,3",
        ]),
    ]),
    ("Tests and measurements", &[
        ("sandbox", [
            "sordini sandbox --topic orders -- bash",
            "sordini sandbox --nodes 3 --topic orders:6 -- mvn test",
        ]),
        ("producer-perf-test", [
            "sordini producer-perf-test -b localhost:9092 --topic test --num-records 1000000 --record-size 1KiB --throughput -1",
            "sordini producer-perf-test --cluster prod --topic test --num-records 60000 --payload-file lines.txt --throughput 1000",
        ]),
        ("consumer-perf-test", [
            "sordini consumer-perf-test -b localhost:9092 --topic test --num-records 1000000",
            "sordini consumer-perf-test --cluster prod --topic test --num-records 60000 --from-latest --timeout 1m",
        ]),
    ]),
    ("Setup", &[
        ("config", [
            "sordini config server.properties",
            "sordini config server.properties --override num.partitions=6",
        ]),
        ("storage", [
            "sordini storage random-uuid",
            "sordini storage format --config server.properties --cluster-id 4L6g3nShT-eMCtK--X86sw --standalone",
        ]),
        ("kubernetes", [
            "sordini kubernetes --object /api/v1/nodes/worker-1 --field /metadata/labels",
            "sordini kubernetes --object /api/v1/namespaces/kafka/services/kafka-0 --field /spec/clusterIP",
        ]),
        ("completions", [
            "sordini completions bash > ~/.local/share/bash-completion/completions/sordini",
            "sordini completions fish > ~/.config/fish/completions/sordini.fish",
        ]),
    ]),
];

/// Replaces clap's one list of commands by a list for each task, and gives each command its examples.
pub(super) fn with_tasks_and_examples(program: Command) -> Command {
    let names = program.get_subcommands().map(|it| it.get_name().len());
    let width = names.max().unwrap_or(0);
    let mut lists = String::new();
    for (heading, commands) in TASKS {
        lists += &format!("{heading}:\n");
        for command in commands.iter().filter_map(|(name, _)| program.find_subcommand(name)) {
            let about = command.get_about().map(ToString::to_string).unwrap_or_default();
            lists += &format!("  {:width$}  {about}\n", command.get_name());
        }
        lists += "\n";
    }
    let template = format!(
        "{{about-with-newline}}\n{{usage-heading}} {{usage}}\n\n{lists}`sordini COMMAND --help` shows a command's options and examples.\n\n\
         Arguments:\n{{positionals}}\n\nOptions:\n{{options}}{{after-help}}"
    );
    program.help_template(template).mut_subcommands(with_examples)
}

fn with_examples(command: Command) -> Command {
    let Some((_, [first, second])) = all_examples().find(|(name, _)| *name == command.get_name())
    else {
        return command;
    };
    let rest = command.get_after_help().map(|it| format!("\n\n{it}")).unwrap_or_default();
    command.after_help(format!("Examples:\n  {first}\n  {second}{rest}"))
}

fn all_examples() -> impl Iterator<Item = CommandExamples> {
    TASKS.into_iter().flat_map(|(_, commands)| commands).copied()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::CommandFactory;

    use super::*;
    use crate::cli::{CommandLine, parse_any};

    #[test]
    fn every_command_has_a_task() {
        let program = CommandLine::command();
        let names = BTreeSet::from_iter(program.get_subcommands().map(Command::get_name));
        assert_eq!(BTreeSet::from_iter(all_examples().map(|it| it.0)), names);
    }

    #[test]
    fn every_example_is_a_valid_command_line_of_its_command() {
        let mut errors = Vec::new();
        for (name, examples) in all_examples() {
            for example in examples {
                let command = example.split(['<', '>', '|']).next().and_then(shlex::split);
                let words = command.expect(example);
                assert_eq!(words[..2], ["sordini", name]);
                let parsed = parse_any(words.into_iter().map(Into::into).collect(), "1");
                errors.extend(parsed.err().map(|err| format!("{example}: {err}")));
            }
        }
        assert!(errors.is_empty(), "{}", errors.concat());
    }
}
