//! Reads the statements of a `.proto` file. `[P]`

use ottla_types::Sort as _;

use super::options::{bracketed, take_statement};
use super::scanner::{Scanner, is_word};
use crate::Result;
use crate::protobuf::ast::{
    Block, Constant, Definitions, Enum, EnumValue, Field, File, Label, MAX_FIELD_NUMBER, Message,
    Method, Parameter, Range, Ranges, Service,
};
use crate::protobuf::types::Scalar;
use crate::protobuf::{MAX_NAME_BYTES, nested};

/// `declarations` counts on through all files of a schema.
pub fn parse(text: &str, declarations: &mut usize) -> Result<File> {
    let mut input = Scanner::new(text, declarations);
    let file = File { syntax: syntax(&mut input)?, ..File::default() };
    Parser { input, is_proto3: file.is_proto3() }.file(file)
}

fn syntax(input: &mut Scanner<'_>) -> Result<String> {
    if input.peek_word() == "edition" {
        return Err(input.error(
            "editions are not supported as text; use a descriptor set of protoc -o, or in the \
             REST API the descriptor in base64",
        ));
    }
    if !input.take_word("syntax") {
        return Ok(String::new());
    }
    input.expect('=')?;
    let syntax = input.string()?;
    if syntax != "proto2" && syntax != "proto3" {
        return Err(input.error("the syntax must be proto2 or proto3"));
    }
    input.expect(';')?;
    Ok(syntax)
}

struct Parser<'a> {
    input: Scanner<'a>,
    is_proto3: bool,
}

