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
    mounted=/mnt/shared/config final=/opt/kafka/config
    shift 2
    while [ $# != 0 ]; do
        case $1 in
        --*=*) set -- "${1%%=*}" "${1#*=}" "${@:2}" && continue ;;
        -M | --mounted-configs-dir) mounted=$2 ;;
        -F | --final-configs-dir) final=$2 ;;
        -D | --default-configs-dir) defaults=$2 ;;
        *) echo "KafkaDockerWrapper setup has no option $1" >&2 && exit 1 ;;
        esac
        shift 2
    done
    # Kafka's class also writes the KAFKA_* variables into the file. sordini reads those itself.
    for file in "$mounted/server.properties" "${defaults:-/etc/kafka/docker}/server.properties" /dev/null; do
        [ ! -e "$file" ] || exec cp "$file" "$final/server.properties"
    done
elif [ -n "${scripts[${name:-none}]:-}" ]; then
    exec "$here/kafka-${scripts[$name]}.sh" "${@:2}"
else
    echo "This image has no Java. It runs these classes: ${!scripts[*]}, and KafkaDockerWrapper setup." >&2
    [ "$class" = --help ]
fi
