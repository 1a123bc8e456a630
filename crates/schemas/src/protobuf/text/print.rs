//! The stored text. Ids and GUIDs depend on each byte, even on the blanks of an empty line. `[P]`

use std::fmt::Write as _;

use super::scanner::ESCAPES;
use crate::protobuf::ast::{
    Block, Constant, Definitions, Enum, Field, File, MAX_FIELD_NUMBER, Message, Range, Ranges,
    Service, Setting,
};

pub fn print(file: &File) -> String {
    let mut printer = Printer { out: String::new(), depth: 0 };
    printer.file(file);
    printer.out
}

struct Printer {
    out: String,
    depth: usize,
}

impl Printer {
    fn put(&mut self, parts: &[&str]) {
        self.indent(self.depth);
        parts.iter().for_each(|part| self.out.push_str(part));
    }

    fn indent(&mut self, depth: usize) {
        if self.out.ends_with('\n') {
            (0..depth).for_each(|_| self.out.push_str("  "));
        }
    }

    /// Ends the line of an opening brace, or else adds an empty line.
    fn section(&mut self, items: usize) {
        if items > 0 {
            self.indent(self.depth.saturating_sub(1));
            self.out.push('\n');
        }
    }

    fn open(&mut self, parts: &[&str]) {
        self.put(parts);
        self.depth += 1;
    }

    fn close(&mut self, end: &str) {
        self.depth -= 1;
        self.put(&[end]);
    }

    fn file(&mut self, file: &File) {
        if !file.syntax.is_empty() {
            self.put(&["syntax = ", &quoted(&file.syntax), ";\n"]);
        }
        if !file.package.is_empty() {
            self.put(&["package ", &file.package, ";\n"]);
        }
        self.section(file.imports.len() + file.public_imports.len());
        for (keyword, paths) in
            [("import ", &file.imports), ("import public ", &file.public_imports)]
        {
            paths.iter().for_each(|path| self.put(&[keyword, &quoted(path), ";\n"]));
        }
        self.option_section(&file.options);
        self.definitions(&file.definitions);
        self.section(file.services.len());
        file.services.iter().for_each(|service| self.service(service));
    }

    fn definitions(&mut self, definitions: &Definitions) {
        self.section(definitions.messages.len() + definitions.enums.len());
        for message in &definitions.messages {
            self.put(&["message ", &message.name]);
            self.message_body(message);
        }
        definitions.enums.iter().for_each(|enumeration| self.enumeration(enumeration));
        self.section(definitions.extends.len());
        definitions.extends.iter().for_each(|extend| self.block("extend ", extend));
    }

    fn message_body(&mut self, message: &Message) {
        self.open(&[" {"]);
        self.section(message.reserved.len());
        self.ranges("reserved ", &message.reserved);
        self.option_section(&message.options);
        self.field_section(&message.fields, false);
        self.section(message.oneofs.len());
        for oneof in message.oneofs.iter().filter(|oneof| !oneof.name.is_empty()) {
            self.block("oneof ", oneof);
        }
        self.field_section(&message.fields, true);
        self.section(message.extensions.len());
        self.ranges("extensions ", &message.extensions);
        self.definitions(&message.definitions);
        self.close("}\n");
    }

    fn block(&mut self, keyword: &str, block: &Block) {
        self.open(&[keyword, &block.name, " {"]);
        self.option_section(&block.options);
        self.field_section(&block.fields, false);
        self.field_section(&block.fields, true);
        self.close("}\n");
    }

    fn field_section(&mut self, fields: &[Field], of_groups: bool) {
        let fields = fields.iter().filter(|field| field.group.is_some() == of_groups);
        self.section(fields.clone().count());
        for field in fields {
            if let Some(label) = field.label {
                self.put(&[label.name(), " "]);
            }
            match &field.map_key {
                Some(key) => self.put(&["map<", key, ", ", &field.type_name, ">"]),
                None => self.put(&[&field.type_name]),
            }
            self.put(&[" ", &field.name, " = ", &field.number.to_string()]);
            self.bracketed(&field.options);
            match &field.group {
                Some(group) => self.message_body(group),
                None => self.put(&[";\n"]),
            }
        }
    }

