package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"compat/exactly_once/ledger"
	. "compat/harness/talk"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	compactedTopic = "compacted"
	// A broker remembers five batches of a producer. Each producer writes more, and the next one overwrites them all.
	updatesPerProducer = 8
)

// A compactedLog is a partition that a series of idempotent producers writes. Each adds a key of its own, and then updates two keys
// that all share. Compaction so leaves batches without records, which the clients must skip.
type compactedLog struct {
	mutex sync.Mutex
	// The records whose keys are never written again.
	permanent reading
}

// A reading is the sequence of records that a consumer has got.
type reading []entry

type entry struct {
	offset int64
	value  string
}

func startCompactedLog() *compactedLog {
	createTopic(compactedTopic, 1, map[string]*string{
		"cleanup.policy": new("compact"), "segment.ms": new("2000"), "min.cleanable.dirty.ratio": new("0.01"),
	})
	log := &compactedLog{}
	go func() {
		for number := 0; ; number++ {
			log.runProducer(number)
		}
	}()
	return log
}

func (log *compactedLog) runProducer(number int) {
	producer := connect(kgo.DefaultProduceTopic(compactedTopic))
	defer producer.Close()
	write := func(key, value string) entry {
		time.Sleep(150 * time.Millisecond)
		return entry{Must(producer.ProduceSync(always, kgo.KeyStringRecord(key, value)).First()).Offset, value}
	}
	own := write(fmt.Sprint("producer-", number), fmt.Sprint(number))
	log.mutex.Lock()
	log.permanent = append(log.permanent, own)
	log.mutex.Unlock()
	for update := range updatesPerProducer {
		write(fmt.Sprint("shared-", update%2), fmt.Sprintf("%d.%d", number, update))
	}
}

// checkReaders has each client read the partition from its start, and report the records below END.
// The cleaner runs meanwhile, so a client must see no more than the judge saw before, and no less than it sees afterwards.
func (log *compactedLog) checkReaders(clients []*client) {
	var permanent, before reading
	var end int64
	await(func() error {
		log.mutex.Lock()
		permanent = slices.Clone(log.permanent)
		log.mutex.Unlock()
		if len(permanent) < 2 {
			return fmt.Errorf("only %d producers have written to %s", len(permanent), compactedTopic)
		}
		end = permanent[len(permanent)-1].offset + 1
		if before = readCompacted(end); len(before) < 2 || before[1] != permanent[1] {
			return fmt.Errorf("the first producer's updates are still in %s", compactedTopic)
		}
		return nil
	})
	each(clients, func(client *client) {
		client.reading = nil
		client.call("read", end)
	})
	after := readCompacted(end)
	if lost, found := permanent.firstNotIn(after); found {
		panic(fmt.Sprintf("lost: %s lacks %+v, whose key has no later record", compactedTopic, lost))
	}
	for _, client := range clients {
		if extra, found := client.reading.firstNotIn(before); found {
			panic(fmt.Sprintf("doubled or changed: %s has read %+v in %s", client.name, extra, compactedTopic))
		}
		if skipped, found := after.firstNotIn(client.reading); found {
			panic(fmt.Sprintf("skipped: %s has not read %+v in %s", client.name, skipped, compactedTopic))
		}
	}
}

func readCompacted(end int64) (records reading) {
	reader := newReader()
	defer reader.Close()
	reader.AddConsumeTopics(compactedTopic)
	deadline, cancel := context.WithTimeout(always, timeout)
	defer cancel()
	for position := int64(0); position < end; {
		if deadline.Err() != nil {
			panic(fmt.Sprintf("a reading of %s stays at offset %d, below %d", compactedTopic, position, end))
		}
		poll(deadline, reader, func(_ ledger.TopicPartition, fetched []*kgo.Record) {
			for _, record := range fetched {
				if position = record.Offset + 1; position <= end {
					records = append(records, entry{record.Offset, string(record.Value)})
				}
			}
		})
	}
	return records
}

// firstNotIn returns the first record that keeps the reading from being a subsequence of the other.
func (records reading) firstNotIn(other reading) (entry, bool) {
	for _, record := range records {
		at := slices.Index(other, record)
		if at < 0 {
			return record, true
		}
		other = other[at+1:]
	}
	return entry{}, false
}
