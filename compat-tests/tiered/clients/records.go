// Records that are the same in each run, in the same batches, so that two brokers roll their segments at the same offsets.

package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	. "compat/harness/talk"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	recordsPerBatch = 10
	valueBytes      = 10_000
	readTimeout     = 30 * time.Second
)

var (
	producers     = map[string]*kgo.Client{}
	inTransaction = map[string]bool{}
)

// write gives the record at an offset the timestamp `timeMs` + 1 s × offset. The fifth record of each batch is its newest.
func write(topic, name string, batches int, timeMs int64) {
	isTransactional := strings.HasPrefix(name, "txn-")
	key, size := topic+" "+name, recordsPerBatch
	if producers[key] == nil {
		options := []kgo.Opt{kgo.ManualFlushing()}
		if isTransactional {
			options = append(options, kgo.TransactionalID(key), kgo.TransactionTimeout(10*time.Minute))
		}
		// Until the producer has the topic's metadata, it may split a batch.
		producers[key], size = client(options...), 1
	}
	producer := producers[key]
	if isTransactional && !inTransaction[key] {
		Check(producer.BeginTransaction())
		inTransaction[key] = true
	}
	offset := endOffset(topic, 0)
	for range batches {
		for at := range size {
			timestamp := timeMs + 1000*offset
			if at == 4 {
				timestamp += 5500
			}
			record := &kgo.Record{Topic: topic, Key: []byte(name), Value: value(offset), Timestamp: time.UnixMilli(timestamp)}
			producer.Produce(always, record, func(_ *kgo.Record, err error) { Check(err) })
			offset++
		}
		Check(producer.Flush(always))
		size = recordsPerBatch
	}
}

// endTransaction waits for the marker, which the coordinator writes after its response.
func endTransaction(topic, name string, commits bool) {
	key, marker := topic+" "+name, endOffset(topic, 0)
	Check(producers[key].EndTransaction(always, kgo.TransactionEndTry(commits)))
	inTransaction[key] = false
	Eventually(func() { Same(endOffset(topic, 0), marker+1) })
}

// value can be compressed to about half of its size.
func value(offset int64) []byte {
	random := make([]byte, valueBytes/2)
	Must(rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, offset))).Read(random))
	return hex.AppendEncode(nil, random)
}

// read counts the records by their producer. The digest covers their offsets and timestamps.
func read(topic string, offset int64, level int8) fields {
	isolation := []kgo.IsolationLevel{kgo.ReadUncommitted(), kgo.ReadCommitted()}[level]
	reader := consumer(topic, offset, kgo.FetchIsolationLevel(isolation), kgo.KeepControlRecords(), kgo.FetchMaxPartitionBytes(350_000))
	defer reader.Close()
	timeout, cancel := context.WithTimeout(always, readTimeout)
	defer cancel()
	counts, digest := map[string]int{}, sha256.New()
	for end := endOffset(topic, level); offset < end; {
		fetches := reader.PollFetches(timeout)
		if err := fetches.Err(); err != nil {
			return fields{"error": fmt.Sprintf("at offset %d: %v", offset, err)}
		}
		for record := range fetches.RecordsAll() {
			offset = record.Offset + 1
			if !record.Attrs.IsControl() {
				Same(bytes.Equal(record.Value, value(record.Offset)), true)
				counts[string(record.Key)]++
				fmt.Fprintln(digest, record.Offset, record.Timestamp.UnixMilli())
			}
		}
	}
	return fields{"records": counts, "digest": hex.EncodeToString(digest.Sum(nil)[:8])}
}

func values(topic string) []fields {
	var ends kadm.ListedOffsets
	Eventually(func() {
		ends = Must(admin.ListEndOffsets(always, topic))
		Check(ends.Error())
	})
	reader := client(kgo.ConsumeTopics(topic))
	defer reader.Close()
	timeout, cancel := context.WithTimeout(always, readTimeout)
	defer cancel()
	count := 0
	ends.Each(func(end kadm.ListedOffset) { count += int(end.Offset) })
	all := []fields{}
	for len(all) < count {
		fetches := reader.PollFetches(timeout)
		Check(fetches.Err())
		for record := range fetches.RecordsAll() {
			all = append(all, fields{"partition": record.Partition, "key": record.Key, "value": record.Value})
		}
	}
	return all
}
