// An order in the three formats. franz-go leaves payloads to other libraries.

package main

import (
	"context"
	"encoding/json"

	. "compat/harness/talk"

	"github.com/bufbuild/protocompile"
	"github.com/hamba/avro/v2"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"
)

type order struct {
	ID       string   `json:"id"`
	Customer customer `json:"customer"`
	Status   string   `json:"status"`
	Items    []item   `json:"items"`
}

type customer struct {
	Name  string `json:"name"`
	Email string `json:"email"`
}

type item struct {
	SKU      string  `json:"sku"`
	Quantity int     `json:"quantity"`
	Price    float64 `json:"price"`
}

type format struct {
	kind      sr.SchemaType
	extension string
	reference string // The name by which the schema of an order refers to that of a customer.
	indexes   []int
	compile   func(customerSchema, orderSchema string, indexes []int) codec
}

type codec struct {
	encode func(order) []byte
	decode func([]byte) order
}

var formats = map[string]format{
	"AVRO":     {sr.TypeAvro, "avsc", "shop.Customer", nil, avroCodec},
	"PROTOBUF": {sr.TypeProtobuf, "proto", "customer.proto", []int{1}, protobufCodec},
	"JSON":     {sr.TypeJSON, "json", "customer.json", nil, func(string, string, []int) codec { return jsonCodec }},
}

var jsonCodec = codec{
	encode: func(value order) []byte { return Must(json.Marshal(value)) },
	decode: func(payload []byte) (value order) {
		Check(json.Unmarshal(payload, &value))
		return value
	},
}

func avroCodec(customerSchema, orderSchema string, _ []int) codec {
	var names avro.SchemaCache
	Must(avro.ParseWithCache(customerSchema, "", &names))
	schema := Must(avro.ParseWithCache(orderSchema, "", &names))
	api := avro.Config{TagKey: "json"}.Freeze()
	return codec{
		encode: func(value order) []byte { return Must(api.Marshal(schema, value)) },
		decode: func(payload []byte) (value order) {
			Check(api.Unmarshal(schema, payload, &value))
			return value
		},
	}
}

func protobufCodec(customerSchema, orderSchema string, indexes []int) codec {
	sources := protocompile.SourceAccessorFromMap(map[string]string{"customer.proto": customerSchema, "order.proto": orderSchema})
	compiler := protocompile.Compiler{Resolver: &protocompile.SourceResolver{Accessor: sources}}
	descriptor := Must(compiler.Compile(context.Background(), "order.proto"))[0].Messages().Get(indexes[0])
	return codec{
		encode: func(value order) []byte {
			message := dynamicpb.NewMessage(descriptor)
			Check(protojson.Unmarshal(jsonCodec.encode(value), message))
			return Must(proto.Marshal(message))
		},
		decode: func(payload []byte) order {
			message := dynamicpb.NewMessage(descriptor)
			Check(proto.Unmarshal(payload, message))
			return jsonCodec.decode(Must(protojson.Marshal(message)))
		},
	}
}
