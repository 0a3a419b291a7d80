// Producer writes ten orders, and fails unless the cluster acknowledges them all.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	if err := produce(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func produce(ctx context.Context) error {
	servers := cmp.Or(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), "localhost:9092")
	// The client is idempotent by default.
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(servers, ",")...),
		kgo.DefaultProduceTopic("orders"),
		kgo.AllowAutoTopicCreation(),
		kgo.RequiredAcks(kgo.AllISRAcks()),
		// The client waits for a frozen broker for the sum of these two.
		kgo.ProduceRequestTimeout(3*time.Second),
		kgo.RequestTimeoutOverhead(2*time.Second),
		kgo.RecordDeliveryTimeout(time.Minute),
		// The default is Snappy, which KafkaJS cannot read without a plugin.
		kgo.ProducerBatchCompression(kgo.NoCompression()),
	)
	if err != nil {
		return err
	}
	defer client.Close()

	var orders []*kgo.Record
	for number := range 10 {
		orders = append(orders, kgo.KeyStringRecord(fmt.Sprintf("customer-%d", number), fmt.Sprintf("order %d from go", number)))
	}
	if err := client.ProduceSync(ctx, orders...).FirstErr(); err != nil {
		return err
	}
	fmt.Println("wrote 10 orders")
	return nil
}
