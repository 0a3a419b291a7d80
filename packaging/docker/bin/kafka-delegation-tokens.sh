#!/bin/sh
exec sordini delegation-tokens "$@" --wait
