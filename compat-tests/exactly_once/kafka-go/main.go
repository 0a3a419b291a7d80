// The client with segmentio's kafka-go, which has neither idempotence nor transactions.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"compat/exactly_once/harness"
	. "compat/harness/talk"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol"
)

var always = context.Background()

func main() {
	harness.Serve(harness.Library{Run: run, Consume: consume, NewSender: newSender, ReadCompacted: readCompacted})
}

func run(application harness.Application) {
	writer := newWriter(map[string]kafka.RequiredAcks{"acks-1": kafka.RequireOne, "acks-all": kafka.RequireAll}[application.Workload])
	application.WriteRounds(func(_ int64, records []harness.Record) string {
		for err := send(writer, records...); err != nil; err = send(writer, records...) {
			harness.Tolerate(application.Name, err, kafka.UnknownTopicOrPartition, protocol.ErrNoLeader)
		}
		return application.Ended(len(records))
	})
}

func newSender() (func(harness.Record) error, func()) {
	writer := newWriter(kafka.RequireAll)
	return func(record harness.Record) error { return send(writer, record) }, func() { Check(writer.Close()) }
}

func newWriter(acks kafka.RequiredAcks) *kafka.Writer {
	return &kafka.Writer{
		Addr:         kafka.TCP(Bootstrap...),
		RequiredAcks: acks,
		Balancer:     kafka.BalancerFunc(func(message kafka.Message, _ ...int) int { return message.Partition }),
		MaxAttempts:  1000,
		// Each call would otherwise wait a second for its batches to fill.
		BatchSize:   1,
		Logger:      traceLogger(),
		ErrorLogger: log.Default(),
	}
}

func send(writer *kafka.Writer, records ...harness.Record) error {
	var messages []kafka.Message
	for _, record := range records {
		messages = append(messages, kafka.Message{Topic: record.Topic, Partition: int(record.Partition), Key: record.Key, Value: record.Value})
	}
	err := writer.WriteMessages(always, messages...)
	if each, isPartial := errors.AsType[kafka.WriteErrors](err); isPartial {
		return cmp.Or(each...)
	}
	return err
}

// consume starts another reader for each new topic, because a reader's topics cannot change.
func consume() {
	for {
		topics, subscription := harness.Topics()
		member := newReader(kafka.ReaderConfig{
			GroupID: harness.Group, GroupTopics: topics,
			// Without an interval, the reader waits for a commit after each record.
			CommitInterval: time.Second,
			// After an error the reader pauses for 5 s, and joins with a new member id. The group would then wait 30 s for the old one.
			JoinGroupBackoff: time.Second, SessionTimeout: 6 * time.Second,
		})
		for subscription.Err() == nil {
			if record, err := member.ReadMessage(subscription); err == nil {
				fmt.Println("consumed", record.Topic, record.Partition, record.Offset, record.Offset+1)
			} else if subscription.Err() == nil {
				harness.Tolerate("member", err,
					kafka.NotCoordinatorForGroup, kafka.GroupCoordinatorNotAvailable, kafka.GroupLoadInProgress, kafka.LeaderNotAvailable,
					// A rebalance cancels the reader's attempt to connect.
					context.Canceled)
			}
		}
		Check(member.Close())
	}
}

func readCompacted(yield func(int64, []byte) bool) {
	reader := newReader(kafka.ReaderConfig{Topic: harness.CompactedTopic})
	defer reader.Close()
	for {
		if record := Must(reader.ReadMessage(always)); !yield(record.Offset, record.Value) {
			return
		}
	}
}

func newReader(config kafka.ReaderConfig) *kafka.Reader {
	// A rebalance and Close wait for the pending fetch, which would take up to 10 s.
	config.MaxWait = time.Second
	config.Brokers, config.Logger, config.ErrorLogger = Bootstrap, traceLogger(), log.Default()
	return kafka.NewReader(config)
}

func traceLogger() kafka.Logger {
	if harness.IsTraced {
		return log.Default()
	}
	return nil
}
