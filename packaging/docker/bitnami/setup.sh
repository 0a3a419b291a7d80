#!/usr/bin/env bash
# Runs the user's scripts before the first start on a volume, as Bitnami's image does. The marker has that image's name.
set -euo pipefail
shopt -s nullglob

marker=/bitnami/kafka/.user_scripts_initialized
scripts=(/docker-entrypoint-initdb.d/*.sh)
if [ ${#scripts[@]} != 0 ] && [ ! -e $marker ]; then
    for script in "${scripts[@]}"; do
        bash "$script"
    done
    touch $marker
fi
