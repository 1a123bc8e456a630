//! Names of subjects and contexts. `[P]`
//!
//! `:.eu:orders` is the subject `orders` in the context `.eu`. In the default context, `.`, a subject
//! has no prefix. A *scope* is what settings belong to: a subject, or a context with an empty name.

pub const DEFAULT_CONTEXT: &str = ".";
/// The scope whose settings apply to all contexts without their own.
pub const ALL_CONTEXTS: &str = ":.__GLOBAL:";
/// Maximum length of a subject with its context, in bytes.
pub const MAX_SUBJECT_BYTES: usize = 4096;

/// The context and the name.
pub fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, subject),
    }
}

pub fn context_of(subject: &str) -> &str {
    split(subject).0
}

pub fn is_context(scope: &str) -> bool {
    split(scope).1.is_empty()
}

/// True for a subject of the default context.
pub fn is_unqualified(subject: &str) -> bool {
    context_of(subject) == DEFAULT_CONTEXT && !is_context(subject)
}

pub fn join(context: &str, name: &str) -> String {
    if context == DEFAULT_CONTEXT { name.to_owned() } else { format!(":{context}:{name}") }
}

/// The stored name of a subject that is named within `context`.
pub fn qualify(context: &str, subject: &str) -> String {
    match split(subject) {
        // Nothing leads from another context to the default one.
        (DEFAULT_CONTEXT, _) if context != DEFAULT_CONTEXT => join(context, subject),
        (own, name) => join(own, name),
    }
}

/// A context in a path: `eu`, `.eu` or `:.eu:`.
pub fn parse_context(text: &str) -> String {
    let name = text.trim_matches(':');
    format!(".{}", name.trim_prefix('.'))
}

/// True if settings can be stored under this name.
pub fn is_valid_scope(scope: &str) -> bool {
    scope.len() <= MAX_SUBJECT_BYTES
        && !scope.contains(char::is_control)
        && !scope.starts_with(":*:")
        && !scope.starts_with(":.:")
        && !matches!(split(scope).1, "__GLOBAL" | "__EMPTY")
}

/// True if a subject fits a `subjectPrefix`, in which `:*:` stands for any context.
pub fn has_prefix(subject: &str, prefix: &str) -> bool {
    let (context, name) = split(subject);
    let (wanted, start) =
        prefix.strip_prefix(":*:").map_or_else(|| split(prefix), |it| (context, it));
    context == wanted && name.starts_with(start)
}
