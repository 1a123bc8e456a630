//! Server-side assignors: which member of a consumer group gets which partition. `[P]`

mod assignment;
mod range;
#[cfg(test)]
pub(crate) mod tests;
mod uniform;

use std::sync::Arc;

use uuid::Uuid;

pub use self::assignment::Assignment;

/// What an assignor knows about a group. It borrows nothing, so another thread can assign.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GroupSpec {
    /// The existing topics that any member subscribes to, each once.
    pub topics: Vec<TopicSpec>,
    /// Sets of indices into `topics`. Members with the same topics share one.
    pub subscriptions: Vec<Vec<usize>>,
    /// The members.
    pub members: Vec<MemberSpec>,
}

/// A topic to assign.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TopicSpec {
    /// Its id.
    pub id: Uuid,
    /// The number of its partitions.
    pub partitions: i32,
}

/// A member to assign partitions to.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberSpec {
    /// Its member id.
    pub id: Arc<str>,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<Arc<str>>,
    /// An index into [`GroupSpec::subscriptions`].
    pub subscription: usize,
    /// Its part of the previous target assignment.
    pub target: Assignment,
}

/// The assignors of consumer groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    /// Gives all members about the same number of partitions, and moves as few as it can.
    Uniform,
    /// Splits each topic into consecutive ranges. Topics with the same number of partitions and the
    /// same subscribers are split alike, which joins need.
    Range,
}

impl Assignor {
    const ALL: [Self; 2] = [Self::Uniform, Self::Range];

    /// Its name in `group.remote.assignor`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    fn class_name(self) -> &'static str {
        match self {
            Self::Uniform => "org.apache.kafka.coordinator.group.assignor.UniformAssignor",
            Self::Range => "org.apache.kafka.coordinator.group.assignor.RangeAssignor",
        }
    }

    /// The assignor that a member asks for.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|assignor| assignor.name() == name)
    }

    /// An element of `group.consumer.assignors`, which may also name Kafka's class.
    pub fn from_setting(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name || it.class_name() == name)
    }

    /// The new target assignment of each member, in the order of [`GroupSpec::members`].
    pub fn assign(self, group: &GroupSpec) -> Vec<Assignment> {
        match self {
            Self::Uniform => uniform::assign(group),
            Self::Range => range::assign(group),
        }
    }
}
