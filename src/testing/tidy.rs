//! Checks of the source code that no other tool does: which layer uses which, purity of files marked
//! `[P]`, a comment at the head of every file, the length of files, leftovers.
//!
//! The layers are those of the table in `docs/architecture.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use ottla_config::{Definition, Scope, group, table};

/// What files marked `[P]` must not name.
const IMPURE: &[&str] = &[
    "tokio::",
    "std::fs",
    "std::net",
    "Instant::now",
    "SystemTime",
    "Mutex",
    "RwLock",
    "mpsc",
    "async fn",
];

/// Most lines of a file, unit tests in the same file aside.
const LONGEST_FILE: usize = 800;

struct Source {
    /// Path from its layer on.
    path: PathBuf,
    /// All lines, but empty ones in place of unit tests.
    lines: Vec<String>,
    /// Modules for tests that the file declares, as paths below `src` without extension.
    test_modules: Vec<PathBuf>,
    /// Its crate is one layer, so that `crate::` leads to no other.
    is_layer_of_its_own: bool,
}

impl Source {
    fn read(root: &Path, file: &Path) -> Self {
        let path = file.strip_prefix(root).unwrap().to_owned();
        let mut lines: Vec<_> =
            fs::read_to_string(file).unwrap().lines().map(str::to_owned).collect();
        let mut test_modules = Vec::new();
        let is_parent = ["mod.rs", "lib.rs", "main.rs"].iter().any(|name| path.ends_with(name));
        let folder =
            if is_parent { path.parent().unwrap().into() } else { path.with_extension("") };
        let mut at = 0;
        while at < lines.len() {
            let begin = at;
            at += 1;
            if !["#[cfg(test)]", r#"#[cfg(any(test, feature = "testing"))]"#]
                .contains(&&*lines[begin])
            {
                continue;
            }
            let mut other_path = None;
            while lines[at].starts_with("#[") {
                other_path = lines[at].split('"').nth(1).map(str::to_owned);
                at += 1;
            }
            let Some(module) = lines[at].trim_start_matches("pub ").strip_prefix("mod ") else {
                continue;
            };
            if let Some(name) = module.strip_suffix(';') {
                test_modules.push(match other_path {
                    Some(file) => path.with_file_name(file).with_extension(""),
                    None => folder.join(name),
                });
            } else {
                at += lines[at..].iter().position(|line| line == "}").unwrap();
            }
            at += 1;
            lines[begin..at].iter_mut().for_each(String::clear);
        }
        Self { path, lines, test_modules, is_layer_of_its_own: false }
    }

    /// The first part of its path: `log` for `log/mod.rs` and for `log.rs`.
    fn layer(&self) -> String {
        let first = Path::new(self.path.components().next().unwrap().as_os_str());
        first.with_extension("").to_str().unwrap().to_owned()
    }

    /// The lines that are no comments, with their numbers.
    fn code(&self) -> impl Iterator<Item = (usize, &str)> {
        let lines = self.lines.iter().enumerate().map(|(at, line)| (at + 1, line.as_str()));
        lines.filter(|(_, line)| !line.trim_start().starts_with("//"))
    }

    fn is_pure(&self) -> bool {
        let mut head = self.lines.iter().take_while(|line| line.starts_with("//!"));
        head.any(|line| line.contains("`[P]`"))
    }
}

/// The folder `src` of each crate.
fn roots() -> Vec<PathBuf> {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR"));
    let crates = fs::read_dir(repository.join("crates")).unwrap();
    let crates = crates.map(|entry| entry.unwrap().path());
    crates.chain([repository.to_owned()]).map(|folder| folder.join("src")).collect()
}

/// All source files; those for tests only if asked for.
fn sources(with_tests: bool) -> Vec<Source> {
    let roots = roots().into_iter().filter(|it| with_tests || !it.ends_with("simulation/src"));
    roots.flat_map(|root| sources_of(&root, with_tests)).collect()
}

fn sources_of(root: &Path, with_tests: bool) -> Vec<Source> {
    let mut files = Vec::new();
    collect(root, &mut files);
    let mut sources: Vec<_> = files.iter().map(|file| Source::read(root, file)).collect();
    if !with_tests {
        let test_modules: Vec<_> =
            sources.iter().flat_map(|source| source.test_modules.clone()).collect();
        let is_test = |path: &Path| {
            test_modules.iter().any(|module| path.with_extension("").starts_with(module))
        };
        sources.retain(|source| !is_test(&source.path));
    }
    // A crate of one layer has no folder for it.
    let name = root.parent().unwrap().file_name().unwrap().to_str().unwrap();
    if layers().contains_key(name) && root.parent() != Some(env!("CARGO_MANIFEST_DIR").as_ref()) {
        for source in &mut sources {
            source.path = Path::new(name).join(&source.path);
            source.is_layer_of_its_own = true;
        }
    }
    sources
}

fn collect(folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            collect(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
}

fn assert_none(what: &str, found: &[String]) {
    assert!(found.is_empty(), "{what}:\n{}", found.join("\n"));
}

/// The table of layers in architecture.md: what each may use.
fn layers() -> BTreeMap<String, BTreeSet<String>> {
    let page = include_str!("../../docs/architecture.md");
    let section = page.split("\n## ").find(|section| section.starts_with("Layers\n")).unwrap();
    let names = |cell: &str| -> BTreeSet<_> {
        cell.split('`').skip(1).step_by(2).map(str::to_owned).collect()
    };
    let mut layers = BTreeMap::new();
    let mut below = BTreeSet::new();
    for row in section.lines().rev().filter(|line| line.starts_with("| `")) {
        let cells: Vec<_> = row.split('|').collect();
        let (layer, uses) = (names(cells[1]), names(cells[3]));
        let uses = if cells[3].trim() == "all below" { below.clone() } else { uses };
        assert!(uses.is_subset(&below), "{layer:?} uses a layer that is not below it");
        layers.extend(layer.iter().map(|name| (name.clone(), uses.clone())));
        below.extend(layer);
    }
    layers
}

/// The modules that a line names as `ottla_module`, `ottla_crate::module` or `crate::module`.
fn modules_named<'l>(source: &Source, line: &'l str) -> Vec<&'l str> {
    const CRATES_OF_SEVERAL: [&str; 3] = ["metadata::", "storage::", "system::"];
    let in_crates = line.split("ottla_").skip(1).map(|rest| {
        CRATES_OF_SEVERAL.iter().find_map(|name| rest.strip_prefix(name)).unwrap_or(rest)
    });
    let in_own_crate = line.split("crate::").skip(1).filter(|_| !source.is_layer_of_its_own);
    let mut named = Vec::new();
    for rest in in_crates.chain(in_own_crate) {
        let list = match rest.strip_prefix('{') {
            Some(inside) => inside.split('}').next().unwrap_or(inside).split(',').collect(),
            None => vec![rest],
        };
        let name_of = |item: &'_ str| item.find(|c: char| !c.is_alphanumeric() && c != '_');
        named.extend(list.into_iter().map(str::trim).map(|item| match name_of(item) {
            Some(end) => &item[..end],
            None => item,
        }));
    }
    named
}

