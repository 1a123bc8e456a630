//! All ACLs of a cluster, by the resources to which they apply. `[P]`
//!
//! Each type of resource has a radix tree of names, so the ACLs for a name lie on one path, however
//! many others there are. Copies share their nodes, and a change copies only its path. That makes
//! the index a part of the cluster's image. Nothing is recursive, because clients choose the names.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use super::host::Host;
use super::{Acl, AclFilter, PatternType, ResourceType, WILDCARD};
use crate::Principal;
use ottla_types::Sort as _;

/// An ACL, prepared for checks.
#[derive(Clone)]
pub(super) struct Entry {
    pub acl: Arc<Acl>,
    pub host: Host,
    principal_hash: u64,
}

/// The ACLs of one pattern, sorted by the hash of their principal, so that a check compares few
/// names.
#[derive(Clone, Default)]
pub(super) struct Entries(Option<Arc<Vec<Entry>>>);

#[derive(Clone, Default)]
struct Node {
    /// The bytes of the name between the parent and this node.
    label: Box<[u8]>,
    /// Sorted by the first byte of their labels.
    children: Vec<(u8, Arc<Self>)>,
    literal: Entries,
    prefixed: Entries,
}

/// A set of ACLs with cheap clones.
#[derive(Clone, Default)]
pub struct AclIndex {
    /// The first byte of a name is the number of the type of resource.
    root: Option<Arc<Node>>,
}

/// The type and the name of an ACL's principal.
fn principal_of(acl: &Acl) -> (&[u8], &[u8]) {
    let text = acl.principal.as_bytes();
    let colon = text.iter().position(|byte| *byte == b':');
    colon.map_or((text, &[]), |colon| (&text[..colon], &text[colon + 1..]))
}

/// FNV-1a. Principals that collide only cost comparisons.
const fn hash_of((kind, name): (&[u8], &[u8])) -> u64 {
    const fn add(mut hash: u64, mut bytes: &[u8]) -> u64 {
        while let [first, rest @ ..] = bytes {
            (hash, bytes) = ((hash ^ *first as u64).wrapping_mul(0x100_0000_01b3), rest);
        }
        hash
    }
    add(add(0xcbf2_9ce4_8422_2325, kind), name)
}

const ALL_USERS: (&[u8], &[u8]) = (b"User", WILDCARD.as_bytes());

/// The order of ACLs whose principals have the same hash. The id does not count.
fn compare(a: &Acl, b: &Acl) -> Ordering {
    let rest = |acl: &Acl| (acl.operation, acl.permission_type, acl.pattern_type);
    (principal_of(a), a.host.as_bytes(), rest(a)).cmp(&(
        principal_of(b),
        b.host.as_bytes(),
        rest(b),
    ))
}

fn key_of(acl: &Acl) -> Vec<u8> {
    [&[acl.resource_type.cast_unsigned()], acl.resource_name.as_bytes()].concat()
}

impl Entries {
    pub(super) fn all(&self) -> &[Entry] {
        self.0.as_deref().map_or(&[], Vec::as_slice)
    }

    /// Those for this principal and for all users.
    pub(super) fn of<'a>(&'a self, principal: &Principal) -> impl Iterator<Item = &'a Entry> {
        let own = (principal.kind.as_bytes(), principal.name.as_bytes());
        self.of_name(own, hash_of(own)).chain(self.of_name(ALL_USERS, const { hash_of(ALL_USERS) }))
    }

    fn of_name<'a>(&'a self, name: (&[u8], &[u8]), hash: u64) -> impl Iterator<Item = &'a Entry> {
        let first = self.all().partition_point(|entry| entry.principal_hash < hash);
        let same = self.all()[first..].iter().take_while(move |entry| entry.principal_hash == hash);
        same.filter(move |entry| principal_of(&entry.acl) == name)
    }

    /// The position of the first ACL that is not less than this one.
    fn position(&self, acl: &Acl) -> usize {
        let hash = hash_of(principal_of(acl));
        self.all().partition_point(|entry| {
            entry.principal_hash.cmp(&hash).then_with(|| compare(&entry.acl, acl)).is_lt()
        })
    }

    fn insert(&mut self, acl: Arc<Acl>) {
        let (at, host) = (self.position(&acl), Host::parse(&acl.host));
        let entry = Entry { principal_hash: hash_of(principal_of(&acl)), acl, host };
        Arc::make_mut(self.0.get_or_insert_default()).insert(at, entry);
    }

    fn remove(&mut self, acl: &Acl) {
        let first = self.position(acl);
        let Some(entries) = &mut self.0 else { return };
        if let Some(at) = entries[first..].iter().position(|entry| entry.acl.id == acl.id) {
            Arc::make_mut(entries).remove(first + at);
        }
        if entries.is_empty() {
            self.0 = None;
        }
    }
}

