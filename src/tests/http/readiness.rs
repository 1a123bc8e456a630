//! Readiness in a secured cluster.

use ottla_system::testing::attempts;

use crate::testing::secured::{SecuredCluster, jaas};

#[test]
fn only_the_broker_with_a_wrong_password_is_not_ready() {
    let mut cluster = SecuredCluster::start(&[]);
    let wrong = jaas("admin", "wrong").replace(';', " user_admin=\"wrong\";");
    cluster.add(&[("listener.name.client.plain.sasl.jaas.config", &wrong)]).unwrap();
    let ask = |id, path| {
        use std::io::{Read as _, Write as _};
        let address = cluster.node(id).http_address().unwrap();
        let mut stream = std::net::TcpStream::connect(address).unwrap();
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    };
    for path in ["/ready", "/in-sync"] {
        assert!(ask(3, path).contains(" 503 "));
        assert!(attempts().any(|()| ask(3, path).contains("Invalid username or password")));
        assert!(attempts().any(|()| [1, 2].iter().all(|id| ask(*id, path).contains(" 200 "))));
    }
}
