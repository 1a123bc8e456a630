//! What the nodes have logged about the seed. Nobody knows beforehand which of them loads it.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Seek as _, SeekFrom};
use std::path::PathBuf;

use super::processes::Processes;

/// The nodes' logs, and where their earlier runs end.
pub struct SeedLog(Vec<(PathBuf, u64)>);

impl SeedLog {
    pub fn before_start(processes: &Processes) -> Self {
        let paths = processes.ids().map(|id| processes.layout.file(id).with_extension("log"));
        Self(paths.map(|path| (path.clone(), path.metadata().map_or(0, |it| it.len()))).collect())
    }

    /// The warnings and errors of the seed's loggers. A node that comes after the load warns that it has
    /// found topics, so that only counts if no node has loaded them.
    pub fn problems(&self) -> Vec<String> {
        let of_nodes = Vec::from_iter(self.0.iter().filter_map(|(path, start)| {
            let mut file = File::open(path).ok()?;
            file.seek(SeekFrom::Start(*start)).ok()?;
            let lines = BufReader::new(file).lines().map_while(Result::ok);
            Some(Vec::from_iter(lines.filter(|it| it.ends_with(LOADER) || it.ends_with(ANY_NODE))))
        }));
        let loader = of_nodes.iter().find(|lines| lines.iter().any(|it| it.ends_with(LOADER)));
        let lines = loader.or_else(|| of_nodes.first()).into_iter().flatten();
        lines.filter_map(|line| problem(line).map(str::to_owned)).collect()
    }
}

const LOADER: &str = " (node.seed.start)";
const ANY_NODE: &str = " (node.seed)";

fn problem(line: &str) -> Option<&str> {
    let (level, rest) = line.split_once("] ")?.1.split_once(' ')?;
    matches!(level, "WARN" | "ERROR").then_some(rest.rsplit_once(" (")?.0)
}
