//! The node `/ottla`, which names the cluster of a ZooKeeper and its members.

mod rules;

pub use self::rules::{Cluster, Member, Roster, Standing};
use crate::client::{Error, Mode, Session};

pub const PATH: &str = "/ottla";

/// The roster, and the version of its node if that exists.
pub async fn read(session: &mut Session) -> Result<(Roster, Option<i32>), Error> {
    let Some(node) = session.get(PATH).await? else { return Ok(Default::default()) };
    let roster = serde_json::from_slice(&node.data).map_err(|_| Error::InvalidNode(PATH.into()))?;
    Ok((roster, Some(node.version)))
}

/// Changes the roster atomically, and returns it. `change` is repeated if another broker was faster.
pub async fn update(
    session: &mut Session,
    change: &mut (dyn FnMut(&mut Roster) + Send),
) -> Result<Roster, Error> {
    loop {
        let (old, version) = read(session).await?;
        let mut new = old.clone();
        change(&mut new);
        let data = serde_json::to_vec(&new).map_err(std::io::Error::from)?;
        let is_stored = match version {
            _ if new == old => true,
            Some(version) => session.set(PATH, &data, version).await?,
            None => session.create(PATH, &data, Mode::Persistent).await?,
        };
        if is_stored {
            return Ok(new);
        }
    }
}
