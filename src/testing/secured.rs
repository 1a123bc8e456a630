//! Two nodes in this process with SASL_SSL on all listeners and an authorizer. Node 1 is the
//! controller. `admin` is a super user, and `alice` has no rights yet.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use ottla_client::{Client, ClientSettings};
use ottla_config::{Config, Sources};
use ottla_system::sys::clock::SystemClock;
use ottla_system::testing::attempts;
use ottla_system::testing::certificates::Authority;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::command_line::{self, Action};
use crate::node::transports::own_security;
use crate::node::{Broker, StartError};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

const SETTINGS: [(&str, &str); 13] = [
    ("listener.security.protocol.map", "CLIENT:SASL_SSL,CONTROLLER:SASL_SSL"),
    ("inter.broker.listener.name", "CLIENT"),
    ("controller.listener.names", "CONTROLLER"),
    ("sasl.enabled.mechanisms", "PLAIN"),
    ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
    ("sasl.mechanism.controller.protocol", "PLAIN"),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:admin;User:controller"),
    ("connection.failed.authentication.delay.ms", "0"),
    ("offsets.topic.num.partitions", "2"),
    ("offsets.topic.replication.factor", "1"),
    ("ottla.http.listener", "127.0.0.1:0"),
    ("ottla.http.view.write.enable", "true"),
];

/// A running cluster; dropping it stops the nodes.
pub struct SecuredCluster {
    pub authority: Authority,
    nodes: Vec<Broker>,
    runtime: Runtime,
    directory: TempDir,
}

/// The `sasl.jaas.config` of a client.
pub fn jaas(user: &str, password: &str) -> String {
    format!("{PLAIN} username=\"{user}\" password=\"{password}\";")
}

impl SecuredCluster {
    /// A cluster without nodes.
    pub fn new() -> Self {
        let (runtime, directory) = (Runtime::new().unwrap(), tempfile::tempdir().unwrap());
        Self { authority: Authority::new(), nodes: Vec::new(), runtime, directory }
    }

    /// Both nodes with these additional settings.
    pub fn start(more: &[(&str, &str)]) -> Self {
        let mut cluster = Self::new();
        (0..2).for_each(|_| cluster.add(more).unwrap());
        cluster
    }

    /// Starts the next node. The two listeners have different users.
    pub fn add(&mut self, more: &[(&str, &str)]) -> Result<(), StartError> {
        let id = (self.nodes.len() + 1).to_string();
        let log_dirs = tempfile::tempdir_in(self.directory.path()).unwrap().keep();
        let users = |own: &str, others: &str| {
            let entry = jaas(own, &format!("{own}-secret"));
            format!("{} user_{own}=\"{own}-secret\" {others};", entry.trim_end_matches(';'))
        };
        let of_clients = users("admin", "user_alice=\"alice-secret\"");
        let of_controller = users("controller", "");
        let controller = self.nodes.first().map(|it| it.controller_addresses()[0].to_string());
        let mut all = Vec::from(SETTINGS);
        all.extend([
            ("node.id", id.as_str()),
            ("log.dirs", log_dirs.to_str().unwrap()),
            ("listener.name.client.plain.sasl.jaas.config", &of_clients),
            ("listener.name.controller.plain.sasl.jaas.config", &of_controller),
        ]);
        match &controller {
            None => all.push(("listeners", "CLIENT://127.0.0.1:0,CONTROLLER://127.0.0.1:0")),
            Some(address) => all.extend([
                ("process.roles", "broker"),
                ("listeners", "CLIENT://127.0.0.1:0"),
                ("controller.quorum.bootstrap.servers", address),
            ]),
        }
        let mut overrides = self.authority.settings("node");
        overrides.extend(all.iter().chain(more).map(|(a, b)| ((*a).to_owned(), (*b).to_owned())));
        let env = vec![("CLUSTER_ID".to_owned(), "5L6g3nShT-eMCtK--X86sw".to_owned())];
        let config = Config::load(Sources { overrides, env, ..Sources::default() }).unwrap();
        self.nodes.push(self.runtime.block_on(Broker::start(config))?);
        Ok(())
    }

    /// The node with this id.
    pub fn node(&self, id: usize) -> &Broker {
        &self.nodes[id - 1]
    }

    /// The address of node 2, which must forward requests to the controller.
    pub fn address(&self) -> SocketAddr {
        self.nodes.last().unwrap().addresses()[0]
    }

    /// A client that logs in as node 1 does, as `admin`.
    pub fn client(&self) -> Client {
        let settings = ClientSettings {
            bootstrap_servers: vec![(self.address().ip().to_string(), self.address().port())],
            address_map: Default::default(),
            controllers: false,
            client_id: "test".to_owned(),
            request_timeout: Duration::from_secs(60),
            api_timeout: Duration::from_secs(60),
            security: own_security(&self.node(1).parts().config.current()).unwrap(),
            local: None,
            is_read_only: false,
        };
        Client::new(settings, SystemClock::shared(), Box::new(|_| {}))
    }

    /// A file with the settings of this user's client, and then `more`.
    pub fn client_file(&self, user: &str, more: &[(String, String)]) -> PathBuf {
        let jaas = jaas(user, &format!("{user}-secret"));
        let login = [
            ("security.protocol", "SASL_SSL"),
            ("sasl.mechanism", "PLAIN"),
            ("sasl.jaas.config", &jaas),
        ];
        let all = login.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let all = all.into_iter().chain(self.authority.trust()).chain(more.iter().cloned());
        let lines = all.map(|(key, value)| {
            format!("{key}={}\n", value.replace('\r', "").replace('\n', "\\n"))
        });
        let path = tempfile::tempdir_in(self.directory.path()).unwrap().keep().join("client");
        std::fs::write(&path, lines.collect::<String>()).unwrap();
        path
    }

    /// Runs a tool as this user. Returns its exit code, and its output with its errors.
    pub fn tool(&self, user: &str, more: &[(String, String)], command: &str) -> (u8, String) {
        let (file, address) = (self.client_file(user, more), self.address().to_string());
        let connect = ["--bootstrap-server", &address, "--command-config", file.to_str().unwrap()];
        let arguments = ["ottla"].into_iter().chain(command.split(' ')).chain(connect);
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let action = command_line::run(arguments.map(Into::into), &mut out, &mut err);
        let Action::Exit(code) = action else { panic!("a broker starts") };
        (code, String::from_utf8([out, err].concat()).unwrap())
    }

    /// Runs a tool as `admin`, and waits until all nodes know what it has changed.
    pub fn administer(&self, command: &str) -> String {
        let (code, output) = self.tool("admin", &[], command);
        assert_eq!(code, 0, "{command}: {output}");
        let committed = self.node(1).parts().controller.image().offset;
        let has_it = |node: &Broker| node.parts().image.borrow().offset >= committed;
        assert!(attempts().any(|()| self.nodes.iter().all(has_it)));
        output
    }
}

impl Drop for SecuredCluster {
    fn drop(&mut self) {
        while let Some(node) = self.nodes.pop() {
            self.runtime.block_on(node.stop());
        }
    }
}
