//! The records of `produce --json`, from lines as people save them.
//!
//! Blank lines and byte order marks are skipped. An object may also take several lines, as `jq` prints it without `-c`.

use std::{collections::HashMap, io::Seek};

use client::registry::RegistryClient;
use contents::line::reader::{JsonLine, LineData, LineSchema, ParsedLine, TargetSchema};
use registry::{framing::RecordPart, json::tape::JsonTape};

use super::{
    encoder::{BYTE_ORDER_MARK, SchemaOptions},
    input::{self, InputEncoding},
};
use crate::{ToolConsole, ToolError, ToolResult, plural, refuse};

pub(super) struct JsonParser<'a> {
    joiner: ObjectJoiner,
    schemas: LineSchemas<'a>,
    keeps_partition: bool,
    aborted_count: usize,
    /// The sentence that ends each error.
    consequence: &'static str,
}

/// Puts the lines of an indented object together.
struct ObjectJoiner {
    size_max: usize,
    /// The number of the line on which the current object begins.
    first_line: u64,
    /// Whether the current object has begun with a line `{`, and has not had its line `}` yet.
    is_open: bool,
    text: String,
}

struct LineSchemas<'a> {
    registry: Option<RegistryClient>,
    options: &'a SchemaOptions,
    topic: &'a str,
    /// The schemas for keys and for values, by the schema that a line names.
    fetched: [HashMap<Option<LineSchema>, Option<TargetSchema>>; 2],
}

impl<'a> JsonParser<'a> {
    pub(super) fn new(
        options: &'a super::ProduceOptions,
        topic: &'a str,
        registry: Option<RegistryClient>,
        size_max: usize,
    ) -> Self {
        Self {
            joiner: ObjectJoiner { size_max, first_line: 0, is_open: false, text: String::new() },
            schemas: LineSchemas {
                registry,
                options: &options.encoding,
                topic,
                fetched: Default::default(),
            },
            keeps_partition: options.keep_partition,
            aborted_count: 0,
            consequence: "Only the lines before it were sent.",
        }
    }

    /// If standard input is a file, parses all of it and goes back, so that a bad file changes nothing. Returns the highest partition that
    /// is to be kept.
    pub(super) async fn check_file(
        &mut self,
        console: &mut ToolConsole,
    ) -> ToolResult<Option<usize>> {
        let Some(mut file) = input::regular_file() else {
            return Ok(None);
        };
        let unreadable = |err| ToolError::Refused(format!("cannot read standard input: {err}"));
        let start = file.stream_position().map_err(unreadable)?;
        let consequence = std::mem::replace(&mut self.consequence, "Nothing was sent.");
        let progress = console.progress("Checking lines", None);
        let mut blocks = input::read_blocks(InputEncoding::Unicode, self.joiner.size_max);
        let mut highest = None;
        while let Some(block) = blocks.recv().await {
            let block =
                block.map_err(|why| ToolError::Refused(format!("{why} Nothing was sent.")))?;
            for (number, line) in block.lines() {
                highest = highest.max(self.parse(line, number).await?.and_then(|it| it.partition));
            }
            progress.advance(block.lines().count() as u64);
        }
        self.check_end()?;
        file.seek(std::io::SeekFrom::Start(start)).map_err(unreadable)?;
        (self.consequence, self.aborted_count) = (consequence, 0);
        Ok(highest)
    }

