//! The fixed port of a test that has `localhost:PORT` in its code, for the libraries of all languages.

use std::io;

use ottla_network::is_port_taken;
use ottla_system::sys::predecessor::once_free;

/// The address to listen on, or none for the port 0. Fails if another program has the port on
/// either loopback address: a listener could do without `::1`, but some clients would then reach
/// that program.
pub fn fixed_address(port: u16) -> io::Result<Option<String>> {
    if port == 0 {
        return Ok(None);
    }
    once_free(|| check_free(port))?;
    Ok(Some(format!("localhost:{port}")))
}

/// The loopback address on which another program has the port, if any.
pub fn taken_on(port: u16) -> Option<&'static str> {
    ["127.0.0.1", "::1"].into_iter().find(|host| is_port_taken(host, port))
}

fn check_free(port: u16) -> io::Result<()> {
    let Some(host) = taken_on(port) else {
        return Ok(());
    };
    let reason = format!(
        "Port {port} is already in use on {host}. Stop the program there, or choose another port. \
         Brokers of parallel tests cannot share one."
    );
    Err(io::Error::new(io::ErrorKind::AddrInUse, reason))
}
