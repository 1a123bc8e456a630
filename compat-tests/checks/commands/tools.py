"""Compares Ottla's command line tools with Kafka's: the same session against the same kind of broker, on Ottla and on Kafka. A shorter
session runs against three nodes of Ottla of which one is down, and one about delegation tokens against a secured broker and its controller.
Consumer, share and streams groups have a session of their own, also on Ottla and on Kafka.

What must differ from run to run is taken out as for the row kafka-tools; beyond that, only what `normalised` names."""

import dataclasses
import re
import socketserver
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from rig import add_option, live_groups, software, wine
from rig.broker import Broker
from rig.cluster import Cluster
from rig.security import Security
from rig.steps import PASSED, SKIPPED, expect, isolated, total, until
from rig.values import same

TOOLS = "org.apache.kafka.tools."
# The class of each tool. Those with a + end their process in a way that a session cannot catch.
CLASSES = {
    "pause": "pause",
    "acls": TOOLS + "AclCommand",
    "broker-api-versions": TOOLS + "BrokerApiVersionsCommand",
    "client-metrics": TOOLS + "ClientMetricsCommand",
    "cluster": "+" + TOOLS + "ClusterTool",
    "configs": TOOLS + "ConfigCommand",
    "console-consumer": TOOLS + "consumer.ConsoleConsumer",
    "console-producer": TOOLS + "ConsoleProducer",
    "console-share-consumer": TOOLS + "consumer.ConsoleShareConsumer",
    "consumer-groups": TOOLS + "consumer.group.ConsumerGroupCommand",
    "consumer-perf-test": TOOLS + "ConsumerPerformance",
    "delegation-tokens": TOOLS + "DelegationTokenCommand",
    "delete-records": TOOLS + "DeleteRecordsCommand",
    "dump-log": TOOLS + "DumpLogSegments",
    "e2e-latency": TOOLS + "EndToEndLatency",
    "features": TOOLS + "FeatureCommand",
    "get-offsets": TOOLS + "GetOffsetShell",
    "groups": TOOLS + "GroupsCommand",
    "leader-election": TOOLS + "LeaderElectionCommand",
    "log-dirs": TOOLS + "LogDirsCommand",
    "metadata-quorum": TOOLS + "MetadataQuorumCommand",
    "producer-perf-test": TOOLS + "ProducerPerformance",
    "reassign-partitions": TOOLS + "reassign.ReassignPartitionsCommand",
    "share-groups": TOOLS + "consumer.group.ShareGroupCommand",
    "storage": "kafka.tools.StorageTool",
    "streams-application-reset": TOOLS + "StreamsResetter",
    "streams-groups": TOOLS + "streams.StreamsGroupCommand",
    "topics": TOOLS + "TopicCommand",
    "transactions": TOOLS + "TransactionsCommand",
    "verifiable-consumer": "+" + TOOLS + "VerifiableConsumer",
    "verifiable-producer": "+" + TOOLS + "VerifiableProducer",
}
SERIALIZATION = "org.apache.kafka.common.serialization."
ROUND_ROBIN = "--command-property partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner"
READ = "console-consumer --timeout-ms 8000 --topic"
# Files of the session, by the words that stand for them. DATA is the broker's log directory.
FILES = {
    "PLAN": "orders,0,1\norders,2,2\n",
    "JOBS-PLAN": "jobs,0,1\n",
    "OFFSETS": '{"partitions":[{"topic":"a.b","partition":0,"offset":2}],"version":1}',
    "NO-OFFSETS": '{"version":1}',
    "TOO-FAR": '{"partitions":[{"topic":"a.b","partition":0,"offset":2000}]}',
    "TWICE": '{"partitions":[{"topic":"a.b","partition":0,"offset":2},{"topic":"a.b","partition":0,"offset":3}]}',
    "BROKEN": '{"partitions":',
    "MOVE": '{"topics":[{"topic":"orders"}],"version":1}',
    "SAME": '{"partitions":[{"topic":"orders","partition":0,"replicas":[1]},{"topic":"orders","partition":1,"replicas":[1],"log_dirs":["DATA"]}]}',
    "MISSING-BROKER": '{"partitions":[{"topic":"orders","partition":0,"replicas":[7]}]}',
    "MISSING-TOPIC": '{"partitions":[{"topic":"nowhere","partition":0,"replicas":[1]}]}',
    "REPEATED": '{"partitions":[{"topic":"orders","partition":0,"replicas":[1,1]}]}',
    "PATIENCE": "default.api.timeout.ms=30000\n",
    # Only for calls that must time out: on a busy machine, Kafka's tools need longer to connect.
    "HASTE": "default.api.timeout.ms=2000\nrequest.timeout.ms=1000\n",
    "NODE": "process.roles=broker,controller\nnode.id=5\ncontroller.quorum.bootstrap.servers=localhost:9093\n"
            "listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\nlog.dirs=DATA-5,DATA-6\n",
}
# A line is a tool and its arguments; what stands behind << is its standard input. Tools get the broker's address, unless they need none
# or the line says which: BROKER, CONTROLLER, or another one.
SESSION = f"""
topics --list
topics --create --topic orders --partitions 3 --config retention.ms=3600000 --config cleanup.policy=compact,delete
topics --create --topic a.b --if-not-exists
topics --create --topic a.b --if-not-exists
topics --create --topic orders
topics --create --topic a_b
topics --create --topic none --partitions 1 --replication-factor 3
topics --create --topic none --partitions 0
topics --create --topic key --config no.such.key=1
topics --create --topic key --config wrong
topics --create --topic by-hand --replica-assignment 1,1
topics --create --topic bad-hand --replica-assignment 1:1
topics --list
topics --list --topic a.*
topics --describe
topics --describe --topic orders
topics --describe --topic nowhere
topics --describe --topic nowhere --if-exists
topics --describe --under-replicated-partitions
topics --describe --at-min-isr-partitions --topic orders
topics --describe --topics-with-overrides
topics --alter --topic orders --partitions 4
topics --alter --topic orders --partitions 2
topics --alter --topic nowhere --partitions 2
topics --describe --topic orders
topics --list --create
topics --create
topics --describe --if-not-exists
topics --list --no-such-flag
topics -describe -topic=orders --describe
topics --list --bootstrap-server LISTENER
topics --list --topic (?!a).*(?<!d)
topics --list --topic \\Qa.b\\E|\\p{{Lower}}+
console-producer --topic a.b --reader-property parse.key=true --reader-property key.separator=: << k1:one\\nk2:two\\nk3:three\\n
pause 2000
console-producer --topic a.b --compression-codec lz4 << plain\\n\\nlast
console-producer --topic a.b --reader-property parse.headers=true --reader-property null.marker=NULL << h:1,i:2\\twith headers\\nNULL\\tNULL\\n
console-producer --topic a.b --compression-codec nothing << x\\n
console-producer << x\\n
{READ} a.b --from-beginning --max-messages 8
{READ} a.b --partition 0 --offset 1 --max-messages 2 --formatter-property print.key=true --formatter-property print.offset=true
{READ} a.b --from-beginning --max-messages 8 --formatter-property print.headers=true --formatter-property print.partition=true --formatter-property key.separator=|
{READ} a.b --from-beginning --max-messages 3 --group readers
{READ} a.b --max-messages 2 --group readers
{READ} a.b --partition 0 --offset earliest --max-messages 1
{READ} a.b --partition 0 --offset nowhere
{READ} a.b --offset 3
topics --create --topic floats --partitions 2
console-producer --topic floats {ROUND_ROBIN} << @ABC\\n1234\\n
console-producer --topic doubles << @ABCDEFG\\n12345678\\n
{READ} doubles --from-beginning --max-messages 2 --value-deserializer {SERIALIZATION}DoubleDeserializer
{READ} floats --from-beginning --max-messages 2 --value-deserializer {SERIALIZATION}FloatDeserializer
get-offsets --topic floats
{READ} a.b --from-beginning --max-messages 3 --value-deserializer {SERIALIZATION}BytesDeserializer
get-offsets --topic a.b
get-offsets --topic a.b --time earliest
get-offsets --topic a.b --time 0
get-offsets --topic-partitions a.b:0,orders:1-2 --time -2
get-offsets --topic nowhere
get-offsets --topic a.b --time tomorrow
get-offsets --topic a.b --no-such-flag
configs --alter --entity-type topics --entity-name orders --add-config max.message.bytes=2000000,cleanup.policy=[delete,compact]
configs --alter --entity-type topics --entity-name orders --delete-config max.message.bytes
configs --alter --topic orders --add-config segment.ms=600000
configs --describe --entity-type topics --entity-name orders
configs --describe --topic orders --all
configs --describe --topic nowhere
configs --alter --topic orders --add-config max.message.bytes=-5
configs --alter --topic nowhere --add-config max.message.bytes=5
configs --alter --topic orders --add-config wrong
configs --describe --entity-type nonsense
configs --alter --topic orders
configs --describe --entity-type topics --entity-name orders --alter
configs --alter --entity-type brokers --entity-default --add-config log.retention.ms=7200000
pause 1000
configs --describe --entity-type brokers --entity-default
configs --alter --entity-type brokers --entity-default --delete-config log.retention.ms
configs --alter --broker 1 --add-config log.cleaner.threads=2
pause 1000
configs --describe --broker 1
configs --describe --broker 9
configs --alter --user alice --add-config producer_byte_rate=1000,consumer_byte_rate=20000000
pause 1000
configs --describe --user alice
configs --alter --user alice --delete-config producer_byte_rate,consumer_byte_rate
configs --alter --user bob --add-config SCRAM-SHA-256=[iterations=8192,password=secret]
pause 500
configs --describe --entity-type users
configs --describe --user nobody
configs --alter --user bob --add-config SCRAM-SHA-512=[iterations=1,password=secret]
configs --alter --user bob --add-config SCRAM-SHA-512=[password=secret],producer_byte_rate=1
configs --alter --user-defaults --add-config SCRAM-SHA-512=[password=secret]
configs --alter --user bob --add-config nonsense=1
configs --alter --user bob --delete-config SCRAM-SHA-512
configs --alter --user bob --delete-config SCRAM-SHA-256
delegation-tokens --command-config PATIENCE --create --max-life-time-period -1 --renewer-principal User:bob
delegation-tokens --command-config PATIENCE --renew --renew-time-period -1 --hmac YQ==
delegation-tokens --command-config PATIENCE --expire --expiry-time-period -1 --hmac YQ==
delegation-tokens --command-config PATIENCE --describe --owner-principal User:bob
delegation-tokens --command-config PATIENCE --create
delegation-tokens --describe
configs --alter --client app --add-config nonsense=1
broker-api-versions
consumer-groups --list
consumer-groups --list --state
consumer-groups --list --state empty --type
consumer-groups --list --state nonsense
consumer-groups --describe --group readers
consumer-groups --describe --group readers --verbose --offsets
consumer-groups --describe --group readers --members
consumer-groups --describe --group readers --members --verbose
consumer-groups --describe --group readers --state
consumer-groups --describe --all-groups --state --verbose
consumer-groups --describe --group nowhere
consumer-groups --describe
consumer-groups --reset-offsets --group readers --topic a.b --to-earliest --execute
consumer-groups --reset-offsets --group readers --topic a.b:0 --to-offset 400 --execute
consumer-groups --reset-offsets --group readers --topic a.b --shift-by -2 --dry-run
consumer-groups --reset-offsets --group readers --all-topics --to-current
consumer-groups --reset-offsets --group readers --all-topics --to-datetime 2020-01-01T00:00:00.000 --execute
consumer-groups --reset-offsets --group readers --all-topics --by-duration PT0S --dry-run
consumer-groups --reset-offsets --group readers --all-topics --by-duration P1M --execute
consumer-groups --reset-offsets --group readers --all-topics --to-datetime 2020-02-31T00:00:00.000 --execute
consumer-groups --reset-offsets --group readers --topic orders --to-latest --execute
consumer-groups --reset-offsets --group readers --all-topics --to-offset 1 --export --dry-run
consumer-groups --reset-offsets --group readers --from-file PLAN --execute
consumer-groups --reset-offsets --group readers --topic orders:7 --to-earliest --execute
consumer-groups --reset-offsets --group readers --topic orders --to-earliest --to-latest --execute
consumer-groups --reset-offsets --group readers --to-earliest --execute
consumer-groups --describe --group readers
consumer-groups --delete-offsets --group readers --topic orders:0,1
consumer-groups --delete-offsets --group readers --topic nowhere
consumer-groups --delete-offsets --group nowhere --topic orders
consumer-groups --delete --group nowhere
consumer-groups --delete --group readers
consumer-groups --list --delete --group readers
groups --list
groups --list --consumer
groups --list --group-type classic --protocol consumer
groups --list --share
groups --list --group-type nonsense
groups --list --consumer --share
groups --consumer
log-dirs --describe --topic-list a.b
log-dirs --describe --broker-list 1,9
log-dirs --describe
log-dirs --topic-list a.b
delete-records --offset-json-file OFFSETS
get-offsets --topic a.b --time earliest
delete-records --offset-json-file TOO-FAR
delete-records --offset-json-file TWICE
delete-records --offset-json-file NO-OFFSETS
delete-records --offset-json-file BROKEN
delete-records
cluster cluster-id --bootstrap-server BROKER
cluster cluster-id --config PATIENCE -C CONTROLLER
cluster list-endpoints -b BROKER
cluster list-endpoints -b BROKER --include-fenced-brokers
cluster list-endpoints -C CONTROLLER
cluster list-endpoints -C CONTROLLER --include-fenced-brokers
cluster api-versions -b BROKER
cluster unregister -b BROKER --id 77
cluster unregister-controller -b BROKER --id 77
cluster cluster-id
cluster unregister -b BROKER
cluster unregister -b BROKER --id seven
cluster cluster-id -b BROKER -C CONTROLLER
cluster cluster-id -b BROKER --nonsense
cluster nonsense -b BROKER
features describe
features describe --node-id 1
features --bootstrap-controller CONTROLLER describe
features upgrade --feature transaction.version=2 --dry-run
features upgrade --feature no.such.version=1
features upgrade --feature metadata.version=99
features upgrade --release-version 9.9
features upgrade --release-version 4.0 --feature group.version=1
features downgrade --feature transaction.version=1 --dry-run
features downgrade --metadata 4.0
features disable --feature transaction.version --dry-run
features upgrade
features upgrade --feature group.version
features upgrade --feature group.version=x
features version-mapping --release-version 3.7
features version-mapping --release-version 4.2-IV0
features version-mapping
features feature-dependencies --feature transaction.version=2 --feature metadata.version=20
features feature-dependencies --feature transaction.version=9
features feature-dependencies --feature nonsense=1
features feature-dependencies
features nonsense
metadata-quorum describe --status
metadata-quorum describe --replication
metadata-quorum describe --replication --human-readable
metadata-quorum describe
metadata-quorum describe --status --replication
metadata-quorum --bootstrap-controller CONTROLLER describe --status
metadata-quorum remove-controller --controller-id 9 --controller-directory-id AAAAAAAAAAAAAAAAAAAAAQ --dry-run --unregister
metadata-quorum remove-controller --controller-id 9 --controller-directory-id short
metadata-quorum remove-controller --controller-id 9
metadata-quorum add-controller --dry-run
leader-election --election-type preferred --all-topic-partitions
leader-election --election-type preferred --topic orders --partition 1
leader-election --election-type unclean --topic orders --partition 1
leader-election --election-type preferred --topic nowhere --partition 0
leader-election --election-type preferred --topic orders --partition 77
leader-election --election-type preferred --path-to-json-file SAME --admin.config PATIENCE
leader-election --election-type preferred --path-to-json-file REPEATED
leader-election --election-type preferred --path-to-json-file TWICE
leader-election --election-type preferred
leader-election --election-type preferred --topic orders
leader-election --all-topic-partitions
reassign-partitions --list
reassign-partitions --generate --topics-to-move-json-file MOVE --broker-list 1
reassign-partitions --generate --topics-to-move-json-file MOVE --broker-list 1,1
reassign-partitions --generate --topics-to-move-json-file MOVE --broker-list 9
reassign-partitions --execute --reassignment-json-file SAME
reassign-partitions --verify --reassignment-json-file SAME
reassign-partitions --execute --reassignment-json-file SAME --throttle 1000000 --replica-alter-log-dirs-throttle 2000000
configs --describe --topic orders
reassign-partitions --verify --reassignment-json-file SAME
reassign-partitions --cancel --reassignment-json-file SAME
reassign-partitions --execute --reassignment-json-file MISSING-BROKER
reassign-partitions --verify --reassignment-json-file MISSING-BROKER --preserve-throttles
reassign-partitions --execute --reassignment-json-file MISSING-TOPIC
reassign-partitions --execute --reassignment-json-file REPEATED
reassign-partitions --execute
reassign-partitions --list --execute
reassign-partitions --list --throttle 5
reassign-partitions --bootstrap-controller CONTROLLER --list
transactions list
transactions describe --transactional-id nobody
transactions describe-producers --topic orders --partition 0
transactions describe-producers --topic a.b --partition 0 --broker-id 1
transactions find-hanging --topic a.b
transactions find-hanging --broker-id 1
transactions find-hanging
transactions abort --topic a.b --partition 0 --start-offset 0
transactions abort --topic a.b --partition 0
transactions abort --topic a.b --partition 0 --producer-id 7
transactions forceTerminateTransaction --transactionalId x
transactions list --nonsense
transactions
producer-perf-test --topic perf --num-records 2000 --record-size 100 --throughput -1
producer-perf-test --topic perf --num-records 200 --payload-monotonic --throughput 2000 --transactional-id perf --command-property compression.type=lz4 linger.ms=1
producer-perf-test --topic perf --num-records 20 --payload-file OFFSETS --throughput -1 --warmup-records 10 --producer-props acks=1
producer-perf-test --topic perf --num-records 0 --record-size 1 --throughput -1
producer-perf-test --topic perf --num-records 5 --throughput -1
pause 1000
get-offsets --topic perf
transactions list
transactions describe --transactional-id perf
consumer-perf-test --topic perf --num-records 2220
consumer-perf-test --topic perf --messages 4000 --timeout 1500 --hide-header
consumer-perf-test --topic perf
e2e-latency --topic latency --num-records 20 --producer-acks all --record-size 10
e2e-latency --topic latency --num-records 5 --producer-acks 1 --record-size 10 --record-key-size 3 --num-headers 2 --record-header-key-size 2 --record-header-size 4
e2e-latency --topic latency --num-records 5 --producer-acks 0 --record-size 10
verifiable-producer --topic numbers --max-messages 5 --repeating-keys 2 --value-prefix 7
verifiable-consumer --topic numbers --group-id counting --max-messages 5 --verbose
verifiable-consumer --topic numbers
acls --list
acls --add --allow-principal User:alice --operation Read --operation Describe --topic orders
acls --add --allow-principal User:alice --operation Read --topic orders
acls --add --allow-principal User:bob --producer --topic logs- --resource-pattern-type prefixed
acls --add --allow-principal User:bob --allow-host 10.0.0.1 --consumer --topic orders --group readers
acls --add --deny-principal User:eve --deny-host * --operation All --cluster
acls --list --topic orders
acls --list --principal User:bob
acls --remove --force --allow-principal User:alice --operation Read --topic orders
acls --remove --force --topic logs-5 --resource-pattern-type match
acls --remove --force --cluster
acls --list
acls --add --allow-principal alice --topic orders
acls --add --topic orders
acls --add --allow-principal User:alice
acls --list --add
acls --producer --add --allow-principal User:a
client-metrics --list
client-metrics --alter --name watched --interval 1000 --metrics a.,b. --match client_id=a.*,client_software_name=b
client-metrics --describe
client-metrics --describe --name watched
client-metrics --describe --name nothing
client-metrics --alter --name watched --interval 5
client-metrics --alter --name watched --match what=y
client-metrics --alter --name watched --interval x
client-metrics --alter --interval 1000
client-metrics --delete --name watched
client-metrics --delete
client-metrics --list
client-metrics --list --alter
storage info -c NODE
storage format -c NODE -t 4L6g3nShT-eMCtK--X86sw
storage format -c NODE -t 4L6g3nShT-eMCtK--X86sw --standalone -r 9.9
storage format -c NODE -t 4L6g3nShT-eMCtK--X86sw --standalone -f nonsense=1
storage format -c NODE -t 4L6g3nShT-eMCtK--X86sw --standalone -r 4.0
storage format -c NODE -t 4L6g3nShT-eMCtK--X86sw --standalone
storage format -c NODE -t 4L6g3nShT-eMCtK--X86sw --standalone --ignore-formatted
storage format -c NODE -t MkU3OEVBNTcwNTJENDM2Qg --standalone --ignore-formatted
storage info -c NODE
storage version-mapping -r 4.1
storage feature-dependencies -f group.version=1
storage nonsense
storage format -c NODE
topics --list --command-config HASTE --bootstrap-server localhost:1
consumer-groups --list --command-config HASTE --bootstrap-server localhost:1
log-dirs --describe --command-config HASTE --bootstrap-server localhost:1
features --command-config HASTE --bootstrap-server localhost:1 describe
transactions --command-config HASTE --bootstrap-server localhost:1 list
topics --list --command-config HASTE --bootstrap-server FOREIGN
get-offsets --command-config HASTE --bootstrap-server FOREIGN
cluster cluster-id -c HASTE -b FOREIGN
topics --list --bootstrap-server nonsense
topics --list --command-config /no/such/file
topics --delete --topic orders
topics --delete --topic orders
topics --delete --topic orders --if-exists
topics --list --exclude-internal
"""
# Node 3 is down. It has the only replica of spread-2, and led safe-2. The group has read 6 of the 9 records of each topic.
DEGRADED = f"""
topics --describe --exclude-internal
topics --describe --unavailable-partitions
topics --describe --under-replicated-partitions --exclude-internal
cluster list-endpoints -b BROKER --include-fenced-brokers
consumer-groups --list
consumer-groups --describe --group readers
consumer-groups --reset-offsets --group readers --topic spread --to-earliest --execute
consumer-groups --reset-offsets --group readers --topic spread:0,1 --shift-by -1 --execute
get-offsets --topic safe
get-offsets --topic spread --partitions 0,1
transactions list
console-producer --topic spread {ROUND_ROBIN} << a\\nb\\nc\\nd\\n
console-producer --topic safe {ROUND_ROBIN} << a\\nb\\nc\\n
console-producer --topic spread << e\\nf\\n
{READ} spread --from-beginning
{READ} safe --from-beginning --max-messages 12
get-offsets --topic safe
{READ} safe --group readers --max-messages 6
{READ} spread --group readers
console-consumer --timeout-ms 1000 --topic spread --partition 2 --offset earliest
producer-perf-test --topic spread --num-records 2000 --record-size 100 --throughput -1 --reporting-interval 600000
consumer-perf-test --topic spread --num-records 2012
leader-election --election-type preferred --topic safe --partition 2
"""
SHARE = "console-share-consumer --timeout-ms 20000 --topic"
DELIVERY = "--formatter-property print.offset=true --formatter-property print.delivery=true"
NEWER = "--command-property group.protocol=consumer"
# The topic `jobs` has one partition with 6 records, and `words` two with 3 each. See `fill` for the groups.
GROUPS = f"""
groups --list
groups --list --consumer
groups --list --share
groups --list --group-type streams
consumer-groups --list --type --state
consumer-groups --list --type consumer --state reconciling
consumer-groups --describe --group steady --verbose
consumer-groups --describe --all-groups --members --verbose
consumer-groups --describe --all-groups --state --verbose
consumer-groups --describe --group busy
consumer-groups --describe --group counter
consumer-groups --describe --group nowhere
consumer-groups --reset-offsets --group steady --all-topics --to-earliest --execute
consumer-groups --delete-offsets --group steady --topic words
consumer-groups --delete --group steady
consumer-groups --validate-regex \\Qa.\\E\\pL+
consumer-groups --validate-regex [a
consumer-groups --validate-regex (?!a)
{READ} jobs --group newer --from-beginning --max-messages 2 {NEWER}
{READ} jobs --group newer --max-messages 1 {NEWER} --command-property group.remote.assignor=range
consumer-groups --describe --group newer
consumer-groups --describe --group newer --state
consumer-groups --reset-offsets --group newer --all-topics --shift-by 1 --execute
consumer-groups --delete --group newer
configs --alter --group workers --add-config share.auto.offset.reset=earliest,share.record.lock.duration.ms=45000
configs --alter --group workers --add-config share.auto.offset.reset=never
configs --alter --entity-type groups --entity-name workers --delete-config share.record.lock.duration.ms
pause 1000
configs --describe --group workers
configs --describe --entity-type groups
configs --describe --group nowhere
{SHARE} jobs --group workers --max-messages 2 {DELIVERY}
pause 500
share-groups --describe --group workers
{SHARE} jobs --group workers --max-messages 1 --reject {DELIVERY}
{SHARE} jobs --group workers --max-messages 1 --release {DELIVERY}
{SHARE} jobs --group workers --max-messages 3 --property print.delivery=true
pause 500
share-groups --describe --group workers --offsets --verbose
{SHARE} jobs --reject --release
{SHARE} jobs --group a --command-property group.id=b
console-share-consumer --group workers
share-groups --list
share-groups --list --state
share-groups --list --state stable,dead
share-groups --list --state assigning
share-groups --list --members
share-groups --describe --group busy
share-groups --describe --all-groups --members
share-groups --describe --group busy --members --verbose
share-groups --describe --all-groups --state
share-groups --describe --group busy --state --verbose
share-groups --describe --group steady
share-groups --describe --group nowhere
share-groups --describe
share-groups --describe --group busy --members --state
share-groups --reset-offsets --group workers --topic jobs --to-earliest --dry-run
share-groups --reset-offsets --group workers --all-topics --to-offset 4 --execute
share-groups --reset-offsets --group workers --topic jobs --to-current --export --dry-run
share-groups --reset-offsets --group workers --from-file JOBS-PLAN --execute
share-groups --reset-offsets --group workers --topic words:1 --to-datetime 2020-01-01T00:00:00.000 --execute
share-groups --describe --group workers
{SHARE} jobs --group workers --max-messages 5 {DELIVERY}
share-groups --reset-offsets --group fresh --topic words --to-latest --execute
share-groups --reset-offsets --group busy --topic words --to-latest --execute
share-groups --reset-offsets --group steady --topic jobs --to-latest --execute
share-groups --reset-offsets --group workers --topic jobs:7 --to-latest --execute
share-groups --reset-offsets --group workers --topic jobs --to-latest
share-groups --reset-offsets --group workers --to-latest --execute
share-groups --reset-offsets --group workers --topic jobs --execute
share-groups --reset-offsets --all-groups --topic jobs --to-latest --execute
share-groups --delete-offsets --group workers --topic words --topic nowhere
share-groups --delete-offsets --group busy --topic words
share-groups --delete-offsets --group nowhere --topic words
share-groups --delete-offsets --group fresh --topic words
share-groups --describe --group fresh
share-groups --delete --group fresh
share-groups --delete --group busy --group steady --group workers
share-groups --delete --group busy --topic jobs
share-groups --delete
share-groups --group busy
streams-groups --list
streams-groups --list --state
streams-groups --list --state empty
streams-groups --list --topology
streams-groups --describe --group counter
streams-groups --describe --group counter --offsets --verbose
streams-groups --describe --all-groups --members
streams-groups --describe --group counter --members --verbose
streams-groups --describe --all-groups --state
streams-groups --describe --group counter --state --verbose
streams-groups --describe --group counter --topology
streams-groups --describe --group idle
streams-groups --describe --group steady
streams-groups --describe --group nowhere
streams-groups --describe --group counter --state --topology
streams-groups --reset-offsets --group counter --all-input-topics --to-earliest --execute
streams-groups --reset-offsets --group idle --all-input-topics --to-latest --dry-run
streams-groups --reset-offsets --group idle --input-topic words:0 --shift-by 1 --execute
streams-groups --reset-offsets --group idle --input-topic words --to-current --export --dry-run
streams-groups --reset-offsets --group idle --input-topic jobs --to-earliest --execute
streams-groups --reset-offsets --group idle --all-input-topics --to-earliest --execute --delete-internal-topic nowhere
streams-groups --reset-offsets --group idle --all-input-topics --to-earliest --execute --delete-all-internal-topics
streams-groups --reset-offsets --group idle --all-input-topics --to-earliest --dry-run --delete-all-internal-topics
streams-groups --reset-offsets --group idle --to-earliest --execute
streams-groups --reset-offsets --group idle --all-input-topics --to-earliest
streams-groups --delete-offsets --group counter --input-topic words
streams-groups --delete-offsets --group idle --input-topic words:0 --input-topic nowhere
streams-groups --delete-offsets --group idle --all-input-topics
streams-groups --delete-offsets --group idle
streams-groups --delete --group old --delete-all-internal-topics
streams-groups --delete --group odd --delete-all-internal-topics
streams-groups --delete --group counter --group steady --group idle
streams-groups --delete --group idle --execute
streams-groups --group idle
pause 500
topics --list --exclude-internal
groups --list
"""
# The user, a line of the session, and what must be printed. HMAC is that of a token which `client` has created.
TOKENS = [
    ("stranger", "--describe --owner-principal User:client", "tokens : 0"),
    ("admin", "--describe --owner-principal User:client", r"(?s)tokens : 1.*User:client +User:client +\[User:node\]"),
    ("stranger", "--renew --renew-time-period -1 --hmac HMAC", "not valid Owner/Renewer"),
    ("client", "--renew --renew-time-period 3600000 --hmac HMAC", "Completed renew"),
    ("stranger", "--create --max-life-time-period -1 --owner-principal User:client", "authorization failed"),
    ("admin", "--create --max-life-time-period -1 --owner-principal User:stranger", "User:stranger +User:admin"),
    ("token", "--create --max-life-time-period -1", "not allowed"),
    ("client", "--expire --expiry-time-period -1 --hmac HMAC", "Completed expire"),
    ("client", "--expire --expiry-time-period -1 --hmac HMAC", "not found"),
]
DEAD = [line for line in SESSION.splitlines() if "localhost:1" in line or "FOREIGN" in line]
# Lines of the session whose output is known not to equal Kafka's, each with its reason.
KNOWN = {
    "consumer-groups --list --state nonsense": "Kafka names the states in an order that changes",
    "consumer-groups --describe": "Kafka names the flags in an order that changes",
    "share-groups --list --state assigning": "Kafka names the states in an order that changes",
    "cluster unregister -b BROKER --id seven": "Kafka names the Java type of the number",
    "metadata-quorum remove-controller --controller-id 9 --controller-directory-id short": "Kafka has the text of a Java exception",
    "storage format -c NODE -t 4L6g3nShT-eMCtK--X86sw --standalone -r 4.0": "Kafka also prints a Java object with the levels",
    "delete-records --offset-json-file BROKEN": "Ottla says where the JSON is wrong",
    "topics --list --bootstrap-server nonsense": "Kafka also says that it could not create a Java object",
    "topics --list --command-config /no/such/file": "Ottla says what is wrong with the file",
    **{line: "Ottla says which connection fails, and why" for line in DEAD},
}


