//! The sources of settings: a properties file, `KAFKA_*` variables, overrides.
//!
//! The crate `config` merges them and remembers the origin of each value. It would split keys at
//! dots, so that `max.connections` and `max.connections.per.ip` could not both exist. So every
//! source provides one table with flat keys.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use ::config::{Map, Source, Value, ValueKind};
use ottla_system::properties;

use super::images::Template;
use super::images::variables::{Variables, key_of_variable};
use super::providers::Providers;
use super::{ConfigError, ignored};

/// The sources of a configuration.
#[derive(Clone, Default)]
pub struct Sources {
    /// The properties file; without one, a single node for development.
    pub file: Option<PathBuf>,
    /// The environment variables. Of those that do not begin with `KAFKA_`, only `CLUSTER_ID` is
    /// used, except in Ottla's container image.
    pub env: Vec<(String, String)>,
    /// `--override key=value`, in order.
    pub overrides: Vec<(String, String)>,
}

impl Sources {
    /// This file, the environment variables of this process, and these overrides.
    pub fn from_process(file: Option<PathBuf>, overrides: Vec<(String, String)>) -> Self {
        // Variables that are not Unicode are ignored.
        let env = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .collect();
        Self { file, env, overrides }
    }

    /// `CLUSTER_ID`, with which Kafka's images format new directories, or one of Bitnami's names
    /// for it. With a file, those count only in Ottla's container image.
    pub fn cluster_id(&self) -> Option<&str> {
        Variables(&self.env).cluster_id(self.file.is_some())
    }
}

/// A value and its origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Given {
    /// The text.
    pub text: String,
    /// File and line, variable, or option.
    pub origin: String,
}

/// Settings by key, before they are parsed.
pub type GivenSettings = BTreeMap<String, Given>;

/// What the sources say, without defaults.
#[derive(Debug)]
pub struct Gathered {
    /// The value that counts for each key.
    pub settings: GivenSettings,
    /// About values that do not count.
    pub warnings: Vec<String>,
    /// Set if the file is one of the container image's.
    pub template: Option<Template>,
}

/// The origin of overrides.
pub const OVERRIDE: &str = "--override";

/// The table's key in the tree of the crate `config`.
const TABLE: &str = "kafka";

/// One source of flat keys.
#[derive(Clone, Debug, Default)]
struct Layer(Vec<(String, Given)>);

impl Source for Layer {
    fn clone_into_box(&self) -> Box<dyn Source + Send + Sync> {
        Box::new(self.clone())
    }

    fn collect(&self) -> Result<Map<String, Value>, ::config::ConfigError> {
        let flat: Map<String, Value> = self
            .0
            .iter()
            .map(|(key, given)| {
                (
                    key.clone(),
                    Value::new(Some(&given.origin), ValueKind::String(given.text.clone())),
                )
            })
            .collect();
        Ok(Map::from_iter([(TABLE.to_owned(), Value::new(None, ValueKind::Table(flat)))]))
    }
}

/// Merges the file with variables and overrides.
pub fn gather(sources: &Sources) -> Result<Gathered, ReadError> {
    let mut warnings = Vec::from_iter(sources.env.iter().filter_map(lost_backslashes));
    let (file, template) = file_layer(sources, &mut warnings)?;
    let mut layers = [
        file,
        Layer(Variables(&sources.env).settings(sources.file.is_some(), &mut warnings)),
        Layer(sources.overrides.iter().map(from_override).collect()),
    ];
    if template.is_some_and(|template| template.has_only_edits) {
        layers.swap(0, 1);
    }
    let mut builder = ::config::Config::builder();
    for layer in layers {
        builder = builder.add_source(layer);
    }
    let tree = builder.build().and_then(|tree| tree.get_table(TABLE));
    let settings = tree.unwrap_or_default().into_iter().map(|(key, value)| (key, given(value)));
    Ok(Gathered { settings: settings.collect(), warnings, template })
}

/// A variable is read like a line of a properties file.
fn lost_backslashes((name, value): &(String, String)) -> Option<String> {
    let warning = properties::path_warning(&key_of_variable(name)?, value)?;
    Some(format!("environment {name}: {warning}"))
}

