//! Kafka's config providers (KIP-421), which replace `${provider:path:key}` in a value by the
//! content of a file or variable.
//!
//! Only static settings and the properties of tools are resolved. A request must never make a node
//! read a file or variable, so dynamic settings are not.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf, is_separator};

use ottla_system::properties;
use ottla_types::{JavaTrim as _, text_file};
use regex_lite::Regex;

use super::{java_options, keys};

/// The beginning of the keys that define providers.
pub const PREFIX: &str = "config.providers.";

/// The Java option that lists the allowed classes of providers.
const ALLOWED_CLASSES: &str = "org.apache.kafka.automatic.config.providers";

const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// Why a reference has no value. It names nothing that was read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot resolve {reference} in {key}: {reason}")]
pub struct ProviderError {
    key: String,
    reference: String,
    reason: String,
}

#[derive(Debug)]
enum Provider {
    /// A key of a properties file.
    File(AllowedPaths),
    /// A whole file of a directory.
    Directory(AllowedPaths),
    /// A variable whose name matches.
    Environment(Regex),
}

/// `allowed.paths`, without links; `None` allows all.
#[derive(Debug)]
struct AllowedPaths(Option<Vec<PathBuf>>);

impl AllowedPaths {
    fn parse(text: Option<&str>) -> Result<Self, String> {
        let real = |path: &str| match Path::new(path).is_absolute() {
            true => std::fs::canonicalize(path).map_err(|error| format!("{path}: {error}")),
            false => Err(format!("{path} is not absolute")),
        };
        let paths = text.filter(|text| !text.java_trim().is_empty());
        let paths = paths.map(|text| text.split(',').map(|path| real(path.java_trim())).collect());
        paths.transpose().map(Self).map_err(|reason| format!("allowed.paths: {reason}"))
    }

    /// The path without links, if that is allowed.
    fn check(&self, path: &str) -> Result<PathBuf, String> {
        let real = std::fs::canonicalize(path).map_err(|error| format!("{path}: {error}"))?;
        match &self.0 {
            Some(allowed) if !allowed.iter().any(|allowed| real.starts_with(allowed)) => {
                Err(format!("{path} is not in the provider's allowed.paths"))
            }
            _ => Ok(real),
        }
    }
}

impl Provider {
    fn new<'s>(
        name: &str,
        setting: &dyn Fn(&str) -> Option<&'s str>,
        env: &[(String, String)],
    ) -> Result<Self, String> {
        let parameter = |key: &str| setting(&format!("{PREFIX}{name}.param.{key}"));
        let paths = || AllowedPaths::parse(parameter("allowed.paths"));
        let key = format!("{PREFIX}{name}.class");
        let class = setting(&key).ok_or_else(|| format!("{key} is not set"))?.java_trim();
        let allowed = java_options::property(env, ALLOWED_CLASSES);
        if allowed.is_some_and(|allowed| !allowed.split(',').any(|one| one == class)) {
            return Err(format!("{class} is not in the Java option {ALLOWED_CLASSES}"));
        }
        match class.strip_prefix(PACKAGE) {
            Some("FileConfigProvider") => paths().map(Self::File),
            Some("DirectoryConfigProvider") => paths().map(Self::Directory),
            Some("EnvVarConfigProvider") => {
                let pattern = parameter("allowlist.pattern").unwrap_or(".*").java_trim();
                let pattern = Regex::new(&format!("^(?:{pattern})$"));
                pattern
                    .map(Self::Environment)
                    .map_err(|error| format!("allowlist.pattern: {error}"))
            }
            _ => Err(format!(
                "Ottla loads no Java classes. {key} must be FileConfigProvider, \
                 DirectoryConfigProvider or EnvVarConfigProvider of {}",
                PACKAGE.trim_end_matches('.')
            )),
        }
    }

    fn get(&self, path: &str, key: &str, env: &[(String, String)]) -> Result<String, String> {
        let read = |file: PathBuf, decode: fn(&[u8]) -> Result<String, String>| {
            let bytes = std::fs::read(&file).map_err(|error| error.to_string());
            bytes.and_then(|it| decode(&it)).map_err(|it| format!("{}: {it}", file.display()))
        };
        match self {
            Self::File(allowed) => {
                let text = read(allowed.check(path)?, |bytes| Ok(properties::decode(bytes)))?;
                let line = properties::parse(&text).into_iter().rfind(|line| line.key == key);
                line.map(|line| line.value).ok_or_else(|| "the file has no such key".to_owned())
            }
            // On Windows, `C:name` would leave the directory, too.
            Self::Directory(_)
                if key.contains(is_separator) || Path::new(key).iter().count() > 1 =>
            {
                Err("a key is the name of a file".to_owned())
            }
            Self::Directory(allowed) => read(allowed.check(path)?.join(key), text_file::decode),
            Self::Environment(_) if !path.is_empty() => Err("variables have no path".to_owned()),
            Self::Environment(pattern) if !pattern.is_match(key) => {
                Err("the variable does not match the provider's allowlist.pattern".to_owned())
            }
            Self::Environment(_) => {
                let variable = env.iter().rfind(|(name, _)| name == key);
                variable.map(|it| it.1.clone()).ok_or_else(|| "the variable is not set".to_owned())
            }
        }
    }
}

