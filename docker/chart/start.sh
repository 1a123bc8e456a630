#!/usr/bin/env bash
# The command of a pod: checks its volume, adds what only the pod knows to the chart's settings, and starts the node.
# It is part of the pod's template and not a ConfigMap, so that a pod changes only when a rolling update reaches it.
set -euo pipefail
# Process 1 ignores signals that it does not handle.
trap 'exit 143' TERM

volume=/var/lib/kafka/data
users=/etc/ottla/users
# Open while this pod has no metadata.
empty_port=9405
id=${POD_NAME##*-}
host=$POD_NAME.$CHART_DOMAIN

fail() {
    echo "$*" >&2
    exit 1
}

check_volume() {
    if ((CHART_CONTROLLERS == 1 && id > 0)); then
        fail "A single node cannot become a cluster. Scale back to 1, and install a new release with replicas=3."
    fi
    [[ -s $volume/controllers ]] || echo "$CHART_CONTROLLERS" > "$volume/controllers"
    if [[ $(< "$volume/controllers") != "$CHART_CONTROLLERS" ]]; then
        fail "This volume belongs to a quorum of $(< "$volume/controllers"), not $CHART_CONTROLLERS. Install with the earlier number of replicas."
    fi
}

# Prints the password of a user as a JAAS string in a properties file. Each of the two formats takes one level of backslashes.
# Braces are escaped, because config providers would resolve them.
password() {
    local text
    text=$(< "$users/$1")
    printf '"%s"' "$(sed 's/\\/\\\\134/g; s/"/\\\\042/g; s/{/\\\\173/g' <<< "$text")"
}

check_password() {
    [[ -f $users/$1 ]] || fail "The secret of sasl.existingSecret lacks the key $1, which is in sasl.nodeUsers."
    case $(< "$users/$1") in
        '' | *[$'\r\n']*) fail "The password of $1 in sasl.existingSecret is empty, or has several lines or a carriage return." ;;
    esac
}

# Only nodes can log in at the listeners between nodes, and only other users at that for clients.
write_logins() {
    local module='org.apache.kafka.common.security.plain.PlainLoginModule required' nodes='' clients='' user login
    for user in $CHART_NODE_USERS; do
        check_password "$user"
        nodes+=" user_$user=$(password "$user")"
    done
    for user in "$users"/*; do
        user=${user##*/}
        check_password "$user"
        [[ " $CHART_NODE_USERS " == *" $user "* ]] || clients+=" user_$user=$(password "$user")"
    done
    user=${CHART_NODE_USERS%% *}
    login="$module username=\"$user\" password=$(password "$user")"
    printf 'listener.name.%s.plain.sasl.jaas.config=%s;\n' \
        client "$module$clients" internal "$login$nodes" controller "$login$nodes" >> server.properties
    printf '%s\n' sasl.mechanism=PLAIN "sasl.jaas.config=$login;" >> client.properties
}

write_settings() {
    local roles=broker listeners=CLIENT://:9092,INTERNAL://:9094
    if ((id < CHART_CONTROLLERS)); then
        roles+=,controller
        listeners+=,CONTROLLER://:9093
    fi
    printf '%s\n' "$CHART_SETTINGS" "node.id=$id" "process.roles=$roles" "listeners=$listeners" \
        "advertised.listeners=${listeners//:\/\//://$host}" > server.properties
    printf '%s\n' "bootstrap.servers=$host:9094" "security.protocol=$CHART_PROTOCOL" > client.properties
    [[ $CHART_PROTOCOL != *SSL ]] || grep -E '^(ssl.(key|trust)store|ottla.ssl.key)\.' server.properties >> client.properties
    [[ $CHART_PROTOCOL != SASL* ]] || write_logins
}

has_metadata() {
    [[ $(find "$volume/log/__cluster_metadata-0" -type f \( -name '*.log' -size +0 -o -name '*.checkpoint' ! -name '00000000000000000000-*' \) 2> /dev/null) ]]
}

other_controllers_respond() {
    local other
    for ((other = 0; other < CHART_CONTROLLERS; other++)); do
        ((other == id)) || timeout 5 busybox wget -q -Y off -O /dev/null "http://${POD_NAME%-*}-$other.$CHART_DOMAIN:$1" || return 1
    done 2> /dev/null
}

# Two empty controllers are a majority. Left alone, they would form a cluster without topics while the third has the data.
wait_for_controllers() {
    local server attempts=0
    mkdir -p public
    touch public/empty
    (
        busybox httpd -f -p "$empty_port" -h public &
        server=$!
        until busybox wget -q -Y off -O /dev/null http://127.0.0.1:9404/ready 2> /dev/null; do sleep 0.5; done
        kill "$server"
        wait
    ) &
    # One ready controller is not enough: it stays so for some seconds after both others are gone.
    until other_controllers_respond "$empty_port/empty" || other_controllers_respond 9404/ready; do
        if ((attempts++ % 60 == 0)); then
            echo "This volume has no metadata. Waiting until the other controllers are both ready, or both run with empty volumes."
        fi
        sleep 1
    done
}

cd /run/ottla
check_volume
write_settings
if ((CHART_CONTROLLERS > 1 && id < CHART_CONTROLLERS)) && ! has_metadata; then
    wait_for_controllers
fi
exec ottla /run/ottla/server.properties
