//! Finds an option that is given both before and after a subcommand. `[P]`
//!
//! clap refuses a repeated option, except in this case, where it drops the first value.

use std::ffi::OsString;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command};

use crate::Failure;

/// Fails if `arguments` give one of the global options of `command` two different values.
pub fn check(command: Command, arguments: &[OsString]) -> Result<(), Failure> {
    let command = with_local_options(command, &[]).ignore_errors(true);
    let Ok(matches) = command.try_get_matches_from(arguments) else { return Ok(()) };
    let mut outer = &matches;
    while let Some((name, inner)) = outer.subcommand() {
        for id in inner.ids().map(clap::Id::as_str) {
            if values(outer, id).zip(values(inner, id)).is_some_and(|(first, last)| first != last) {
                let option = id.replace('_', "-");
                return Err(Failure::Usage(format!(
                    "--{option} is given twice, before and after `{name}`. Leave out one of them"
                )));
            }
        }
        outer = inner;
    }
    Ok(())
}

/// Gives each subcommand its own copy of the global options, so that their values are not merged.
fn with_local_options(command: Command, inherited: &[Arg]) -> Command {
    let own = command.get_arguments().filter(|arg| arg.is_global_set());
    let own = own.map(|arg| arg.clone().global(false));
    let shared = Vec::from_iter(own.chain(inherited.iter().cloned()));
    let command = command.mut_args(|arg| arg.global(false)).args(inherited);
    command.mut_subcommands(|inner| with_local_options(inner, &shared))
}

/// Returns the values of an option, if it is on the command line. A group of options has none.
fn values(matches: &ArgMatches, id: &str) -> Option<Vec<OsString>> {
    let is_group = matches!(matches.try_get_many::<clap::Id>(id), Ok(Some(_)));
    let values = matches.try_get_raw(id).ok().flatten().filter(|_| !is_group)?;
    let is_given = matches.value_source(id) == Some(ValueSource::CommandLine);
    is_given.then(|| values.map(Into::into).collect())
}
