//! The grammar of proto2, proto3 and the editions, by recursive descent. `depth` counts the messages around a position.

use super::lexer::ProtoLexer;
use super::syntax::{
    EnumConstant, EnumDecl, FIELD_NUMBER_MAX, FieldBlock, FieldDecl, FieldType, ImportKind, Label,
    MessageDecl, MethodDecl, NESTING_MAX, OptionDecl, OptionKey, OptionValue, ProtoFile,
    ProtoSyntax, Reservation, RpcArgument, ServiceDecl, Visibility, is_identifier,
};
use crate::source::Result;

pub(super) fn file(text: &str) -> Result<ProtoFile> {
    ProtoParser { tokens: ProtoLexer::new(text), syntax: None }.file()
}

struct ProtoParser<'a> {
    tokens: ProtoLexer<'a>,
    syntax: Option<ProtoSyntax>,
}

#[derive(Clone, Copy, PartialEq)]
enum FieldPlace {
    Message,
    Oneof,
    Extend,
}

impl ProtoParser<'_> {
    fn file(mut self) -> Result<ProtoFile> {
        if self.tokens.accept("syntax") {
            self.tokens.expect("=")?;
            self.syntax = Some(match &*self.tokens.string()? {
                "proto2" => ProtoSyntax::Proto2,
                "proto3" => ProtoSyntax::Proto3,
                other => return Err(self.tokens.error(format_args!("unknown syntax '{other}'"))),
            });
            self.tokens.expect(";")?;
        } else if self.tokens.accept("edition") {
            self.tokens.expect("=")?;
            let name = self.tokens.string()?;
            let known = ProtoSyntax::EDITIONS.into_iter().find(|it| it.1 == name);
            let unknown = || self.tokens.error(format_args!("unknown edition '{name}'"));
            self.syntax = Some(known.ok_or_else(unknown)?.0);
            self.tokens.expect(";")?;
        }
        let mut file = ProtoFile { syntax: self.syntax, ..ProtoFile::default() };
        while !self.tokens.peek().is_empty() {
            if file.package.is_empty() && self.tokens.accept("package") {
                if self.tokens.peek() == "." {
                    return Err(self.tokens.expected("a name"));
                }
                file.package = self.tokens.name()?;
                self.tokens.expect(";")?;
            } else if self.tokens.accept("import") {
                file.imports.push(self.import()?);
            } else if self.tokens.accept("service") {
                file.services.push(self.service()?);
            } else if !self.tokens.accept(";") && !self.declaration(&mut file.top, 0)? {
                return Err(self.tokens.expected("a declaration"));
            }
        }
        Ok(file)
    }

    fn import(&mut self) -> Result<(ImportKind, String)> {
        let kinds = [("public", ImportKind::Public), ("weak", ImportKind::Weak)];
        let kind = match self.syntax {
            Some(ProtoSyntax::Edition2024) if self.tokens.accept("option") => ImportKind::Option,
            _ => self.one_of(kinds).unwrap_or(ImportKind::Plain),
        };
        let path = self.tokens.string()?;
        self.tokens.expect(";")?;
        Ok((kind, path))
    }

    /// Reads a statement that both a file and a message can have, if one is next.
    fn declaration(&mut self, parent: &mut MessageDecl, depth: usize) -> Result<bool> {
        let has_visibility = self.syntax == Some(ProtoSyntax::Edition2024)
            && matches!(self.tokens.peek_second(), "message" | "enum");
        let keywords = [("local", Visibility::Local), ("export", Visibility::Export)];
        let visibility = has_visibility.then(|| self.one_of(keywords)).flatten();
        if self.tokens.accept("option") {
            parent.options.push(self.option_statement()?);
        } else if self.tokens.accept("message") {
            let name = self.tokens.identifier()?;
            parent.messages.push(MessageDecl { visibility, ..self.message(name, depth + 1)? });
        } else if self.tokens.accept("enum") {
            parent.enums.push(EnumDecl { visibility, ..self.enumeration()? });
        } else if self.tokens.accept("extend") {
            let name = self.tokens.name()?;
            parent.extends.push(self.block(name, FieldPlace::Extend, depth)?);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn message(&mut self, name: String, depth: usize) -> Result<MessageDecl> {
        self.check_depth(depth)?;
        let mut message = MessageDecl { name, ..MessageDecl::default() };
        self.tokens.expect("{")?;
        while self.has_statement() {
            if self.tokens.accept("reserved") {
                message.reserved.push(self.reserved(FIELD_NUMBER_MAX)?);
            } else if self.tokens.accept("extensions") {
                message.extensions.push(self.separated(|it| it.range(FIELD_NUMBER_MAX))?);
                // These options are dropped, because they instruct protoc alone, and the descriptors of generated code lack them.
                self.option_list()?;
            } else if self.tokens.accept("oneof") {
                let name = self.tokens.identifier()?;
                message.oneofs.push(self.block(name, FieldPlace::Oneof, depth)?);
            } else if !self.declaration(&mut message, depth)? {
                message.fields.push(self.field(FieldPlace::Message, depth)?);
            }
        }
        Ok(message)
    }

    fn block(&mut self, name: String, place: FieldPlace, depth: usize) -> Result<FieldBlock> {
        let mut block = FieldBlock { name, ..FieldBlock::default() };
        self.tokens.expect("{")?;
        while self.has_statement() {
            if place == FieldPlace::Oneof && self.tokens.accept("option") {
                block.options.push(self.option_statement()?);
            } else {
                block.fields.push(self.field(place, depth)?);
            }
        }
        Ok(block)
    }

    fn field(&mut self, place: FieldPlace, depth: usize) -> Result<FieldDecl> {
        let label = self.one_of([
            ("optional", Label::Optional),
            ("required", Label::Required),
            ("repeated", Label::Repeated),
        ]);
        let is_map = self.tokens.peek() == "map" && self.tokens.peek_second() == "<";
        let is_proto3 = self.syntax == Some(ProtoSyntax::Proto3);
        let is_proto2 = !is_proto3 && !self.is_edition();
        let refusal = match label {
            _ if is_map && place != FieldPlace::Message => {
                Some("a map cannot be in a oneof or be an extension")
            }
            Some(_) if is_map || place == FieldPlace::Oneof => {
                Some("a map or a field of a oneof takes no label")
            }
            Some(Label::Required) if is_proto3 => Some("proto3 has no required fields"),
            Some(Label::Optional | Label::Required) if self.is_edition() => {
                Some("an edition has features.field_presence in place of this label")
            }
            None if is_proto2 && !is_map && place != FieldPlace::Oneof => {
                Some("expected 'optional', 'required' or 'repeated' in proto2")
            }
            _ => None,
        };
        if let Some(reason) = refusal {
            return Err(self.tokens.error(reason));
        }
        // A group's type follows its options.
        let ty = if is_map {
            Some(self.map()?)
        } else if is_proto2 && self.tokens.accept("group") {
            None
        } else {
            Some(FieldType::Named(self.tokens.name()?))
        };
        let name = self.tokens.identifier()?;
        self.tokens.expect("=")?;
        let number = self.tokens.integer()?;
        if !(1..=FIELD_NUMBER_MAX).contains(&number) {
            return Err(self
                .tokens
                .error(format_args!("a field number must be from 1 to {FIELD_NUMBER_MAX}")));
        }
        let (name, ty, mut options) = match ty {
            Some(ty) => (name, ty, self.option_list()?),
            None if name.starts_with(|it: char| it.is_ascii_uppercase()) => {
                let options = self.bracketed_options()?;
                (
                    name.to_ascii_lowercase(),
                    FieldType::Group(Box::new(self.message(name, depth + 1)?)),
                    options,
                )
            }
            None => {
                return Err(self
                    .tokens
                    .error("the name of a group must begin with a capital letter"));
            }
        };
        options.sort_by_key(|it| (it.is("json_name"), it.is("default")));
        Ok(FieldDecl { label, ty, name, number, options })
    }

    fn map(&mut self) -> Result<FieldType> {
        self.tokens.expect("map")?;
        self.tokens.expect("<")?;
        let key = self.tokens.name()?;
        self.tokens.expect(",")?;
        let value = self.tokens.name()?;
        self.tokens.expect(">")?;
        Ok(FieldType::Map(key, value))
    }

    fn reserved(&mut self, max: i32) -> Result<Vec<Reservation>> {
        let item = |it: &mut Self| {
            if it.is_edition() && is_identifier(it.tokens.peek()) {
                it.tokens.identifier().map(Reservation::Name)
            } else if !it.is_edition() && it.tokens.is_at_string() {
                it.tokens.string().map(Reservation::Name)
            } else {
                it.range(max)
            }
        };
        let items = self.separated(item)?;
        self.tokens.expect(";")?;
        Ok(items)
    }

    fn range(&mut self, max: i32) -> Result<Reservation> {
        let first = self.tokens.integer()?;
        let last = if !self.tokens.accept("to") {
            first
        } else if self.tokens.accept("max") {
            max
        } else {
            self.tokens.integer()?
        };
        Ok(Reservation::Range(first, last))
    }

    fn enumeration(&mut self) -> Result<EnumDecl> {
        let mut result = EnumDecl { name: self.tokens.identifier()?, ..EnumDecl::default() };
        self.tokens.expect("{")?;
        while self.has_statement() {
            let is_constant = self.tokens.peek_second() == "=";
            if !is_constant && self.tokens.accept("option") {
                result.options.push(self.option_statement()?);
            } else if !is_constant && self.tokens.accept("reserved") {
                result.reserved.push(self.reserved(i32::MAX)?);
            } else {
                let name = self.tokens.identifier()?;
                self.tokens.expect("=")?;
                result.constants.push(EnumConstant {
                    name,
                    number: self.tokens.integer()?,
                    options: self.option_list()?,
                });
            }
        }
        Ok(result)
    }

    fn service(&mut self) -> Result<ServiceDecl> {
        let mut service = ServiceDecl { name: self.tokens.identifier()?, ..ServiceDecl::default() };
        self.tokens.expect("{")?;
        while self.has_statement() {
            if self.tokens.accept("option") {
                service.options.push(self.option_statement()?);
            } else {
                service.methods.push(self.method()?);
            }
        }
        Ok(service)
    }

    fn method(&mut self) -> Result<MethodDecl> {
        self.tokens.expect("rpc")?;
        let name = self.tokens.identifier()?;
        let request = self.argument()?;
        self.tokens.expect("returns")?;
        let response = self.argument()?;
        let mut options = Vec::new();
        if !self.tokens.accept(";") {
            self.tokens.expect("{")?;
            while self.has_statement() {
                self.tokens.expect("option")?;
                options.push(self.option_statement()?);
            }
        }
        Ok(MethodDecl { name, request, response, options })
    }

    fn argument(&mut self) -> Result<RpcArgument> {
        self.tokens.expect("(")?;
        let argument =
            RpcArgument { is_stream: self.tokens.accept("stream"), message: self.tokens.name()? };
        self.tokens.expect(")")?;
        Ok(argument)
    }

    fn option_statement(&mut self) -> Result<OptionDecl> {
        let option = self.option()?;
        self.tokens.expect(";")?;
        Ok(option)
    }

    /// Reads the end of a statement: perhaps options in brackets, then the semicolon.
    fn option_list(&mut self) -> Result<Vec<OptionDecl>> {
        let options = self.bracketed_options()?;
        self.tokens.expect(";")?;
        Ok(options)
    }

    fn bracketed_options(&mut self) -> Result<Vec<OptionDecl>> {
        if self.tokens.accept("[") { self.list(Self::option) } else { Ok(Vec::new()) }
    }

    fn option(&mut self) -> Result<OptionDecl> {
        let mut path = vec![self.key("(", ")")?];
        while self.tokens.accept(".") {
            self.check_depth(path.len())?;
            path.push(self.key("(", ")")?);
        }
        self.tokens.expect("=")?;
        Ok(OptionDecl { value: self.value(path.len() - 1)?, path })
    }

    fn key(&mut self, open: &str, close: &str) -> Result<OptionKey> {
        if !self.tokens.accept(open) {
            return self.tokens.identifier().map(OptionKey::Field);
        }
        let mut name = self.tokens.name()?;
        // The text format spells an `Any` as `[host/full.Name]`.
        if self.tokens.accept("/") {
            name = format!("{name}/{}", self.tokens.name()?);
        }
        self.tokens.expect(close)?;
        Ok(OptionKey::Extension(name))
    }

    fn value(&mut self, depth: usize) -> Result<OptionValue> {
        if self.tokens.accept("[") {
            self.list(|it| it.element(depth)).map(OptionValue::List)
        } else {
            self.element(depth)
        }
    }

    fn element(&mut self, depth: usize) -> Result<OptionValue> {
        if self.tokens.is_at_string() {
            return self.tokens.bytes().map(OptionValue::Text);
        }
        let Some(close) = self.one_of([("{", "}"), ("<", ">")]) else {
            return self.tokens.word().map(OptionValue::Word);
        };
        self.check_depth(depth + 1)?;
        let mut entries = Vec::new();
        while !self.tokens.accept(close) {
            let key = self.key("[", "]")?;
            self.tokens.accept(":");
            entries.push((key, self.value(depth + 1)?));
            self.one_of([(",", ()), (";", ())]);
        }
        Ok(OptionValue::Message(entries))
    }

    /// Reads the items after a `[`, and the `]`.
    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = Vec::new();
        while !self.tokens.accept("]") {
            items.push(item(self)?);
            if self.tokens.peek() != "]" {
                self.tokens.expect(",")?;
            }
        }
        Ok(items)
    }

    fn separated<T>(&mut self, item: impl Fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.tokens.accept(",") {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn one_of<T, const N: usize>(&mut self, choices: [(&str, T); N]) -> Option<T> {
        choices.into_iter().find(|(token, _)| self.tokens.accept(token)).map(|(_, choice)| choice)
    }

    /// Whether another statement follows. It skips empty ones, and the `}` if none is left.
    fn has_statement(&mut self) -> bool {
        while self.tokens.accept(";") {}
        !self.tokens.accept("}")
    }

    fn is_edition(&self) -> bool {
        ProtoSyntax::edition(self.syntax).is_some()
    }

    fn check_depth(&self, depth: usize) -> Result<()> {
        if NESTING_MAX < depth {
            return Err(self.tokens.error(format_args!("nested deeper than {NESTING_MAX} levels")));
        }
        Ok(())
    }
}