/// `${provider:key}` or `${provider:path:key}` in a value.
#[derive(Debug, PartialEq, Eq)]
struct Reference<'t> {
    range: Range<usize>,
    provider: &'t str,
    path: &'t str,
    key: &'t str,
}

fn references(text: &str) -> impl Iterator<Item = Reference<'_>> {
    let mut end = 0;
    std::iter::from_fn(move || {
        loop {
            let start = end + text[end..].find("${")?;
            end = start + text[start..].find('}')? + 1;
            if let Some((provider, rest)) = text[start + 2..end - 1].split_once(':') {
                let (path, key) = path_and_key(rest);
                return Some(Reference { range: start..end, provider, path, key });
            }
        }
    })
}

/// Splits at the first colon that is not that of a drive on Windows.
fn path_and_key(text: &str) -> (&str, &str) {
    let has_drive = text.starts_with(char::is_alphabetic) && Path::new(text).is_absolute();
    match text.match_indices(':').nth(has_drive.into()) {
        Some((at, _)) => (&text[..at], &text[at + 1..]),
        None => ("", text),
    }
}

/// True if the value refers to one of the providers in this value of `config.providers`.
pub fn refers_to(text: &str, names: &str) -> bool {
    references(text).any(|it| names.split(',').any(|name| name.java_trim() == it.provider))
}

/// The providers that settings define. One that cannot work fails only where it is used.
pub struct Providers<'e> {
    by_name: BTreeMap<String, Result<Provider, String>>,
    env: &'e [(String, String)],
}

impl<'e> Providers<'e> {
    pub fn new<'s>(setting: &dyn Fn(&str) -> Option<&'s str>, env: &'e [(String, String)]) -> Self {
        let names = setting(keys::CONFIG_PROVIDERS.name).unwrap_or_default().split(',');
        let names = names.map(str::java_trim).filter(|name| !name.is_empty());
        let by_name =
            names.map(|name| (name.to_owned(), Provider::new(name, setting, env))).collect();
        Self { by_name, env }
    }

    /// The value of `key` with its references replaced; `None` if it has none. As in Kafka, text
    /// that names no provider stays, and what a provider returns is not resolved again.
    pub fn resolve(&self, key: &str, text: &str) -> Result<Option<String>, ProviderError> {
        let (mut resolved, mut end) = (String::new(), 0);
        for Reference { range, provider, path, key: name } in references(text) {
            let Some(provider) = self.by_name.get(provider) else { continue };
            let provider = provider.as_ref().map_err(String::clone);
            let value = provider.and_then(|provider| provider.get(path, name, self.env));
            resolved.push_str(&text[end..range.start]);
            end = range.end;
            // Kafka keeps the reference, which would make it a password that others can guess.
            resolved.push_str(&value.map_err(|reason| ProviderError {
                key: key.to_owned(),
                reference: text[range].to_owned(),
                reason,
            })?);
        }
        Ok((end > 0).then(|| resolved + &text[end..]))
    }
}

