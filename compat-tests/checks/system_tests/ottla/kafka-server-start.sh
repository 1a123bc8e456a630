#!/bin/sh
# Tests delete a node's log when they clean it. A second name keeps it, to be searched for alarms.
log=/mnt/kafka/server-start-stdout-stderr.log
mkdir -p /mnt/ottla-logs
ln -f $log "/mnt/ottla-logs/$(stat -c %i $log).log"
exec /opt/ottla "$@"
