//! `kafka-acls`: lists, adds and removes access control lists.

use std::io;

use clap::Parser;
use ottla_client::Client;
use ottla_operations::acls::{Acls, Entry, Pattern, create, delete, describe};
use ottla_security::acl::stored_host;
use ottla_types::{JavaTrim as _, SortedSet};

use crate::{ConnectToAny, Console, Failure, Given, Tool};

/// Lists, adds and removes ACLs, which say who may do what with a topic or another resource.
#[derive(Debug, Parser)]
pub struct Options {
    #[command(flatten)]
    connect: ConnectToAny,
    /// Lists the ACLs of resources, or all.
    #[arg(long)]
    list: bool,
    /// Adds ACLs.
    #[arg(long)]
    add: bool,
    /// Removes ACLs.
    #[arg(long)]
    remove: bool,
    /// A topic; * for all. May be repeated, as all resources can.
    #[arg(long)]
    topic: Vec<String>,
    /// The cluster.
    #[arg(long)]
    cluster: bool,
    /// A consumer group; * for all.
    #[arg(long)]
    group: Vec<String>,
    /// A transactional id; * for all.
    #[arg(long)]
    transactional_id: Vec<String>,
    /// With --producer: also allows producers without a transactional id to be idempotent.
    #[arg(long)]
    idempotent: bool,
    /// A delegation token; * for all.
    #[arg(long)]
    delegation_token: Vec<String>,
    /// A user, for operations on tokens.
    #[arg(long)]
    user_principal: Vec<String>,
    /// literal or prefixed; to list and remove also any, or match for all patterns that fit a name.
    #[arg(long, default_value = "LITERAL")]
    resource_pattern_type: String,
    /// The operation that is allowed or denied; may be repeated.
    #[arg(long, default_value = "All")]
    operation: Vec<String>,
    /// Allows the operation for a principal, such as User:alice or User:*; may be repeated.
    #[arg(long)]
    allow_principal: Vec<String>,
    /// Denies the operation for a principal; may be repeated.
    #[arg(long)]
    deny_principal: Vec<String>,
    /// Lists only ACLs of this principal; may be repeated.
    #[arg(long)]
    principal: Vec<String>,
    /// The address from which --allow-principal has access; by default all.
    #[arg(long)]
    allow_host: Vec<String>,
    /// The address from which --deny-principal has no access; by default all.
    #[arg(long)]
    deny_host: Vec<String>,
    /// Allows what a producer needs: WRITE, DESCRIBE and CREATE on topics.
    #[arg(long)]
    producer: bool,
    /// Allows what a consumer needs: READ and DESCRIBE on topics, READ on groups.
    #[arg(long)]
    consumer: bool,
    /// Removes without asking.
    #[arg(long)]
    force: bool,
}

/// Names by number, as in the protocol.
const RESOURCES: [&str; 8] =
    ["UNKNOWN", "ANY", "TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID", "DELEGATION_TOKEN", "USER"];
const PATTERNS: [&str; 5] = ["UNKNOWN", "ANY", "MATCH", "LITERAL", "PREFIXED"];
const PERMISSIONS: [&str; 4] = ["UNKNOWN", "ANY", "DENY", "ALLOW"];
const OPERATIONS: [&str; 16] = [
    "UNKNOWN",
    "ANY",
    "ALL",
    "READ",
    "WRITE",
    "CREATE",
    "DELETE",
    "ALTER",
    "DESCRIBE",
    "CLUSTER_ACTION",
    "DESCRIBE_CONFIGS",
    "ALTER_CONFIGS",
    "IDEMPOTENT_WRITE",
    "CREATE_TOKENS",
    "DESCRIBE_TOKENS",
    "TWO_PHASE_COMMIT",
];

const DENY: i8 = 2;
const ALLOW: i8 = 3;
const LITERAL: i8 = 3;

const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const TRANSACTIONAL_ID: i8 = 5;
const TOKEN: i8 = 6;
const USER: i8 = 7;

const ALL: i8 = 2;
const READ: i8 = 3;
const WRITE: i8 = 4;
const CREATE: i8 = 5;
const DESCRIBE: i8 = 8;
const IDEMPOTENT_WRITE: i8 = 12;

const CLUSTER_NAME: &str = "kafka-cluster";

/// The operations of each type of resource, besides ALL.
const SUPPORTED: [(i8, &[i8]); 6] = [
    (TOPIC, &[3, 4, 5, 6, 7, 8, 10, 11]),
    (GROUP, &[3, 6, 8, 10, 11]),
    (CLUSTER, &[5, 7, 8, 9, 10, 11, 12]),
    (TRANSACTIONAL_ID, &[4, 8, 15]),
    (TOKEN, &[8]),
    (USER, &[13, 14]),
];

