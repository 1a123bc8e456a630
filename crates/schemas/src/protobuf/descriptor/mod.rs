//! A file as a `FileDescriptorProto`, which clients without a parser send and ask for. `[P]`
//!
//! As in Confluent's registry, both directions keep only the built-in options.

mod options;
mod read;
mod write;

pub use self::read::{read, read_as_written};
pub use self::write::write;
use super::types::{BUILTIN, Field, Kind, Type};

fn file_type() -> &'static Type {
    BUILTIN.message("google.protobuf.FileDescriptorProto").expect("builtin.proto has it")
}

/// A field of a message of `descriptor.proto`. The name is never a client's.
fn field_of(message: &'static Type, name: &str) -> &'static Field {
    message.field_named(name).expect("builtin.proto has it")
}

/// The number and the type of such a field that holds messages.
fn child_of(message: &'static Type, name: &str) -> (i32, &'static Type) {
    let field = field_of(message, name);
    let Kind::Message(id) = field.kind else { unreachable!("{name} is a message") };
    (field.number, BUILTIN.get(id))
}

/// The names of the fields for messages, enums and extensions.
fn definition_fields(is_file: bool) -> [&'static str; 3] {
    [if is_file { "message_type" } else { "nested_type" }, "enum_type", "extension"]
}
