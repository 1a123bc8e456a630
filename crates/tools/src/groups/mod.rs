//! Tools for groups of all kinds.

pub mod consumer_groups;
pub mod group_options;
mod groups_delete;
pub mod groups_delete_offsets;
pub mod groups_describe;
pub mod groups_reset;
mod json_output;
mod lag;
mod layout;
pub mod list;
mod other_applications;
mod overview;
mod refusals;
pub mod share_groups;
pub mod streams_describe;
pub mod streams_groups;
pub mod streams_reset;
pub mod verbs;
