//! The CSV file of `--reset-offsets --export` and `--from-file`, which seed folders have too. `[P]`

use std::io;

use ottla_types::TopicPartition;

pub struct Row {
    pub line: usize,
    pub group: String,
    pub name: TopicPartition,
    pub offset: i64,
}

/// Writes what [`parse`] reads.
pub fn export(
    rows: impl Iterator<Item = [String; 4]>,
    is_only: bool,
    out: impl io::Write,
) -> io::Result<()> {
    let mut writer = csv::Writer::from_writer(out);
    for row in rows {
        writer.write_record(row.iter().skip(usize::from(is_only)))?;
    }
    writer.flush()
}

/// Parses lines of `GROUP,TOPIC,PARTITION,OFFSET`, or for `only_group` of `TOPIC,PARTITION,OFFSET`. The
/// first line decides, so that a stray comma does not pass for a line of another group. The error has a
/// line, and the rest of a sentence about it.
pub fn parse(text: &str, only_group: Option<&str>) -> Result<Vec<Row>, (usize, String)> {
    let mut reader = csv::ReaderBuilder::new();
    let mut reader = reader.has_headers(false).flexible(true).from_reader(text.as_bytes());
    let mut record = csv::StringRecord::new();
    let mut rows = Vec::new();
    let mut has_groups = None;
    let mut line = 1;
    let mut span = 0..0;
    while reader.read_record(&mut record).map_err(|error| (line, format!("is not CSV: {error}")))? {
        // A record's text includes the line ends before it.
        let rest = text.get(span.end..).unwrap_or_default().trim_start_matches(['\r', '\n']);
        let start = text.len() - rest.len();
        line += text.get(span.start..start).unwrap_or_default().matches('\n').count();
        span = start..usize::try_from(reader.position().byte()).unwrap_or(text.len());
        let wrong = |problem: &str| {
            (line, format!("{problem}: {:?}", rest.lines().next().unwrap_or_default()))
        };
        if !closes_quotes(text.get(span.clone()).unwrap_or_default()) {
            return Err(wrong("has no closing quote at the end of a value"));
        }
        if record.as_slice().trim().is_empty() {
            continue;
        }
        let has_groups =
            *has_groups.get_or_insert_with(|| only_group.is_none() || record.len() > 3);
        let mut cells = record.iter();
        let group =
            if has_groups { cells.next() } else { only_group }.unwrap_or_default().to_owned();
        if let [topic, partition, offset] = Vec::from_iter(cells.map(unquoted))[..]
            && let (Ok(partition), Ok(offset)) = (partition.parse(), offset.parse())
        {
            rows.push(Row { line, group, name: TopicPartition::new(topic, partition), offset });
        } else {
            let form = if has_groups { "GROUP," } else { "" };
            return Err(wrong(&format!("is not {form}TOPIC,PARTITION,OFFSET")));
        }
    }
    Ok(rows)
}

/// After a space, quotes are part of the value in CSV. No topic or number has any.
fn unquoted(cell: &str) -> &str {
    let cell = cell.trim();
    cell.strip_circumfix('"', '"').unwrap_or(cell)
}

/// Whether each value of a record that begins with a quote also ends with one. The library does not
/// check that: it reads on to the next quote, or to the end of the file.
fn closes_quotes(mut rest: &str) -> bool {
    loop {
        let is_quoted = rest.trim_start().starts_with('"');
        // A quote within a value is doubled, so this takes it for an end and a start.
        while let Some(value) = rest.trim_start().strip_prefix('"') {
            let Some((_, after)) = value.split_once('"') else { return false };
            rest = after;
        }
        match rest.split_once(',').map_or((rest, None), |(value, next)| (value, Some(next))) {
            (after, _) if is_quoted && !after.trim().is_empty() => return false,
            (_, Some(next)) => rest = next,
            (_, None) => return true,
        }
    }
}
