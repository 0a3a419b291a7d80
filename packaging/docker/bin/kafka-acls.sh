#!/bin/sh
exec sordini acls "$@" --wait
