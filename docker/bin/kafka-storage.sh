#!/bin/sh
# Formats the directory that the broker will use.
directory=$("$(dirname "$(readlink -f "$0")")/default-log-dir" "$@")
[ -z "$directory" ] || export KAFKA_LOG_DIRS="$directory"
exec sordini storage "$@"
