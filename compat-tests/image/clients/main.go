// Starts the image by Testcontainers, writes a record, and prints what a group reads.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/kafka"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	if err := pass(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func pass(ctx context.Context) error {
	container, err := kafka.Run(ctx, "sordini")
	if err != nil {
		return err
	}
	brokers, err := container.Brokers(ctx)
	if err != nil {
		return err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.AllowAutoTopicCreation(),
		kgo.ConsumerGroup("readers"), kgo.ConsumeTopics("greetings"))
	if err != nil {
		return err
	}
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: "greetings", Value: []byte("hello")}).FirstErr(); err != nil {
		return err
	}
	client.PollFetches(ctx).EachRecord(func(record *kgo.Record) { fmt.Printf("read %s\n", record.Value) })
	client.Close()
	return testcontainers.TerminateContainer(container)
}
