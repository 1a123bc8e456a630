#!/bin/bash
# Runs the user's scripts before the first start on a volume, as Bitnami's image does.
set -e
shopt -s nullglob
marker=/bitnami/kafka/.user_scripts_initialized
[[ ! -e $marker ]] || exit 0
for script in /docker-entrypoint-initdb.d/*.sh; do
    if [[ -x $script ]]; then "$script"; else bash "$script"; fi
done
mkdir -p "${marker%/*}"
touch "$marker"