    /// Returns the record that ends with this line, if there is one to write.
    pub(super) async fn parse<'l>(
        &'l mut self,
        line: &'l [u8],
        number: u64,
    ) -> ToolResult<Option<ParsedLine<'l>>> {
        let number = if self.joiner.is_open { self.joiner.first_line } else { number };
        let consequence = self.consequence;
        let wrong = |why: String| {
            ToolError::Refused(format!(
                "Line {number}: {}. {consequence}",
                why.trim_end_matches('.')
            ))
        };
        let Some(text) = self.joiner.push(line, number).map_err(wrong)? else {
            return Ok(None);
        };
        let Some(line) = JsonLine::parse(text).map_err(wrong)? else {
            self.aborted_count += 1;
            return Ok(None);
        };
        let parts =
            [(RecordPart::Key, line.key.as_ref()), (RecordPart::Value, line.value.as_ref())];
        for (part, data) in parts {
            match self.schemas.fetch(part, data).await {
                Err(ToolError::Refused(why)) => return Err(wrong(why)),
                Err(ToolError::Client(err)) => return Err(wrong(err.to_string())),
                fetched => fetched?,
            }
        }
        let [key, value] = parts.map(|(part, data)| self.schemas.of(part, data));
        let mut record = line.encode(key, value).map_err(wrong)?;
        if self.keeps_partition && record.partition.is_none() {
            return Err(wrong("--keep-partition needs the member `partition`".to_owned()));
        }
        record.partition = record.partition.filter(|_| self.keeps_partition);
        Ok(Some(record))
    }

    /// Checks the end of the input, and reports the records that were left out.
    pub(super) fn finish(&self, console: &mut ToolConsole) -> ToolResult {
        let count = self.aborted_count;
        if count != 0 {
            console.error(&format!(
                "Left out {count} record{} of aborted transactions.",
                plural(count)
            ));
        }
        self.check_end()
    }

    fn check_end(&self) -> ToolResult {
        if self.joiner.is_open {
            return refuse(format!(
                "Line {}: the object does not end. {}",
                self.joiner.first_line, self.consequence
            ));
        }
        Ok(())
    }
}

impl ObjectJoiner {
    /// Returns the object that ends with this line, on one line. `number` is that of the object's first line.
    fn push<'a>(&'a mut self, line: &'a [u8], number: u64) -> Result<Option<&'a str>, String> {
        // UTF-16 without a byte order mark has a zero byte beside every ASCII character.
        let line = Some(line.trim_prefix(BYTE_ORDER_MARK))
            .filter(|it| !matches!(it, [0, ..] | [_, 0, ..]));
        let line = line.and_then(|it| str::from_utf8(it).ok());
        let line = line.ok_or("the text is not UTF-8. Save the input as UTF-8")?.trim_ascii_end();
        if !self.is_open {
            if line != "{" {
                return Ok(Some(line.trim_ascii_start()).filter(|it| !it.is_empty()));
            }
            (self.is_open, self.first_line) = (true, number);
            self.text.clear();
        }
        self.text.extend([line, "\n"]);
        if self.size_max < self.text.len() {
            return Err(format!("the object has more than {} bytes", self.size_max));
        }
        if line != "}" {
            return Ok(None);
        }
        self.is_open = false;
        // The indentation must not become a part of a value that is JSON.
        let compact = JsonTape::parse(&self.text, usize::MAX).map(|it| it.root().to_string());
        self.text = compact.map_err(|err| format!("the object that begins there has {err}"))?;
        Ok(Some(&self.text))
    }
}

impl LineSchemas<'_> {
    /// Fetches the schema that the data needs, unless it is known.
    async fn fetch(&mut self, part: RecordPart, data: Option<&LineData<'_>>) -> ToolResult {
        let fetched = &mut self.fetched[usize::from(part == RecordPart::Value)];
        if let (Some(registry), Some(data)) = (&mut self.registry, data)
            && data.takes_schema(self.options.chooses(part))
            && !fetched.contains_key(&data.schema)
        {
            // The future is boxed, because it is large and the future around it is made for each record.
            let schema =
                Box::pin(self.options.fetch(registry, self.topic, part, data.schema.as_ref()));
            fetched.insert(data.schema.clone(), schema.await?);
        }
        Ok(())
    }

    fn of(&self, part: RecordPart, data: Option<&LineData<'_>>) -> Option<&TargetSchema> {
        let data = data.filter(|it| it.takes_schema(self.options.chooses(part)))?;
        self.fetched[usize::from(part == RecordPart::Value)].get(&data.schema)?.as_ref()
    }
}
