//! Chooses the lines of a service's output that may explain a failure. `[P]`

use crate::judge::item::shortened;

/// This begins the lines that a crash test adds to the output.
pub const NOTE_PREFIX: &str = "ottla: ";
const LAST_LINES: usize = 10;
/// An exception is shown with at most this many of its causes, and then only this many last lines follow.
const BESIDE_EXCEPTION: usize = 4;

/// Java and Node print the frames after the message, and often more than ten of them.
fn is_stack_frame(line: &str) -> bool {
    ["\tat ", "\t... ", "    at "].iter().any(|it| line.starts_with(it))
}

/// Returns the last lines. If an exception has scrolled out of them, as when Kafka Streams logs its shutdown, that
/// comes first.
pub fn last_lines(output: &str) -> Vec<String> {
    let lines = Vec::from_iter(output.lines());
    let is_news = |index: &usize| {
        let line = lines[*index];
        let is_of_ottla =
            line.starts_with(NOTE_PREFIX) || line.starts_with("Picked up JAVA_TOOL_OPTIONS");
        !line.trim().is_empty() && !is_of_ottla && !is_stack_frame(line)
    };
    let news = Vec::from_iter((0..lines.len()).filter(is_news));
    let last = |count: usize| &news[news.len().saturating_sub(count)..];
    let shown = |index: &usize| shortened(&lines[*index].replace('\t', "    "));
    let exception = first_exception(&lines);
    if exception.first().zip(last(LAST_LINES).first()).is_none_or(|(it, first)| it >= first) {
        return last(LAST_LINES).iter().map(shown).collect();
    }
    let rest = last(BESIDE_EXCEPTION).iter().filter(|it| Some(*it) > exception.last());
    exception.iter().map(shown).chain(["...".to_owned()]).chain(rest.map(shown)).collect()
}

/// Returns the indexes of an exception's message and causes. It is the first one since the crash test last did
/// something that led to any, because the later ones are its consequences.
fn first_exception(lines: &[&str]) -> Vec<usize> {
    let Some(last_frame) = lines.iter().rposition(|it| is_stack_frame(it)) else {
        return Vec::new();
    };
    let start = lines[..last_frame]
        .iter()
        .rposition(|it| it.starts_with(NOTE_PREFIX))
        .map_or(0, |it| it + 1);
    let is_message =
        |index: &usize| !is_stack_frame(lines[*index]) && is_stack_frame(lines[index + 1]);
    let mut messages = (start..last_frame).filter(is_message);
    let first = messages.next();
    let causes = messages.take_while(|it| lines[*it].starts_with("Caused by: "));
    first.into_iter().chain(causes.take(BESIDE_EXCEPTION)).collect()
}

#[cfg(test)]
mod tests {
    use ottla_system::testing::fuzz::fuzz;

    use super::*;

    const STREAMS: &str = "OldException: harmless\n\tat a\nottla: Feeding a bad record.\nERROR Encountered an exception\n\
        StreamsException: Exception caught in process\n\tat b\nCaused by: NullPointerException\n\tat c\n\t... 3 more\n\
        WARN Error closing a task\nIllegalStateException: closed\n\tat d\n";

    #[test]
    fn an_exception_is_shown_and_not_only_the_shutdown_after_it() {
        let shutdown = String::from_iter((1..=30).map(|it| format!("INFO Shutdown step {it}\n")));
        let lines = last_lines(&format!("{STREAMS}{shutdown}ottla: Killed the service.\n"));
        assert_eq!(
            lines[..4],
            [
                "StreamsException: Exception caught in process",
                "Caused by: NullPointerException",
                "...",
                "INFO Shutdown step 27"
            ]
        );
        assert_eq!(last_lines(&shutdown).len(), LAST_LINES);
        assert!(!last_lines(STREAMS).contains(&"...".to_owned()));
    }

    #[test]
    fn any_output_gives_a_few_lines() {
        fuzz(2000, &[STREAMS.repeat(3).into()], |bytes| {
            assert!(last_lines(&String::from_utf8_lossy(bytes)).len() <= LAST_LINES);
        });
    }
}