impl Parser<'_> {
    fn file(mut self, mut file: File) -> Result<File> {
        while self.input.peek().is_some() {
            if self.input.take_word("package") {
                if !file.package.is_empty() {
                    return Err(self.input.error("a file has only one package"));
                }
                file.package = self.input.type_name()?;
                self.input.expect(';')?;
            } else if self.input.take_word("import") {
                self.import(&mut file)?;
            } else if self.input.take_word("service") {
                file.services.push(self.service()?);
            } else if self.input.peek_word() == "syntax" {
                return Err(self.input.error("the syntax must be the first statement"));
            } else if !(self.input.take(';')
                || take_statement(&mut self.input, &mut file.options)?
                || self.take_definition(&mut file.definitions, 0)?)
            {
                return Err(self
                    .input
                    .expected("message, enum, service, extend, option, import or package"));
            }
        }
        Ok(file)
    }

    fn import(&mut self, file: &mut File) -> Result<()> {
        self.input.count_declaration()?;
        if self.input.take_word("public") {
            file.public_imports.push(self.input.string()?);
        } else if self.input.take_word("weak") {
            file.weak_imports.push(self.input.string()?);
        } else {
            file.imports.push(self.input.string()?);
        }
        self.input.expect(';')
    }

    fn take_definition(&mut self, definitions: &mut Definitions, depth: usize) -> Result<bool> {
        if self.input.take_word("message") {
            let name = self.input.name()?;
            definitions.messages.push(self.message(name, nested(depth)?)?);
        } else if self.input.take_word("enum") {
            definitions.enums.push(self.enumeration()?);
        } else if self.input.take_word("extend") {
            definitions.extends.push(self.block(false, depth)?);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn message(&mut self, name: String, depth: usize) -> Result<Message> {
        let mut message = Message { name, ..Message::default() };
        self.input.expect('{')?;
        while self.input.has_statement() {
            if self.input.take_word("oneof") {
                message.oneofs.push(self.block(true, depth)?);
            } else if self.input.take_word("reserved") {
                message.reserved.push(self.ranges(true)?);
            } else if self.input.take_word("extensions") {
                message.extensions.push(self.ranges(false)?);
            } else if !(take_statement(&mut self.input, &mut message.options)?
                || self.take_definition(&mut message.definitions, depth)?)
            {
                let messages_before = message.definitions.messages.len();
                message.fields.push(Field { messages_before, ..self.field(false, depth)? });
            }
        }
        Ok(message)
    }

    fn block(&mut self, is_oneof: bool, depth: usize) -> Result<Block> {
        let mut block = Block { name: self.input.name()?, ..Block::default() };
        self.input.expect('{')?;
        while self.input.has_statement() {
            if !(is_oneof && take_statement(&mut self.input, &mut block.options)?) {
                block.fields.push(self.field(is_oneof, depth)?);
            }
        }
        Ok(block)
    }

    fn field(&mut self, is_in_oneof: bool, depth: usize) -> Result<Field> {
        if self.input.peek_word().is_empty() {
            return Err(self.input.expected("a field or '}'"));
        }
        let label = Label::ALL.into_iter().find(|label| self.input.take_word(label.name()));
        let (map_key, type_name) = self.field_type(depth)?;
        self.check_label(label, is_in_oneof || map_key.is_some())?;
        let name = self.input.name()?;
        self.input.expect('=')?;
        let number = self.input.integer()?;
        let options = bracketed(&mut self.input)?;
        let mut field =
            Field { label, map_key, type_name, name, number, options, ..Field::default() };
        arrange_options(&mut field);
        if field.type_name == "group" && field.map_key.is_none() && self.input.peek() == Some('{') {
            field.group = Some(self.message(field.name.clone(), nested(depth)?)?.into());
        } else {
            self.input.expect(';')?;
        }
        Ok(field)
    }

    fn check_label(&self, label: Option<Label>, is_forbidden: bool) -> Result<()> {
        Err(self.input.error(match label {
            Some(_) if is_forbidden => "maps and the fields of a oneof have no label",
            Some(Label::Required) if self.is_proto3 => "proto3 has no required fields",
            None if !is_forbidden && !self.is_proto3 => {
                "without syntax = \"proto3\", a field must be optional, required or repeated"
            }
            _ => return Ok(()),
        }))
    }

    /// The type of a map's keys, and that of the values.
    fn field_type(&mut self, depth: usize) -> Result<(Option<String>, String)> {
        let name = self.input.type_name()?;
        if name != "map" || !self.input.take('<') {
            return Ok((None, name));
        }
        if !Scalar::is_map_key(self.input.peek_word()) {
            return Err(self.input.expected("an integer type, bool or string for the keys"));
        }
        let key = self.input.word("a type")?;
        self.input.expect(',')?;
        let value = match self.field_type(nested(depth)?)? {
            (Some(key), value) => format!("map<{key}, {value}>"),
            (None, value) => value,
        };
        self.input.expect('>')?;
        Ok((Some(key), value))
    }

    fn ranges(&mut self, is_reserved: bool) -> Result<Ranges> {
        let input = &mut self.input;
        let mut ranges = Ranges::default();
        while ranges.items.is_empty() || input.take(',') {
            input.count_declaration()?;
            if is_reserved && input.has_string() {
                ranges.items.push(Range::Name(input.string()?));
                continue;
            }
            let first = input.integer()?;
            let last = match input.take_word("to") {
                true if input.take_word("max") => Some(MAX_FIELD_NUMBER),
                true => Some(input.integer()?.min(MAX_FIELD_NUMBER)),
                false => None,
            };
            ranges.items.push(Range::Numbers(first, last));
        }
        if !is_reserved {
            ranges.options = bracketed(input)?;
        }
        input.expect(';')?;
        Ok(ranges)
    }

    fn enumeration(&mut self) -> Result<Enum> {
        let mut enumeration = Enum { name: self.input.name()?, ..Enum::default() };
        self.input.expect('{')?;
        while self.input.has_statement() {
            if self.input.take_word("reserved") {
                enumeration.reserved.push(self.ranges(true)?);
            } else if !take_statement(&mut self.input, &mut enumeration.options)? {
                let name = self.input.name()?;
                self.input.expect('=')?;
                let number = self.input.integer()?;
                let options = bracketed(&mut self.input)?;
                self.input.expect(';')?;
                enumeration.values.push(EnumValue { name, number, options });
            }
        }
        Ok(enumeration)
    }

    fn service(&mut self) -> Result<Service> {
        let mut service = Service { name: self.input.name()?, ..Service::default() };
        self.input.expect('{')?;
        while self.input.has_statement() {
            if self.input.take_word("rpc") {
                service.methods.push(self.method()?);
            } else if !take_statement(&mut self.input, &mut service.options)? {
                return Err(self.input.expected("rpc, option or '}'"));
            }
        }
        Ok(service)
    }

    fn method(&mut self) -> Result<Method> {
        let name = self.input.name()?;
        let request = self.parameter()?;
        if !self.input.take_word("returns") {
            return Err(self.input.expected("'returns'"));
        }
        let mut method = Method { name, request, response: self.parameter()?, options: Vec::new() };
        if !self.input.take('{') {
            self.input.expect(';')?;
            return Ok(method);
        }
        while self.input.has_statement() {
            if !take_statement(&mut self.input, &mut method.options)? {
                return Err(self.input.expected("option or '}'"));
            }
        }
        Ok(method)
    }

    fn parameter(&mut self) -> Result<Parameter> {
        self.input.expect('(')?;
        let is_stream = self.input.take_word("stream");
        let type_name = self.input.type_name()?;
        self.input.expect(')')?;
        Ok(Parameter { is_stream, type_name })
    }
}

/// `default` and `json_name` only look like options. They come last, and have quotes by their type.
fn arrange_options(field: &mut Field) {
    let rank = |name: &str| ["default", "json_name"].iter().position(|other| *other == name);
    field.options.order_by_key(|option| rank(&option.name));
    let is_string = matches!(&*field.type_name, "string" | "bytes");
    for option in field.options.iter_mut().filter(|option| rank(&option.name).is_some()) {
        let Some(text) = option.value.as_str().map(String::from) else { continue };
        let is_bare = option.name == "default"
            && !is_string
            && is_word(&text)
            && text.len() <= MAX_NAME_BYTES;
        option.value = if is_bare { Constant::Word(text) } else { Constant::String(text) };
    }
}
