package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"time"

	"compat/exactly_once/harness"
	. "compat/harness/talk"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A writer is a producer that numbers its records.
type writer struct {
	*kgo.Client
	harness.Application
	transaction int64
	numbers     map[string]int64
}

func run(application harness.Application) {
	writer := &writer{Application: application, numbers: map[string]int64{}}
	switch name := application.Name; application.Workload {
	case "stream":
		writer.Client = connect(name)
		writer.writeStream()
	case "transactions":
		writer.Client = connect(name, kgo.TransactionalID(name))
		for ; !harness.Stopping.Load(); writer.transaction++ {
			fmt.Println(writer.writeTransaction())
		}
	case "offsets":
		session := Must(kgo.NewGroupTransactSession(settings(name, kgo.TransactionalID(name), kgo.ConsumerGroup(name))...))
		writer.Client = session.Client()
		writer.WriteRounds(func(round int64, records []harness.Record) string {
			writer.transaction = round
			return writer.writeRoundWithOffset(session, records)
		})
	case "acks-1":
		writer.Client = connect(name, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
		writer.WriteRounds(func(_ int64, records []harness.Record) string {
			writer.Check(send(writer.Client, records...))
			return writer.Ended(len(records))
		})
	case "share":
		share(name)
	}
}

func (writer *writer) writeStream() {
	count := 0
	delivered := func(_ *kgo.Record, err error) { writer.Check(err) }
	for ; !harness.Stopping.Load(); count++ {
		writer.Produce(always, writer.nextRecord(count), delivered)
		time.Sleep(writer.Pause)
	}
	writer.Check(writer.Flush(always))
	fmt.Println(writer.Ended(count))
}

func (writer *writer) writeTransaction() (report string) {
	clear(writer.numbers)
	count := 4 << (writer.transaction % 11)
	writer.retry(writer.BeginTransaction)
	var deliveries kgo.FirstErrPromise
	for at := range count {
		writer.Produce(always, writer.nextRecord(at), deliveries.Promise())
	}
	if writer.transaction%8 != 7 {
		writer.Check(writer.Flush(always))
	}
	if writer.transaction%4 == 3 {
		writer.abort()
		return writer.Ended(0)
	}
	writer.Check(deliveries.Err())
	return writer.reportCommit(count, writer.EndTransaction(always, kgo.TryCommit))
}

// writeRoundWithOffset needs a session, because franz-go has no other way to send offsets. A session sends none before an abort.
func (writer *writer) writeRoundWithOffset(session *kgo.GroupTransactSession, records []harness.Record) (report string) {
	writer.retry(session.Begin)
	writer.Check(send(writer.Client, records...))
	if writer.transaction%4 == 3 {
		writer.abort()
		return writer.Ended(0)
	}
	withOffset := kgo.PreTxnCommitFnContext(always, func(request *kmsg.TxnOffsetCommitRequest) error {
		offset := kmsg.TxnOffsetCommitRequestTopicPartition{Offset: writer.transaction, LeaderEpoch: -1}
		request.Topics = []kmsg.TxnOffsetCommitRequestTopic{
			{Topic: harness.FirstTopic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{offset}},
		}
		return nil
	})
	isCommitted, err := session.End(withOffset, kgo.TryCommit)
	if err == nil && !isCommitted {
		err = errors.New("the session has aborted a transaction")
	}
	return writer.reportCommit(len(records), err)
}

func (writer *writer) reportCommit(count int, err error) (report string) {
	if err == nil {
		return writer.Ended(count)
	}
	// franz-go refuses to retry such a commit. The abort has no effect if the commit has reached the coordinator.
	writer.abortAfter(err)
	return writer.InDoubt(count)
}

// abortAfter fails the run unless the error is transient.
func (writer *writer) abortAfter(err error) {
	if !isTransient(err) {
		writer.Check(err)
	}
	log.Printf("%s must abort transaction %d: %v", writer.Name, writer.transaction, err)
	writer.abort()
}

func (writer *writer) abort() {
	writer.Check(writer.AbortBufferedRecords(always))
	writer.retry(func() error { return writer.EndTransaction(always, kgo.TryAbort) })
}

func (writer *writer) nextRecord(turn int) *kgo.Record {
	topic := harness.FirstTopic
	if turn%2 == 1 {
		topic = harness.NewestTopic()
	}
	writer.numbers[topic]++
	return convert(writer.Record(topic, writer.transaction, writer.numbers[topic]-1))
}

// retry is needed because franz-go returns an error as soon as no broker accepts a connection.
func (writer *writer) retry(call func() error) {
	err := call()
	for ; isTransient(err); err = call() {
		time.Sleep(100 * time.Millisecond)
	}
	writer.Check(err)
}

func isTransient(err error) bool {
	_, isOfNetwork := errors.AsType[net.Error](err)
	return isOfNetwork || errors.Is(err, io.EOF) || kerr.IsRetriable(err)
}

func newSender() (func(harness.Record) error, func()) {
	producer := connect("sender")
	return func(record harness.Record) error { return send(producer, record) }, producer.Close
}

func send(producer *kgo.Client, records ...harness.Record) error {
	var converted []*kgo.Record
	for _, record := range records {
		converted = append(converted, convert(record))
	}
	return producer.ProduceSync(always, converted...).FirstErr()
}

func convert(record harness.Record) *kgo.Record {
	return &kgo.Record{Topic: record.Topic, Partition: record.Partition, Key: record.Key, Value: record.Value}
}
