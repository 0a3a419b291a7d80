#!/bin/sh
exec sordini producer-perf-test "$@" --wait
