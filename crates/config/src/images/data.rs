//! Chooses the log directory of a node in the image.
//!
//! Without a setting, it is the directory of an image family that has data, or else the one whose
//! volume is mounted. Data is never left behind for an empty directory, and if two directories have
//! data, the user must choose.

use std::path::Path;

use ottla_system::properties;

use super::ORIGIN;
use super::mounts::Mounts;
use super::variables::Variables;
use crate::keys;
use crate::sources::{Given, GivenSettings, OVERRIDE};
use crate::without_file::{self, entries};
use crate::zookeeper::has_import;

/// The volume that the Dockerfile declares, as those of Apache and Confluent do.
pub const DEFAULT: &str = "/var/lib/kafka/data";
const PARENT: &str = "/var/lib/kafka";

/// Volumes that hold the data in some setups, and other things in others.
const POSSIBLE_VOLUMES: [&str; 5] =
    ["/tmp", "/data", "/kafka-logs", "/opt/kafka/data", "/var/lib/kafka-logs"];

const LOG_DIRS: &str = keys::LOG_DIRS.name;

/// A family's log directory, and where its users mount volumes.
struct Place {
    dir: String,
    volumes: &'static [&'static str],
}

/// In the order of preference.
fn places(node_id: i32) -> [Place; 6] {
    let place = |dir: &str, volumes| Place { dir: dir.to_owned(), volumes };
    [
        place(DEFAULT, &[DEFAULT]),
        place("/bitnami/kafka/data", &["/bitnami/kafka/data", "/bitnami/kafka", "/bitnami"]),
        // Debezium
        place(&format!("/kafka/data/{node_id}"), &["/kafka/data"]),
        // wurstmeister, which appends the host name and so loses its data with the container.
        place("/kafka/kafka-logs", &["/kafka/kafka-logs", "/kafka"]),
        // Kafka's own files, and its default.
        place("/tmp/kraft-combined-logs", &["/tmp/kraft-combined-logs"]),
        place("/tmp/kafka-logs", &["/tmp/kafka-logs"]),
    ]
}

/// What a directory holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Content {
    Nothing,
    /// With the id of its node, if that can be read.
    Data(Option<i32>),
    /// Partitions whose metadata is in ZooKeeper.
    ZooKeeperData,
}

/// The files of the container.
struct Files<'r> {
    root: &'r Path,
    mounts: Mounts,
}

/// Sets `log.dirs` where the settings do not decide it. Returns warnings.
pub fn locate(
    settings: &mut GivenSettings,
    variables: Variables<'_>,
    fallback: &str,
    root: &Path,
) -> Result<Vec<String>, String> {
    let mounts = std::fs::read_to_string(root.join("proc/self/mountinfo")).unwrap_or_default();
    let files = Files { root, mounts: Mounts::parse(&mounts) };
    settings.retain(|key, given| key != LOG_DIRS || given.origin != without_file::ORIGIN);
    let id = settings.get(keys::NODE_ID.name).or_else(|| settings.get(keys::BROKER_ID.name));
    let mut places = Vec::from(places(id.and_then(|id| id.text.trim().parse().ok()).unwrap_or(1)));
    places.extend(files.places_with_host_names());
    let given = [LOG_DIRS, keys::LOG_DIR.name]
        .into_iter()
        .find_map(|key| settings.get(key).map(|given| (key, given.clone())));
    let mut warnings = Vec::new();
    let chosen = match &given {
        None => Some(files.choose(&places, fallback)?),
        Some((key, given)) => {
            let former = former_dirs(key, given, variables);
            let kept = files.keep_former(former, given)?;
            warnings.extend(kept.map(|dirs| {
                format!(
                    "{}: {key} has no effect, because the node's data is in {dirs}. To use it, \
                     stop the node and move the data to {}",
                    given.origin, given.text
                )
            }));
            kept
        }
    };
    if let Some(dirs) = chosen {
        settings.remove(keys::LOG_DIR.name);
        settings.insert(LOG_DIRS.into(), Given { text: dirs.into(), origin: ORIGIN.into() });
    }
    let dirs = chosen.or_else(|| given.as_ref().map(|(_, given)| given.text.as_str()));
    let dirs = dirs.unwrap_or_default();
    warnings
        .extend(entries(dirs).next().and_then(|dir| keep_node_id(settings, files.content(dir))));
    warnings.extend(files.unused_volume(&places, dirs));
    Ok(warnings)
}

