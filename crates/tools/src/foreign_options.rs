//! Names Ottla's spelling for the options of kcat, rpk and Kafka's console tools. `[P]`
//!
//! They are not aliases, because the same letter means different things in those tools.

/// The options of other tools for `consume`, and for `copy` where it has the same, with the tip for each.
const READING: &[(&[&str], &str)] = &[
    (&["-c", "--num", "--max-messages"], "to stop after N records, use --max-records N"),
    (&["-J"], "for JSON, use --json"),
    (&["-r"], "use --schema-registry URL for a registry, or --include REGEX to match topics"),
    (&["--partitions"], "use --partition"),
];
const CONSUME: &[(&[&str], &str)] = &[
    (&["-C", "-q", "-u"], "leave it out, because `ottla consume` always works like that"),
    (&["-Z"], "a null is always printed as null. To tell it from that text, use --json"),
    (&["-G"], "use --group NAME"),
    (&["-D"], "for another delimiter, use --format, as in --format '%s;'"),
    (&["-O", "--meta-only"], "to print offsets, use --verbose or --format '%p %o\\n'"),
    (&["-s", "--use-schema-registry"], "use --decode, or --key-type for keys that are numbers"),
    (&["-L"], "use `ottla topics describe`"),
    (&["--regex", "--whitelist"], "use --include REGEX"),
    (&["--timeout-ms"], "use --stop-at-end, or --timeout as in --timeout 10s"),
    (&["--property", "--formatter-property"], "to print keys, use --key-separator or --verbose"),
    (&["--read-committed"], "leave it out, because only committed records are printed"),
    (&["--isolation-level"], "use -X isolation.level=read_uncommitted to see aborted records too"),
    (&["--pretty-print"], "use --json, and pipe it to jq"),
];
const PRODUCE: &[(&[&str], &str)] = &[
    (&["-P", "-q"], "leave it out, because `ottla produce` always works like that"),
    (&["-Z"], "to write a null value, use --tombstone"),
    (&["-l"], "to read the lines of a file, use --input FILE"),
    (&["-J"], "to read whole records as JSON, use --json"),
    (&["-f", "--format"], "use --key-separator for keys, or --json for whole records"),
    (&["--property", "--reader-property"], "to read keys, use --key-separator"),
    (&["--acks", "--request-required-acks"], "use -X acks=N"),
    (&["--compression-codec"], "use --compression"),
    (&["--schema-id", "--schema-key-id"], "use --subject or --key-subject"),
];
const CONNECTION: &[(&[&str], &str)] = &[
    (&["--brokers", "--broker-list"], "use --bootstrap-server, or -b"),
    (&["-F", "--consumer.config", "--producer.config"], "use --command-config FILE"),
    (&["--consumer-property", "--producer-property"], "use -X KEY=VALUE"),
];

/// Returns the tip for an option that a command does not have.
pub fn tip(command: &str, option: &str) -> Option<&'static str> {
    let own = match command {
        "consume" => [READING, CONSUME],
        "copy" => [READING, &[]],
        "produce" => [PRODUCE, &[]],
        _ => [&[][..]; 2],
    };
    let mut all = own.into_iter().flatten().chain(CONNECTION);
    all.find(|(options, _)| options.contains(&option)).map(|(_, tip)| *tip)
}

/// Returns the advice for a value of `--offset` that is neither a number nor one of our words.
pub fn offset_advice(text: &str) -> String {
    let advice = if let Some(count) = text.strip_prefix('-').filter(|it| it.parse::<u32>().is_ok())
    {
        &format!("for the last records, use --last {count}")
    } else if text.contains('@') {
        "for times, use --since and --until"
    } else if text.ends_with(":end") {
        "to stop at the end, use --stop-at-end"
    } else if text.contains(':') {
        "for a range, use --offset and --until-offset"
    } else if text == "stored" {
        "for committed offsets, use --group"
    } else {
        "for the last records, use --last"
    };
    format!("expected start, end or an offset; {advice}")
}

/// Returns our code for a letter that follows `%` in a format of rpk or kcat.
pub fn format_code(letter: char) -> Option<&'static str> {
    match letter {
        'v' => Some("%s for the value"),
        'V' | 'R' => Some("%S for the length of the value"),
        'd' => Some("%T for the timestamp"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_foreign_option_is_one_of_ours() {
        let tables = [("consume", CONSUME), ("consume", READING), ("produce", PRODUCE)];
        for (name, table) in tables {
            let command = crate::commands().find(|it| it.get_name() == name).unwrap();
            for arg in command.get_arguments() {
                let long = arg.get_long().map(|it| format!("--{it}"));
                for own in long.into_iter().chain(arg.get_short().map(|it| format!("-{it}"))) {
                    let mut all = table.iter().chain(CONNECTION);
                    assert!(!all.any(|(options, _)| options.contains(&&*own)), "{name} {own}");
                }
            }
        }
    }
}
