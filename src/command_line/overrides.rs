//! Refuses an `--override` that the broker would ignore because it does not know the key, and one that
//! cancels a flag.
//!
//! A properties file or a variable may have been written for Kafka and its plugins, so there an unknown key
//! is only logged, as in Kafka. The settings of a test, which a library passes on, are refused only if they
//! resemble a known key.

use clap::ArgMatches;
use ottla_config::flags::Flags;
use ottla_config::{Sources, ignored};

use super::CommandError;

/// Checks the overrides of any command that takes a broker's settings.
pub fn check(matches: &ArgMatches) -> Result<(), CommandError> {
    let matches = match matches.subcommand() {
        // The registry has other keys, and checks them itself.
        Some(("schema-registry", _)) => return Ok(()),
        Some((_, inner)) => inner,
        None => matches,
    };
    let is_set = |flag| matches!(matches.try_get_one(flag), Ok(Some(&true)));
    let is_of_library = is_set("json") && is_set("stop_with_stdin");
    let has_file = matches!(matches.try_get_raw("file"), Ok(Some(_)));
    let overrides = matches.try_get_many::<(String, String)>("overrides").ok().flatten();
    let overrides = Vec::from_iter(overrides.into_iter().flatten().cloned());
    let are_known = overrides.iter().all(|(key, _)| ignored::is_known(key));
    if are_known || has_file || is_set("ignore_unknown_settings") {
        return Ok(());
    }
    // Other settings can give a key its meaning, such as the prefix of a plugin. If they are invalid, the
    // command reports that itself.
    let sources = match is_of_library {
        true => Sources { overrides, ..Sources::default() },
        false => Sources::from_process(None, overrides),
    };
    let flags = Flags { skips_lookup: true, ..Flags::default() };
    let Ok(config) = flags.load(&sources) else {
        return Ok(());
    };
    let find = if is_of_library { ignored::mistyped_override } else { ignored::unknown_override };
    find(&config).map_or(Ok(()), |problem| Err(CommandError::Usage(problem)))
}

/// Refuses a flag whose setting an override turns off. Each entry has a flag, whether it is given, and its key.
pub fn refuse_cancelled_flags(
    flags: &[(&str, bool, &str)],
    overrides: &[(String, String)],
) -> Result<(), CommandError> {
    for (flag, _, key) in flags.iter().filter(|(_, is_given, _)| *is_given) {
        let value = overrides.iter().rfind(|(name, _)| name == key).map(|(_, value)| value.trim());
        if let Some(value) = value.filter(|it| it.is_empty() || it.eq_ignore_ascii_case("false")) {
            return Err(CommandError::Usage(format!(
                "{flag} cannot be used with {key}={value} (--override); remove one of them"
            )));
        }
    }
    Ok(())
}
