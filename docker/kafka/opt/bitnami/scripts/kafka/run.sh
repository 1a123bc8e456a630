#!/bin/sh
# Starts the broker, under the names that Bitnami's and wurstmeister's images have for that.
exec /usr/libexec/ottla/run "$@"
