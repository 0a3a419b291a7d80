#!/bin/sh
# The entry point of Apache Kafka's image, which compose files name in their own. There it prepares Java's trust store.
exec "$@"
