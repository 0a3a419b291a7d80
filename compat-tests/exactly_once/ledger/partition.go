package ledger

import "fmt"

// A Partition checks that each producer's records follow one another, and that the group reads exactly their offsets.
type Partition struct {
	// Last has the latest record of each producer.
	Last []Record
	// The log and the group agree below CheckedOffset, on CheckedCount records.
	CheckedOffset, CheckedCount int64

	id        TopicPartition
	producers []*Producer
	// The offsets that only the log has so far, and those that only the group has.
	stored, consumed spans
	groupPosition    int64
}

// Stored takes the next committed record of the log.
func (partition *Partition) Stored(record Record) error {
	producer, last := partition.producers[record.Producer], partition.Last[record.Producer]
	partition.stored.push(record.Offset, record.Offset+1)
	if producer.MayRepeat && record.Transaction <= last.Transaction {
		return partition.match()
	}
	expected := last.Number + PartitionCount
	if record.Transaction > last.Transaction {
		expected = int64(partition.id.Partition)
	}
	if isOlder := record.Transaction < last.Transaction; isOlder || record.Number != expected {
		fault := "lost or reordered"
		if isOlder || record.Number < expected {
			fault = "doubled or late"
		}
		return fmt.Errorf("%s: in %s, %s has %v, and then %v", fault, partition.id, producer.Name, last, record)
	}
	partition.Last[record.Producer] = record
	if err := producer.stored(partition.id, record); err != nil {
		return err
	}
	return partition.match()
}

// Consumed takes the group's report of the offsets from start to before end. A group may read records again after a rebalance.
func (partition *Partition) Consumed(start, end int64) error {
	if end > partition.groupPosition {
		partition.consumed.push(max(start, partition.groupPosition), end)
		partition.groupPosition = end
	}
	return partition.match()
}

func (partition *Partition) match() error {
	for len(partition.stored) > 0 && len(partition.consumed) > 0 {
		stored, consumed := partition.stored[0], partition.consumed[0]
		if stored.start < consumed.start {
			return fmt.Errorf("skipped: the group has read offset %d of %s, but not %d", consumed.start, partition.id, stored.start)
		}
		if consumed.start < stored.start {
			return partition.firstUnmatched()
		}
		end := min(stored.end, consumed.end)
		partition.stored.popTo(end)
		partition.consumed.popTo(end)
		partition.CheckedOffset = end
		partition.CheckedCount += end - stored.start
	}
	return nil
}

func (partition *Partition) firstUnmatched() error {
	if len(partition.consumed) > 0 {
		return fmt.Errorf("not committed: the group has read offset %d of %s", partition.consumed[0].start, partition.id)
	}
	if len(partition.stored) > 0 {
		return fmt.Errorf("unread: the group has not reached offset %d of %s", partition.stored[0].start, partition.id)
	}
	return nil
}

// spans is a queue of ascending offsets.
type spans []span

type span struct{ start, end int64 }

func (queue *spans) push(start, end int64) {
	if last := len(*queue) - 1; last >= 0 && (*queue)[last].end == start {
		(*queue)[last].end = end
	} else {
		*queue = append(*queue, span{start, end})
	}
}

func (queue *spans) popTo(end int64) {
	if first := &(*queue)[0]; end < first.end {
		first.start = end
	} else {
		*queue = (*queue)[1:]
	}
}
