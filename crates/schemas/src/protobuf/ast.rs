//! A `.proto` file as it was written, without comments. `[P]`

use indexmap::IndexMap;

/// What `max` means in a range.
pub const MAX_FIELD_NUMBER: i32 = (1 << 29) - 1;

#[derive(Clone, Debug, Default)]
pub struct File {
    /// `proto2`, `proto3` or empty.
    pub syntax: String,
    pub package: String,
    pub imports: Vec<String>,
    pub public_imports: Vec<String>,
    /// The stored text lacks these.
    pub weak_imports: Vec<String>,
    pub options: Vec<Setting>,
    pub definitions: Definitions,
    pub services: Vec<Service>,
}

impl File {
    pub fn is_proto3(&self) -> bool {
        self.syntax == "proto3"
    }
}

/// What both a file and a message can define.
#[derive(Clone, Debug, Default)]
pub struct Definitions {
    pub messages: Vec<Message>,
    pub enums: Vec<Enum>,
    pub extends: Vec<Block>,
}

#[derive(Clone, Debug, Default)]
pub struct Message {
    pub name: String,
    pub reserved: Vec<Ranges>,
    pub options: Vec<Setting>,
    /// Those outside of oneofs.
    pub fields: Vec<Field>,
    pub oneofs: Vec<Block>,
    pub extensions: Vec<Ranges>,
    pub definitions: Definitions,
}

impl Message {
    pub fn is_map_entry(&self) -> bool {
        option(&self.options, "map_entry") == Some("true")
    }

    /// Each with the index of its oneof, in the order of a descriptor.
    pub fn all_fields(&self) -> Vec<(&Field, Option<usize>)> {
        let mut fields = Vec::new();
        for (index, oneof) in self.oneofs.iter().enumerate() {
            fields.extend(oneof.fields.iter().map(|field| (field, Some(index))));
        }
        fields.extend(self.fields.iter().map(|field| (field, None)));
        fields
    }
}

/// A `oneof`, or an `extend` with the name of the extended message.
#[derive(Clone, Debug, Default)]
pub struct Block {
    pub name: String,
    pub options: Vec<Setting>,
    pub fields: Vec<Field>,
}

/// With the numbers that descriptors use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Label {
    Optional = 1,
    Required = 2,
    Repeated = 3,
}

impl Label {
    pub const ALL: [Self; 3] = [Self::Optional, Self::Required, Self::Repeated];

    pub fn name(self) -> &'static str {
        ["optional", "required", "repeated"][self as usize - 1]
    }
}

#[derive(Clone, Debug, Default)]
pub struct Field {
    pub label: Option<Label>,
    /// The type of the keys, if this is a map; `type_name` is then that of the values.
    pub map_key: Option<String>,
    pub type_name: String,
    pub name: String,
    pub number: i32,
    /// With `default` and `json_name`.
    pub options: Vec<Setting>,
    pub group: Option<Box<Message>>,
    /// The nested messages that are written before it. `protoc` puts a map's entry after those.
    pub messages_before: usize,
}

impl Field {
    /// The message that stands for an entry, if this is a map.
    pub fn map_entry(&self, name: impl FnOnce(&str) -> String) -> Option<Message> {
        let field = |name: &str, number, type_name: &str| Self {
            name: name.into(),
            number,
            type_name: type_name.into(),
            ..Self::default()
        };
        Some(Message {
            fields: vec![
                field("key", 1, self.map_key.as_ref()?),
                field("value", 2, &self.type_name),
            ],
            name: name(&self.name),
            options: vec![Setting::new("map_entry", Constant::Word("true".into()))],
            ..Message::default()
        })
    }
}

/// One statement `reserved` or `extensions`.
#[derive(Clone, Debug, Default)]
pub struct Ranges {
    pub items: Vec<Range>,
    pub options: Vec<Setting>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Range {
    /// The first number, and the last if `to` was written.
    Numbers(i32, Option<i32>),
    Name(String),
}

#[derive(Clone, Debug, Default)]
pub struct Enum {
    pub name: String,
    pub reserved: Vec<Ranges>,
    pub options: Vec<Setting>,
    pub values: Vec<EnumValue>,
}

#[derive(Clone, Debug)]
pub struct EnumValue {
    pub name: String,
    pub number: i32,
    pub options: Vec<Setting>,
}

#[derive(Clone, Debug, Default)]
pub struct Service {
    pub name: String,
    pub options: Vec<Setting>,
    pub methods: Vec<Method>,
}

#[derive(Clone, Debug)]
pub struct Method {
    pub name: String,
    pub request: Parameter,
    pub response: Parameter,
    pub options: Vec<Setting>,
}

#[derive(Clone, Debug)]
pub struct Parameter {
    pub is_stream: bool,
    pub type_name: String,
}

/// An option. `(a.b).c.d = 1` has the name `(a.b)` and the path `c`, `d`.
#[derive(Clone, Debug)]
pub struct Setting {
    pub name: String,
    pub path: Vec<String>,
    pub value: Constant,
}

impl Setting {
    pub fn new(name: impl Into<String>, value: Constant) -> Self {
        Self { name: name.into(), path: Vec::new(), value }
    }
}

/// The name in parentheses, which mark an extension.
pub fn extension_name(name: &str) -> Option<&str> {
    name.strip_circumfix('(', ')')
}

/// The last value of a plain option.
pub fn option<'a>(options: &'a [Setting], name: &str) -> Option<&'a str> {
    options.iter().rfind(|option| option.name == name)?.value.as_str()
}

/// A feature of an edition, in either spelling.
pub fn feature<'a>(options: &'a [Setting], name: &str) -> Option<&'a str> {
    options.iter().rev().filter(|it| it.name == "features").find_map(|it| match &it.value {
        Constant::Map(entries) if it.path.is_empty() => entries.get(name)?.as_str(),
        value => value.as_str().filter(|_| it.path == [name]),
    })
}

pub type Entries = IndexMap<String, Constant>;

#[derive(Clone, Debug)]
pub enum Constant {
    String(String),
    /// A string that is not UTF-8.
    Bytes(Vec<u8>),
    /// A number, a boolean or a name.
    Word(String),
    /// Its items are no lists.
    List(Vec<Self>),
    Map(Box<Entries>),
}

impl Constant {
    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(text) | Self::Word(text) = self { Some(text) } else { None }
    }

    /// The items of a list, or else this alone.
    pub fn items(&self) -> &[Self] {
        if let Self::List(items) = self { items } else { std::slice::from_ref(self) }
    }

    /// Makes a list of both, which is what a repeated key means.
    pub fn append(&mut self, other: Self) {
        let items = |value| if let Self::List(items) = value { items } else { vec![value] };
        let mut all = items(std::mem::replace(self, Self::List(Vec::new())));
        all.append(&mut items(other));
        *self = Self::List(all);
    }
}

pub fn full_name(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.into() } else { [scope, name].join(".") }
}
