//! Everything that an id stands for (pure).

use md5::{Digest, Md5};
use uuid::Uuid;

use super::{
    fields::{JsonFields, ToJson},
    metadata::SchemaMetadata,
    rules::RuleSet,
};
use crate::{json::Json, schema::SchemaType, source::Result};

/// A schema's text with all that accompanies it. Equal contents are one schema, and share an id in all subjects of a context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SchemaContent {
    pub(crate) format: SchemaType,
    pub(crate) text: String,
    pub(crate) references: Vec<SchemaReference>,
    pub(crate) metadata: Option<Box<SchemaMetadata>>,
    pub(crate) rules: Option<Box<RuleSet>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct SchemaReference {
    pub(crate) name: String,
    /// The subject, as the client wrote it. Without a context, it is in the context of the schema that refers to it.
    pub(crate) subject: String,
    pub(crate) version: i32,
}

impl SchemaContent {
    /// Takes the fields that accompany the text in a record or a request.
    pub(crate) fn take(mut text: String, fields: &mut JsonFields) -> Result<Self> {
        text.shrink_to_fit();
        let format = fields.string("schemaType")?.filter(|it| !it.is_empty());
        let references = fields.array("references")?.into_iter();
        let metadata = fields.take("metadata").map(SchemaMetadata::parse);
        let rules = fields.take("ruleSet").map(RuleSet::parse);
        Ok(Self {
            format: format.map_or(Ok(SchemaType::Avro), |name| name.parse())?,
            text,
            references: references.map(SchemaReference::parse).collect::<Result<_, _>>()?,
            metadata: metadata.transpose()?.map(Box::new),
            rules: rules.transpose()?.map(Box::new),
        })
    }

    pub(crate) fn fields(&self) -> JsonFields {
        JsonFields::default()
            .with("schemaType", self.format.to_string())
            .with_non_empty("references", &self.references)
            .with("metadata", &self.metadata)
            .with("ruleSet", &self.rules)
            .with("schema", &self.text)
    }

    /// Returns Confluent's GUID, so a GUID in a record's header keeps its meaning after a move. The parts are hashed without
    /// separators: equal GUIDs do not prove equal contents.
    pub(crate) fn guid(&self) -> Uuid {
        let mut md5 = Md5::new_with_prefix(&self.text);
        for reference in &self.references {
            md5.update(&reference.name);
            md5.update(&reference.subject);
            md5.update(reference.version.to_be_bytes());
        }
        if let Some(metadata) = &self.metadata {
            md5.update([1]);
            metadata.hash(&mut md5);
        }
        if let Some(rules) = &self.rules {
            md5.update([1]);
            rules.hash(&mut md5);
        }
        Uuid::from_bytes(md5.finalize().into())
    }

    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        Some(self.metadata.as_ref()?.properties.get(name)?)
    }
}

impl SchemaReference {
    fn parse(json: Json) -> Result<Self> {
        let mut fields = JsonFields::of(json)?;
        Ok(Self {
            name: fields.required("name", JsonFields::string)?,
            subject: fields.required("subject", JsonFields::string)?,
            version: fields.required("version", JsonFields::integer)?,
        })
    }
}

impl ToJson for SchemaReference {
    fn to_json(&self) -> Json {
        let fields = JsonFields::default().with("name", &self.name);
        let fields = fields.with("subject", &self.subject);
        fields.with("version", self.version).into()
    }
}
