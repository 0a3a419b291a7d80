#!/bin/sh
exec sordini share-consume "$@" --wait