impl Node {
    fn child_position(&self, first: u8) -> Result<usize, usize> {
        self.children.binary_search_by_key(&first, |(first, _)| *first)
    }

    /// The child on the way to the name that begins with `first`, and the rest of that name.
    fn step<'n>(&self, first: u8, name: &'n [u8]) -> Option<(&Self, &'n [u8])> {
        let child = &*self.children[self.child_position(first).ok()?].1;
        Some((child, name.strip_prefix(child.label.get(1..)?)?))
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.literal.all().iter().chain(self.prefixed.all())
    }

    /// As in Kafka, an unknown type of pattern is a prefix.
    fn entries_mut(&mut self, acl: &Acl) -> &mut Entries {
        let is_literal = acl.pattern_type == PatternType::Literal.code();
        if is_literal { &mut self.literal } else { &mut self.prefixed }
    }

    /// The node of this name, which is added if necessary.
    fn descend(&mut self, mut name: &[u8]) -> &mut Self {
        let mut node = self;
        while let Some(&first) = name.first() {
            let at = node.child_position(first).unwrap_or_else(|at| {
                node.children.insert(at, (first, Arc::new(Self::labelled(name))));
                at
            });
            node = Arc::make_mut(&mut node.children[at].1);
            let common = node.label.iter().zip(name).take_while(|(a, b)| a == b).count();
            if let Some(&next) = node.label.get(common) {
                let mut lower = std::mem::replace(node, Self::labelled(&name[..common]));
                lower.label = lower.label[common..].into();
                node.children.push((next, Arc::new(lower)));
            }
            name = &name[common..];
        }
        node
    }

    fn labelled(label: &[u8]) -> Self {
        let (literal, prefixed) = Default::default();
        Self { label: label.into(), children: Vec::new(), literal, prefixed }
    }

    /// The entries of this node and of all below it.
    fn all(&self) -> impl Iterator<Item = &Entry> {
        let mut pending = vec![self];
        let nodes = std::iter::from_fn(move || {
            let node = pending.pop()?;
            pending.extend(node.children.iter().rev().map(|(_, child)| &**child));
            Some(node)
        });
        nodes.flat_map(Self::entries)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let mut pending = std::mem::take(&mut self.children);
        while let Some((_, child)) = pending.pop() {
            if let Some(mut child) = Arc::into_inner(child) {
                pending.append(&mut child.children);
            }
        }
    }
}

impl AclIndex {
    /// Adds an ACL, even if there is an equal one with another id.
    pub fn insert(&mut self, acl: Arc<Acl>) {
        let root = Arc::make_mut(self.root.get_or_insert_default());
        root.descend(&key_of(&acl)).entries_mut(&acl).insert(acl);
    }

    /// Removes the ACL with these fields and this id.
    pub fn remove(&mut self, acl: &Acl) {
        let key = key_of(acl);
        let root = Arc::make_mut(self.root.get_or_insert_default());
        let node = root.descend(&key);
        node.entries_mut(acl).remove(acl);
        if node.entries().next().is_some() || !node.children.is_empty() {
            return;
        }
        // The branch is cut at the last node on its way that has another purpose.
        let (mut node, mut rest, mut kept) = (&*root, &key[..], 0);
        while let Some((first, more)) = rest.split_first() {
            if node.children.len() > 1 || node.entries().next().is_some() {
                kept = key.len() - rest.len();
            }
            let Some(next) = node.step(*first, more) else { return };
            (node, rest) = next;
        }
        root.descend(&key[..kept]).children.retain(|(first, _)| *first != key[kept]);
    }

