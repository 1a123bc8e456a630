//! What the nodes have logged about the seed. Nobody knows beforehand which of them loads it.

use std::fs::File;
use std::io::{BufRead as _, BufReader};

use super::processes::Processes;

/// The warnings and errors of the seed's loggers. Only the node that has loaded the folder knows all
/// its warnings. Without a load, each node has the same.
pub fn problems(processes: &Processes) -> Vec<String> {
    let of_nodes = Vec::from_iter(processes.ids().filter_map(|id| {
        let lines =
            BufReader::new(File::open(processes.log(id).0).ok()?).lines().map_while(Result::ok);
        Some(Vec::from_iter(lines.filter(|it| it.ends_with(LOADER) || it.ends_with(ANY_NODE))))
    }));
    let loader = of_nodes.iter().find(|lines| lines.iter().any(|it| it.ends_with(LOADER)));
    let lines = loader.or_else(|| of_nodes.first()).into_iter().flatten();
    lines.filter_map(|line| problem(line).map(str::to_owned)).collect()
}

const LOADER: &str = " (node.seed.start)";
const ANY_NODE: &str = " (node.seed)";

fn problem(line: &str) -> Option<&str> {
    let (level, rest) = line.split_once("] ")?.1.split_once(' ')?;
    matches!(level, "WARN" | "ERROR").then_some(rest.rsplit_once(" (")?.0)
}
