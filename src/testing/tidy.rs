//! Checks of the source code that no other tool does: the layers inside crates, honest import paths,
//! the purity of files marked `[P]`, a comment at the head of every file, the length of files, and
//! leftovers. It also compares the map in `contributing/architecture.md` with the crates' manifests.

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

/// Cargo decides which crates a crate may use, but not which of their modules, nor how the modules
/// of one crate use each other. Each row has a file or directory, and the crates and modules that
/// its code must not name. `crate::log` in `crates/storage` counts as `ottla_storage::log`.
const FORBIDDEN_USES: &[(&str, &[&str])] = &[
    // The program calls the server, which calls the node.
    ("src/server.rs", &["ottla::command_line"]),
    ("src/node", &["ottla::command_line", "ottla::server"]),
    // Fault injection calls resets and seeds, and they do not call back.
    ("crates/broker/src/reset", &["ottla_broker::faults"]),
    ("crates/broker/src/seed", &["ottla_broker::faults"]),
    // The controller runs on the quorum and on the runtime for state machines, which know nothing
    // of each other. The image of the cluster is plain data.
    ("crates/metadata/src/controller", &["ottla_storage", "ottla_records"]),
    (
        "crates/metadata/src/raft",
        &[CONTROLLER, REPLICATED, LOG_MANAGER, "ottla_config", "ottla_security"],
    ),
    (
        "crates/metadata/src/replicated",
        &[
            CONTROLLER,
            RAFT,
            CLUSTER,
            "ottla_config",
            "ottla_network",
            "ottla_protocol",
            "ottla_records",
            "ottla_security",
            "ottla_storage",
        ],
    ),
    (
        "crates/metadata/src/cluster",
        &[
            CONTROLLER,
            RAFT,
            REPLICATED,
            "ottla_config",
            "ottla_network",
            "ottla_records",
            "ottla_storage",
            "ottla_system",
        ],
    ),
    // One log knows nothing of the others.
    ("crates/storage/src/log", &[LOG_MANAGER]),
    ("crates/system/src/properties.rs", &["ottla_system::sys", "ottla_types"]),
    ("crates/system/src/sys", &["ottla_system::properties"]),
    // These crates need only the lower layers of `metadata` and `storage`.
    ("crates/diagnostics", &[CONTROLLER, RAFT, REPLICATED, LOG_MANAGER]),
    ("crates/coordinator", &[CONTROLLER, RAFT, LOG_MANAGER]),
    ("crates/partition", &[CONTROLLER, RAFT, REPLICATED]),
    ("crates/tiering", &[LOG_MANAGER]),
    ("crates/config", &[LOG_MANAGER]),
];
const CONTROLLER: &str = "ottla_metadata::controller";
const RAFT: &str = "ottla_metadata::raft";
const REPLICATED: &str = "ottla_metadata::replicated";
const CLUSTER: &str = "ottla_metadata::cluster";
const LOG_MANAGER: &str = "ottla_storage::log_manager";

/// Most lines of a file, unit tests in the same file aside.
const LONGEST_FILE: usize = 800;

struct Source {
    /// The path from the top of the repository.
    path: PathBuf,
    /// All lines, but empty ones in place of unit tests.
    lines: Vec<String>,
    /// Modules for tests that the file declares, as paths without extension.
    test_modules: Vec<PathBuf>,
}

impl Source {
    fn read(file: &Path) -> Self {
        let path = file.strip_prefix(repository()).unwrap().to_owned();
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
        Self { path, lines, test_modules }
    }

