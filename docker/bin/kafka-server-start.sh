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

# In Kubernetes no client arrives by a published port, and other pods may be in any subnet.
[ -n "${KUBERNETES_SERVICE_HOST:-}" ] || export SORDINI_DEFAULT_SORDINI_ADVERTISE_LOCALHOST=true
SORDINI_DEFAULT_LOG_DIRS=$("$(dirname "$(readlink -f "$0")")/default-log-dir") exec sordini "$@"