#[test]
fn layers_use_only_what_the_architecture_allows() {
    let layers = layers();
    let mut found = Vec::new();
    for source in sources(false) {
        let layer = source.layer();
        if ["lib", "main", "faults", "protocol"].contains(&layer.as_str()) {
            continue;
        }
        let Some(allowed) = layers.get(&layer) else {
            found.push(format!("src/{}: no row in architecture.md", source.path.display()));
            continue;
        };
        for (number, line) in source.code() {
            let others = modules_named(&source, line).into_iter().filter(|name| *name != layer);
            for other in
                others.filter(|name| layers.contains_key(*name) && !allowed.contains(*name))
            {
                found.push(format!("src/{}:{number}: {layer} uses {other}", source.path.display()));
            }
        }
    }
    assert_none("uses that the table of layers in architecture.md does not allow", &found);
}

#[test]
fn only_sys_os_depends_on_the_operating_system() {
    const INTERFACES: [&str; 13] = [
        "std::os::",
        "rustix",
        "libc::",
        "signal_hook",
        "tokio::signal",
        "winapi",
        "windows_sys",
        "set_reuse_address",
        "target_os",
        "target_env",
        "target_family",
        "\"/proc/",
        "\"/dev/",
    ];
    // It chooses a library, which on macOS would need Apple's SDK. Its layer may not use `sys`.
    const TRUSTED_CERTIFICATES: &str = "security/tls/stores.rs";
    let mut found = Vec::new();
    for source in sources(false).iter().filter(|it| !it.path.starts_with("sys/os")) {
        for (number, line) in source.code() {
            let is_conditional =
                line.contains("cfg") && (line.contains("unix") || line.contains("windows"));
            let is_allowed = source.path.ends_with(TRUSTED_CERTIFICATES) && line.contains("macos");
            if !is_allowed && (is_conditional || INTERFACES.iter().any(|it| line.contains(it))) {
                found.push(format!("{}:{number}: {}", source.path.display(), line.trim()));
            }
        }
    }
    assert_none("lines that belong in sys/os/", &found);
}

