package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strings"
	"time"

	"compat/exactly_once/ledger"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A writer is a producer that numbers its records.
type writer struct {
	*kgo.Client
	index       int
	name        string
	transaction uint32
	numbers     map[string]uint32
}

func produce(index int, name string) {
	writer := &writer{index: index, name: name, numbers: map[string]uint32{}}
	// Unlike the other clients, franz-go ignores a record's partition by default.
	partitioner := kgo.RecordPartitioner(kgo.ManualPartitioner())
	if strings.Contains(name, "transactional") {
		writer.Client = connect(name, partitioner, kgo.TransactionalID(name))
		for ; !stopping.Load(); writer.transaction++ {
			writer.writeTransaction()
		}
	} else {
		writer.Client = connect(name, partitioner)
		writer.writeIdempotently()
	}
	fmt.Println("stopped", index)
}

func (writer *writer) writeIdempotently() {
	count, trickles := 0, strings.Contains(writer.name, "trickle")
	delivered := func(_ *kgo.Record, err error) { writer.check(err) }
	for ; !stopping.Load(); count++ {
		writer.send(count, delivered)
		if trickles {
			time.Sleep(5 * time.Millisecond)
		}
	}
	writer.check(writer.Flush(always))
	fmt.Println("ended", writer.index, count)
}

func (writer *writer) writeTransaction() {
	clear(writer.numbers)
	count := 4 << (writer.transaction % 11)
	writer.retry(writer.BeginTransaction)
	var deliveries kgo.FirstErrPromise
	for at := range count {
		writer.send(at, deliveries.Promise())
	}
	if writer.transaction%8 != 7 {
		writer.check(writer.Flush(always))
	}
	if writer.transaction%4 == 3 {
		writer.abort()
		fmt.Println("ended", writer.index, 0)
	} else if err := deliveries.Err(); err != nil {
		writer.abortAfter(err)
		fmt.Println("failed", writer.index)
	} else {
		writer.commit(count)
	}
}

func (writer *writer) commit(count int) {
	switch err := writer.EndTransaction(always, kgo.TryCommit); {
	case errors.Is(err, kerr.OperationNotAttempted), errors.Is(err, kerr.TransactionAbortable):
		writer.abortAfter(err)
		fmt.Println("failed", writer.index)
	case isTransient(err):
		// franz-go refuses to retry such a commit. The abort has no effect if the commit has reached the coordinator.
		writer.abortAfter(err)
		fmt.Println("in-doubt", writer.index, count)
	default:
		writer.check(err)
		fmt.Println("ended", writer.index, count)
	}
}

func (writer *writer) abortAfter(err error) {
	log.Printf("%s must abort transaction %d: %v", writer.name, writer.transaction, err)
	writer.abort()
}

func (writer *writer) abort() {
	writer.check(writer.AbortBufferedRecords(always))
	writer.retry(func() error { return writer.EndTransaction(always, kgo.TryAbort) })
}

func (writer *writer) send(turn int, delivered func(*kgo.Record, error)) {
	topic := firstTopic
	if turn%2 == 1 {
		topic = newestTopic.Load().(string)
	}
	number := writer.numbers[topic]
	writer.numbers[topic]++
	value := make([]byte, 9)
	value[0] = byte(writer.index)
	binary.BigEndian.PutUint32(value[1:], writer.transaction)
	binary.BigEndian.PutUint32(value[5:], number)
	writer.Produce(always, &kgo.Record{Topic: topic, Partition: int32(number % ledger.PartitionCount), Value: value}, delivered)
}

// retry is needed because franz-go returns an error as soon as no broker accepts a connection.
func (writer *writer) retry(call func() error) {
	err := call()
	for ; isTransient(err); err = call() {
		time.Sleep(100 * time.Millisecond)
	}
	writer.check(err)
}

func isTransient(err error) bool {
	_, isOfNetwork := errors.AsType[net.Error](err)
	return isOfNetwork || errors.Is(err, io.EOF) || kerr.IsRetriable(err)
}

func (writer *writer) check(err error) {
	if err != nil {
		fmt.Printf("fatal error of %s: %v\n", writer.name, err)
		os.Exit(1)
	}
}
