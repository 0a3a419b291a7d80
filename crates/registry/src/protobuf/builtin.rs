//! The files that a schema may import without a reference. None comes from the disk.
//!
//! `google/protobuf/*` is compiled into `prost-reflect`. The others are written here, with no more than their types and fields.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use prost_reflect::{DescriptorPool, FileDescriptor};

use super::syntax::ProtoFile;
use super::types::TypeTree;
use super::{descriptor, parse};
use crate::source::Result;

/// The files of `google/type/`, each as its name without `.proto`, and its text after the package.
const GOOGLE_TYPES: [(&str, &str); 17] = [
    ("calendar_period", "enum CalendarPeriod { CALENDAR_PERIOD_UNSPECIFIED = 0; DAY = 1; WEEK = 2; FORTNIGHT = 3; MONTH = 4; QUARTER = 5; HALF = 6; YEAR = 7; }"),
    ("color", "import 'google/protobuf/wrappers.proto';
         message Color { float red = 1; float green = 2; float blue = 3; google.protobuf.FloatValue alpha = 4; }"),
    ("date", "message Date { int32 year = 1; int32 month = 2; int32 day = 3; }"),
    ("datetime", "import 'google/protobuf/duration.proto';
         message DateTime {
           int32 year = 1; int32 month = 2; int32 day = 3; int32 hours = 4; int32 minutes = 5; int32 seconds = 6; int32 nanos = 7;
           oneof time_offset { google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; }
         }
         message TimeZone { string id = 1; string version = 2; }"),
    ("dayofweek", "enum DayOfWeek {
           DAY_OF_WEEK_UNSPECIFIED = 0; MONDAY = 1; TUESDAY = 2; WEDNESDAY = 3; THURSDAY = 4; FRIDAY = 5; SATURDAY = 6; SUNDAY = 7;
         }"),
    ("decimal", "message Decimal { string value = 1; }"),
    ("expr", "message Expr { string expression = 1; string title = 2; string description = 3; string location = 4; }"),
    ("fraction", "message Fraction { int64 numerator = 1; int64 denominator = 2; }"),
    ("interval", "import 'google/protobuf/timestamp.proto';
         message Interval { google.protobuf.Timestamp start_time = 1; google.protobuf.Timestamp end_time = 2; }"),
    ("latlng", "message LatLng { double latitude = 1; double longitude = 2; }"),
    ("localized_text", "message LocalizedText { string text = 1; string language_code = 2; }"),
    ("money", "message Money { string currency_code = 1; int64 units = 2; int32 nanos = 3; }"),
    ("month", "enum Month {
           MONTH_UNSPECIFIED = 0; JANUARY = 1; FEBRUARY = 2; MARCH = 3; APRIL = 4; MAY = 5; JUNE = 6; JULY = 7; AUGUST = 8;
           SEPTEMBER = 9; OCTOBER = 10; NOVEMBER = 11; DECEMBER = 12;
         }"),
    ("phone_number", "message PhoneNumber {
           message ShortCode { string region_code = 1; string number = 2; }
           oneof kind { string e164_number = 1; ShortCode short_code = 2; }
           string extension = 3;
         }"),
    ("postal_address", "message PostalAddress {
           int32 revision = 1; string region_code = 2; string language_code = 3; string postal_code = 4; string sorting_code = 5;
           string administrative_area = 6; string locality = 7; string sublocality = 8; repeated string address_lines = 9;
           repeated string recipients = 10; string organization = 11;
         }"),
    ("quaternion", "message Quaternion { double x = 1; double y = 2; double z = 3; double w = 4; }"),
    ("timeofday", "message TimeOfDay { int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4; }"),
];

/// Confluent's files, each as its path, and its text after the syntax.
const CONFLUENT: [(&str, &str); 4] = [
    (
        "confluent/meta.proto",
        "package confluent;
         import 'google/protobuf/descriptor.proto';
         message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; }
         extend google.protobuf.FileOptions { Meta file_meta = 1088; }
         extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
         extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
         extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
         extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }",
    ),
    (
        "confluent/type/decimal.proto",
        "package confluent.type; message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }",
    ),
    (
        "confluent/type/variant.proto",
        "package confluent.type; message Variant { bytes metadata = 1; bytes value = 2; }",
    ),
    // The generated code of Confluent's clients for Python and Go imports this path.
    ("confluent/types/decimal.proto", "import public 'confluent/type/decimal.proto';"),
];

const DESCRIPTOR: &str = "google/protobuf/descriptor.proto";

/// The options of the editions. The `descriptor.proto` of `prost-reflect` is older than the first edition, and numbers them differently.
const EDITIONS: &str = "
    message FeatureSet {
      optional FieldPresence field_presence = 1; optional EnumType enum_type = 2;
      optional RepeatedFieldEncoding repeated_field_encoding = 3; optional Utf8Validation utf8_validation = 4;
      optional MessageEncoding message_encoding = 5; optional JsonFormat json_format = 6;
      optional EnforceNamingStyle enforce_naming_style = 7;
      optional VisibilityFeature.DefaultSymbolVisibility default_symbol_visibility = 8;
      extensions 1000 to 10000;
      enum FieldPresence { FIELD_PRESENCE_UNKNOWN = 0; EXPLICIT = 1; IMPLICIT = 2; LEGACY_REQUIRED = 3; }
      enum EnumType { ENUM_TYPE_UNKNOWN = 0; OPEN = 1; CLOSED = 2; }
      enum RepeatedFieldEncoding { REPEATED_FIELD_ENCODING_UNKNOWN = 0; PACKED = 1; EXPANDED = 2; }
      enum Utf8Validation { UTF8_VALIDATION_UNKNOWN = 0; VERIFY = 2; NONE = 3; }
      enum MessageEncoding { MESSAGE_ENCODING_UNKNOWN = 0; LENGTH_PREFIXED = 1; DELIMITED = 2; }
      enum JsonFormat { JSON_FORMAT_UNKNOWN = 0; ALLOW = 1; LEGACY_BEST_EFFORT = 2; }
      enum EnforceNamingStyle { ENFORCE_NAMING_STYLE_UNKNOWN = 0; STYLE2024 = 1; STYLE_LEGACY = 2; STYLE2026 = 3; }
      message VisibilityFeature {
        enum DefaultSymbolVisibility {
          DEFAULT_SYMBOL_VISIBILITY_UNKNOWN = 0; EXPORT_ALL = 1; EXPORT_TOP_LEVEL = 2; LOCAL_ALL = 3; STRICT = 4;
        }
      }
    }
    enum Edition {
      EDITION_UNKNOWN = 0; EDITION_LEGACY = 900; EDITION_PROTO2 = 998; EDITION_PROTO3 = 999; EDITION_2023 = 1000; EDITION_2024 = 1001;
      EDITION_2026 = 1002; EDITION_UNSTABLE = 9999; EDITION_1_TEST_ONLY = 1; EDITION_2_TEST_ONLY = 2; EDITION_99997_TEST_ONLY = 99997;
      EDITION_99998_TEST_ONLY = 99998; EDITION_99999_TEST_ONLY = 99999; EDITION_MAX = 0x7FFFFFFF;
    }";

pub(super) fn file(path: &str) -> Option<Arc<ProtoFile>> {
    static FILES: LazyLock<HashMap<String, Arc<ProtoFile>>> = LazyLock::new(|| {
        let pool = DescriptorPool::global();
        let of_library = pool
            .files()
            .map(|it| (it.name().to_owned(), compiled(&it, Some(&TypeTree::default()))));
        let google = GOOGLE_TYPES.map(|(name, text)| {
            (format!("google/type/{name}.proto"), format!("package google.type; {text}"))
        });
        let confluent = CONFLUENT.map(|(path, text)| (path.to_owned(), text.to_owned()));
        let written = google
            .into_iter()
            .chain(confluent)
            .map(|(path, text)| (path, parse::file(&format!("syntax = 'proto3'; {text}"))));
        // A file that does not parse would be dropped, so a test imports each of them.
        of_library
            .chain(written)
            .filter_map(|(path, file)| Some((path, Arc::new(file.ok()?))))
            .collect()
    });
    FILES.get(path).cloned()
}

/// Returns the types of `descriptor.proto`, which define the options that need no import.
pub(super) fn standard_options() -> &'static TypeTree {
    static TYPES: LazyLock<Option<TypeTree>> = LazyLock::new(|| {
        let file = DescriptorPool::global().get_file_by_name(DESCRIPTOR)?;
        TypeTree::link(&[&compiled(&file, None).ok()?]).ok()
    });
    TYPES.as_ref().expect("prost-reflect has a valid descriptor.proto")
}

/// Converts a file that is compiled into `prost-reflect`. `types` is as for [`descriptor::decode`].
fn compiled(original: &FileDescriptor, types: Option<&TypeTree>) -> Result<ProtoFile> {
    let mut file = descriptor::decode(&original.encode_to_vec(), types)?;
    if original.name() == DESCRIPTOR {
        let newer = parse::file(EDITIONS)?.top;
        file.top.messages.retain(|it| it.name != "FeatureSet");
        file.top.messages.extend(newer.messages);
        file.top.enums.retain(|it| it.name != "Edition");
        file.top.enums.extend(newer.enums);
    }
    Ok(file)
}
