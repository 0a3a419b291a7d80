// The client with sarama.
package main

import (
	"fmt"
	"log"

	"compat/exactly_once/harness"
	. "compat/harness/talk"

	"github.com/IBM/sarama"
)

// With its three retries, sarama would give up after 0.3 s, before any node is back.
const retries = 1000

func main() {
	sarama.Logger = log.Default()
	if harness.IsTraced {
		sarama.DebugLogger = log.Default()
	}
	harness.Serve(harness.Library{Run: run, Consume: consume, NewSender: newSender, ReadCompacted: readCompacted})
}

func run(application harness.Application) {
	producer := newProducer(application)
	application.WriteRounds(func(round int64, records []harness.Record) string {
		if !producer.IsTransactional() {
			application.Check(send(producer, records...))
			return application.Ended(len(records))
		}
		application.Check(producer.BeginTxn())
		application.Check(send(producer, records...))
		application.Check(producer.AddOffsetsToTxn(map[string][]*sarama.PartitionOffsetMetadata{
			harness.FirstTopic: {{Offset: round, LeaderEpoch: -1}},
		}, application.Name))
		if round%4 == 3 {
			application.Check(producer.AbortTxn())
			return application.Ended(0)
		}
		application.Check(producer.CommitTxn())
		return application.Ended(len(records))
	})
}

func newSender() (func(harness.Record) error, func()) {
	producer := newProducer(harness.Application{Workload: "idempotent", Name: "sender"})
	return func(record harness.Record) error { return send(producer, record) }, func() { Check(producer.Close()) }
}

func newProducer(application harness.Application) sarama.SyncProducer {
	config := newConfig(application.Name)
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.Retry.Max = retries
	config.Producer.Transaction.Retry.Max = retries
	if application.Workload != "acks-1" {
		// sarama refuses idempotence without the other two settings.
		config.Producer.Idempotent = true
		config.Producer.RequiredAcks = sarama.WaitForAll
		config.Net.MaxOpenRequests = 1
	}
	if application.Workload == "offsets" {
		config.Producer.Transaction.ID = application.Name
	}
	return Must(sarama.NewSyncProducer(Bootstrap, config))
}

func send(producer sarama.SyncProducer, records ...harness.Record) error {
	var messages []*sarama.ProducerMessage
	for _, record := range records {
		messages = append(messages, &sarama.ProducerMessage{
			Topic: record.Topic, Partition: record.Partition, Key: sarama.ByteEncoder(record.Key), Value: sarama.ByteEncoder(record.Value),
		})
	}
	if err := producer.SendMessages(messages); err != nil {
		return err.(sarama.ProducerErrors)[0]
	}
	return nil
}

func consume() {
	config := newConfig("member")
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	member := Must(sarama.NewConsumerGroup(Bootstrap, harness.Group, config))
	for {
		topics, subscription := harness.Topics()
		// Consume returns at each rebalance.
		if err := member.Consume(subscription, topics, reporter{}); err != nil && subscription.Err() == nil {
			harness.Tolerate("member", err, sarama.ErrNotCoordinatorForConsumer)
		}
	}
}

type reporter struct{}

func (reporter) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (reporter) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (reporter) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for record := range claim.Messages() {
		fmt.Println("consumed", record.Topic, record.Partition, record.Offset, record.Offset+1)
		session.MarkMessage(record, "")
	}
	return nil
}

func readCompacted(yield func(int64, []byte) bool) {
	consumer := Must(sarama.NewConsumer(Bootstrap, newConfig("reader")))
	defer consumer.Close()
	partition := Must(consumer.ConsumePartition(harness.CompactedTopic, 0, sarama.OffsetOldest))
	defer partition.Close()
	for record := range partition.Messages() {
		if !yield(record.Offset, record.Value) {
			return
		}
	}
}

func newConfig(name string) *sarama.Config {
	config := sarama.NewConfig()
	config.ClientID = name
	config.Metadata.Retry.Max = retries
	return config
}
