//! The quotas of one kind for users and client ids, and which of them applies. `[P]`

use ottla_types::SortedMap;

/// The sender of a request.
#[derive(Clone, Copy, Debug)]
pub struct Client<'a> {
    /// The name of its principal, without the type.
    pub user: &'a str,
    /// Empty if it is null.
    pub client_id: &'a str,
}

/// What an entity says about the user, or about the client id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntityName<'a> {
    /// Only this one.
    Exact(&'a str),
    /// Each one has this quota for itself.
    Default,
    /// All share the quota.
    Absent,
}

/// A value for each [`EntityName`].
#[derive(Clone, Debug, Default)]
struct ByName<T> {
    exact: SortedMap<String, T>,
    default: T,
    absent: T,
}

impl<T: Default> ByName<T> {
    fn entry(&mut self, name: EntityName<'_>) -> &mut T {
        match name {
            EntityName::Exact(name) => self.exact.entry(name.to_owned()).or_default(),
            EntityName::Default => &mut self.default,
            EntityName::Absent => &mut self.absent,
        }
    }

    /// The values that apply to a name, by precedence.
    fn matching<'a>(&'a self, name: &'a str) -> impl Iterator<Item = (EntityName<'a>, &'a T)> {
        let exact = self.exact.get(name).map(|value| (EntityName::Exact(name), value));
        let others = [(EntityName::Default, &self.default), (EntityName::Absent, &self.absent)];
        exact.into_iter().chain(others)
    }
}

/// The quota that applies to a client.
#[derive(Clone, Copy, Debug)]
pub struct Rule<'a> {
    pub user: EntityName<'a>,
    pub client_id: EntityName<'a>,
    pub rate: f64,
}

/// The configured quotas of one kind.
#[derive(Clone, Debug, Default)]
pub struct ClientLimits {
    by_user: ByName<ByName<Option<f64>>>,
    has_any: bool,
}

impl ClientLimits {
    /// Sets the quota of an entity. NaN and infinity, which Kafka stores, limit nothing but still take
    /// precedence.
    pub fn insert(&mut self, user: EntityName<'_>, client_id: EntityName<'_>, rate: f64) {
        if (user, client_id) != (EntityName::Absent, EntityName::Absent) {
            *self.by_user.entry(user).entry(client_id) = Some(rate);
            self.has_any = true;
        }
    }

    /// True if no client has a quota.
    pub fn is_empty(&self) -> bool {
        !self.has_any
    }

    /// Kafka's order: the user, the default user, any user; for each of them the client id, the
    /// default client id, any client id.
    pub(super) fn rule<'a>(&'a self, client: Client<'a>) -> Option<Rule<'a>> {
        let first = self.by_user.matching(client.user).find_map(|(user, by_client)| {
            let mut rates = by_client.matching(client.client_id);
            rates.find_map(|(client_id, rate)| Some(Rule { user, client_id, rate: (*rate)? }))
        });
        first.filter(|rule| rule.rate.is_finite() && rule.rate > 0.0)
    }
}