/// Where earlier versions of the image may have put the data in spite of this setting. They set
/// `KAFKA_LOG_DIRS`, and of that and `KAFKA_CFG_LOG_DIRS`, the later one in the environment counted.
fn former_dirs<'v>(key: &str, given: &Given, variables: Variables<'v>) -> Option<&'v str> {
    match given.origin.as_str() {
        OVERRIDE if key == LOG_DIRS => None,
        "environment KAFKA_LOG_DIRS" => variables.get("KAFKA_CFG_LOG_DIRS"),
        _ => Some(DEFAULT),
    }
}

/// Earlier versions of the image formatted for node 1, because they read neither Debezium's
/// variables nor these files. Voters that name the id were not written for such data.
fn keep_node_id(settings: &mut GivenSettings, content: Content) -> Option<String> {
    const FILES: [&str; 2] = ["/opt/kafka/config/", "/bitnami/kafka/config/"];
    let id = settings.get(keys::NODE_ID.name)?;
    let was_unread = matches!(id.origin.as_str(), "environment NODE_ID" | "environment BROKER_ID")
        || FILES.iter().any(|dir| id.origin.contains(dir));
    let own = format!("{}@", id.text.trim());
    let voters = settings.get(keys::CONTROLLER_QUORUM_VOTERS.name);
    let is_voter = voters.is_some_and(|all| entries(&all.text).any(|one| one.starts_with(&own)));
    if !was_unread || is_voter || content != Content::Data(Some(1)) || id.text.trim() == "1" {
        return None;
    }
    let warning = format!("{} has no effect, because the data belongs to node 1", id.origin);
    settings.remove(keys::BROKER_ID.name);
    settings.insert(keys::NODE_ID.name.into(), Given { text: "1".into(), origin: ORIGIN.into() });
    Some(warning)
}

fn ambiguous(one: &str, other: &str) -> String {
    format!(
        "Both {one} and {other} hold the data of a node. Choose one with KAFKA_LOG_DIRS and no \
         other variable for log.dirs; the other stays as it is."
    )
}

