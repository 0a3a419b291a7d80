// The client with franz-go.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"compat/exactly_once/harness"
	. "compat/harness/talk"

	"github.com/twmb/franz-go/pkg/kgo"
)

var always = context.Background()

func main() {
	harness.Serve(harness.Library{Run: run, Consume: consume, NewSender: newSender, ReadCompacted: readCompacted})
}

func consume() {
	topics, subscription := harness.Topics()
	member := connect("member", kgo.ConsumerGroup(harness.Group), kgo.ConsumeTopics(topics...), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	go func() {
		for {
			<-subscription.Done()
			topics, subscription = harness.Topics()
			member.AddConsumeTopics(topics...)
		}
	}()
	for {
		poll(member).EachPartition(report)
	}
}

func report(fetched kgo.FetchTopicPartition) {
	records, first := fetched.Records, 0
	for at, record := range records {
		if at+1 == len(records) || records[at+1].Offset != record.Offset+1 {
			fmt.Println("consumed", fetched.Topic, fetched.Partition, records[first].Offset, record.Offset+1)
			first = at + 1
		}
	}
}

func share(name string) {
	member := connect(name, kgo.ShareGroup(name), kgo.ConsumeTopics(harness.QueueTopic))
	for {
		poll(member).EachRecord(func(record *kgo.Record) { fmt.Println("shared", record.Partition, record.Offset) })
	}
}

func readCompacted(yield func(int64, []byte) bool) {
	reader := connect("reader", kgo.ConsumeTopics(harness.CompactedTopic))
	defer reader.Close()
	for {
		for record := range poll(reader).RecordsAll() {
			if !yield(record.Offset, record.Value) {
				return
			}
		}
	}
}

// poll only logs errors, because franz-go goes on after each. The judge notices if a consumer skips a record or stalls.
func poll(consumer *kgo.Client) kgo.Fetches {
	fetches := consumer.PollFetches(always)
	fetches.EachError(func(topic string, partition int32, err error) { log.Printf("poll: %s-%d: %v", topic, partition, err) })
	return fetches
}

func connect(name string, options ...kgo.Opt) *kgo.Client {
	return Must(kgo.NewClient(settings(name, options...)...))
}

func settings(name string, options ...kgo.Opt) []kgo.Opt {
	level := kgo.LogLevelWarn
	if harness.IsTraced {
		level = kgo.LogLevelDebug
	}
	logger := kgo.BasicLogger(os.Stderr, level, func() string { return time.Now().Format("15:04:05.000 ") + name + " " })
	// Unlike most clients, franz-go ignores a record's partition by default.
	partitioner := kgo.RecordPartitioner(kgo.ManualPartitioner())
	return append(options, kgo.SeedBrokers(Bootstrap...), kgo.WithLogger(logger), partitioner)
}