# Tools that wait for records or measure.
SLOW = {"console-consumer", "consumer-perf-test", "e2e-latency", "producer-perf-test", "verifiable-consumer", "verifiable-producer"}
# What the tools are compared against.
KINDS = ["ottla", "kafka", "degraded", "tokens", "groups", "kafka-groups"]
# Tools that need no broker.
OFFLINE = {"dump-log", "storage"}


class Foreign(socketserver.BaseRequestHandler):
    """A server that does not speak Kafka's protocol."""

    def handle(self):
        self.request.recv(1000)
        self.request.sendall(b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n")


def session(broker, lines, foreign=0):
    """[(the line, the tool, its arguments, its input)]"""
    _, controller = broker.ports
    words = {"BROKER": broker.address, "CONTROLLER": f"127.0.0.1:{controller}", "FOREIGN": f"127.0.0.1:{foreign}",
             "LISTENER": f"PLAINTEXT://{broker.address}"}
    # As the broker names it, inside a string of JSON. Other files keep the path of Linux, since the tools of Kafka create it.
    data = wine.windows_path(broker.data).replace("\\", "\\\\") if wine.is_launcher(broker.binary) else str(broker.data)
    for name, text in FILES.items():
        path = broker.directory / name
        path.write_text(text.replace("DATA", data if text.startswith("{") else str(broker.data)))
        words[name] = str(path)
    steps = []
    for line in lines.strip().splitlines():
        call, _, text = line.partition(" << ")
        tool, *given = call.split()
        arguments = [words.get(word, word) for word in given]
        names_broker = any(word in ("BROKER", "CONTROLLER", "FOREIGN", "--bootstrap-server") for word in given)
        if tool not in OFFLINE | {"pause"} and not names_broker and tool != "cluster":
            arguments = ["--bootstrap-server", broker.address, *arguments]
        steps.append((line, tool, arguments, text))
    return steps


def java(steps, directory):
    """What Kafka's tools print."""
    script = directory / "script"
    script.write_text("".join("\t".join([CLASSES[tool], *arguments, text]) + "\n" for _, tool, arguments, text in steps))
    command = software.java("ToolSession.java", *software.KAFKA_COORDINATES)()
    done = subprocess.run([*map(str, command), script, "no address"], stdin=subprocess.DEVNULL, capture_output=True, text=True)
    printed = [line.replace("\\\\", "\0").replace("\\n", "\n").replace("\0", "\\") for line in done.stdout.splitlines()]
    if len(printed) != len(steps):
        raise RuntimeError(f"{len(printed)} of {len(steps)} tools ran: {done.stderr[-2000:]}")
    return printed


def native(steps, binary):
    """What Ottla's print under Kafka's names, and the seconds of each."""
    printed, seconds = [], []
    for _, tool, arguments, text in steps:
        if tool == "pause":
            time.sleep(int(arguments[0]) / 1000)
            printed.append("")
            continue
        begun = time.monotonic()
        # A script cannot pass on the name under which it was called.
        executable = binary.with_name(f"kafka-{tool}.exe") if wine.is_launcher(binary) else binary
        done = subprocess.run([f"kafka-{tool}", *arguments], executable=executable, input=text.replace("\\n", "\n"), text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=100)
        seconds.append((time.monotonic() - begun, tool))
        printed.append((f"exit {done.returncode}: " if done.returncode else "") + done.stdout)
    return printed, seconds


def dumps(data):
    """Steps that print the files of a stopped broker."""
    def files(*patterns):
        return ",".join(str(path) for pattern in patterns for path in sorted(data.glob(pattern)))

    calls = [
        ["--files", files("a.b-0/*.log", "a.b-0/*.index", "a.b-0/*.timeindex", "a.b-0/*.snapshot"), "--print-data-log"],
        ["--files", files("perf-0/*.log", "perf-0/*.index", "perf-0/*.timeindex", "perf-0/*.snapshot", "perf-0/*.txnindex")],
        ["--files", files("perf-0/*.log"), "--deep-iteration", "--skip-record-metadata"],
        ["--files", files("__consumer_offsets-*/*.log"), "--offsets-decoder"],
        ["--files", files("__transaction_state-*/*.log"), "--transaction-log-decoder"],
        ["--files", files("__cluster_metadata-0/*.log", "__cluster_metadata-0/*.checkpoint"), "--cluster-metadata-decoder"],
        ["--files", files("perf-0/*.index"), "--index-sanity-check"],
        ["--files", files("perf-0/*.timeindex"), "--verify-index-only"],
        ["--files", files("*/leader-epoch-checkpoint")],
        ["--files", "/no/such/file.log"],
        ["--print-data-log"],
    ]
    return [(" ".join(["dump-log", *arguments])[:200], "dump-log", arguments, "") for arguments in calls]


# What is taken out of both outputs: addresses, ids, the texts of all flags, advice about the client's own protocol, and the
# groups that Kafka's console consumer leaves behind when it is given none.
OUT = [
    (r"(localhost|127\.0\.0\.1)[: ]+\d+", "HOST:PORT"),
    (r"/tmp/[A-Za-z0-9_./-]*", "DIR"),
    (r"Z:\\+tmp\\[A-Za-z0-9_.\\-]*", "DIR"),
    (r"TopicId: \S{22}", "TopicId: ID"),
    (r"(?ms)^(Option .*?Description|Usage: ).*", ""),
    (r"(?m)^\s*Suppressed: .*", ""),
    (r"\b\d{13}\b", "TIME"),
    # Kafka logs it, and its log is off here. The check `tool-groups` compares it.
    (r"WARN New offset .*\n", ""),
    # Ottla's own command of `storage`.
    (r"'verify','set-aside',(?='version-mapping')", ""),
    (r"(?m)^.*(The consumer rebalance protocol \(KIP-848\)|console-consumer-\d+).*\n?", ""),
]
EXIT = re.compile(r"\Aexit \d+")
# Java's exceptions. Their texts count, once.
EXCEPTION = re.compile(r"(Caused by: )?(java|joptsimple|org\.apache\.kafka)\.[\w.]+(Exception|Error)(: |$)")


def normalised(text, tool):
    """The lines in an order of their own: Kafka's is often that of a hash table."""
    # After "usage:", errors are wrapped, also within words.
    text = re.sub(r"(?s)usage: .*?error: (.*)", lambda found: "".join(found[1].split()), text)
    for pattern, replacement in [*OUT, *MEASURED.get(tool, [])]:
        text = re.sub(pattern, replacement, text)
    lines, traces = set(), set()
    for line in text.splitlines():
        if tool.startswith("verifiable-"):
            # Jackson writes the fields in the order of reflection, which differs between JVMs.
            line = ",".join(sorted(re.split(r"[{},]", line))) if line.startswith("{") else line
        is_trace = EXCEPTION.match(line)
        while found := EXCEPTION.search(line):
            line = line[:found.start()] + line[found.end():]
        (traces if is_trace else lines).add(" ".join(line.split()))
    lines |= {trace for trace in traces if not any(trace in line for line in lines)}
    return sorted(lines - {""})


# Besides, what the tools that measure print; of the others, sizes and times.
MEASURED = {
    "delegation-tokens": [(r"\S{86}==", "HMAC"), (r"(?m)(^|: )[\w-]{22}(?= |$)", "ID"), (r"\d{4}-\d\d-\d\dT\d\d:\d\d", "DATE")],
    # Only a slow run prints its progress before the summary.
    "producer-perf-test": [(r"(?m)^(\d+ records sent.* max latency|In steady state)\.$", ""), (r"(?m)^(\d+( steady state)? records sent).*", r"\1")],
    "consumer-perf-test": [(r"(?m)^\d{4}-\d\d-\d\d [^,]+, [^,]+, [^,]+, [^,]+, (\d+),.*", r"\1 records")],
    "e2e-latency": [(r"\d+\.\d+(E-?\d+)?|= \d+", "N")],
    "verifiable-producer": [(r'"avg_throughput":[^}]+', "N")],
    "log-dirs": [(r'"size":\d+', "N"), (r"(?<=[\[}]),?(?=[{\]])", "\n")],
    "transactions": [(r"\b\d+\b", "N")],
    "storage": [(r"directory.id=\S{22}", "ID")],
    "metadata-quorum": [(r"HighWatermark: +\d+", "N"), (r"\b[A-Za-z0-9_-]{22}\b", "ID"), (r"(?m)^(\d+)\s+ID\s+\d+", r"\1 ID N"), (r"\d+ ms ago", "N")],
    "features": [(r"Epoch: \d+", "N")],
}


def compare(steps, expected, seen):
    counts = []
    for (line, tool, *_), wanted, got in zip(steps, expected, seen, strict=True):
        with isolated(line, counts):
            # Whatever is printed, the exit codes are equal.
            is_known = line in KNOWN and EXIT.findall(wanted) == EXIT.findall(got)
            wanted, got = ("\n".join(normalised(text, tool)) for text in (wanted, got))
            if not is_known:
                same(got, wanted)
            counts.append(PASSED if got == wanted else SKIPPED)
    return total(counts)


def degrade(cluster):
    """Fills a cluster for the session DEGRADED, and kills its third node."""
    first = cluster.nodes[0]

    def call(line, text=""):
        tool, *arguments = line.split()
        return subprocess.run([first.binary, tool, "--bootstrap-server", first.address, *arguments], input=text, text=True, capture_output=True,
                              timeout=100, check=True).stdout

    for topic, replicas in (("spread", "1,2,3"), ("safe", "1:2:3,2:3:1,3:1:2")):
        call(f"topics --create --topic {topic} --replica-assignment {replicas}")
        call(f"console-producer --topic {topic} {ROUND_ROBIN}", "1\n2\n3\n4\n5\n6\n")
        call(f"console-consumer --topic {topic} --group readers --from-beginning --max-messages 6")
        call(f"console-producer --topic {topic} {ROUND_ROBIN}", "7\n8\n9\n")
    cluster.nodes[2].kill()
    until("node 3 is out of all partitions", lambda: not re.search(r"Isr: [\d,]*3", call("topics --describe")))


def compare_degraded(binary):
    outputs = []
    for tools in ("java", "native"):
        settings = ["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=3"]
        with tempfile.TemporaryDirectory() as directory, Cluster(directory, binary, settings=settings) as cluster:
            degrade(cluster.start())
            steps = session(cluster.nodes[0], DEGRADED)
            outputs.append(java(steps, Path(directory)) if tools == "java" else native(steps, binary)[0])
    return compare(steps, *outputs)


def fill(broker, binary):
    """Creates the topics and groups of the session GROUPS."""
    native(session(broker, f"""
topics --create --topic jobs
topics --create --topic words --partitions 2
console-producer --topic jobs --command-property linger.ms=500 << 0\\n1\\n2\\n3\\n4\\n5\\n
console-producer --topic words {ROUND_ROBIN} << a\\nb\\nc\\nd\\ne\\nf\\n
"""), binary)
    groups = live_groups.LiveGroups(broker.address)
    for group in ("steady", "moving"):
        groups.join_consumer_group(group, "first", "words", InstanceId="static")
        groups.commit(group, "first", "words", {0: 1})
    groups.join_consumer_group("moving", "second", "words", waits=False)
    until("the second member has a target", lambda: "words:1" in native(session(broker, "consumer-groups --describe --group moving --members --verbose"), binary)[0][0])
    groups.join_share_group("busy", "worker", "words")
    # The internal topics of `odd` do not have its name.
    for group, prefix in (("counter", None), ("idle", None), ("old", None), ("odd", "other")):
        groups.join_streams_group(group, "thread", "words", prefix)
        groups.commit(group, "thread", "words", {0: 1} if group == "counter" else {0: 1, 1: 2})
        if group != "counter":
            groups.leave("StreamsGroupHeartbeat", group, "thread")


def internal_records(broker, binary):
    """Steps that print what the groups have written, from the topics and from their files."""
    lines = []
    for topic, formatter, decoder in (("__consumer_offsets", "ShareGroupMessageFormatter", "offsets"),
                                      ("__share_group_state", "group.share.ShareGroupStateMessageFormatter", "share-group-state")):
        end = native(session(broker, f"get-offsets --topic {topic}"), binary)[0][0].strip().rpartition(":")[2]
        lines.append(f"console-consumer --topic {topic} --partition 0 --offset earliest --max-messages {end} --formatter {TOOLS}consumer.{formatter}")
        lines.append(f"dump-log --files {broker.data}/{topic}-0/{0:020}.log --{decoder}-decoder")
    return session(broker, "\n".join(lines))


def compare_groups(binary, kafka):
    outputs = []
    settings = ["offsets.topic.num.partitions=1", *live_groups.SETTINGS]
    for tools in ("java", "native"):
        with tempfile.TemporaryDirectory() as directory, Broker(directory, kafka, binary, settings=settings) as broker:
            fill(broker.format().start(), binary)
            steps = session(broker, GROUPS)
            outputs.append(java(steps, Path(directory)) if tools == "java" else native(steps, binary)[0])
            if tools == "native":
                records = internal_records(broker, binary)
                steps += records
                outputs[0] += java(records, Path(directory))
                outputs[1] += native(records, binary)[0]
    return compare(steps, *outputs)


def token_steps(broker, security, binary):
    """Creates a token; returns the steps of TOKENS."""
    def steps(user, line):
        return session(broker, f"delegation-tokens --command-config {logins[user].file(broker.directory)} {line}")

    def printed(user, line):
        return native(steps(user, line), binary)[0][0]

    logins = {"admin": security.admin, "client": security.client, "stranger": security.stranger}
    token, hmac = printed("client", "--create --max-life-time-period -1 --renewer-principal User:node").splitlines()[-1].split()[:2]
    until("the broker knows the token", lambda: "tokens : 1" in printed("client", "--describe"))
    logins["token"] = dataclasses.replace(security.client, user=token, password=hmac, is_token=True)
    return [step for user, line, _ in TOKENS for step in steps(user, line.replace("HMAC", hmac))]


def compare_tokens(binary):
    """The broker is no controller, so it forwards the requests."""
    outputs, security = [], Security()
    for tools in ("java", "native"):
        with tempfile.TemporaryDirectory() as directory, Cluster(directory, binary, nodes=1, security=security) as cluster:
            broker = cluster.add_broker()
            cluster.start()
            steps = token_steps(broker, security, binary)
            outputs.append(java(steps, Path(directory)) if tools == "java" else native(steps, binary)[0])
    for (*_, pattern), text in zip(TOKENS, outputs[1]):
        expect(pattern, text)
    return compare(steps, *outputs)


def options(parser):
    parser.add_argument("--broker", action="append", choices=KINDS, help="only against this broker")
    add_option.binary(parser)


def compare_against(kind: str, binary: Path) -> tuple[int, int, int]:
    if kind in ("degraded", "tokens"):
        return (compare_degraded if kind == "degraded" else compare_tokens)(binary)
    if kind.endswith("groups"):
        return compare_groups(binary, kind == "kafka-groups")
    outputs = []
    # Kafka has an authorizer, and the tools the right to do everything.
    settings = ["group.initial.rebalance.delay.ms=0"]
    if kind == "kafka":
        settings += ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"]
    for tools in ("java", "native"):
        directory = Path(tempfile.mkdtemp(prefix=f"ottla-tools-{kind}-"))
        with Broker(directory, kind == "kafka", binary, settings=settings) as broker:
            broker.format(["eligible.leader.replicas.version=0"]).start()
            with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Foreign) as foreign:
                threading.Thread(target=foreign.serve_forever, daemon=True).start()
                steps = session(broker, SESSION, foreign.server_address[1])
                if tools == "java":
                    outputs.append(java(steps, directory))
                else:
                    printed, seconds = native(steps, binary)
                    outputs.append(printed)
                foreign.shutdown()
            broker.stop()
    files = dumps(broker.data)
    steps += files
    outputs[0] += java(files, directory)
    outputs[1] += native(files, binary)[0]
    counts = compare(steps, *outputs)
    quick = sorted(took for took, tool in seconds if tool not in SLOW)
    print(f"  median of a tool {quick[len(quick) // 2] * 1000:.0f} ms, longest {quick[-1] * 1000:.0f} ms", flush=True)
    return counts


def run(arguments):
    binary = arguments.binary or software.ottla()
    counts = []
    for kind in arguments.broker or KINDS:
        print(f"against {kind}", flush=True)
        with isolated(f"against {kind}", counts):
            counts.append(compare_against(kind, binary))
    return total(counts)