#[test]
fn the_dist_profile_inherits_no_lower_level() {
    let levels = |profile: &str| -> BTreeMap<_, _> {
        let manifest = include_str!("../../Cargo.toml");
        let (_, section) = manifest.split_once(&format!("[profile.{profile}.package]\n")).unwrap();
        let lines = section.lines().take_while(|line| !line.starts_with('['));
        lines.filter_map(|line| line.split_once(".opt-level = ")).collect()
    };
    let mut inherited = levels("release");
    inherited.extend(levels("dist"));
    let lower = inherited.iter().filter(|(_, level)| **level != "3");
    let lower: Vec<_> = lower.map(|(name, _)| (*name).to_owned()).collect();
    assert_none("crates that [profile.dist.package] must list", &lower);
}

#[test]
fn pure_files_do_no_io() {
    let mut found = Vec::new();
    for source in sources(false).iter().filter(|source| source.is_pure()) {
        for (number, line) in source.code() {
            for impure in IMPURE.iter().filter(|impure| line.contains(**impure)) {
                found.push(format!("src/{}:{number}: {impure}", source.path.display()));
            }
        }
    }
    assert_none("I/O, clocks, locks or tasks in files marked [P]", &found);
}

#[test]
fn every_file_has_a_description() {
    let says = |source: &Source| source.lines.first().is_some_and(|line| line.starts_with("//!"));
    let sources = sources(true).into_iter().filter(|source| !says(source));
    let found: Vec<_> = sources.map(|source| source.path.display().to_string()).collect();
    assert_none("files without a comment at their head", &found);
}

#[test]
fn no_file_is_too_long() {
    let lines = |source: &Source| source.lines.iter().rposition(|line| !line.is_empty());
    let lines = |source: &Source| lines(source).map_or(0, |last| last + 1);
    let found: Vec<_> = sources(true)
        .iter()
        .filter(|source| lines(source) > LONGEST_FILE)
        .map(|source| format!("{}: {} lines", source.path.display(), lines(source)))
        .collect();
    assert_none("files that are too long", &found);
}

#[test]
fn there_are_no_todo_comments() {
    // In halves, so that this file does not have them.
    let marks = ["TO|DO", "FIX|ME", "XX|X", "HA|CK", "unimple|mented!"];
    let marks = marks.map(|mark| mark.replace('|', ""));
    let mut files = Vec::new();
    roots().iter().for_each(|root| collect(root, &mut files));
    let mut found = Vec::new();
    // Not `sources`, which leaves out unit tests.
    for file in files {
        for (at, line) in fs::read_to_string(&file).unwrap().lines().enumerate() {
            for mark in marks.iter().filter(|mark| line.contains(mark.as_str())) {
                found.push(format!("{}:{}: {mark}", file.display(), at + 1));
            }
        }
    }
    assert_none("leftovers", &found);
}

