//! The broker's keys as typed constants, for [`Config::get`](super::Config::get). `[P]`
//!
//! Only keys that the code reads; `definition.rs` has all.

use std::marker::PhantomData;

/// A key whose value is a `T`.
#[derive(Debug)]
pub struct Key<T> {
    /// Its name.
    pub name: &'static str,
    value: PhantomData<fn() -> T>,
}

// Not derived, because a key can be copied even if its value type cannot.
impl<T> Clone for Key<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Key<T> {}

impl<T> Key<T> {
    const fn new(name: &'static str) -> Self {
        Self { name, value: PhantomData }
    }
}

macro_rules! keys {
    ($($constant:ident: $rust:ty = $name:literal,)+) => {
        $(
            #[doc = concat!("`", $name, "`")]
            pub const $constant: Key<$rust> = Key::new($name);
        )+

        /// The name of each key, and whether its default can be read as its Rust type.
        #[cfg(test)]
        fn read_defaults() -> Vec<(&'static str, bool)> {
            use super::value::{FromValue, Value};
            use super::definition::{Scope, table};
            fn reads<T: FromValue>(name: &str) -> bool {
                let key = table().get(Scope::Broker, name).expect("a key of the table");
                let some = key.default.clone().or_else(|| Value::parse(key.kind, "0").ok());
                some.is_some_and(|value| T::from_value(&value).is_some())
            }
            vec![$(($name, reads::<$rust>($name))),+]
        }
    };
}

