#!/bin/sh
# Runs its arguments, as the entry point of Bitnami's image does. The start script does the setup.
exec "${@:-/usr/libexec/ottla/run}"