fn name<const N: usize>(names: [&'static str; N], number: i8) -> &'static str {
    usize::try_from(number).ok().and_then(|number| names.get(number)).unwrap_or(&"UNKNOWN")
}

/// The number of a name in any case, with or without underscores.
fn number<const N: usize>(names: [&str; N], text: &str) -> i8 {
    let text = text.java_trim();
    let fits = |name: &&str| {
        name.eq_ignore_ascii_case(text) || name.replace('_', "").eq_ignore_ascii_case(text)
    };
    names.iter().position(fits).and_then(|index| i8::try_from(index).ok()).unwrap_or(0)
}

/// Returns a resource as Kafka prints it.
fn pattern_text(resource: &Pattern) -> String {
    format!(
        "ResourcePattern(resourceType={}, name={}, patternType={})",
        name(RESOURCES, resource.kind),
        resource.name.as_deref().unwrap_or("<any>"),
        name(PATTERNS, resource.pattern)
    )
}

/// Returns an entry as Kafka prints it.
fn entry_text(entry: &Entry) -> String {
    format!(
        "(principal={}, host={}, operation={}, permissionType={})",
        entry.principal,
        entry.host,
        name(OPERATIONS, entry.operation),
        name(PERMISSIONS, entry.permission)
    )
}

/// A line for each entry.
fn lines(entries: &SortedSet<Entry>) -> String {
    entries.iter().map(|entry| format!("\t{}", entry_text(entry))).collect::<Vec<_>>().join("\n")
}

/// Returns the entries with their addresses in the form that Kafka matches.
fn as_stored(entries: &SortedSet<Entry>) -> SortedSet<Entry> {
    entries.iter().map(stored_entry).collect()
}

fn stored_entry(entry: &Entry) -> Entry {
    Entry { host: stored_host(&entry.host), ..entry.clone() }
}

/// Adds the stored form of each entry, and the existing entries that differ only in how they spell the host.
fn add_spellings(entries: &mut SortedSet<Entry>, existing: Acls) {
    let stored = as_stored(entries);
    let existing = existing.into_iter().flat_map(|(_, entries)| entries);
    entries.extend(existing.filter(|entry| stored.contains(&stored_entry(entry))));
    entries.extend(stored);
}

impl Tool for Options {
    fn run(self, given: &Given<'_>, console: &mut Console<'_>) -> Result<(), Failure> {
        self.check(given)?;
        let mut client = self.connect.client("adminclient-1")?;
        let done = match () {
            () if self.add => self.add_acls(&mut client, console),
            () if self.remove => self.remove_acls(&mut client, console),
            () => self.print_list(&mut client, console),
        };
        done.map_err(|failure| match failure {
            Failure::Client(error) => {
                Failure::Printed(format!("Error while executing ACL command: {error}"))
            }
            Failure::Message(text) => {
                Failure::Printed(format!("Error while executing ACL command: {text}"))
            }
            other => other,
        })
    }
}

impl Options {
    fn check(&self, given: &Given<'_>) -> Result<(), Failure> {
        let usage = |text: &str| Err(Failure::Usage(text.to_owned()));
        match (given.has("bootstrap-server"), given.has("bootstrap-controller")) {
            (true, true) => {
                return usage(
                    "Only one of --bootstrap-server or --bootstrap-controller must be specified",
                );
            }
            (false, false) => {
                return usage(
                    "One of --bootstrap-server or --bootstrap-controller must be specified",
                );
            }
            _ => {}
        }
        if [self.list, self.add, self.remove].iter().filter(|chosen| **chosen).count() != 1 {
            return usage("Command must include exactly one action: --list, --add, --remove. ");
        }
        given.exclude(
            "list",
            &[
                "producer",
                "consumer",
                "allow-host",
                "allow-principal",
                "deny-host",
                "deny-principal",
            ],
        )?;
        for role in ["producer", "consumer"] {
            given.exclude(role, &["operation", "deny-principal", "deny-host"])?;
        }
        if given.has("principal") && !self.list {
            return usage("The --principal option is only available if --list is set");
        }
        if self.producer && self.topic.is_empty() {
            return usage("With --producer you must specify a --topic");
        }
        if self.idempotent && !self.producer {
            return usage("The --idempotent option is only available if --producer is set");
        }
        let others = !self.producer && (self.cluster || !self.transactional_id.is_empty());
        if self.consumer && (self.topic.is_empty() || self.group.is_empty() || others) {
            return usage(
                "With --consumer you must specify a --topic and a --group and no --cluster or \
                 --transactional-id option should be specified.",
            );
        }
        match number(PATTERNS, &self.resource_pattern_type) {
            0 => Err(Failure::Usage(format!(
                "Cannot parse argument '{}' of option resource-pattern-type",
                self.resource_pattern_type
            ))),
            _ => Ok(()),
        }
    }

    /// The resources that are named.
    fn resources(&self) -> SortedSet<Pattern> {
        let pattern = number(PATTERNS, &self.resource_pattern_type);
        let by_kind = [
            (TOPIC, &self.topic),
            (GROUP, &self.group),
            (TRANSACTIONAL_ID, &self.transactional_id),
            (TOKEN, &self.delegation_token),
            (USER, &self.user_principal),
        ];
        let named = by_kind.into_iter().flat_map(|(kind, names)| {
            names.iter().map(move |name| Pattern {
                kind,
                name: Some(name.java_trim().to_owned()),
                pattern,
            })
        });
        let cluster = pattern == LITERAL && (self.cluster || self.idempotent);
        named.chain(cluster.then(cluster_resource)).collect()
    }

    /// Entries for the given principals, hosts and these operations.
    fn entries(&self, operations: &[i8]) -> Result<SortedSet<Entry>, Failure> {
        let mut entries = SortedSet::new();
        for (permission, principals, hosts) in [
            (ALLOW, &self.allow_principal, &self.allow_host),
            (DENY, &self.deny_principal, &self.deny_host),
        ] {
            let everywhere = vec!["*".to_owned()];
            let hosts = if hosts.is_empty() { &everywhere } else { hosts };
            for principal in principals {
                for host in hosts {
                    for operation in operations {
                        entries.insert(Entry {
                            principal: checked(principal)?,
                            host: host.java_trim().to_owned(),
                            operation: *operation,
                            permission,
                        });
                    }
                }
            }
        }
        Ok(entries)
    }

    /// The entries to add to resources or to remove from them.
    fn acls(&self) -> Result<Acls, Failure> {
        let resources = self.resources();
        if resources.is_empty() {
            return Err(Failure::Usage(
                "You must provide at least one resource: --topic <topic> or --cluster or --group \
                 <group> or --delegation-token <Delegation Token ID>"
                    .into(),
            ));
        }
        let mut acls = Acls::new();
        if self.producer || self.consumer {
            let mut allow = |role: bool, kind: i8, operations: &[i8]| {
                for resource in resources.iter().filter(|resource| role && resource.kind == kind) {
                    acls.entry(resource.clone()).or_default().extend(self.entries(operations)?);
                }
                Ok::<_, Failure>(())
            };
            allow(self.producer, TOPIC, &[WRITE, DESCRIBE, CREATE])?;
            allow(self.producer, TRANSACTIONAL_ID, &[WRITE, DESCRIBE])?;
            allow(self.idempotent, CLUSTER, &[IDEMPOTENT_WRITE])?;
            allow(self.consumer, TOPIC, &[READ, DESCRIBE])?;
            allow(self.consumer, GROUP, &[READ])?;
        } else {
            let operations: Vec<_> =
                self.operation.iter().map(|text| number(OPERATIONS, text)).collect();
            let entries = self.entries(&operations)?;
            acls = resources.into_iter().map(|resource| (resource, entries.clone())).collect();
        }
        for (resource, entries) in &acls {
            let supported = SUPPORTED.iter().find(|(kind, _)| *kind == resource.kind);
            let supported = supported.map_or(&[][..], |(_, operations)| operations);
            let is_wrong =
                |entry: &Entry| entry.operation != ALL && !supported.contains(&entry.operation);
            if entries.iter().any(is_wrong) {
                let all = supported.iter().chain([&ALL]).map(|one| name(OPERATIONS, *one));
                return Err(Failure::Usage(format!(
                    "ResourceType {} only supports operations [{}]",
                    name(RESOURCES, resource.kind),
                    all.collect::<Vec<_>>().join(", ")
                )));
            }
        }
        Ok(acls)
    }

    fn add_acls(&self, client: &mut Client, console: &mut Console<'_>) -> Result<(), Failure> {
        let kind = name(PATTERNS, number(PATTERNS, &self.resource_pattern_type));
        if !["LITERAL", "PREFIXED"].contains(&kind) {
            return Err(Failure::Usage(format!(
                "A '--resource-pattern-type' value of '{kind}' is not valid when adding acls."
            )));
        }
        let acls = self.acls()?;
        if acls.values().any(SortedSet::is_empty) {
            return Err(Failure::Usage(
                "You must specify one of: --allow-principal, --deny-principal when trying to add \
                 ACLs."
                    .into(),
            ));
        }
        for (resource, entries) in acls {
            let shown = pattern_text(&resource);
            let mut entries = as_stored(&entries);
            let existing = describe(client, &resource)?.remove(&resource).unwrap_or_default();
            for entry in entries.intersection(&existing) {
                let binding = format!("(pattern={shown}, entry={})", entry_text(entry));
                writeln!(console.out, "Acl {binding} already exists.")?;
            }
            entries.retain(|entry| !existing.contains(entry));
            if !entries.is_empty() {
                let lines = lines(&entries);
                writeln!(console.out, "Adding ACLs for resource `{shown}`: \n {lines}\n")?;
                create(client, &resource, &entries)?;
            }
        }
        Ok(())
    }

    fn remove_acls(&self, client: &mut Client, console: &mut Console<'_>) -> Result<(), Failure> {
        for (resource, mut entries) in self.acls()? {
            let shown = pattern_text(&resource);
            let question = match entries.is_empty() {
                true => format!(
                    "Are you sure you want to delete all ACLs for resource filter `{shown}`? (y/n)"
                ),
                false => format!(
                    "Are you sure you want to remove ACLs: \n {} \n from resource filter \
                     `{shown}`? (y/n)",
                    lines(&entries)
                ),
            };
            if !self.force {
                writeln!(console.out, "{question}")?;
                let mut answer = String::new();
                io::stdin().read_line(&mut answer)?;
                if !answer.java_trim().eq_ignore_ascii_case("y") {
                    continue;
                }
            }
            // Another tool may have stored an address in any spelling.
            if entries.iter().any(|entry| entry.host != "*") {
                add_spellings(&mut entries, describe(client, &resource)?);
            }
            delete(client, &resource, &entries)?;
        }
        Ok(())
    }

    fn print_list(&self, client: &mut Client, console: &mut Console<'_>) -> Result<(), Failure> {
        let mut acls = Acls::new();
        let mut resources = self.resources();
        if resources.is_empty() {
            resources.insert(Pattern::ALL);
        }
        for resource in resources {
            for (resource, entries) in describe(client, &resource)? {
                acls.entry(resource).or_default().extend(entries);
            }
        }
        let print = |principal: Option<&str>, out: &mut dyn io::Write| {
            for (resource, entries) in &acls {
                let mut entries = entries.clone();
                entries.retain(|entry| principal.is_none_or(|only| entry.principal == only));
                if !entries.is_empty() {
                    let (shown, lines) = (pattern_text(resource), lines(&entries));
                    writeln!(out, "Current ACLs for resource `{shown}`:\n{lines}\n")?;
                }
            }
            io::Result::Ok(())
        };
        if self.principal.is_empty() {
            print(None, console.out)?;
        }
        for principal in &self.principal {
            let principal = checked(principal)?;
            writeln!(console.out, "ACLs for principal `{principal}`")?;
            print(Some(&principal), console.out)?;
        }
        Ok(())
    }
}

fn cluster_resource() -> Pattern {
    Pattern { kind: CLUSTER, name: Some(CLUSTER_NAME.to_owned()), pattern: LITERAL }
}

/// A principal of the form `TYPE:NAME`.
fn checked(principal: &str) -> Result<String, Failure> {
    let principal = principal.java_trim();
    match principal.contains(':') {
        true => Ok(principal.to_owned()),
        false => Err(Failure::Message(format!(
            "expected a string in format principalType:principalName but got {principal}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_an_address_is_removed_and_nothing_else() {
        let entry = |host: &str, operation| Entry {
            principal: "User:*".to_owned(),
            host: host.to_owned(),
            operation,
            permission: 2,
        };
        let writes = |hosts: &[&str]| -> SortedSet<Entry> {
            hosts.iter().map(|host| entry(host, WRITE)).collect()
        };
        let mut existing = writes(&["::1", "::1%lo", "::2", "*"]);
        existing.insert(entry("[::1]", READ));
        let mut entries = writes(&["0::1"]);
        add_spellings(&mut entries, [(cluster_resource(), existing)].into_iter().collect());
        assert_eq!(lines(&entries), lines(&writes(&["0::1", "0:0:0:0:0:0:0:1", "::1", "::1%lo"])));
    }
}
