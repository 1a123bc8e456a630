//! Brokers for tests, as commit 53a0d1d has them.

use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla::config::ConfigError;
use ottla::faults::{FaultError, Faults};
use ottla::{SaslSsl, Wait, WaitError};
use ottla::{StartError, TestBroker, TestBrokerBuilder, TestBrokerError, TestCluster};

use crate::{AutoTraits, has_type};

fn _broker() {
    let _: fn() -> Result<TestBroker, TestBrokerError> = TestBroker::start;
    let _: fn() -> TestBrokerBuilder = TestBroker::builder;
    let _: fn(&TestBroker) -> &str = TestBroker::bootstrap_servers;
    let _: fn(&TestBroker) -> &str = TestBroker::schema_registry_url;
    let _: fn(&TestBroker) -> Faults = TestBroker::faults;
    let _: fn(&TestBroker) -> Vec<String> = TestBroker::hints;
    implements!(TestBroker: Debug + Send + Sync + Unpin);
}

fn _builder(builder: TestBrokerBuilder, name: &str, value: impl ToString) {
    let builder = builder.setting(name, value).schema_registry().topic(name, 1_u16);
    has_type::<Result<TestBroker, TestBrokerError>>(builder.clone().start());
    has_type::<Result<TestCluster, TestBrokerError>>(builder.start_cluster(3_u8));
    implements!(TestBrokerBuilder: Clone + Debug + Default + AutoTraits);
}

fn _development(builder: TestBrokerBuilder, login: &str, folder: impl AsRef<Path>) {
    has_type::<TestBrokerBuilder>(builder.dev().port(1_u16).sasl_ssl(login).seed(folder));
}

fn _sasl_ssl(SaslSsl { bootstrap_servers, ca_file, java_file, librdkafka_file, .. }: SaslSsl) {
    let _: fn(&TestBroker) -> &SaslSsl = TestBroker::sasl_ssl;
    has_type::<(String, [PathBuf; 3])>((bootstrap_servers, [ca_file, java_file, librdkafka_file]));
    implements!(SaslSsl: Clone + Debug + serde::Serialize + serde::de::DeserializeOwned + AutoTraits);
}

fn _cluster() {
    let _: fn(&TestCluster) -> &str = TestCluster::bootstrap_servers;
    let _: fn(&TestCluster, i32) -> &str = TestCluster::schema_registry_url;
    let _: fn(&TestCluster, i32) -> Faults = TestCluster::faults;
    let _: fn(&mut TestCluster, i32) = TestCluster::stop_node;
    let _: fn(&mut TestCluster, i32) -> Result<(), TestBrokerError> = TestCluster::restart_node;
    implements!(TestCluster: Debug + Send + Sync + Unpin);
}

fn _wait() {
    fn _of_broker(
        it: &TestBroker,
        wait: Wait,
    ) -> impl Future<Output = Result<(), WaitError>> + Send {
        it.wait(wait)
    }
    fn _of_cluster(
        it: &TestCluster,
        wait: Wait,
    ) -> impl Future<Output = Result<(), WaitError>> + Send {
        it.wait(wait)
    }
    let _: fn(&TestBroker, Wait) -> Result<(), WaitError> = TestBroker::wait_blocking;
    let _: fn(&TestCluster, Wait) -> Result<(), WaitError> = TestCluster::wait_blocking;
    let _: fn(&TestBroker) -> String = TestBroker::report;
    let _: fn(&TestCluster) -> String = TestCluster::report;
    let _: fn(&str, usize) -> Wait = Wait::for_assignment;
    let _: fn(&str) -> Wait = Wait::for_commit;
    let _: fn(&str, u64) -> Wait = Wait::for_records;
    let _: fn(Wait, &str) -> Wait = Wait::topic;
    let _: fn(Wait, Duration) -> Wait = Wait::timeout;
    let _: fn(Wait, &str) -> Wait = Wait::after;
    let _: fn(&TestBroker, &str) -> Result<String, WaitError> = TestBroker::mark;
    let _: fn(&TestCluster, &str) -> Result<String, WaitError> = TestCluster::mark;
    implements!(Wait: Clone + Debug + AutoTraits);
    implements!(WaitError: Clone + std::error::Error + AutoTraits);
}

fn _error() {
    let _: fn(ConfigError) -> TestBrokerError = TestBrokerError::Config;
    let _: fn(StartError) -> TestBrokerError = TestBrokerError::Start;
    let _: fn(FaultError) -> TestBrokerError = TestBrokerError::Faults;
    let _: fn(io::Error) -> TestBrokerError = TestBrokerError::Io;
    implements!(TestBrokerError: From<ConfigError> + From<StartError> + From<FaultError>);
    implements!(TestBrokerError: From<io::Error> + std::error::Error + Send + Sync);
}
