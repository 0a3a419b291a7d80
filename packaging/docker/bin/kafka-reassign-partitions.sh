#!/bin/sh
exec sordini reassign-partitions "$@" --wait
