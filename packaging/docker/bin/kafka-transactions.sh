#!/bin/sh
exec sordini transactions --wait "$@"