#[test]
fn the_tests_of_known_failures_exist() {
    let mut files = Vec::new();
    roots().iter().for_each(|root| collect(root, &mut files));
    let code: String = files.iter().map(|file| fs::read_to_string(file).unwrap()).collect();
    let words: BTreeSet<_> = code.split([' ', '(', ',', '\n', '"']).collect();
    let rows = include_str!("FAILURES.md").lines().filter_map(|line| line.rsplit('|').nth(1));
    let names = rows.flat_map(|tests| tests.split('`').skip(1).step_by(2));
    let missing: Vec<_> = names.filter(|name| !words.contains(name)).map(str::to_owned).collect();
    assert_none("tests in FAILURES.md that do not exist", &missing);
}

/// Warnings about settings without effect rest on `config/keys/not_yet.txt`.
#[test]
fn the_keys_without_effect_are_those_that_no_code_reads() {
    // These validate, describe or send settings, which is no effect.
    const NOT_READERS: [&str; 10] = [
        "tools",
        "config/keys.rs",
        "config/checks.rs",
        "config/ignored.rs",
        "controller/setting_rules.rs",
        "handlers/configs",
        "node/unsupported.rs",
        "zookeeper/metadata/settings.rs",
        "command_line",
        "protocol",
    ];
    // The first only keeps a node from starting; the last is copied to a field that nothing uses.
    const READ_IN_VAIN: [&str; 2] = ["principal.builder.class", "preallocate"];
    let mut sources = sources(false);
    sources.retain(|source| !NOT_READERS.iter().any(|path| source.path.starts_with(path)));
    let (mut constants, mut strings) = (BTreeSet::new(), BTreeSet::new());
    for (_, line) in sources.iter().flat_map(Source::code) {
        let ends_name = |c: char| !c.is_alphanumeric() && c != '_';
        let after_keys = line.split("keys::").skip(1);
        constants.extend(after_keys.filter_map(|rest| rest.split(ends_name).next()));
        strings.extend(line.split('"').skip(1).step_by(2));
    }
    let of_topics = table().of(Scope::Topic).filter(|key| key.effective);
    let defaults_of_topics: BTreeSet<_> = of_topics.flat_map(|key| &key.synonyms).collect();
    let of_groups = table().of(Scope::Group).filter(|key| key.effective).flat_map(|key| {
        let (low, high) = group::bound_keys(key.name);
        [format!("group.{}", key.name), low, high]
    });
    let defaults_and_bounds_of_groups: BTreeSet<_> = of_groups.collect();
    // `security` reads most of these by name, for the tools too.
    let is_of_sasl = |key: &str| key.starts_with("sasl.") || key == "connections.max.reauth.ms";
    let is_read = |key: &Definition| match key.scope {
        _ if READ_IN_VAIN.contains(&key.name) => false,
        // `security` reads these by name, for the tools too.
        Scope::Broker if key.name.starts_with("ssl.") => strings.contains(key.name),
        Scope::Broker if is_of_sasl(key.name) && strings.contains(key.name) => true,
        Scope::Broker => {
            constants.contains(key.name.to_uppercase().replace('.', "_").as_str())
                || defaults_of_topics.contains(&key.name)
                || defaults_and_bounds_of_groups.contains(key.name)
        }
        // It can only name the one assignor that there is.
        Scope::Group if key.name == "streams.assignor.name" => true,
        _ => strings.contains(key.name),
    };
    let keys = [Scope::Broker, Scope::Topic, Scope::Group].map(|scope| table().of(scope));
    let wrong = keys.into_iter().flatten().filter(|key| key.effective != is_read(key));
    let wrong: Vec<_> = wrong
        .map(|key| format!("{} {}", if key.effective { "add" } else { "remove" }, key.name))
        .collect();
    assert_none("config/keys/not_yet.txt is out of date", &wrong);
}
