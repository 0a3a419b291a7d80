// An idempotent producer, a transactional producer, and a group that checks every record. The values of a partition count from 0.

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	. "compat/harness/talk"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const (
	idempotentTopic    = "app-idempotent"
	transactionalTopic = "app-transactional"
	group              = "app-group"
	partitionCount     = 3
	writeInterval      = 20 * time.Millisecond
	transactionPause   = 200 * time.Millisecond
	commitInterval     = 200 * time.Millisecond
	// The value of every record in an aborted transaction.
	aborted = "aborted"
)

var topics = []string{idempotentTopic, transactionalTopic}

type records struct {
	// Of the idempotent producer, by partition.
	acknowledged [partitionCount]timeline
	// By topic: the number of values that each of its partitions must have in the end.
	written   map[string]*atomic.Int64
	consumed  ledger
	stopping  atomic.Bool
	producers sync.WaitGroup
	admin     *kadm.Client
}

func newRecords() *records {
	r := &records{written: map[string]*atomic.Int64{}, consumed: newLedger(), admin: kadm.NewClient(client(superUser()))}
	for _, topic := range topics {
		r.written[topic] = new(atomic.Int64)
	}
	r.producers.Go(r.produce)
	r.producers.Go(r.produceInTransactions)
	go r.consume()
	r.awaitProgress()
	return r
}

// application authenticates by SCRAM, and has only the permissions that ACLs give it.
func application(options ...kgo.Opt) *kgo.Client {
	common := []kgo.Opt{
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(0),
		kgo.StopProducerOnDataLossDetected(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		// franz-go takes its leader epoch from the last record that it returns. After it has skipped a marker of a newer epoch, it
		// validates its offset with the older one, and reports a loss where there is none.
		kgo.KeepControlRecords(),
		kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.ConsumeStartOffset(kgo.NewOffset().AtStart()),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()),
	}
	return client(scram.Auth{User: "app", Pass: password}.AsSha256Mechanism(), append(common, options...)...)
}

func oneForEachPartition(topic, value string) (batch []*kgo.Record) {
	for partition := range int32(partitionCount) {
		batch = append(batch, &kgo.Record{Topic: topic, Partition: partition, Value: []byte(value)})
	}
	return batch
}

func (r *records) produce() {
	producer, written := application(), r.written[idempotentTopic]
	for ; !r.stopping.Load(); time.Sleep(writeInterval) {
		value := written.Add(1) - 1
		for _, record := range oneForEachPartition(idempotentTopic, fmt.Sprint(value)) {
			producer.Produce(always, record, func(record *kgo.Record, err error) {
				require(err == nil, "the idempotent producer failed: %v", err)
				r.acknowledged[record.Partition].note()
			})
		}
	}
	Check(producer.Flush(always))
}

func (r *records) produceInTransactions() {
	producer := application(kgo.TransactionalID("app-transactions"), kgo.TransactionTimeout(5*time.Minute))
	written := r.written[transactionalTopic]
	for round := 1; !r.stopping.Load(); round++ {
		commits, value := round%4 != 0, aborted
		if commits {
			value = fmt.Sprint(written.Load())
		}
		Check(producer.BeginTransaction())
		batch := oneForEachPartition(transactionalTopic, value)
		err := producer.ProduceSync(always, batch...).FirstErr()
		require(err == nil, "the transactional producer failed: %v", err)
		// Most stops of a node then meet an open transaction.
		time.Sleep(transactionPause)
		err = producer.EndTransaction(always, kgo.TransactionEndTry(commits))
		if _, isOfNetwork := errors.AsType[*net.OpError](err); isOfNetwork {
			// franz-go can give up its search for the coordinator while a broker is down, and then allows only an abort.
			// That has no effect if the commit has reached the coordinator.
			Eventually(func() { Check(producer.EndTransaction(always, kgo.TryAbort)) })
			commits = commits && isCommitted(batch[0])
		} else {
			require(err == nil, "a transaction did not end: %v", err)
		}
		if commits {
			written.Add(1)
		}
	}
}

