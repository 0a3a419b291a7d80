#!/bin/sh
exec sordini consumer-perf-test "$@" --wait