/// Replaces references to config providers. Returns the former texts of the values that had some.
pub fn resolve(
    settings: &mut GivenSettings,
    env: &[(String, String)],
) -> Result<BTreeMap<String, String>, ConfigError> {
    let providers = Providers::new(&|key| settings.get(key).map(|it| it.text.as_str()), env);
    let mut unresolved = BTreeMap::new();
    for (key, given) in settings {
        match providers.resolve(key, &given.text) {
            Ok(Some(text)) => {
                unresolved.insert(key.clone(), std::mem::replace(&mut given.text, text));
            }
            Err(error) if ignored::is_supported(key) => {
                return Err(ConfigError::Conflict(format!("{}: {error}", given.origin)));
            }
            Ok(None) | Err(_) => {}
        }
    }
    Ok(unresolved)
}

fn given(value: Value) -> Given {
    let origin = value.origin().unwrap_or_default().to_owned();
    Given { text: value.into_string().unwrap_or_default(), origin }
}

/// The file cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("cannot read {}: {source}", .path.display())]
pub struct ReadError {
    path: PathBuf,
    source: io::Error,
}

/// Reads a file, and turns its bytes into text with `decode`.
pub fn read_text(
    path: &Path,
    decode: fn(&[u8]) -> Result<String, String>,
) -> Result<String, ReadError> {
    let text = std::fs::read(path).and_then(|bytes| decode(&bytes).map_err(io::Error::other));
    text.map_err(|source| ReadError { path: path.into(), source })
}

fn file_layer(
    sources: &Sources,
    warnings: &mut Vec<String>,
) -> Result<(Layer, Option<Template>), ReadError> {
    let Some(path) = &sources.file else { return Ok((Layer::default(), None)) };
    let text = read_text(path, |bytes| Ok(properties::decode(bytes)))?;
    for (line, warning) in properties::path_warnings(&text) {
        warnings.push(format!("{}:{line}: {warning}", path.display()));
    }
    let template = Template::of(&text, Variables(&sources.env));
    let mut lines = properties::parse(&text);
    lines.retain(|line| template.is_none_or(|it| !it.is_unchanged(&line.key, &line.value)));
    let assignments = lines.into_iter().map(|property| {
        let origin = format!("{}:{}", path.display(), property.line);
        (property.key, Given { text: property.value, origin })
    });
    Ok((Layer(assignments.collect()), template))
}

fn from_override((key, value): &(String, String)) -> (String, Given) {
    (key.clone(), Given { text: value.clone(), origin: OVERRIDE.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_sources_take_precedence() {
        let pair = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let sources = Sources {
            file: None,
            env: vec![
                pair("KAFKA_MAX_CONNECTIONS", "100"),
                pair("KAFKA_MAX_CONNECTIONS_PER_IP", "10"),
                pair("HOME", "/"),
            ],
            overrides: vec![pair("max.connections", "200"), pair("max.connections", "300")],
        };
        let all = gather(&sources).unwrap().settings;
        let text = |key: &str| (all[key].text.as_str(), all[key].origin.as_str());
        assert_eq!(text("max.connections"), ("300", "--override"));
        assert_eq!(
            text("max.connections.per.ip"),
            ("10", "environment KAFKA_MAX_CONNECTIONS_PER_IP")
        );
    }

    #[test]
    fn entries_of_a_file_have_line_numbers() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.properties");
        std::fs::write(&path, "# comment\nnode.id = 3\nnode.id=4\nname=\u{e9}\n").unwrap();
        let sources = Sources { file: Some(path.clone()), ..Sources::default() };
        let all = gather(&sources).unwrap().settings;
        assert_eq!(all["node.id"].text, "4");
        assert_eq!(all["node.id"].origin, format!("{}:3", path.display()));
        assert_eq!(all["name"].text, "\u{e9}");
    }

    #[test]
    fn single_backslashes_after_a_drive_get_a_warning() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "log.dirs=C:\\kafka\nlog.dir=C:/kafka\nssl.key.password=a:b")
            .unwrap();
        let sources = Sources { file: Some(file.path().into()), ..Sources::default() };
        assert_eq!(gather(&sources).unwrap().warnings.len(), 1);
    }

    #[test]
    fn a_missing_file_is_an_error() {
        let sources = Sources { file: Some("/no/such/file".into()), ..Sources::default() };
        assert!(gather(&sources).unwrap_err().to_string().contains("/no/such/file"));
    }
}