    /// True if there is an ACL with these fields and any id.
    pub fn contains(&self, acl: &Acl) -> bool {
        let mut path = self.path(acl.resource_type, acl.resource_name.as_bytes());
        path.find(|(_, is_whole)| *is_whole).is_some_and(|(node, _)| {
            [&node.literal, &node.prefixed].into_iter().any(|entries| {
                let found = entries.all().get(entries.position(acl));
                found.is_some_and(|entry| compare(&entry.acl, acl).is_eq())
            })
        })
    }

    /// The ACLs that the filter selects. Those of one pattern follow each other.
    pub fn matching<'a>(&'a self, filter: &'a AclFilter) -> impl Iterator<Item = &'a Arc<Acl>> {
        let candidates: Box<dyn Iterator<Item = &'a Entry> + 'a> =
            match (ResourceType::from_code(filter.resource_type), &filter.resource_name) {
                (Some(kind), Some(name)) => {
                    Box::new(self.applying(kind, name.as_bytes()).flat_map(Entries::all))
                }
                _ => Box::new(self.root.iter().flat_map(|root| root.all())),
            };
        candidates.map(|entry| &entry.acl).filter(|acl| filter.matches(acl))
    }

    /// The nodes whose names are prefixes of this one, and whether they have the whole name.
    fn path<'a>(&'a self, kind: i8, name: &[u8]) -> impl Iterator<Item = (&'a Node, bool)> {
        let first = self.root.as_ref().and_then(|root| root.step(kind.cast_unsigned(), name));
        let steps = std::iter::successors(first, |&(node, rest)| {
            let (first, more) = rest.split_first()?;
            node.step(*first, more)
        });
        steps.map(|(node, rest)| (node, rest.is_empty()))
    }

    /// The patterns that apply to a resource: its prefixes, its name and the wildcard.
    pub(super) fn applying<'a>(
        &'a self,
        kind: ResourceType,
        name: &[u8],
    ) -> impl Iterator<Item = &'a Entries> {
        let own = self.path(kind.code(), name).flat_map(|(node, is_whole)| {
            [Some(&node.prefixed), is_whole.then_some(&node.literal)].into_iter().flatten()
        });
        let is_other = name != WILDCARD.as_bytes();
        own.chain(self.wildcard(kind).filter(|_| is_other)).filter(|entries| entries.0.is_some())
    }

    pub(super) fn wildcard(&self, kind: ResourceType) -> Option<&Entries> {
        let mut path = self.path(kind.code(), WILDCARD.as_bytes());
        path.find(|(_, is_whole)| *is_whole).map(|(node, _)| &node.literal)
    }

    /// True if a pattern is allowed that is not denied, and that no denied prefix covers. `judge`
    /// tells whether the ACLs of a pattern allow, deny, or do not apply.
    pub(super) fn has_allowed_pattern(
        &self,
        kind: ResourceType,
        judge: impl Fn(&Entries) -> Option<bool>,
    ) -> bool {
        let Some(root) = &self.root else { return false };
        let Ok(at) = root.child_position(kind.code().cast_unsigned()) else { return false };
        let mut pending = vec![&*root.children[at].1];
        while let Some(node) = pending.pop() {
            match judge(&node.prefixed) {
                Some(false) => {}
                Some(true) => return true,
                None if judge(&node.literal) == Some(true) => return true,
                None => pending.extend(node.children.iter().map(|(_, child)| &**child)),
            }
        }
        false
    }

    fn sorted(&self) -> Vec<&Arc<Acl>> {
        let all = self.root.iter().flat_map(|root| root.all());
        let mut all: Vec<_> = all.map(|entry| &entry.acl).collect();
        all.order_by_key(|acl| acl.id);
        all
    }

    #[cfg(test)]
    pub(super) fn has_nodes(&self) -> bool {
        self.root.as_ref().is_some_and(|root| !root.children.is_empty())
    }
}

impl PartialEq for AclIndex {
    fn eq(&self, other: &Self) -> bool {
        self.root.as_ref().map(Arc::as_ptr) == other.root.as_ref().map(Arc::as_ptr)
            || self.sorted() == other.sorted()
    }
}

impl fmt::Debug for AclIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AclIndex").finish_non_exhaustive()
    }
}
