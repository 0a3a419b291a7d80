#!/bin/sh
# Formats the directory that the broker will use.
SORDINI_DEFAULT_LOG_DIRS=$("$(dirname "$(readlink -f "$0")")/default-log-dir") exec sordini storage "$@"
