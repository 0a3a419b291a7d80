use crate::schema::{ParsedSchema, SchemaType};

/// The texts have `'` for `"`. The sample must be valid.
fn sample(format: SchemaType, text: &str) -> Option<String> {
    let schema = ParsedSchema::parse(format, &text.replace('\'', "\""), &[]).unwrap();
    let sample = schema.sample(&[0])?;
    let payload = schema.from_readable_json(&[0], &sample);
    assert!(payload.is_ok(), "{sample}: {payload:?}");
    Some(sample.replace('"', "'"))
}

#[test]
fn avro_has_its_defaults_its_logical_types_and_its_optional_values() {
    let order = "{'type':'record','name':'Order','fields':[
        {'name':'id','type':{'type':'string','logicalType':'uuid'}},
        {'name':'sum','type':{'type':'bytes','logicalType':'decimal','precision':9,'scale':2}},
        {'name':'day','type':{'type':'int','logicalType':'date'}},
        {'name':'count','type':'int','default':1},
        {'name':'note','type':['null','string'],'default':null},
        {'name':'states','type':{'type':'array','items':{'type':'enum','name':'State','symbols':['NEW','PAID']}}},
        {'name':'codes','type':{'type':'map','values':{'type':'fixed','name':'Code','size':2}}},
        {'name':'parts','type':{'type':'array','items':'Order'}},
        {'name':'next','type':['null','Order']}]}";
    let expected = "{'id':'00000000-0000-0000-0000-000000000000','sum':0.00,'day':'1970-01-01','count':1,'note':{'string':''},\
        'states':['NEW'],'codes':{'key':'00'},'parts':[],'next':null}";
    assert_eq!(sample(SchemaType::Avro, order).unwrap(), expected);
    assert_eq!(sample(SchemaType::Avro, "'bytes'").unwrap(), "''");
}

#[test]
fn protobuf_has_its_messages_its_lists_and_one_field_of_a_oneof() {
    let order = "syntax = 'proto3'; import 'google/protobuf/timestamp.proto'; import 'google/protobuf/any.proto';
        message Order {
            int64 id = 1; repeated Item items = 2; oneof paid { string card = 3; string cash = 4; }
            google.protobuf.Timestamp at = 5; google.protobuf.Any more = 6; Order next = 7; map<string, int32> tags = 8;
            message Item { optional int32 count = 1; }
        }";
    let expected =
        "{'id':'0','items':[{'count':0}],'card':'','at':'1970-01-01T00:00:00Z','tags':{}}";
    assert_eq!(sample(SchemaType::Protobuf, order).unwrap(), expected);
    let required = "syntax = 'proto2'; message M { required int32 n = 1; }";
    assert_eq!(sample(SchemaType::Protobuf, required).unwrap(), "{'n':0}");
}

#[test]
fn json_schema_has_its_enums_its_formats_and_its_bounds() {
    let order = "{'type':'object','allOf':[{'properties':{'z':{'type':'boolean'}}}],'properties':{
        'at':{'type':'string','format':'date-time'},
        'code':{'type':['null','string'],'minLength':2},
        'items':{'type':'array','items':{'$ref':'#/definitions/count'}},
        'never':false,
        'next':{'anyOf':[{'$ref':'#'},{'type':'null'}]},
        'share':{'oneOf':[{'type':'null'},{'type':'number','minimum':0.5,'maximum':1}]},
        'state':{'enum':['NEW','PAID']}},
        'definitions':{'count':{'type':'integer','exclusiveMinimum':0}}}";
    let expected = "{'at':'1970-01-01T00:00:00Z','code':'aa','items':[1],'next':null,'share':0.5,'state':'NEW','z':false}";
    assert_eq!(sample(SchemaType::Json, order).unwrap(), expected);
}

#[test]
fn a_value_that_is_endless_or_huge_has_no_sample() {
    let doubling =
        (0..25).fold("{'type':'record','name':'R0','fields':[]}".to_owned(), |inner, level| {
            let fields = format!("{{'name':'a','type':{inner}}},{{'name':'b','type':'R{level}'}}");
            format!("{{'type':'record','name':'R{}','fields':[{fields}]}}", level + 1)
        });
    for (format, text) in [
        (SchemaType::Avro, &*doubling),
        (SchemaType::Avro, "{'type':'record','name':'R','fields':[{'name':'r','type':'R'}]}"),
        (SchemaType::Avro, "{'type':'fixed','name':'F','size':2000000000}"),
        (SchemaType::Json, "{'minLength':2000000000}"),
        (SchemaType::Json, "{'properties':{'a':{'$ref':'#'}},'required':['a']}"),
    ] {
        assert_eq!(sample(format, text), None, "{text}");
    }
}
