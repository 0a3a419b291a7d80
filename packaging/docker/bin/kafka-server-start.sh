#!/usr/bin/env bash
# Takes the arguments of Kafka's own script: [-daemon] server.properties [--override key=value]...
set -euo pipefail

if [ "${1:-}" = -daemon ]; then
    shift
    # The container would end with process 1.
    if [ $$ != 1 ]; then
        "$0" "$@" &
        exit
    fi
fi

# Before Apache Kafka 4 the sample was for ZooKeeper. A command that relies on that gets it without the unedited lines for KRaft.
sample=/opt/kafka/config/server.properties
if [ "${1:-}" -ef $sample ] && [[ "$* $(grep -v '^#' $sample)" == *zookeeper.connect=* ]] && ! mountpoint -q $sample &&
    ! mountpoint -q ${sample%/*}; then
    of_kraft=$(grep -E '^(process|node|controller|log\.dirs|[^#=]*listener)' /usr/share/sordini/server.properties)
    exec 3< <(grep -vxF "$of_kraft" $sample)
    set -- /dev/fd/3 "${@:2}"
fi

# In Kubernetes no client arrives by a published port, and other pods may be in any subnet.
[ -n "${KUBERNETES_SERVICE_HOST:-}" ] || export SORDINI_DEFAULT_SORDINI_ADVERTISE_LOCALHOST=true
SORDINI_DEFAULT_LOG_DIRS=$("$(dirname "$(readlink -f "$0")")/default-log-dir") exec sordini "$@"
