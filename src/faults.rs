//! Failures on demand, for tests of applications: rules that make requests fail, actions that cause
//! what is rare, and a list of what clients have asked.
//!
//! Start a broker with `ottla.faults.enable`, and get its [`Faults`] from
//! [`Broker::faults`](crate::Broker::faults). It needs no HTTP listener.
//!
//! ```
//! use std::io::{Read, Write};
//!
//! use ottla::faults::{Effect, Rule};
//! use ottla::{Broker, Config};
//!
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let directory = tempfile::tempdir()?;
//! let broker = Broker::start(Config::from_overrides(&[
//!     ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
//!     ("log.dirs", &directory.path().to_string_lossy()),
//!     ("ottla.faults.enable", "true"),
//! ])?)
//! .await?;
//! let faults = broker.faults()?;
//! let rule = faults.add_rule(Rule::new("ApiVersions", Effect::LoseResponse).times(1))?;
//!
//! // Run the application here. This client asks for the supported APIs, and gets no response.
//! let mut connection = std::net::TcpStream::connect(broker.addresses()[0])?;
//! connection.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff])?;
//! assert_eq!(connection.read(&mut [0; 4])?, 0);
//!
//! assert_eq!(faults.hits(rule)?, 1);
//! assert_eq!(faults.requests()[0].rule, Some(rule));
//! broker.stop().await;
//! # Ok(())
//! # }
//! ```

pub use ottla_broker::faults::{
    Effect, FaultError, Faults, PartitionOffsets, RecentRequest, Rule, RuleStatus,
};
