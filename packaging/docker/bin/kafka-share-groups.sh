#!/bin/sh
exec sordini share-groups "$@" --wait
