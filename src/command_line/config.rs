//! `ottla config`: explains a setting, or with `--print` shows each with its value and origin.

use std::io::Write;

use clap::Args;
use ottla_config::flags::Flags;
use ottla_config::{Scope, UpdateMode, Value, explanation, ignored, table};

use super::{CommandError, Settings};

const ARGUMENT: &str = "The setting or environment variable to explain. With --print, a properties \
    file";

#[derive(Debug, Args)]
#[command(override_usage = "ottla config --print [OPTIONS] [FILE]\n       ottla config <KEY>")]
#[command(mut_arg("file", |it| it.required_unless_present("print").help(ARGUMENT)))]
pub struct Arguments {
    /// Print every setting with its value and where it was set.
    #[arg(long)]
    print: bool,
    #[command(flatten)]
    settings: Settings,
}

pub fn run(arguments: Arguments, out: &mut dyn Write) -> Result<u8, CommandError> {
    let Arguments { print, mut settings } = arguments;
    match settings.file.take_if(|_| !print) {
        Some(_) if settings.are_given() => Err(CommandError::Usage(
            "a broker's options have no effect on the explanation of a setting. To see their \
             effect, use `ottla config --print`"
                .to_owned(),
        )),
        Some(key) => explain(&key.to_string_lossy(), out),
        None => print_all(settings, out),
    }
}

fn explain(name: &str, out: &mut dyn Write) -> Result<u8, CommandError> {
    // A line of a file can be pasted, and its value can be a secret.
    let name = name.split_once('=').map_or(name, |(key, _)| key).trim();
    let keys = match explanation::find(name) {
        Ok(keys) => keys,
        Err(similar) if similar.is_empty() => {
            return Err(CommandError::Refused(format!(
                "There is no setting {name:?}. `ottla config --print [FILE]` lists a broker's."
            )));
        }
        Err(similar) => {
            writeln!(out, "There is no setting {name:?}. Similar:\n  {}", similar.join("\n  "))?;
            return Ok(1);
        }
    };
    for (index, key) in keys.iter().enumerate() {
        let gap = if index == 0 { "" } else { "\n" };
        writeln!(out, "{gap}{} ({} setting)\n  {}", key.name, key.scope, key.description)?;
        writeln!(out, "  Type:    {}\n  Default: {}", key.values, key.default)?;
        match key.has_effect {
            true => writeln!(out, "  Change:  {}", key.change)?,
            false => writeln!(out, "  Effect:  none. Ottla accepts this setting, but ignores it.")?,
        }
    }
    Ok(0)
}

fn print_all(settings: Settings, out: &mut dyn Write) -> Result<u8, CommandError> {
    let config =
        Flags { web_ui: true, skips_lookup: true, ..settings.flags() }.load(&settings.sources())?;
    for key in table().of(Scope::Broker) {
        let Some((_, value)) = config.lookup(key.name) else { continue };
        let origin = config.origin(key.name);
        // Ottla's own keys are internal only in that DescribeConfigs lists Kafka's.
        let is_unlisted = key.internal && !key.name.starts_with("ottla.");
        let is_only_dynamic = key.update == UpdateMode::DynamicOnly && *value == Value::Null;
        if origin.is_none() && (is_unlisted || is_only_dynamic) {
            continue;
        }
        let note = if key.effective || origin.is_none() { "" } else { "; has no effect yet" };
        let text = value.to_string();
        let shown = if origin.is_some() { config.shown(key.name, &text) } else { &text };
        let assignment = format!("{}={shown}", key.name);
        writeln!(out, "{assignment:<60} # {}{note}", origin.unwrap_or("default"))?;
    }
    for (key, text, origin) in config.others() {
        let note = match ignored::of_key(&config, key, text) {
            None => "",
            Some(_) if ignored::is_known(key) => "; has no effect",
            Some(_) => "; not a key of the broker",
        };
        let assignment = format!("{key}={}", config.shown(key, text));
        writeln!(out, "{assignment:<60} # {origin}{note}")?;
    }
    for line in config.warnings().iter().flat_map(|warning| warning.lines()) {
        writeln!(out, "# Warning: {line}")?;
    }
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn print(settings: &[(&str, &str)]) -> String {
        let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        let settings =
            Settings { overrides: settings.iter().map(owned).collect(), ..Settings::default() };
        let mut out = Vec::new();
        assert!(run(Arguments { print: true, settings }, &mut out).is_ok());
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn keys_that_are_not_set_are_listed() {
        let out = print(&[]);
        for start in
            ["ottla.http.listener=127.0.0.1:9404 ", "ottla.http.view.enable=true ", "broker.rack="]
        {
            assert!(out.lines().any(|line| line.starts_with(start)), "{start}");
        }
    }

    #[test]
    fn only_values_that_are_known_to_be_no_secrets_are_shown() {
        let out = print(&[
            ("listener.name.plaintext.plain.sasl.jaas.config", "hunter2"),
            ("listener.name.plaintext.max.connections", "4711"),
            ("ssl.key.pasword", "hunter2"),
            // A line of a private key that was pasted without backslashes.
            ("hunter2", "="),
        ]);
        assert!(out.contains("max.connections=4711") && out.contains("pasword=[hidden]"), "{out}");
        assert!(!out.contains("hunter2"), "{out}");
    }
}