// isCommitted waits for the marker of the record's transaction. The ledger notices if another partition has the other outcome.
func isCommitted(record *kgo.Record) bool {
	start := map[string]map[int32]kgo.Offset{record.Topic: {record.Partition: kgo.NewOffset().At(record.Offset)}}
	reader := application(kgo.ConsumePartitions(start))
	defer reader.Close()
	for {
		for first := range reader.PollFetches(always).RecordsAll() {
			return first.Offset == record.Offset
		}
	}
}

func (r *records) consume() {
	consumer := application(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topics...), kgo.AutoCommitInterval(commitInterval),
		kgo.GreedyAutoCommit(), kgo.HeartbeatInterval(time.Second))
	for {
		r.consumed.add(consumer.PollFetches(always))
	}
}

// awaitProgress returns when the group has read and committed a record of each partition that was written after the call.
func (r *records) awaitProgress() {
	wanted := map[string]int64{}
	for topic, written := range r.written {
		wanted[topic] = written.Load() + 1
	}
	Eventually(func() { r.requireCommitted(wanted) })
}

// requireCommitted fails unless the group's offsets are behind this many values of each partition.
func (r *records) requireCommitted(counts map[string]int64) {
	limited, cancel := context.WithTimeout(always, 5*time.Second)
	defer cancel()
	committed := Must(r.admin.FetchOffsets(limited, group))
	for topic, count := range counts {
		for partition := range int32(partitionCount) {
			offsets := r.consumed.of(topic, partition)
			require(count <= int64(len(offsets)), "%s-%d: the group has read %d of %d values", topic, partition, len(offsets), count)
			at, _ := committed.Lookup(topic, partition)
			require(offsets[count-1] < at.At, "%s-%d: the group has committed %d, and read %d", topic, partition, at.At, offsets[count-1])
		}
	}
}

func (r *records) finish() string {
	r.stopping.Store(true)
	r.producers.Wait()
	counts := map[string]int64{}
	for topic, written := range r.written {
		counts[topic] = written.Load()
	}
	Eventually(func() { r.requireCommitted(counts) })

	// The group has seen each record once. The present leaders must still have it, at the same offset.
	reader, again := application(kgo.ConsumeTopics(topics...)), newLedger()
	Eventually(func() {
		limited, cancel := context.WithTimeout(always, time.Second)
		defer cancel()
		again.add(reader.PollFetches(limited))
		for topic, count := range counts {
			for partition := range int32(partitionCount) {
				offsets := again.of(topic, partition)
				require(int64(len(offsets)) == count, "%s-%d has %d of %d values", topic, partition, len(offsets), count)
				Same(offsets, r.consumed.of(topic, partition))
			}
		}
	})
	return fmt.Sprintf("%d records and %d committed transactions", partitionCount*counts[idempotentTopic], counts[transactionalTopic])
}

// A ledger has the offset of each value that a consumer has read.
type ledger struct {
	mutex   *sync.Mutex
	offsets map[string][]int64
}

func newLedger() ledger {
	return ledger{new(sync.Mutex), map[string][]int64{}}
}

func (l ledger) of(topic string, partition int32) []int64 {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.offsets[fmt.Sprintf("%s-%d", topic, partition)]
}

func (l ledger) add(fetches kgo.Fetches) {
	fetches.EachError(func(topic string, partition int32, err error) {
		var loss *kgo.ErrDataLoss
		var code *kerr.Error
		isFatal := errors.As(err, &loss) || errors.As(err, &code) && !code.Retriable
		require(!isFatal, "%s-%d: the consumer failed: %v", topic, partition, err)
	})
	l.mutex.Lock()
	defer l.mutex.Unlock()
	for record := range fetches.RecordsAll() {
		if record.Attrs.IsControl() {
			continue
		}
		name := fmt.Sprintf("%s-%d", record.Topic, record.Partition)
		offsets := l.offsets[name]
		value, err := strconv.Atoi(string(record.Value))
		// A member that joins again reads from its last commit.
		if err == nil && 0 <= value && value < len(offsets) && offsets[value] == record.Offset {
			continue
		}
		require(err == nil && value == len(offsets), "%s has %q at offset %d, where %d is due", name, record.Value, record.Offset, len(offsets))
		l.offsets[name] = append(offsets, record.Offset)
	}
}
