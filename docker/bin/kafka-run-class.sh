#!/usr/bin/env bash
# Runs the tool that stands for one of Kafka's Java classes.
#
#     kafka-run-class.sh CLASS [ARGUMENT]...
set -euo pipefail
here=$(dirname "$(readlink -f "$0")")

declare -A scripts=(
    [AclCommand]=acls [BrokerApiVersionsCommand]=broker-api-versions [ClusterTool]=cluster [ConfigCommand]=configs
    [ConsoleConsumer]=console-consumer [ConsoleProducer]=console-producer [ConsumerGroupCommand]=consumer-groups
    [DumpLogSegments]=dump-log [GetOffsetShell]=get-offsets [Kafka]=server-start [MetadataQuorumCommand]=metadata-quorum
    [StorageTool]=storage [TopicCommand]=topics
)
class=${1:---help}
name=${class##*.}
if [ "$name" = KafkaDockerWrapper ] && [ "${2:-}" = setup ]; then
    # The file that it would write also has the KAFKA_* variables, which sordini reads itself.
    mounted=/mnt/shared/config/server.properties
    [ -f $mounted ] || mounted=/dev/null
    cat $mounted >/opt/kafka/config/server.properties
elif [ -n "${scripts[${name:-none}]:-}" ]; then
    exec "$here/kafka-${scripts[$name]}.sh" "${@:2}"
else
    echo "This image has no Java. It runs these classes: ${!scripts[*]}, and KafkaDockerWrapper setup." >&2
    [ "$class" = --help ]
fi