    /// The name of the file's crate, as imports write it.
    fn crate_name(&self) -> String {
        match self.path.strip_prefix("crates") {
            Ok(inside) => format!("ottla_{}", inside.iter().next().unwrap().display()),
            Err(_) => "ottla".to_owned(),
        }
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

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The folder `src` of each crate.
fn roots() -> Vec<PathBuf> {
    let repository = repository();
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
    let mut sources: Vec<_> = files.iter().map(|file| Source::read(file)).collect();
    if !with_tests {
        let test_modules: Vec<_> =
            sources.iter().flat_map(|source| source.test_modules.clone()).collect();
        let is_test = |path: &Path| {
            test_modules.iter().any(|module| path.with_extension("").starts_with(module))
        };
        sources.retain(|source| !is_test(&source.path));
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

/// The crates and top-level modules that a line names, such as `ottla_storage` and
/// `ottla_storage::log`.
fn modules_named(source: &Source, line: &str) -> Vec<String> {
    let first_word = |text: &str| -> String {
        text.trim_start().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect()
    };
    let line = line.replace("crate::", &format!("{}::", source.crate_name()));
    let mut named = Vec::new();
    for (start, _) in line.match_indices("ottla") {
        // The name of a logger is no use of its module.
        if line[..start].ends_with('"') {
            continue;
        }
        let crate_name = first_word(&line[start..]);
        let Some(rest) = line[start + crate_name.len()..].strip_prefix("::") else { continue };
        let modules = match rest.strip_prefix('{') {
            Some(list) => list.split(',').collect(),
            None => vec![rest],
        };
        named.extend(modules.iter().map(|it| format!("{crate_name}::{}", first_word(it))));
        named.push(crate_name);
    }
    named
}

#[test]
fn layers_inside_crates_use_only_those_below_them() {
    let sources = sources(false);
    let mut found = Vec::new();
    for (place, forbidden) in FORBIDDEN_USES {
        let inside: Vec<_> = sources.iter().filter(|it| it.path.starts_with(place)).collect();
        assert!(!inside.is_empty(), "FORBIDDEN_USES names {place}, which has no source files");
        for source in inside {
            for (number, line) in source.code() {
                for module in modules_named(source, line) {
                    if forbidden.contains(&module.as_str()) {
                        found.push(format!("{}:{number}: {module}", source.path.display()));
                    }
                }
            }
        }
    }
    assert_none("uses that FORBIDDEN_USES does not allow", &found);
}

/// The commands, the web UI and the crash test only parse and print, so they cannot disagree about a rule.
#[test]
fn front_ends_leave_admin_requests_to_the_crate_operations() {
    const FRONT_ENDS: [&str; 3] = ["crates/tools", "crates/http", "crates/crash-test"];
    const REQUESTS: [&str; 14] = [
        "AlterClientQuotas",
        "AlterConfigs",
        "AlterShareGroupOffsets",
        "AlterUserScramCredentials",
        "CreateAcls",
        "CreatePartitions",
        "CreateTopics",
        "DeleteAcls",
        "DeleteGroups",
        "DeleteRecords",
        "DeleteTopics",
        "DescribeConfigs",
        "OffsetCommit",
        "OffsetDelete",
    ];
    let mut found = Vec::new();
    for source in sources(false) {
        let is_front_end = FRONT_ENDS.iter().any(|place| source.path.starts_with(place));
        for (number, line) in source.code().filter(|_| is_front_end) {
            let built = REQUESTS.iter().filter(|name| line.contains(&format!("{name}Request")));
            found.extend(built.map(|name| format!("{}:{number}: {name}", source.path.display())));
        }
    }
    assert_none("admin requests outside of the crate `operations`", &found);
}

/// With an alias such as `use ottla_storage::log` in a crate's root, `crate::log` would compile and
/// mean another crate.
#[test]
fn a_path_that_begins_with_crate_stays_in_the_crate() {
    let sources = sources(true);
    let mut found = Vec::new();
    for root in sources.iter().filter(|source| source.path.ends_with("src/lib.rs")) {
        let text = root.lines.join("\n");
        let statements = text.split(';').filter_map(|it| it.split_once("use ottla_"));
        let imported: BTreeSet<_> = statements
            .flat_map(|(_, path)| path.split([',', '}']))
            .filter_map(|item| item.trim().rsplit([':', '{', ' ']).next())
            .filter(|name| !name.is_empty())
            .map(|name| format!("{}::{name}", root.crate_name()))
            .collect();
        for source in sources.iter().filter(|it| it.crate_name() == root.crate_name()) {
            for (number, line) in source.code().filter(|(_, line)| line.contains("crate::")) {
                for module in modules_named(source, line) {
                    if imported.contains(&module) {
                        found.push(format!("{}:{number}: {module}", source.path.display()));
                    }
                }
            }
        }
    }
    assert_none("paths that reach another crate through `crate::`", &found);
}

/// For each of Ottla's crates except the simulation, the others that it depends on directly.
fn crate_dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let mut graph = BTreeMap::new();
    for root in roots().iter().filter(|root| !root.ends_with("simulation/src")) {
        let manifest = fs::read_to_string(root.with_file_name("Cargo.toml")).unwrap();
        let name = manifest.split_once("[package]\nname = \"").unwrap().1.split('"').next();
        let section = manifest.split_once("\n[dependencies]\n").map_or("", |(_, rest)| rest);
        let lines = section.lines().take_while(|line| !line.starts_with('['));
        let used = lines.filter_map(|line| line.strip_prefix("ottla-")?.split(['.', ' ']).next());
        let name = name.unwrap().trim_start_matches("ottla-");
        graph.insert(name.to_owned(), used.map(str::to_owned).collect());
    }
    graph
}

/// The diagram leaves out a dependency that a longer path already implies.
#[test]
fn the_architecture_page_shows_the_crates_as_they_are() {
    type Graph = BTreeMap<String, BTreeSet<String>>;
    fn leads_to(graph: &Graph, from: &str, to: &str) -> bool {
        graph[from].contains(to) || graph[from].iter().any(|next| leads_to(graph, next, to))
    }
    let page = fs::read_to_string(repository().join("contributing/architecture.md")).unwrap();
    let graph = crate_dependencies();
    let mut expected = BTreeSet::new();
    for (name, used) in &graph {
        let is_implied = |to: &str| used.iter().any(|other| leads_to(&graph, other, to));
        let arrows: Vec<_> = used.iter().map(String::as_str).filter(|it| !is_implied(it)).collect();
        if !arrows.is_empty() {
            expected.insert(format!("{name} --> {}", arrows.join(" & ")));
        }
        assert!(page.contains(&format!("\n| [`{name}`](")), "the table of crates lacks {name}");
    }
    let drawn = page.lines().filter(|line| line.contains(" --> "));
    let drawn: BTreeSet<_> = drawn.map(|line| line.trim().to_owned()).collect();
    let missing = expected.difference(&drawn).map(|line| format!("add     {line}"));
    let outdated = drawn.difference(&expected).map(|line| format!("remove  {line}"));
    assert_none("the diagram of crates is out of date", &Vec::from_iter(missing.chain(outdated)));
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
    // It chooses a library, which on macOS would need Apple's SDK. Its crate may not use `sys`.
    const TRUSTED_CERTIFICATES: &str = "crates/security/src/tls/stores.rs";
    let mut found = Vec::new();
    for source in
        sources(false).iter().filter(|it| !it.path.starts_with("crates/system/src/sys/os"))
    {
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
                found.push(format!("{}:{number}: {impure}", source.path.display()));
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

/// Another test can take such a port. `ReservedPorts` and `reserved_address` keep it.
#[test]
fn no_test_releases_a_port_that_it_has_chosen() {
    // In halves, so that this file does not have it.
    let choice = concat!(":0\").unwrap()", ".local_addr()");
    let mut files = Vec::new();
    roots().iter().for_each(|root| collect(root, &mut files));
    collect(&repository().join("tests"), &mut files);
    let code = |file: &PathBuf| fs::read_to_string(file).unwrap().replace(char::is_whitespace, "");
    let found = files.iter().filter(|file| code(file).replace(".await", "").contains(choice));
    assert_none("released ports", &Vec::from_iter(found.map(|it| it.display().to_string())));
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
    const NOT_READERS: [&str; 12] = [
        "crates/tools",
        "crates/formats",
        "crates/operations",
        "crates/config/src/keys.rs",
        "crates/config/src/checks.rs",
        "crates/config/src/ignored.rs",
        "crates/metadata/src/controller/setting_rules.rs",
        "crates/handlers/src/configs",
        "crates/node/src/unsupported.rs",
        "crates/zookeeper/src/metadata/settings.rs",
        "src/command_line",
        "crates/protocol",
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
