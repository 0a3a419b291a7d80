//! `.proto` text in the layout of Square's Wire, which Confluent stores.
//!
//! A schema's GUID is a hash of this text: a change of one space gives the same schema another GUID.

use super::syntax::{
    EnumDecl, FIELD_NUMBER_MAX, FieldBlock, FieldDecl, FieldType, ImportKind, Label, MessageDecl,
    MethodDecl, OptionDecl, OptionKey, OptionValue, ProtoFile, ProtoSyntax, Reservation,
    RpcArgument, ServiceDecl, Visibility, is_identifier,
};

pub(super) fn file(file: &ProtoFile) -> String {
    let mut printer = ProtoPrinter::default();
    printer.file(file);
    printer.text
}

/// Escapes `bytes` for a place between double quotes.
pub(super) fn escaped(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '\x07' => text += "\\a",
                '\x08' => text += "\\b",
                '\x0b' => text += "\\v",
                '\x0c' => text += "\\f",
                '\n' | '\r' | '\t' | '\\' | '\'' | '"' => text.extend(letter.escape_default()),
                '\0'..' ' => text += &format!("\\{:03o}", u32::from(letter)),
                _ => text.push(letter),
            }
        }
        text.extend(chunk.invalid().iter().map(|byte| format!("\\{byte:03o}")));
    }
    text
}

#[derive(Default)]
struct ProtoPrinter {
    text: String,
    depth: usize,
    is_edition: bool,
}

impl ProtoPrinter {
    fn file(&mut self, file: &ProtoFile) {
        let edition = ProtoSyntax::edition(file.syntax);
        self.is_edition = edition.is_some();
        match (edition, file.syntax) {
            (Some((name, _)), _) => self.put(&["edition = \"", name, "\";\n"]),
            (_, Some(ProtoSyntax::Proto3)) => self.put(&["syntax = \"proto3\";\n"]),
            (_, Some(_)) => self.put(&["syntax = \"proto2\";\n"]),
            (_, None) => {}
        }
        if !file.package.is_empty() {
            self.put(&["package ", &file.package, ";\n"]);
        }
        let mut imports: Vec<_> = file.imports.iter().collect();
        imports.sort_by_key(|(kind, _)| *kind);
        self.section(imports, |it, (kind, path)| {
            let keyword = match kind {
                ImportKind::Plain => "import",
                ImportKind::Public => "import public",
                ImportKind::Weak => "import weak",
                ImportKind::Option => "import option",
            };
            it.put(&[keyword, " \"", &escaped(path.as_bytes()), "\";\n"]);
        });
        self.section(&file.top.options, Self::option_statement);
        self.types(&file.top);
        self.section(&file.top.extends, |it, block| it.block("extend ", block));
        self.section(&file.services, Self::service);
    }

    fn types(&mut self, parent: &MessageDecl) {
        if !parent.messages.is_empty() || !parent.enums.is_empty() {
            self.put(&["\n"]);
        }
        for message in &parent.messages {
            self.put(&[keyword(message.visibility), "message ", &message.name]);
            self.body(message);
        }
        parent.enums.iter().for_each(|it| self.enumeration(it));
    }

    fn body(&mut self, message: &MessageDecl) {
        self.braces(|it| {
            it.section(&message.reserved, |it, items| {
                it.ranges("reserved ", items, FIELD_NUMBER_MAX)
            });
            it.section(&message.options, Self::option_statement);
            it.section(message.fields.iter().filter(|field| !is_group(field)), Self::field);
            it.section(&message.oneofs, |it, block| it.block("oneof ", block));
            it.section(message.fields.iter().filter(|field| is_group(field)), Self::field);
            it.section(&message.extensions, |it, items| {
                it.ranges("extensions ", items, FIELD_NUMBER_MAX)
            });
            it.section(&message.extends, |it, block| it.block("extend ", block));
            it.types(message);
        });
    }

    fn block(&mut self, keyword: &str, block: &FieldBlock) {
        self.put(&[keyword, &block.name]);
        self.braces(|it| {
            it.section(&block.options, Self::option_statement);
            it.section(block.fields.iter().filter(|field| !is_group(field)), Self::field);
            it.section(block.fields.iter().filter(|field| is_group(field)), Self::field);
        });
    }

    fn field(&mut self, field: &FieldDecl) {
        let label = match field.label {
            Some(Label::Optional) => "optional ",
            Some(Label::Required) => "required ",
            Some(Label::Repeated) => "repeated ",
            None => "",
        };
        match &field.ty {
            FieldType::Named(name) => self.put(&[label, name, " ", &field.name]),
            FieldType::Map(key, value) => self.put(&["map<", key, ", ", value, "> ", &field.name]),
            FieldType::Group(body) => self.put(&[label, "group ", &body.name]),
        }
        self.number(field.number, &field.options);
        match &field.ty {
            FieldType::Group(body) => self.body(body),
            _ => self.put(&[";\n"]),
        }
    }

    fn number(&mut self, number: i32, options: &[OptionDecl]) {
        self.put(&[" = ", &number.to_string()]);
        match options {
            [] => {}
            [option] => {
                self.put(&[" ["]);
                self.option(option);
                self.put(&["]"]);
            }
            _ => self.lines(" [\n", options, Self::option, "]"),
        }
    }