impl Files<'_> {
    fn content(&self, dir: &str) -> Content {
        let dir = self.root.join(dir.trim_start_matches('/'));
        let file = dir.join("meta.properties");
        let Ok(bytes) = std::fs::read(&file) else {
            let exists =
                file.exists() || dir.join("__cluster_metadata-0").exists() || has_import(&dir);
            return if exists { Content::Data(None) } else { Content::Nothing };
        };
        let all = properties::parse(&properties::decode(&bytes));
        let get = |key: &str| all.iter().find(|it| it.key == key).map(|it| it.value.as_str());
        match get("version") {
            Some("0") if has_import(&dir) => Content::Data(None),
            Some("0") => Content::ZooKeeperData,
            _ => Content::Data(get("node.id").and_then(|id| id.parse().ok())),
        }
    }

    /// The directories of wurstmeister's image: that of this host, or else those of earlier containers.
    fn places_with_host_names(&self) -> Vec<Place> {
        let entries = std::fs::read_dir(self.root.join("kafka")).into_iter().flatten().flatten();
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
        let mut names: Vec<_> = names.filter(|name| name.starts_with("kafka-logs-")).collect();
        let own = format!("kafka-logs-{}", crate::host_name());
        if names.contains(&own) {
            names = vec![own];
        }
        names
            .iter()
            .map(|name| Place { dir: format!("/kafka/{name}"), volumes: &["/kafka"] })
            .collect()
    }

    fn has_data(&self, dir: &str) -> bool {
        matches!(self.content(dir), Content::Data(_))
    }

    /// Where the user has mounted a volume for this place. The engine mounts one at the default in
    /// any case.
    fn volume(&self, place: &Place) -> Option<&'static str> {
        let is_users = |point: &str| point != DEFAULT || self.mounts.keep(DEFAULT);
        let mut points = place.volumes.iter().copied();
        points.find(|point| self.mounts.is_writable_at(point) && is_users(point))
    }

    fn choose<'p>(&self, places: &'p [Place], fallback: &'p str) -> Result<&'p str, String> {
        // On other mounts, such as the host's /tmp, the data can be that of another broker.
        let is_own = |place: &&Place| {
            place.dir == DEFAULT || self.volume(place).is_some() || !self.mounts.contain(&place.dir)
        };
        // A volume that was mounted on a log directory before has the data at its top.
        let dirs = places.iter().filter(is_own).flat_map(|place| {
            [Some(&*place.dir), self.volume(place).filter(|volume| *volume != place.dir)]
        });
        let found = |is_wanted: fn(Content) -> bool| {
            let mut all = dirs.clone().flatten().filter(|dir| is_wanted(self.content(dir)));
            let one = all.next()?;
            Some(
                all.find(|other| *other != one).map_or(Ok(one), |other| Err(ambiguous(one, other))),
            )
        };
        // Earlier versions of the image started beside ZooKeeper's data, and their own comes first.
        let with_data = found(|content| matches!(content, Content::Data(_)))
            .or_else(|| found(|content| content == Content::ZooKeeperData));
        let mounted = places.iter().find(|place| self.volume(place).is_some());
        with_data.unwrap_or_else(|| Ok(mounted.map_or(fallback, |place| &place.dir)))
    }

    /// The former directories, if only they hold data.
    fn keep_former<'f>(
        &self,
        former: Option<&'f str>,
        given: &Given,
    ) -> Result<Option<&'f str>, String> {
        let first = former.and_then(|dirs| entries(dirs).next());
        let Some(first) = first.filter(|dir| self.has_data(dir)) else { return Ok(None) };
        let is_first = |dir: &str| Path::new(dir) == Path::new(first);
        if entries(&given.text).next().is_none_or(is_first) {
            return Ok(None);
        }
        match entries(&given.text).find(|dir| !is_first(dir) && self.has_data(dir)) {
            None => Ok(former),
            Some(_) if entries(&given.text).any(is_first) => Ok(None),
            Some(other) => Err(ambiguous(first, other)),
        }
    }

    /// A warning if a volume for data is mounted, and the data is not on one.
    fn unused_volume(&self, places: &[Place], dirs: &str) -> Option<String> {
        let mounted = places.iter().find_map(|place| Some((&*place.dir, self.volume(place)?)));
        let is_kept = |dir: &str| self.mounts.keep(dir) || mounted.is_some_and(|it| it.0 == dir);
        let dir = entries(dirs).find(|dir| !is_kept(dir))?;
        let (volume, advice) = match mounted {
            Some((dir, volume)) => (volume, format!("The log directory on that volume is {dir}")),
            // The engine's own volume hides a part of this one.
            None if self.mounts.is_writable_at(PARENT) => {
                (PARENT, format!("Mount it at {DEFAULT}"))
            }
            None => {
                let volume = POSSIBLE_VOLUMES.into_iter().find(|it| self.mounts.is_writable_at(it));
                (volume?, "To use the volume, set KAFKA_LOG_DIRS to a directory on it".to_owned())
            }
        };
        Some(format!(
            "The data in {dir} is not on the volume at {volume}, and can be lost with the \
             container. {advice}"
        ))
    }
}
