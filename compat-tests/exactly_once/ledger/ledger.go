// Package ledger compares the committed records in the log with the reports of one client.
//
// Records and reports may arrive in either order. The ledger forgets both when they match, so its size depends only on the lag.
package ledger

import (
	"errors"
	"fmt"
	"math"
)

// PartitionCount is the same for all topics.
const PartitionCount = 4

type TopicPartition struct {
	Topic     string
	Partition int32
}

func (id TopicPartition) String() string { return fmt.Sprintf("%s-%d", id.Topic, id.Partition) }

// A Record with the number n belongs in partition n % PartitionCount. A transaction numbers its records in each topic from 0.
// A producer without transactions reports groups of acknowledged records, which count as its transactions.
type Record struct {
	Producer                    int
	Transaction, Number, Offset int64
}

func (record Record) String() string {
	if record.Offset < 0 {
		return "no record"
	}
	return fmt.Sprintf("record %d of transaction %d at offset %d", record.Number, record.Transaction, record.Offset)
}

type Ledger struct {
	Producers  []*Producer
	Partitions map[TopicPartition]*Partition
}

func New() *Ledger { return &Ledger{Partitions: map[TopicPartition]*Partition{}} }

// AddProducer must precede the first call of AddTopic.
func (ledger *Ledger) AddProducer(name string) *Producer {
	producer := &Producer{Name: name, unmatched: map[int64]*transaction{}}
	ledger.Producers = append(ledger.Producers, producer)
	return producer
}

func (ledger *Ledger) AddTopic(topic string) {
	for index := range int32(PartitionCount) {
		partition := &Partition{id: TopicPartition{topic, index}, producers: ledger.Producers}
		for range ledger.Producers {
			partition.Last = append(partition.Last, Record{Transaction: -1, Offset: -1})
		}
		ledger.Partitions[partition.id] = partition
	}
}

// Unmatched describes the records and reports that lack their counterpart. None may remain after the producers have stopped.
func (ledger *Ledger) Unmatched() (err error) {
	for _, producer := range ledger.Producers {
		err = errors.Join(err, producer.UnmatchedBelow(math.MaxInt64))
	}
	for _, partition := range ledger.Partitions {
		err = errors.Join(err, partition.firstUnmatched())
	}
	return err
}
