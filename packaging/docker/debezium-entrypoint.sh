#!/usr/bin/env bash
# The entry point of Debezium's image. Its commands are links to this file, because our image has no entry point.
#
#     start
#     create-topic [-p PARTITIONS] [-r REPLICAS] [-c CLEANUP_POLICY] TOPIC
#     list-topics
#     watch-topic [-a] [-k] [-m MIN_BYTES] TOPIC [OPTION]...    -a: from the beginning, -k: with keys
set -euo pipefail

case ${0##*/} in
start) exec /etc/kafka/docker/run "$@" ;;
create-topic) tool=(kafka-topics.sh --create) letters=p:r:c: ;;
list-topics) tool=(kafka-topics.sh --list) letters= ;;
watch-topic) tool=(kafka-console-consumer.sh) letters=akm: ;;
*) exec "${@:-start}" ;;
esac

while getopts "$letters" letter; do
    case $letter in
    a) tool+=(--from-beginning) ;;
    c) tool+=(--config "cleanup.policy=$OPTARG") ;;
    k) tool+=(--property print.key=true) ;;
    m) ;; # The output is the same.
    p) tool+=(--partitions "$OPTARG") ;;
    r) tool+=(--replication-factor "$OPTARG") ;;
    *) exit 1 ;;
    esac
done
shift $((OPTIND - 1))

# `docker run --link` sets these variables.
linked=$(env | sed -n 's|^[^=]*_PORT_9092_TCP=tcp://||p' | tail -n 1)
exec "${tool[@]}" --bootstrap-server "${KAFKA_BROKER:-${linked:-localhost:9092}}" ${1:+--topic} "$@"
