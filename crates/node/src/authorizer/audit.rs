//! The audit log, with the logger, levels and words of Kafka's: denied attempts at INFO, what is
//! allowed at DEBUG, and all other decisions at TRACE.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker::authorizer::Purpose;
use ottla_security::acl::{Action, PatternType, ResourceType, Verdict};
use ottla_system::sys::clock::Clock;
use parking_lot::Mutex;
use tracing::{Level, debug, enabled, info, trace};

/// The name of the logger.
pub const LOGGER: &str = "kafka.authorizer.logger";

/// Maximum number of denials that are logged in a window, because any client can cause them.
const MAX_DENIALS: u64 = 1000;
const WINDOW: Duration = Duration::from_secs(60);

/// Maximum number of characters of a name in a line.
const MAX_NAME_CHARS: usize = 256;

/// What a decision rests on.
#[derive(Clone, Copy, Debug)]
pub enum Reason<'a> {
    Verdict(Verdict<'a>),
    /// The question was about all resources of a type.
    AnyResource {
        is_allowed: bool,
    },
    NotLoaded,
}

impl Reason<'_> {
    fn is_allowed(self) -> bool {
        match self {
            Self::Verdict(verdict) => verdict.is_allowed(),
            Self::AnyResource { is_allowed } => is_allowed,
            Self::NotLoaded => false,
        }
    }
}

/// Logs decisions.
#[derive(Debug)]
pub struct AuditLog {
    clock: Arc<dyn Clock>,
    window: Mutex<Window>,
}

/// The denials since a time.
#[derive(Debug, Default)]
struct Window {
    end: Duration,
    denials: u64,
}

impl Window {
    /// Counts a denial. Returns its number in its window, and how many of the previous window were
    /// not logged if that has just ended.
    fn count(&mut self, now: Duration) -> (u64, u64) {
        let mut skipped = 0;
        if now >= self.end {
            skipped = self.denials.saturating_sub(MAX_DENIALS);
            *self = Self { end: now + WINDOW, denials: 0 };
        }
        self.denials += 1;
        (self.denials, skipped)
    }
}

impl AuditLog {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, window: Mutex::default() }
    }

    /// Logs a decision, and returns whether it allows the action.
    pub fn record(&self, action: &Action<'_>, purpose: Purpose, reason: Reason<'_>) -> bool {
        let (line, is_allowed) = (Line { action, purpose, reason }, reason.is_allowed());
        match (purpose, is_allowed) {
            (Purpose::Attempt(_), false) => self.denied(&line),
            (Purpose::Attempt(_) | Purpose::Filter(_), true) => debug!(target: LOGGER, "{line}"),
            _ => trace!(target: LOGGER, "{line}"),
        }
        is_allowed
    }

    #[cold]
    fn denied(&self, line: &Line<'_>) {
        let (number, skipped) = self.window.lock().count(self.clock.monotonic());
        if skipped > 0 {
            info!(target: LOGGER, "{skipped} denials were logged only at level DEBUG");
        }
        if number <= MAX_DENIALS {
            info!(target: LOGGER, "{line}");
        } else {
            debug!(target: LOGGER, "{line}");
        }
        if number == MAX_DENIALS && !enabled!(target: LOGGER, Level::DEBUG) {
            info!(target: LOGGER, "Further denials of this minute are only counted");
        }
    }
}

struct Line<'a> {
    action: &'a Action<'a>,
    purpose: Purpose,
    reason: Reason<'a>,
}

impl fmt::Display for Line<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Action { principal, address, operation, kind, name } = *self.action;
        let result = if self.reason.is_allowed() { "Allowed" } else { "Denied" };
        let kind = match kind {
            ResourceType::Topic => "Topic",
            ResourceType::Group => "Group",
            ResourceType::Cluster => "Cluster",
            ResourceType::TransactionalId => "TransactionalId",
            ResourceType::DelegationToken => "DelegationToken",
            ResourceType::User => "User",
        };
        write!(f, "Principal = {}:{} is {result}", Text(&principal.kind), Text(&principal.name))?;
        write!(f, " operation = {operation} from host = {}", address.to_canonical())?;
        write!(f, " on resource = {kind}:LITERAL:{}", Text(name))?;
        if let Purpose::Attempt(api) | Purpose::Filter(api) = self.purpose {
            write!(f, " for request = {api}")?;
        }
        f.write_str(" with resourceRefCount = 1 based on rule ")?;
        match self.reason {
            Reason::Verdict(Verdict::SuperUser) => f.write_str("SuperUser"),
            Reason::Verdict(Verdict::DefaultAllow) => f.write_str("DefaultAllow"),
            Reason::Verdict(Verdict::DefaultDeny) => f.write_str("DefaultDeny"),
            Reason::Verdict(Verdict::Allowed(acl) | Verdict::Denied(acl)) => {
                let pattern =
                    PatternType::from_code(acl.pattern_type).unwrap_or(PatternType::Prefixed);
                let (name, principal) = (Text(&acl.resource_name), Text(&acl.principal));
                write!(f, "MatchingAcl(resourceName={name}, patternType={pattern}, ")?;
                write!(f, "principal={principal}, host={})", Text(&acl.host))
            }
            Reason::AnyResource { .. } => f.write_str("AnyResource"),
            Reason::NotLoaded => f.write_str("AclsNotLoaded"),
        }
    }
}

/// A client's text, which can neither end the line nor make it long.
struct Text<'a>(&'a str);

impl fmt::Display for Text<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.char_indices().nth(MAX_NAME_CHARS) {
            Some((end, _)) => write!(f, "{}...", self.0[..end].escape_debug()),
            None => write!(f, "{}", self.0.escape_debug()),
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::apis::Api;
    use ottla_security::Principal;
    use ottla_security::acl::Operation;

    use super::*;

    fn line(user: &str, name: &str) -> String {
        let (principal, address) = (&Principal::user(user), [10, 0, 0, 1].into());
        let (operation, kind) = (Operation::Read, ResourceType::Topic);
        let action = &Action { principal, address, operation, kind, name };
        let reason = Reason::Verdict(Verdict::DefaultDeny);
        Line { action, purpose: Purpose::Attempt(Api::Fetch), reason }.to_string()
    }

    #[test]
    fn a_denial_is_one_short_line_in_the_words_of_kafka() {
        assert_eq!(
            line("alice", "orders"),
            "Principal = User:alice is Denied operation = READ from host = 10.0.0.1 on resource = \
             Topic:LITERAL:orders for request = Fetch with resourceRefCount = 1 based on rule \
             DefaultDeny"
        );
        let line = line("two\nlines", &"é".repeat(30_000));
        assert!(!line.contains('\n') && line.len() < 1000, "{line}");
    }

    #[test]
    fn denials_beyond_the_limit_are_counted() {
        let mut window = Window::default();
        let last = (0..MAX_DENIALS + 7).map(|_| window.count(Duration::ZERO)).max();
        assert_eq!(last, Some((MAX_DENIALS + 7, 0)));
        assert_eq!([window.count(WINDOW), window.count(WINDOW)], [(1, 7), (2, 0)]);
    }
}