    fn ranges(&mut self, keyword: &str, statements: &[Ranges]) {
        for ranges in statements {
            for (index, range) in ranges.items.iter().enumerate() {
                let text = match range {
                    Range::Name(name) => quoted(name),
                    Range::Numbers(number, None) => number.to_string(),
                    Range::Numbers(first, Some(MAX_FIELD_NUMBER..)) => format!("{first} to max"),
                    Range::Numbers(first, Some(last)) => format!("{first} to {last}"),
                };
                self.put(&[if index == 0 { keyword } else { ", " }, &text]);
            }
            self.bracketed(&ranges.options);
            self.put(&[";\n"]);
        }
    }

    fn enumeration(&mut self, Enum { name, reserved, options, values }: &Enum) {
        self.open(&["enum ", name, " {"]);
        self.section(reserved.len() + options.len() + values.len());
        self.ranges("reserved ", reserved);
        self.option_statements(options);
        for value in values {
            self.put(&[&value.name, " = ", &value.number.to_string()]);
            self.bracketed(&value.options);
            self.put(&[";\n"]);
        }
        self.close("}\n");
    }

    fn service(&mut self, service: &Service) {
        self.open(&["service ", &service.name, " {"]);
        self.option_section(&service.options);
        self.section(service.methods.len());
        for method in &service.methods {
            self.put(&["rpc ", &method.name]);
            for (start, parameter) in [(" (", &method.request), (" returns (", &method.response)] {
                let stream = if parameter.is_stream { "stream " } else { "" };
                self.put(&[start, stream, &parameter.type_name, ")"]);
            }
            if !method.options.is_empty() {
                self.open(&[" {"]);
                self.option_section(&method.options);
                self.close("}");
            }
            self.put(&[";\n"]);
        }
        self.close("}\n");
    }

    fn option_section(&mut self, options: &[Setting]) {
        self.section(options.len());
        self.option_statements(options);
    }

    fn option_statements(&mut self, options: &[Setting]) {
        for option in options {
            self.put(&["option "]);
            self.setting(option);
            self.put(&[";\n"]);
        }
    }

    fn bracketed(&mut self, options: &[Setting]) {
        match options {
            [] => {}
            [option] => {
                self.put(&[" ["]);
                self.setting(option);
                self.put(&["]"]);
            }
            _ => self.lines([" [\n", "]"], options.iter(), Self::setting),
        }
    }

    /// One item on each line, with commas between them.
    fn lines<T>(
        &mut self,
        [start, end]: [&str; 2],
        mut items: impl ExactSizeIterator<Item = T>,
        print: fn(&mut Self, T),
    ) {
        self.open(&[start]);
        while let Some(item) = items.next() {
            print(self, item);
            self.put(&[if items.len() > 0 { ",\n" } else { "\n" }]);
        }
        self.close(end);
    }

    fn setting(&mut self, setting: &Setting) {
        self.put(&[&setting.name]);
        setting.path.iter().for_each(|part| self.put(&[".", part]));
        self.put(&[" = "]);
        self.constant(&setting.value);
    }

    fn constant(&mut self, constant: &Constant) {
        match constant {
            Constant::String(text) => self.put(&[&quoted(text)]),
            Constant::Bytes(bytes) => self.put(&["\"", &escaped(bytes), "\""]),
            Constant::Word(word) => self.put(&[word]),
            Constant::List(items) => self.lines(["[\n", "]"], items.iter(), Self::constant),
            Constant::Map(entries) => {
                self.lines(["{\n", "}"], entries.iter(), |printer, (key, value)| {
                    printer.put(&[key, ": "]);
                    printer.constant(value);
                })
            }
        }
    }
}

fn quoted(text: &str) -> String {
    let mut out = String::from('"');
    text.chars().for_each(|c| if c.is_ascii() { escape(&mut out, c) } else { out.push(c) });
    out + "\""
}

/// In ASCII, without quotes.
pub fn escaped(bytes: &[u8]) -> String {
    let mut out = String::new();
    bytes.iter().for_each(|byte| escape(&mut out, char::from(*byte)));
    out
}

fn escape(out: &mut String, c: char) {
    match ESCAPES.iter().find(|(_, value)| *value == c) {
        Some((letter, _)) => out.extend(['\\', *letter]),
        None if matches!(c, ' '..='~') => out.push(c),
        None => _ = write!(out, "\\{:03o}", u32::from(c)),
    }
}
