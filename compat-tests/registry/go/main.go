// franz-go with its client for the registry. It has the commands that ../broker.py lists. After an error the program panics.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	. "compat/harness/talk"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"
)

const timeout = time.Minute

var (
	registry = Must(sr.NewClient(sr.URLs(os.Getenv("REGISTRY")), sr.HTTPClient(&http.Client{Timeout: timeout})))
	framing  sr.ConfluentHeader
)

func main() {
	output := json.NewEncoder(os.Stdout)
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		Check(output.Encode(execute(strings.Fields(input.Text()))))
	}
}

func execute(words []string) any {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	topic, format := words[1], formats[words[2]]
	switch words[0] {
	case "write":
		write(ctx, topic, format)
		return "ok"
	case "read":
		return read(ctx, topic, format, Must(strconv.Atoi(words[3])))
	}
	panic("unknown command " + words[0])
}

func write(ctx context.Context, topic string, format format) {
	var example order
	Check(json.Unmarshal([]byte(file("example.json")), &example))
	producer := client()
	defer producer.Close()
	Check(producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: serializer(ctx, topic, format)(example)}).FirstErr())
}

// serializer registers the schemas for the values of a topic.
func serializer(ctx context.Context, topic string, format format) func(order) []byte {
	subject := "customer." + format.extension
	customer := Must(registry.CreateSchema(ctx, subject, sr.Schema{Schema: file(subject), Type: format.kind}))
	registered := Must(registry.CreateSchema(ctx, topic+"-value", sr.Schema{
		Schema:     file("order." + format.extension),
		Type:       format.kind,
		References: []sr.SchemaReference{{Name: format.reference, Subject: subject, Version: customer.Version}},
	}))
	encode := resolve(ctx, format, registered.Schema, format.indexes).encode
	return func(value order) []byte {
		return append(Must(framing.AppendEncode(nil, registered.ID, format.indexes)), encode(value)...)
	}
}

func read(ctx context.Context, topic string, format format, count int) (orders []order) {
	consumer := client(kgo.ConsumeTopics(topic))
	defer consumer.Close()
	for len(orders) < count {
		fetches := consumer.PollRecords(ctx, count-len(orders))
		Check(fetches.Err())
		for record := range fetches.RecordsAll() {
			orders = append(orders, deserialize(ctx, record, format))
		}
	}
	return orders
}

func deserialize(ctx context.Context, record *kgo.Record, format format) order {
	framed := record.Value
	for _, header := range record.Headers {
		if header.Key == "__value_schema_id" {
			framed = slices.Concat(header.Value, record.Value)
		}
	}
	id, guid, payload, err := framing.DecodeIDOrGUID(framed)
	Check(err)
	var indexes []int
	if format.kind == sr.TypeProtobuf {
		indexes, payload, err = framing.DecodeIndex(payload, 1)
		Check(err)
	}
	var schema sr.Schema
	if guid != "" {
		schema = Must(registry.SchemaByGUID(ctx, guid)).Schema
	} else {
		schema = Must(registry.SchemaByID(ctx, id))
	}
	return resolve(ctx, format, schema, indexes).decode(payload)
}

// resolve compiles the texts that the registry serves, so another parser reads what the registry has printed.
func resolve(ctx context.Context, format format, schema sr.Schema, indexes []int) codec {
	Same(schema.Type, format.kind)
	Same(len(schema.References), 1)
	customer := Must(registry.SchemaByVersion(ctx, schema.References[0].Subject, schema.References[0].Version))
	return format.compile(customer.Schema.Schema, schema.Schema, indexes)
}

func client(options ...kgo.Opt) *kgo.Client {
	return Must(kgo.NewClient(append(options, kgo.SeedBrokers(Bootstrap...), kgo.DisableClientMetrics())...))
}

func file(name string) string {
	return string(Must(os.ReadFile(filepath.Join(os.Getenv("ORDERS"), name))))
}
