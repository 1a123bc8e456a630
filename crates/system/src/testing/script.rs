//! Scripts with expected output: input lines begin with `> `, and the output follows. `UPDATE=1
//! cargo test` writes the real output to the script.

use std::fmt::Write as _;
use std::path::Path;
use std::{env, fs};

/// Runs the script at `path` (below `src` of the tested crate, in whose folder cargo runs tests). `step` returns the output for an input line.
pub fn run(path: &str, mut step: impl FnMut(&str) -> String) {
    run_knowing(path, |line, _| step(line));
}

/// As [`run`], for steps that must wait for their output: each gets the number of expected lines.
pub fn run_knowing(path: &str, mut step: impl FnMut(&str, usize) -> String) {
    let file = Path::new("src").join(path);
    let expected = fs::read_to_string(&file).unwrap();
    let mut actual = String::new();
    let mut lines = expected.lines();
    while let Some(line) = lines.next() {
        match line.strip_prefix("> ") {
            Some(input) => {
                let is_output = |line: &&str| {
                    !line.is_empty() && !line.starts_with("> ") && !line.starts_with('#')
                };
                let output = step(input, lines.clone().take_while(is_output).count());
                let _ = writeln!(actual, "{line}");
                let _ = output.lines().try_for_each(|line| writeln!(actual, "{line}"));
            }
            None if line.is_empty() || line.starts_with('#') => {
                let _ = writeln!(actual, "{line}");
            }
            None => {}
        }
    }
    if env::var_os("UPDATE").is_some() {
        fs::write(&file, actual).unwrap();
    } else {
        assert!(
            actual == expected,
            "{path} says otherwise{}",
            first_difference(&expected, &actual)
        );
    }
}

/// The first difference between two texts, with some lines around it.
fn first_difference(expected: &str, actual: &str) -> String {
    const BEFORE: usize = 4;
    const AFTER: usize = 6;
    let same = expected.lines().zip(actual.lines()).take_while(|(one, other)| one == other).count();
    let mut told = format!(" at line {}; UPDATE=1 writes what came out\n", same + 1);
    let from = same.saturating_sub(BEFORE);
    for line in expected.lines().take(same).skip(from) {
        let _ = writeln!(told, "  {line}");
    }
    for (sign, text) in [('-', expected), ('+', actual)] {
        for line in text.lines().skip(same).take(AFTER) {
            let _ = writeln!(told, "{sign} {line}");
        }
    }
    told
}