    fn ranges(&mut self, keyword: &str, items: &[Reservation], max: i32) {
        let item = |item: &Reservation| match *item {
            Reservation::Range(first, last) if first == last => first.to_string(),
            Reservation::Range(first, last) if last == max => format!("{first} to max"),
            Reservation::Range(first, last) => format!("{first} to {last}"),
            Reservation::Name(ref name) if self.is_edition && is_identifier(name) => name.clone(),
            Reservation::Name(ref name) => format!("\"{}\"", escaped(name.as_bytes())),
        };
        self.put(&[keyword, &items.iter().map(item).collect::<Vec<_>>().join(", "), ";\n"]);
    }

    fn enumeration(&mut self, item: &EnumDecl) {
        self.put(&[keyword(item.visibility), "enum ", &item.name]);
        self.braces(|it| {
            if !(item.reserved.is_empty() && item.options.is_empty() && item.constants.is_empty()) {
                it.put(&["\n"]);
            }
            item.reserved.iter().for_each(|items| it.ranges("reserved ", items, i32::MAX));
            item.options.iter().for_each(|option| it.option_statement(option));
            for constant in &item.constants {
                it.put(&[&constant.name]);
                it.number(constant.number, &constant.options);
                it.put(&[";\n"]);
            }
        });
    }

    fn service(&mut self, service: &ServiceDecl) {
        self.put(&["service ", &service.name]);
        self.braces(|it| {
            it.section(&service.options, Self::option_statement);
            it.section(&service.methods, Self::method);
        });
    }

    fn method(&mut self, method: &MethodDecl) {
        let argument = |it: &RpcArgument| {
            format!("({}{})", if it.is_stream { "stream " } else { "" }, it.message)
        };
        self.put(&[
            "rpc ",
            &method.name,
            " ",
            &argument(&method.request),
            " returns ",
            &argument(&method.response),
        ]);
        if !method.options.is_empty() {
            self.indented(" {", |it| it.section(&method.options, Self::option_statement), "}");
        }
        self.put(&[";\n"]);
    }

    fn option_statement(&mut self, option: &OptionDecl) {
        self.put(&["option "]);
        self.option(option);
        self.put(&[";\n"]);
    }

    fn option(&mut self, option: &OptionDecl) {
        for (index, key) in option.path.iter().enumerate() {
            let dot = if index == 0 { "" } else { "." };
            match key {
                OptionKey::Field(name) => self.put(&[dot, name]),
                OptionKey::Extension(name) => self.put(&[dot, "(", name, ")"]),
            }
        }
        self.put(&[" = "]);
        self.value(&option.value);
    }

    fn value(&mut self, value: &OptionValue) {
        match value {
            OptionValue::Word(word) => self.put(&[word]),
            OptionValue::Text(bytes) => self.put(&["\"", &escaped(bytes), "\""]),
            OptionValue::List(values) => self.lines("[\n", values, Self::value, "]"),
            OptionValue::Message(entries) => self.lines("{\n", entries, Self::entry, "}"),
        }
    }

    fn entry(&mut self, (key, value): &(OptionKey, OptionValue)) {
        match key {
            OptionKey::Field(name) => self.put(&[name, ": "]),
            OptionKey::Extension(name) => self.put(&["[", name, "]: "]),
        }
        self.value(value);
    }

    /// Prints one item on each line, with commas between them.
    fn lines<T>(&mut self, open: &str, items: &[T], print: fn(&mut Self, &T), close: &str) {
        let all = |it: &mut Self| {
            for (count, item) in (1..).zip(items) {
                print(it, item);
                it.put(&[if count < items.len() { ",\n" } else { "\n" }]);
            }
        };
        self.indented(open, all, close);
    }

    /// Prints the items after a line break, if there are any. The break ends the line of a `{`, or else makes an empty line.
    fn section<T>(&mut self, items: impl IntoIterator<Item = T>, print: impl Fn(&mut Self, T)) {
        for (index, item) in items.into_iter().enumerate() {
            if index == 0 {
                self.put(&["\n"]);
            }
            print(self, item);
        }
    }

    fn braces(&mut self, inside: impl FnOnce(&mut Self)) {
        self.indented(" {", inside, "}\n");
    }

    fn indented(&mut self, open: &str, inside: impl FnOnce(&mut Self), close: &str) {
        self.put(&[open]);
        self.depth += 1;
        inside(self);
        self.depth -= 1;
        self.put(&[close]);
    }

    fn put(&mut self, pieces: &[&str]) {
        // Wire indents the text of a nested message as a whole, with its empty lines. Those of a top-level message stay empty.
        if self.text.ends_with('\n') {
            let depth = if pieces == ["\n"] { self.depth.saturating_sub(1) } else { self.depth };
            self.text.extend(std::iter::repeat_n("  ", depth));
        }
        self.text.extend(pieces.iter().copied());
    }
}

fn is_group(field: &FieldDecl) -> bool {
    matches!(field.ty, FieldType::Group(_))
}

fn keyword(visibility: Option<Visibility>) -> &'static str {
    match visibility {
        Some(Visibility::Local) => "local ",
        Some(Visibility::Export) => "export ",
        None => "",
    }
}
