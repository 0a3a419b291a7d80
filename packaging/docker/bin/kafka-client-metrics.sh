#!/bin/sh
exec sordini client-metrics "$@" --wait
