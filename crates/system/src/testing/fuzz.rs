//! A small fuzzer for `cargo test`: it damages valid examples, which the tested code must reject or
//! repair.
//!
//! The cases depend on a seed, so that every run is the same. FUZZ_TIMES=100 runs a hundred times
//! as many, with other seeds.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::sys::random::Random;

/// Calls `check` with `cases` damaged copies of `corpus`.
pub fn fuzz(cases: u64, corpus: &[Vec<u8>], mut check: impl FnMut(&[u8])) {
    for seed in 0..cases * times() {
        let dice = Random::from_seed(seed);
        let mut bytes = pick(&dice, corpus).clone();
        for _ in 0..=dice.below(4) {
            damage(&dice, &mut bytes, corpus);
        }
        let done = catch_unwind(AssertUnwindSafe(|| check(&bytes)));
        assert!(done.is_ok(), "seed {seed}, bytes {bytes:02x?}");
    }
}

/// Runs a test with the seeds below `usual` and lists those that failed, with their reasons.
/// `SEEDS=5000` runs so many, `SEEDS=5000..6000` those after them, `SEED=17` only that one, with
/// its log.
pub fn each_seed(usual: u64, mut run: impl FnMut(u64)) {
    let number = |text: &str| text.parse::<u64>().unwrap();
    let all = match (std::env::var("SEED"), std::env::var("SEEDS")) {
        (Ok(seed), _) => {
            let _ = tracing_subscriber::fmt().with_ansi(false).try_init();
            number(&seed)..number(&seed) + 1
        }
        (_, Ok(seeds)) => match seeds.split_once("..") {
            Some((first, end)) => number(first)..number(end),
            None => 0..number(&seeds),
        },
        _ => 0..usual,
    };
    let (mut failed, mut reasons) = (Vec::new(), String::new());
    for seed in all {
        let Err(panic) = catch_unwind(AssertUnwindSafe(|| run(seed))) else { continue };
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or_default();
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        reasons += &format!("\nseed {seed}: {text:.300}");
        failed.push(seed);
    }
    let name = std::thread::current().name().unwrap_or_default().to_owned();
    let command = failed.first().map(|seed| format!("SEED={seed} cargo test --lib {name}"));
    let command = command.unwrap_or_default();
    assert!(failed.is_empty(), "failed with seeds {failed:?}; {command}{reasons}");
}

/// Runs the present test in another process, which must come to the same trace. There, this prints
/// the trace.
pub fn expect_the_same_in_another_process(trace: &[String]) {
    const OTHER: &str = "TRACE_FOR_ANOTHER_PROCESS";
    if std::env::var_os(OTHER).is_some() {
        return println!("\n{}\n", trace.join("\n"));
    }
    let name = std::thread::current().name().unwrap().to_owned();
    let mut other = std::process::Command::new(std::env::current_exe().unwrap());
    let other = other.args(["--exact", "--nocapture", &name]).env(OTHER, "1").output().unwrap();
    let other = String::from_utf8(other.stdout).unwrap();
    let other = other.lines().skip_while(|line| *line != trace[0]);
    let same = trace.iter().zip(other.clone()).take_while(|(one, other)| one == other).count();
    assert_eq!(
        trace.get(same).map(String::as_str),
        other.clone().nth(same).filter(|_| same < trace.len())
    );
}

/// The factor for the number of cases.
pub fn times() -> u64 {
    std::env::var("FUZZ_TIMES").ok().and_then(|times| times.parse().ok()).unwrap_or(1)
}

/// A random element.
pub fn pick<'a, T>(dice: &Random, among: &'a [T]) -> &'a T {
    &among[dice.below(among.len() as u64) as usize]
}

/// Damages bytes in one of the ways that often cause errors: flipped bits, numbers at the ends of
/// their ranges, and pieces that are missing, repeated or taken from another example.
pub fn damage(dice: &Random, bytes: &mut Vec<u8>, corpus: &[Vec<u8>]) {
    let at = dice.below(bytes.len() as u64) as usize;
    let len = dice.below(1 + (bytes.len() - at).min(64) as u64) as usize;
    match dice.below(10) {
        _ if bytes.is_empty() => bytes.clone_from(pick(dice, corpus)),
        0 | 1 => bytes[at] ^= 1 << dice.below(8),
        2 => bytes[at] = dice.next_u64() as u8,
        3 => overwrite(bytes, at, *pick(dice, &[i64::MIN, -1, 0, 1, i64::MAX])),
        4 => overwrite(bytes, at, len as i64),
        5 => bytes.truncate(at),
        6 => drop(bytes.drain(at..at + len)),
        7 => {
            let piece = bytes[at..at + len].to_vec();
            bytes.splice(at..at, piece);
        }
        8 => bytes.extend(std::iter::repeat_n(0, len)),
        _ => {
            let other = pick(dice, corpus);
            let from = dice.below(other.len() as u64) as usize;
            bytes.splice(at..at, other[from..].iter().copied().take(200));
        }
    }
}

/// Overwrites 8, 16, 32 or 64 bits with a number.
fn overwrite(bytes: &mut [u8], at: usize, number: i64) {
    let number = number.to_be_bytes();
    let width = [1, 2, 4, 8][at % 4];
    for (to, from) in bytes.iter_mut().skip(at).zip(&number[8 - width..]) {
        *to = *from;
    }
}
