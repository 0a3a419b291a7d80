package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log"

	"compat/exactly_once/ledger"
	. "compat/harness/talk"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A prefix of a partition has count committed records below endOffset.
type prefix struct{ endOffset, count int64 }

// followLog passes each committed record of the client's topics to the ledger.
func (client *client) followLog() {
	for {
		poll(always, client.reader, func(id ledger.TopicPartition, records []*kgo.Record) {
			client.mutex.Lock()
			defer client.mutex.Unlock()
			partition := client.ledger.Partitions[id]
			for _, record := range records {
				if !record.Attrs.IsControl() {
					Check(partition.Stored(parse(record)))
				}
			}
		})
	}
}

func (client *client) deleteRecords() {
	var offsets kadm.Offsets
	for id, checked := range client.checked() {
		offsets.AddOffset(id.Topic, id.Partition, checked.endOffset, -1)
		client.deleted[id] = checked.count
	}
	await(func() error {
		responses, err := admin.DeleteRecords(always, offsets)
		return cmp.Or(err, responses.Error())
	})
}

func (client *client) finish() {
	Check(client.input.Close())
	client.await(func() error {
		if client.stoppedCount < len(client.ledger.Producers) {
			return fmt.Errorf("only %d producers of %s have stopped", client.stoppedCount, client.name)
		}
		return client.ledger.Unmatched()
	})
	client.awaitOffsets(func(committed, stored int64) bool { return committed == stored })
	if client.has("share") {
		ends := endOffsets(queueTopic)
		client.await(func() error { return client.shared.cover(client.name, ends) })
	}
	counts := recount(client.topics)
	for id, checked := range client.checked() {
		if expected := checked.count - client.deleted[id]; counts[id] != expected {
			panic(fmt.Sprintf("changed: %s has %d committed records on a second reading, and had %d", id, counts[id], expected))
		}
	}
}

func (client *client) await(attempt func() error) {
	await(func() error {
		client.mutex.Lock()
		defer client.mutex.Unlock()
		return attempt()
	})
}

func (client *client) checked() map[ledger.TopicPartition]prefix {
	client.mutex.Lock()
	defer client.mutex.Unlock()
	prefixes := map[ledger.TopicPartition]prefix{}
	for id, partition := range client.ledger.Partitions {
		prefixes[id] = prefix{partition.CheckedOffset, partition.CheckedCount}
	}
	return prefixes
}

// recount reads the topics again to their ends, because an event may have damaged records after their check.
func recount(topics []string) map[ledger.TopicPartition]int64 {
	unread, counts := endOffsets(topics...), map[ledger.TopicPartition]int64{}
	for id, start := range listOffsets(admin.ListStartOffsets, topics) {
		if start == unread[id] {
			delete(unread, id)
		}
	}
	reader := newReader()
	defer reader.Close()
	reader.AddConsumeTopics(topics...)
	deadline, cancel := context.WithTimeout(always, timeout)
	defer cancel()
	for len(unread) > 0 {
		if deadline.Err() != nil {
			panic(fmt.Sprintf("a second reading does not reach the end offsets %v", unread))
		}
		poll(deadline, reader, func(id ledger.TopicPartition, records []*kgo.Record) {
			for _, record := range records {
				if !record.Attrs.IsControl() {
					counts[id]++
				}
			}
			if len(records) > 0 && records[len(records)-1].Offset+1 >= unread[id] {
				delete(unread, id)
			}
		})
	}
	return counts
}

// newReader returns a consumer that also delivers transaction markers, because a log may end with one.
func newReader() *kgo.Client {
	return connect(kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.FetchMaxWait(4*backoff),
		kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()))
}

// poll fails if the log has lost records that the reader has seen. The reader retries after other errors.
func poll(deadline context.Context, reader *kgo.Client, take func(ledger.TopicPartition, []*kgo.Record)) {
	reader.PollFetches(deadline).EachPartition(func(fetched kgo.FetchTopicPartition) {
		id := ledger.TopicPartition{Topic: fetched.Topic, Partition: fetched.Partition}
		if _, isLoss := errors.AsType[*kgo.ErrDataLoss](fetched.Err); isLoss || errors.Is(fetched.Err, kerr.OffsetOutOfRange) {
			panic(fmt.Sprintf("truncated: %s: %v", id, fetched.Err))
		} else if fetched.Err != nil {
			log.Printf("%s: %v", id, fetched.Err)
		}
		take(id, fetched.Records)
	})
}

func parse(record *kgo.Record) ledger.Record {
	field := func(at int) int64 { return int64(binary.BigEndian.Uint32(record.Value[at:])) }
	return ledger.Record{Producer: int(record.Value[0]), Transaction: field(1), Number: field(5), Offset: record.Offset}
}
