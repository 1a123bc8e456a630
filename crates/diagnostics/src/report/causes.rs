//! Which member keeps a group from its records, for the reason of a wait and for the report. `[P]`
//!
//! Only Java's classic consumer says why it leaves. Of others the text tells what the broker has seen.

use ottla_groups::Quoted;

use super::state::{Contact, Departure, Exit, Group, HEARTBEAT_MS, Member, PartitionName};

/// A consumer that is being closed disconnects within this time after it has left.
const CLOSE_MS: i64 = 1000;
/// So many late members are named besides the oldest.
const MAX_OTHERS: usize = 2;

/// One line. `unread` is a partition whose records the group has not committed. What happened before
/// `since` matters only if no member has come after it.
pub fn of(group: &Group, unread: Option<&PartitionName>, since: i64) -> Option<String> {
    let departure = group.departure.as_ref().filter(|it| {
        let has_dropped_out = it.exit != Exit::Left || overrun_interval(group, it).is_some();
        group.members.is_empty() || (has_dropped_out && it.time >= since)
    });
    let of_member =
        silent(group).or_else(|| awaited(group)).or_else(|| older_owner(group, unread?, since));
    of_member.into_iter().chain(departure.map(|it| departed(group, it))).reduce(|a, b| a + " " + &b)
}

/// Static members do not leave when they poll too late, nor does librdkafka with the consumer protocol.
fn silent(group: &Group) -> Option<String> {
    // A classic member sends no heartbeats while it waits for the others.
    let is_rebalancing = matches!(&*group.state, "PreparingRebalance" | "CompletingRebalance");
    group.members.iter().filter(|it| it.is_awaited || !is_rebalancing).find_map(|member| {
        let contact = member.contact.filter(|it| it.closed.is_none())?;
        let silence = Some(group.now - contact.last_request).filter(|it| *it >= HEARTBEAT_MS)?;
        if contact.is_stopped {
            return Some(format!(
                "For {}, {} has sent no heartbeat, and --breakpoints keeps it.",
                seconds(silence),
                named(member)
            ));
        }
        let interval = interval_before(contact, contact.last_request + HEARTBEAT_MS)?;
        Some(format!(
            "For {}, {} has sent no heartbeat and stayed connected, as at a breakpoint. So do some \
             consumers that exceed their max.poll.interval.ms ({interval}).",
            seconds(silence),
            named(member)
        ))
    })
}

/// The member without which a rebalance cannot end.
fn awaited(group: &Group) -> Option<String> {
    let is_classic = group.state == "PreparingRebalance";
    let late = group.members.iter().filter(|it| it.is_awaited);
    // Of several, any can be late only because its next heartbeat is not due.
    let member = late.clone().min_by_key(|it| (it.closed().is_none(), joined(it)))?;
    let others = Vec::from_iter(late.filter(|it| it.id != member.id).take(MAX_OTHERS).map(named));
    let task = if is_classic { "joined again" } else { "taken its new assignment" };
    let evidence = match member.closed() {
        Some(_) => "whose connection has closed".to_owned(),
        None if !others.is_empty() => {
            format!("and for {}, which have not {task}", others.join(" and "))
        }
        None => format!(
            "which is connected and has not {task}. A consumer that is neither polled nor closed \
             blocks it until its max.poll.interval.ms has passed"
        ),
    };
    Some(format!("The rebalance waits for {}, {evidence}.", named(member)))
}

/// Some clients rebalance without a poll, so a forgotten consumer can keep its partitions.
fn older_owner(group: &Group, partition: &PartitionName, since: i64) -> Option<String> {
    let owner = group.owner(partition).filter(|_| group.kind != "share")?;
    let (contact, newest) = (owner.contact?, group.members.iter().filter_map(joined).max()?);
    // Members that have begun together, or in this test, are of one application.
    let is_older = (0..newest).contains(&contact.first_assigned?);
    (is_older && (since <= 0 || contact.first_request < since)).then(|| {
        format!(
            "Partition {partition} belongs to {}, which joined {} before the newest member.",
            named(owner),
            seconds(newest - contact.first_request)
        )
    })
}

fn departed(group: &Group, departure: &Departure) -> String {
    let (client, age) = (Quoted(&departure.client_id), seconds(group.now - departure.time));
    match (departure.exit, overrun_interval(group, departure)) {
        (Exit::TooSlow, _) => format!(
            "Client {client} dropped out {age} ago, because it did not poll within max.poll.interval.ms."
        ),
        (Exit::SessionExpired, _) => {
            format!("Client {client} was removed {age} ago, because {}", expired(departure))
        }
        (Exit::Left, Some(interval)) => format!(
            "Client {client} left {age} ago and stayed connected, as a consumer does that exceeds \
             its max.poll.interval.ms ({interval}) or unsubscribes."
        ),
        (Exit::Left, None) => format!("Client {client} left {age} ago."),
    }
}

/// Returns the `max.poll.interval.ms` of the last member that has gone, if all signs say that it exceeded that.
pub fn exceeded_poll_interval(group: &Group) -> Option<i64> {
    let departure = group.departure.as_ref()?;
    let contact = departure.contact?;
    match departure.exit {
        Exit::TooSlow => contact.rebalance_timeout_ms,
        Exit::Left => overrun_interval(group, departure),
        Exit::SessionExpired if contact.closed.is_some_and(|it| it <= departure.time) => None,
        Exit::SessionExpired => interval_before(contact, contact.last_request + HEARTBEAT_MS),
    }
}

/// Why the session of a member has ended.
fn expired(departure: &Departure) -> String {
    let Some(contact) = departure.contact else { return "its heartbeats had stopped.".to_owned() };
    if contact.closed.is_some_and(|closed| closed <= departure.time) {
        return "its connection had closed.".to_owned();
    }
    // Such a consumer sends heartbeats until the interval is over.
    let overrun = match interval_before(contact, contact.last_request + HEARTBEAT_MS) {
        Some(_) => " Otherwise it may have exceeded max.poll.interval.ms.",
        None => "",
    };
    format!(
        "its session expired while it stayed connected. If a debugger had stopped it, use the broker's \
         --breakpoints, and with librdkafka also a higher session.timeout.ms.{overrun}"
    )
}

/// Its `max.poll.interval.ms`, if it was a member for about that long, and was not closed.
fn overrun_interval(group: &Group, departure: &Departure) -> Option<i64> {
    let contact = departure.contact?;
    let has_stayed = contact.closed.unwrap_or(group.now) - departure.time >= CLOSE_MS;
    // Its last poll can be a little before its join.
    interval_before(contact, departure.time + CLOSE_MS).filter(|_| has_stayed)
}

/// Its `max.poll.interval.ms`, if that fits between its join and this time.
fn interval_before(contact: Contact, time: i64) -> Option<i64> {
    contact.rebalance_timeout_ms.filter(|it| time - contact.first_request >= *it)
}

fn joined(member: &Member) -> Option<i64> {
    Some(member.contact?.first_request)
}

fn named(member: &Member) -> String {
    format!("member {} (client {})", Quoted(&member.id), Quoted(&member.client_id))
}

fn seconds(milliseconds: i64) -> String {
    format!("{:.1} s", milliseconds.max(0) as f64 / 1000.0)
}
