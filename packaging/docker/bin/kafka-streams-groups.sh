#!/bin/sh
exec sordini streams-groups "$@" --wait