keys! {
    ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MAX_MS: i32 = "add.partitions.to.txn.retry.backoff.max.ms",
    ADD_PARTITIONS_TO_TXN_RETRY_BACKOFF_MS: i32 = "add.partitions.to.txn.retry.backoff.ms",
    ADVERTISED_LISTENERS: Option<Vec<String>> = "advertised.listeners",
    ALTER_CONFIG_POLICY_CLASS_NAME: Option<String> = "alter.config.policy.class.name",
    AUTHORIZER_CLASS_NAME: String = "authorizer.class.name",
    AUTO_CREATE_TOPICS_ENABLE: bool = "auto.create.topics.enable",
    AUTO_LEADER_REBALANCE_ENABLE: bool = "auto.leader.rebalance.enable",
    BROKER_HEARTBEAT_INTERVAL_MS: i32 = "broker.heartbeat.interval.ms",
    BROKER_ID: i32 = "broker.id",
    BROKER_RACK: Option<String> = "broker.rack",
    BROKER_SESSION_TIMEOUT_MS: i32 = "broker.session.timeout.ms",
    CONFIG_PROVIDERS: Vec<String> = "config.providers",
    CONNECTION_FAILED_AUTHENTICATION_DELAY_MS: i32 = "connection.failed.authentication.delay.ms",
    CONNECTIONS_MAX_IDLE_MS: i64 = "connections.max.idle.ms",
    CONTROLLED_SHUTDOWN_ENABLE: bool = "controlled.shutdown.enable",
    CONTROLLER_LISTENER_NAMES: Vec<String> = "controller.listener.names",
    CONTROLLER_QUORUM_AUTO_JOIN_ENABLE: bool = "controller.quorum.auto.join.enable",
    CONTROLLER_QUORUM_BOOTSTRAP_SERVERS: Vec<String> = "controller.quorum.bootstrap.servers",
    CONTROLLER_QUORUM_ELECTION_BACKOFF_MAX_MS: i32 = "controller.quorum.election.backoff.max.ms",
    CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS: i32 = "controller.quorum.election.timeout.ms",
    CONTROLLER_QUORUM_FETCH_MAX_BYTES: i32 = "controller.quorum.fetch.max.bytes",
    CONTROLLER_QUORUM_FETCH_SNAPSHOT_MAX_BYTES: i32 = "controller.quorum.fetch.snapshot.max.bytes",
    CONTROLLER_QUORUM_FETCH_TIMEOUT_MS: i32 = "controller.quorum.fetch.timeout.ms",
    CONTROLLER_QUORUM_REQUEST_TIMEOUT_MS: i32 = "controller.quorum.request.timeout.ms",
    CONTROLLER_QUORUM_RETRY_BACKOFF_MS: i32 = "controller.quorum.retry.backoff.ms",
    CONTROLLER_QUORUM_VOTERS: Vec<String> = "controller.quorum.voters",
    CONTROLLER_QUOTA_WINDOW_NUM: i32 = "controller.quota.window.num",
    CONTROLLER_QUOTA_WINDOW_SIZE_SECONDS: i32 = "controller.quota.window.size.seconds",
    CONTROLLER_SOCKET_TIMEOUT_MS: i32 = "controller.socket.timeout.ms",
    CORDONED_LOG_DIRS: Vec<String> = "cordoned.log.dirs",
    CREATE_TOPIC_POLICY_CLASS_NAME: Option<String> = "create.topic.policy.class.name",
    DEFAULT_REPLICATION_FACTOR: i32 = "default.replication.factor",
    DELEGATION_TOKEN_EXPIRY_CHECK_INTERVAL_MS: i64 = "delegation.token.expiry.check.interval.ms",
    DELEGATION_TOKEN_EXPIRY_TIME_MS: i64 = "delegation.token.expiry.time.ms",
    DELEGATION_TOKEN_MAX_LIFETIME_MS: i64 = "delegation.token.max.lifetime.ms",
    DELEGATION_TOKEN_SECRET_KEY: Option<String> = "delegation.token.secret.key",
    DELETE_TOPIC_ENABLE: bool = "delete.topic.enable",
    EARLY_START_LISTENERS: Option<Vec<String>> = "early.start.listeners",
    ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE: bool = "errors.deadletterqueue.auto.create.topics.enable",
    ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX: String = "errors.deadletterqueue.topic.name.prefix",
    FETCH_MAX_BYTES: i32 = "fetch.max.bytes",
    FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE: bool = "follower.fetch.last.tiered.offset.enable",
    FOLLOWER_REPLICATION_THROTTLED_RATE: Option<i64> = "follower.replication.throttled.rate",
    GROUP_CONSUMER_ASSIGNORS: Vec<String> = "group.consumer.assignors",
    GROUP_CONSUMER_MAX_SIZE: i32 = "group.consumer.max.size",
    GROUP_CONSUMER_MIGRATION_POLICY: String = "group.consumer.migration.policy",
    GROUP_CONSUMER_REGEX_REFRESH_INTERVAL_MS: i32 = "group.consumer.regex.refresh.interval.ms",
    GROUP_CONSUMER_SESSION_TIMEOUT_MS: i32 = "group.consumer.session.timeout.ms",
    GROUP_COORDINATOR_BACKGROUND_THREADS: i32 = "group.coordinator.background.threads",
    GROUP_COORDINATOR_REBALANCE_PROTOCOLS: Vec<String> = "group.coordinator.rebalance.protocols",
    GROUP_INITIAL_REBALANCE_DELAY_MS: i32 = "group.initial.rebalance.delay.ms",
    GROUP_MAX_SESSION_TIMEOUT_MS: i32 = "group.max.session.timeout.ms",
    GROUP_MAX_SIZE: i32 = "group.max.size",
    GROUP_MIN_SESSION_TIMEOUT_MS: i32 = "group.min.session.timeout.ms",
    GROUP_SHARE_ASSIGNORS: Vec<String> = "group.share.assignors",
    GROUP_SHARE_INITIALIZE_RETRY_INTERVAL_MS: i32 = "group.share.initialize.retry.interval.ms",
    GROUP_SHARE_MAX_SHARE_SESSIONS: i32 = "group.share.max.share.sessions",
    GROUP_SHARE_MAX_SIZE: i32 = "group.share.max.size",
    GROUP_SHARE_PERSISTER_CLASS_NAME: String = "group.share.persister.class.name",
    GROUP_SHARE_SESSION_TIMEOUT_MS: i32 = "group.share.session.timeout.ms",
    GROUP_STREAMS_ASSIGNORS: Vec<String> = "group.streams.assignors",
    GROUP_STREAMS_MAX_SIZE: i32 = "group.streams.max.size",
    GROUP_STREAMS_SESSION_TIMEOUT_MS: i32 = "group.streams.session.timeout.ms",
    INITIAL_BROKER_REGISTRATION_TIMEOUT_MS: i32 = "initial.broker.registration.timeout.ms",
    INTER_BROKER_LISTENER_NAME: Option<String> = "inter.broker.listener.name",
    LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS: i64 = "leader.imbalance.check.interval.seconds",
    LEADER_REPLICATION_THROTTLED_RATE: Option<i64> = "leader.replication.throttled.rate",
    LISTENER_SECURITY_PROTOCOL_MAP: String = "listener.security.protocol.map",
    LISTENERS: Vec<String> = "listeners",
    LOG_CLEANER_BACKOFF_MS: i64 = "log.cleaner.backoff.ms",
    LOG_CLEANER_DEDUPE_BUFFER_SIZE: i64 = "log.cleaner.dedupe.buffer.size",
    LOG_CLEANER_ENABLE: bool = "log.cleaner.enable",
    LOG_CLEANER_IO_BUFFER_LOAD_FACTOR: f64 = "log.cleaner.io.buffer.load.factor",
    LOG_CLEANER_IO_BUFFER_SIZE: i32 = "log.cleaner.io.buffer.size",
    LOG_CLEANER_IO_MAX_BYTES_PER_SECOND: f64 = "log.cleaner.io.max.bytes.per.second",
    LOG_CLEANER_THREADS: i32 = "log.cleaner.threads",
    LOG_CLEANUP_POLICY: Vec<String> = "log.cleanup.policy",
    LOG_DIR: Vec<String> = "log.dir",
    LOG_DIRS: Option<Vec<String>> = "log.dirs",
    LOG_FLUSH_OFFSET_CHECKPOINT_INTERVAL_MS: i32 = "log.flush.offset.checkpoint.interval.ms",
    LOG_FLUSH_START_OFFSET_CHECKPOINT_INTERVAL_MS: i32 = "log.flush.start.offset.checkpoint.interval.ms",
    LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS: i64 = "log.message.timestamp.after.max.ms",
    LOG_RETENTION_CHECK_INTERVAL_MS: i64 = "log.retention.check.interval.ms",
    LOG_RETENTION_HOURS: i32 = "log.retention.hours",
    LOG_RETENTION_MINUTES: Option<i32> = "log.retention.minutes",
    LOG_RETENTION_MS: Option<i64> = "log.retention.ms",
    LOG_ROLL_JITTER_MS: Option<i64> = "log.roll.jitter.ms",
    LOG_ROLL_MS: Option<i64> = "log.roll.ms",
    MAX_CONNECTION_CREATION_RATE: i32 = "max.connection.creation.rate",
    MAX_CONNECTIONS: i32 = "max.connections",
    MAX_CONNECTIONS_PER_IP: i32 = "max.connections.per.ip",
    MAX_CONNECTIONS_PER_IP_OVERRIDES: String = "max.connections.per.ip.overrides",
    MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS: i32 = "max.incremental.fetch.session.cache.slots",
    MAX_REQUEST_PARTITION_SIZE_LIMIT: i32 = "max.request.partition.size.limit",
    MESSAGE_MAX_BYTES: i32 = "message.max.bytes",
    METADATA_LOG_DIR: Option<String> = "metadata.log.dir",
    METADATA_LOG_MAX_RECORD_BYTES_BETWEEN_SNAPSHOTS: i64 = "metadata.log.max.record.bytes.between.snapshots",
    METADATA_LOG_MAX_SNAPSHOT_INTERVAL_MS: i64 = "metadata.log.max.snapshot.interval.ms",
    METADATA_LOG_SEGMENT_BYTES: i32 = "metadata.log.segment.bytes",
    METADATA_LOG_SEGMENT_MS: i64 = "metadata.log.segment.ms",
    METADATA_MAX_IDLE_INTERVAL_MS: i32 = "metadata.max.idle.interval.ms",
    METADATA_MAX_RETENTION_BYTES: i64 = "metadata.max.retention.bytes",
    METADATA_MAX_RETENTION_MS: i64 = "metadata.max.retention.ms",
    MIN_INSYNC_REPLICAS: i32 = "min.insync.replicas",
    NODE_ID: i32 = "node.id",
    NUM_PARTITIONS: i32 = "num.partitions",
    NUM_RECOVERY_THREADS_PER_DATA_DIR: i32 = "num.recovery.threads.per.data.dir",
    NUM_REPLICA_ALTER_LOG_DIRS_THREADS: Option<i32> = "num.replica.alter.log.dirs.threads",
    NUM_REPLICA_FETCHERS: i32 = "num.replica.fetchers",
    OFFSET_METADATA_MAX_BYTES: i32 = "offset.metadata.max.bytes",
    OFFSETS_COMMIT_TIMEOUT_MS: i32 = "offsets.commit.timeout.ms",
    OFFSETS_RETENTION_CHECK_INTERVAL_MS: i64 = "offsets.retention.check.interval.ms",
    OFFSETS_RETENTION_MINUTES: i32 = "offsets.retention.minutes",
    OFFSETS_TOPIC_NUM_PARTITIONS: i32 = "offsets.topic.num.partitions",
    OFFSETS_TOPIC_REPLICATION_FACTOR: i16 = "offsets.topic.replication.factor",
    OFFSETS_TOPIC_SEGMENT_BYTES: i32 = "offsets.topic.segment.bytes",
    OTTLA_AUTO_CREATE_TOPICS_WAIT_ENABLE: bool = "ottla.auto.create.topics.wait.enable",
    OTTLA_BREAKPOINTS_ENABLE: bool = "ottla.breakpoints.enable",
    OTTLA_COMPRESSED_RECORDS_CHECK_ENABLE: bool = "ottla.compressed.records.check.enable",
    OTTLA_CONTAINER_LISTENERS: Vec<String> = "ottla.container.listeners",
    OTTLA_CREATE_TOPICS: Option<String> = "ottla.create.topics",
    OTTLA_CREATE_TOPICS_FILE: Option<String> = "ottla.create.topics.file",
    OTTLA_DEV_ENABLE: bool = "ottla.dev.enable",
    OTTLA_DOCKER_PORT: Option<i32> = "ottla.docker.port",
    OTTLA_FAILURE_DETECTION_ENABLE: bool = "ottla.failure.detection.enable",
    OTTLA_FAULTS_ENABLE: bool = "ottla.faults.enable",
    OTTLA_FETCH_MAX_WAIT_MS: i32 = "ottla.fetch.max.wait.ms",
    OTTLA_FEWER_REPLICAS_ENABLE: bool = "ottla.fewer.replicas.enable",
    OTTLA_GROUP_DISCONNECT_TIMEOUT_MS: i32 = "ottla.group.disconnect.timeout.ms",
    OTTLA_HINTS_ENABLE: bool = "ottla.hints.enable",
    OTTLA_HTTP_ALLOWED_HOSTS: Vec<String> = "ottla.http.allowed.hosts",
    OTTLA_HTTP_HOST_CHECK_ENABLE: bool = "ottla.http.host.check.enable",
    OTTLA_HTTP_LISTENER: Option<String> = "ottla.http.listener",
    OTTLA_HTTP_LOGIN_LISTENER: Option<String> = "ottla.http.login.listener",
    OTTLA_HTTP_METRICS_LOGIN_ENABLE: bool = "ottla.http.metrics.login.enable",
    OTTLA_HTTP_SSL_ENABLE: bool = "ottla.http.ssl.enable",
    OTTLA_HTTP_VIEW_ENABLE: bool = "ottla.http.view.enable",
    OTTLA_HTTP_VIEW_SCHEMA_REGISTRY_CONFIG: Option<String> = "ottla.http.view.schema.registry.config",
    OTTLA_HTTP_VIEW_SCHEMA_REGISTRY_URL: Option<String> = "ottla.http.view.schema.registry.url",
    OTTLA_HTTP_VIEW_WRITE_ENABLE: bool = "ottla.http.view.write.enable",
    OTTLA_KAFKA3_ENABLE: bool = "ottla.kafka3.enable",
    OTTLA_LOG_FLUSH_INTERVAL_BYTES: i64 = "ottla.log.flush.interval.bytes",
    OTTLA_LOG_VERIFY_BYTES_PER_SECOND: i64 = "ottla.log.verify.bytes.per.second",
    OTTLA_LOG_VERIFY_INTERVAL_MS: i64 = "ottla.log.verify.interval.ms",
    OTTLA_MAX_BROKER_PARTITIONS: i32 = "ottla.max.broker.partitions",
    OTTLA_MAX_PARTITIONS: i32 = "ottla.max.partitions",
    OTTLA_REMOTE_READ_BUFFER_BYTES: i32 = "ottla.remote.read.buffer.bytes",
    OTTLA_REMOTE_STORAGE_URL: Option<String> = "ottla.remote.storage.url",
    OTTLA_SASL_SSL_HOSTS: Vec<String> = "ottla.sasl.ssl.hosts",
    OTTLA_SASL_SSL_LOGIN: Option<String> = "ottla.sasl.ssl.login",
    OTTLA_SASL_SSL_PORT: Option<i32> = "ottla.sasl.ssl.port",
    OTTLA_SCHEMA_REGISTRY_GROUP_ID: String = "ottla.schema.registry.group.id",
    OTTLA_SCHEMA_REGISTRY_LISTENER: Option<String> = "ottla.schema.registry.listener",
    OTTLA_SCHEMA_REGISTRY_TOPIC: String = "ottla.schema.registry.topic",
    OTTLA_SSL_KEY_LOCATION: Option<String> = "ottla.ssl.key.location",
    OTTLA_SEED_DIR: Option<String> = "ottla.seed.dir",
    OTTLA_SEED_PARTIAL_ENABLE: bool = "ottla.seed.partial.enable",
    OTTLA_SEED_RELOAD_ENABLE: bool = "ottla.seed.reload.enable",
    OTTLA_SEED_STABLE_TIMESTAMPS_ENABLE: bool = "ottla.seed.stable.timestamps.enable",
    OTTLA_SSL_RELOAD_INTERVAL_MS: i64 = "ottla.ssl.reload.interval.ms",
    OTTLA_UNCLEAN_RECOVERY_TIMEOUT_MS: i64 = "ottla.unclean.recovery.timeout.ms",
    OTTLA_UNLIMITED_RETENTION_ENABLE: bool = "ottla.unlimited.retention.enable",
    PRINCIPAL_BUILDER_CLASS: String = "principal.builder.class",
    PROCESS_ROLES: Vec<String> = "process.roles",
    PRODUCER_ID_EXPIRATION_CHECK_INTERVAL_MS: i32 = "producer.id.expiration.check.interval.ms",
    PRODUCER_ID_EXPIRATION_MS: i32 = "producer.id.expiration.ms",
    QUEUED_MAX_REQUEST_BYTES: i64 = "queued.max.request.bytes",
    QUEUED_MAX_REQUESTS: i32 = "queued.max.requests",
    QUOTA_WINDOW_NUM: i32 = "quota.window.num",
    QUOTA_WINDOW_SIZE_SECONDS: i32 = "quota.window.size.seconds",
    REMOTE_FETCH_MAX_WAIT_MS: i32 = "remote.fetch.max.wait.ms",
    REMOTE_LIST_OFFSETS_REQUEST_TIMEOUT_MS: i64 = "remote.list.offsets.request.timeout.ms",
    REMOTE_LOG_MANAGER_COPIER_THREAD_POOL_SIZE: i32 = "remote.log.manager.copier.thread.pool.size",
    REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND: i64 = "remote.log.manager.copy.max.bytes.per.second",
    REMOTE_LOG_MANAGER_EXPIRATION_THREAD_POOL_SIZE: i32 = "remote.log.manager.expiration.thread.pool.size",
    REMOTE_LOG_MANAGER_FETCH_MAX_BYTES_PER_SECOND: i64 = "remote.log.manager.fetch.max.bytes.per.second",
    REMOTE_LOG_MANAGER_TASK_INTERVAL_MS: i64 = "remote.log.manager.task.interval.ms",
    REMOTE_LOG_MANAGER_TASK_RETRY_BACKOFF_MAX_MS: i64 = "remote.log.manager.task.retry.backoff.max.ms",
    REMOTE_LOG_MANAGER_TASK_RETRY_BACKOFF_MS: i64 = "remote.log.manager.task.retry.backoff.ms",
    REMOTE_LOG_MANAGER_TASK_RETRY_JITTER: f64 = "remote.log.manager.task.retry.jitter",
    REMOTE_LOG_METADATA_MANAGER_CLASS_NAME: String = "remote.log.metadata.manager.class.name",
    REMOTE_LOG_METADATA_MANAGER_IMPL_PREFIX: String = "remote.log.metadata.manager.impl.prefix",
    REMOTE_LOG_READER_MAX_PENDING_TASKS: i32 = "remote.log.reader.max.pending.tasks",
    REMOTE_LOG_READER_THREADS: i32 = "remote.log.reader.threads",
    REMOTE_LOG_STORAGE_MANAGER_CLASS_NAME: Option<String> = "remote.log.storage.manager.class.name",
    REMOTE_LOG_STORAGE_MANAGER_IMPL_PREFIX: String = "remote.log.storage.manager.impl.prefix",
    REMOTE_LOG_STORAGE_SYSTEM_ENABLE: bool = "remote.log.storage.system.enable",
    REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND: Option<i64> = "replica.alter.log.dirs.io.max.bytes.per.second",
    REPLICA_FETCH_BACKOFF_MS: i32 = "replica.fetch.backoff.ms",
    REPLICA_FETCH_MAX_BYTES: i32 = "replica.fetch.max.bytes",
    REPLICA_FETCH_MIN_BYTES: i32 = "replica.fetch.min.bytes",
    REPLICA_FETCH_RESPONSE_MAX_BYTES: i32 = "replica.fetch.response.max.bytes",
    REPLICA_FETCH_WAIT_MAX_MS: i32 = "replica.fetch.wait.max.ms",
    REPLICA_HIGH_WATERMARK_CHECKPOINT_INTERVAL_MS: i64 = "replica.high.watermark.checkpoint.interval.ms",
    REPLICA_LAG_TIME_MAX_MS: i64 = "replica.lag.time.max.ms",
    REPLICA_SELECTOR_CLASS: Option<String> = "replica.selector.class",
    REPLICA_SOCKET_TIMEOUT_MS: i32 = "replica.socket.timeout.ms",
    REQUEST_TIMEOUT_MS: i32 = "request.timeout.ms",
    SASL_ENABLED_MECHANISMS: Vec<String> = "sasl.enabled.mechanisms",
    SASL_SERVER_MAX_RECEIVE_SIZE: i32 = "sasl.server.max.receive.size",
    SECURITY_INTER_BROKER_PROTOCOL: String = "security.inter.broker.protocol",
    SHARE_COORDINATOR_COLD_PARTITION_SNAPSHOT_INTERVAL_MS: i32 = "share.coordinator.cold.partition.snapshot.interval.ms",
    SHARE_COORDINATOR_SNAPSHOT_UPDATE_RECORDS_PER_SNAPSHOT: i32 = "share.coordinator.snapshot.update.records.per.snapshot",
    SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR: i16 = "share.coordinator.state.topic.min.isr",
    SHARE_COORDINATOR_STATE_TOPIC_NUM_PARTITIONS: i32 = "share.coordinator.state.topic.num.partitions",
    SHARE_COORDINATOR_STATE_TOPIC_PRUNE_INTERVAL_MS: i32 = "share.coordinator.state.topic.prune.interval.ms",
    SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: i16 = "share.coordinator.state.topic.replication.factor",
    SHARE_COORDINATOR_STATE_TOPIC_SEGMENT_BYTES: i32 = "share.coordinator.state.topic.segment.bytes",
    SHARE_COORDINATOR_WRITE_TIMEOUT_MS: i32 = "share.coordinator.write.timeout.ms",
    SOCKET_LISTEN_BACKLOG_SIZE: i32 = "socket.listen.backlog.size",
    SOCKET_RECEIVE_BUFFER_BYTES: i32 = "socket.receive.buffer.bytes",
    SOCKET_REQUEST_MAX_BYTES: i32 = "socket.request.max.bytes",
    SOCKET_SEND_BUFFER_BYTES: i32 = "socket.send.buffer.bytes",
    TELEMETRY_MAX_BYTES: i32 = "telemetry.max.bytes",
    TRANSACTION_ABORT_TIMED_OUT_TRANSACTION_CLEANUP_INTERVAL_MS: i32 = "transaction.abort.timed.out.transaction.cleanup.interval.ms",
    TRANSACTION_MAX_TIMEOUT_MS: i32 = "transaction.max.timeout.ms",
    TRANSACTION_PARTITION_VERIFICATION_ENABLE: bool = "transaction.partition.verification.enable",
    TRANSACTION_REMOVE_EXPIRED_TRANSACTION_CLEANUP_INTERVAL_MS: i32 = "transaction.remove.expired.transaction.cleanup.interval.ms",
    TRANSACTION_STATE_LOG_MIN_ISR: i32 = "transaction.state.log.min.isr",
    TRANSACTION_STATE_LOG_NUM_PARTITIONS: i32 = "transaction.state.log.num.partitions",
    TRANSACTION_STATE_LOG_REPLICATION_FACTOR: i16 = "transaction.state.log.replication.factor",
    TRANSACTION_STATE_LOG_SEGMENT_BYTES: i32 = "transaction.state.log.segment.bytes",
    TRANSACTION_TWO_PHASE_COMMIT_ENABLE: bool = "transaction.two.phase.commit.enable",
    TRANSACTIONAL_ID_EXPIRATION_MS: i32 = "transactional.id.expiration.ms",
    UNCLEAN_LEADER_ELECTION_ENABLE: bool = "unclean.leader.election.enable",
    UNCLEAN_LEADER_ELECTION_INTERVAL_MS: i64 = "unclean.leader.election.interval.ms",
    UNSTABLE_API_VERSIONS_ENABLE: bool = "unstable.api.versions.enable",
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_constant_has_the_type_of_its_key() {
        for (name, reads) in super::read_defaults() {
            assert!(reads, "{name} is of another type in the table");
        }
    }
}
