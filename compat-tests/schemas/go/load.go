// The load of the measurement.

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	. "compat/talk"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	batchRecords  = 100
	batchInterval = 4 * time.Millisecond
	orderItems    = 10
)

var compressions = map[string]kgo.CompressionCodec{"none": kgo.NoCompression(), "lz4": kgo.Lz4Compression()}

// load flushes each batch itself, so that a slower broker gets the same requests as a faster one, and not larger batches.
func load(ctx context.Context, topic string, format format, compression kgo.CompressionCodec, records int) (meanSize int) {
	serialize := serializer(ctx, topic, format)
	random := rand.New(rand.NewPCG(1, 1))
	var values [batchRecords][]byte
	size := 0
	for at := range values {
		values[at] = serialize(randomOrder(random))
		size += len(values[at])
	}
	producer := client(kgo.ManualFlushing(), kgo.ProducerBatchCompression(compression))
	defer producer.Close()
	ticker := time.NewTicker(batchInterval)
	defer ticker.Stop()
	for range records / batchRecords {
		<-ticker.C
		for _, value := range values {
			producer.Produce(ctx, &kgo.Record{Topic: topic, Value: value}, func(_ *kgo.Record, err error) { Check(err) })
		}
		Check(producer.Flush(ctx))
	}
	return size / batchRecords
}

func randomOrder(random *rand.Rand) order {
	name := fmt.Sprintf("customer-%d", random.IntN(1_000_000))
	value := order{ID: fmt.Sprintf("%016x", random.Uint64()), Customer: customer{name, name + "@example.com"}, Status: "PAID"}
	for range orderItems {
		sku := fmt.Sprintf("sku-%06d", random.IntN(1_000_000))
		value.Items = append(value.Items, item{sku, 1 + random.IntN(9), float64(random.IntN(10_000)) / 100})
	}
	return value
}