/// Resolves the properties of a client, and removes those that define providers.
pub fn resolve_properties(
    properties: &mut BTreeMap<String, String>,
    env: &[(String, String)],
) -> Result<(), ProviderError> {
    let providers = Providers::new(&|key| properties.get(key).map(String::as_str), env);
    properties.retain(|key, _| key != keys::CONFIG_PROVIDERS.name && !key.starts_with(PREFIX));
    for (key, text) in properties {
        if let Some(resolved) = providers.resolve(key, text)? {
            *text = resolved;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ottla_system::testing::fuzz::fuzz;

    use super::*;

    /// A directory with `open/users.properties`, `open/password` and `closed/password`.
    fn files() -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in [
            ("open/users.properties", "ann=first\nann=a ${env:OPEN}\n"),
            ("open/password", "whole\n"),
            ("closed/password", "secret"),
        ] {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        #[cfg(unix)]
        std::os::unix::fs::symlink("../closed", root.path().join("open/link")).unwrap();
        root
    }

    /// `@` stands for the root.
    fn resolve(root: &Path, value: &str) -> Result<String, String> {
        let text = format!(
            "config.providers=file, dir,env,vault\nkey={value}\n\
             {PREFIX}file.class={PACKAGE}FileConfigProvider\n\
             {PREFIX}file.param.allowed.paths=@/open\n\
             {PREFIX}dir.class={PACKAGE}DirectoryConfigProvider\n\
             {PREFIX}dir.param.allowed.paths=@/open\n\
             {PREFIX}env.class={PACKAGE}EnvVarConfigProvider\n\
             {PREFIX}env.param.allowlist.pattern=OPEN|UNSET\n\
             {PREFIX}vault.class=com.example.Vault\n"
        );
        let lines =
            properties::parse(&text.replace('@', &root.to_str().unwrap().replace('\\', "/")));
        let mut all: BTreeMap<_, _> = lines.into_iter().map(|it| (it.key, it.value)).collect();
        let env = [("OPEN", "b"), ("OPENER", "secret")].map(|(a, b)| (a.into(), b.into()));
        resolve_properties(&mut all, &env).map_err(|error| error.to_string())?;
        assert_eq!(all.len(), 1);
        Ok(all.remove("key").unwrap())
    }

    #[test]
    fn references_are_replaced_once() {
        let root = files();
        for (value, resolved) in [
            ("${file:@/open/users.properties:ann}", "a ${env:OPEN}"),
            ("${dir:@/open:password}", "whole\n"),
            ("x${env:OPEN}y${env::OPEN}z", "xbybz"),
            ("${a}${other:OPEN}${env:OPEN}${env:OPEN", "${a}${other:OPEN}b${env:OPEN"),
        ] {
            assert_eq!(resolve(root.path(), value).as_deref(), Ok(resolved));
        }
    }

    #[test]
    fn nothing_outside_of_the_allow_lists_is_read() {
        let root = files();
        for (value, reason) in [
            ("${file:@/closed/password:secret}", "allowed.paths"),
            ("${dir:@/open/../closed:password}", "allowed.paths"),
            #[cfg(unix)]
            ("${dir:@/open/link:password}", "allowed.paths"),
            ("${dir:@/open:../closed/password}", "name of a file"),
            #[cfg(windows)]
            (r"${dir:@/open:..\\closed\\password}", "name of a file"),
            #[cfg(windows)]
            ("${dir:@/open:C:password}", "name of a file"),
            ("${env:OPENER}", "allowlist.pattern"),
            ("${env:UNSET}", "not set"),
            ("${file:@/open/users.properties:bob}", "no such key"),
            ("${vault:a:b}", "no Java classes"),
        ] {
            let error = resolve(root.path(), value).unwrap_err();
            assert!(error.contains(" in key: ") && error.contains(reason), "{error}");
        }
    }

    #[test]
    #[cfg_attr(windows, ignore = "a path can begin with a drive")]
    fn references_are_those_of_kafkas_pattern() {
        let pattern = Regex::new(r"\$\{([^}]*?):(?:([^}]*?):)?([^}]*?)\}").unwrap();
        fuzz(1000, &["a${b:c}${d}é${e:f:g:h}${${i:}}".into()], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            let expected = pattern.captures_iter(&text).map(|found| {
                let part = |index| found.get(index).map_or("", |part| part.as_str());
                let range = found.get(0).unwrap().range();
                Reference { range, provider: part(1), path: part(2), key: part(3) }
            });
            assert_eq!(references(&text).collect::<Vec<_>>(), expected.collect::<Vec<_>>());
        });
    }
}
