#!/bin/sh
# The entry point of Bitnami's image, which compose files name in their own.
set -eu
case "$*" in
*/run.sh*) /opt/bitnami/scripts/kafka/setup.sh ;;
esac
exec "$@"
