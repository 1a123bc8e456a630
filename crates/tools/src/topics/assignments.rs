//! Reads `--replica-assignment`. `[P]`

use ottla_types::SortedSet;

use crate::Failure;

/// Parses `--replica-assignment`, such as `1:2,2:3`, into the brokers of each partition.
pub fn parse_assignments(text: Option<&str>) -> Result<Vec<Vec<i32>>, Failure> {
    let Some(text) = text.filter(|text| !text.is_empty()) else {
        return Ok(Vec::new());
    };
    let mut partitions = Vec::<Vec<i32>>::new();
    for (index, brokers) in text.split(',').enumerate() {
        let id = |text: &str| {
            text.trim()
                .parse::<i32>()
                .map_err(|_| Failure::Message(format!("For input string: \"{}\"", text.trim())))
        };
        let brokers = brokers.split(':').map(id).collect::<Result<Vec<_>, _>>()?;
        let repeated: SortedSet<_> = brokers
            .iter()
            .filter(|id| brokers.iter().filter(|other| other == id).count() > 1)
            .copied()
            .collect();
        if !repeated.is_empty() {
            let repeated: Vec<_> = repeated.into_iter().collect();
            return Err(Failure::Message(format!(
                "Partition replica lists may not contain duplicate entries: {}",
                crate::joined(&repeated)
            )));
        }
        if partitions.first().is_some_and(|first| first.len() != brokers.len()) {
            return Err(Failure::Message(format!(
                "Partition {index} has different replication factor: {brokers:?}"
            )));
        }
        partitions.push(brokers);
    }
    Ok(partitions)
}
