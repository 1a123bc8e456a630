#!/bin/bash
# The commands of Debezium's image. This image has no entry point, so the script also has each command's name.
set -e
command=${0##*/}
if [[ $command == docker-entrypoint.sh ]]; then
    command=${1:-start}
    shift || true
fi
server=(--bootstrap-server "${KAFKA_BROKER:-kafka:9092}")
options=()
case $command in
    start) exec /usr/libexec/ottla/run ;;
    list-topics) exec kafka-topics "${server[@]}" --list ;;
    create-topic)
        while getopts p:r:c: option; do
            case $option in
                p) options+=(--partitions "$OPTARG") ;;
                r) options+=(--replication-factor "$OPTARG") ;;
                c) options+=(--config "cleanup.policy=$OPTARG") ;;
                *) exit 1 ;;
            esac
        done
        shift $((OPTIND - 1))
        exec kafka-topics "${server[@]}" --create "${options[@]}" --topic "${1:?the topic is missing}"
        ;;
    watch-topic)
        while getopts akm: option; do
            case $option in
                a) options+=(--from-beginning) ;;
                k) options+=(--formatter-property print.key=true) ;;
                m) options+=(--command-property "fetch.min.bytes=$OPTARG") ;;
                *) exit 1 ;;
            esac
        done
        shift $((OPTIND - 1))
        exec kafka-console-consumer "${server[@]}" "${options[@]}" --topic "${1:?the topic is missing}" "${@:2}"
        ;;
    *) exec "$command" "$@" ;;
esac
