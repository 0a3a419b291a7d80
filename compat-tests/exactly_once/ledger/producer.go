package ledger

import (
	"fmt"
	"maps"
	"slices"
)

// A Producer checks that the log has all records of each committed transaction, and none of an aborted one.
type Producer struct {
	Name       string
	EndedCount int64
	// MayRepeat is set for a producer without idempotence. Each of its transactions must have at most one record for a partition.
	MayRepeat bool

	unmatched                  map[int64]*transaction
	newestStored, excusedBelow int64
}

type transaction struct {
	acknowledgedCount, storedCount int64
	isInDoubt                      bool
	// The first offset in each partition, for messages.
	starts []string
}

// Ended takes the report of the producer's next transaction. An aborted transaction has no acknowledged records.
func (producer *Producer) Ended(acknowledgedCount int64) error {
	number := producer.EndedCount
	producer.EndedCount++
	entry := producer.transaction(number)
	entry.acknowledgedCount = acknowledgedCount
	return producer.match(number, entry)
}

// InDoubt takes the report of a commit without a response. The log must have all of its records, or none.
func (producer *Producer) InDoubt(count int64) error {
	producer.transaction(producer.EndedCount).isInDoubt = true
	return producer.Ended(count)
}

// ExcuseLosses allows records to be missing from the transactions before the newest one in the log.
func (producer *Producer) ExcuseLosses() { producer.excusedBelow = producer.newestStored }

// UnmatchedBelow describes the first transaction whose records differ from its report.
func (producer *Producer) UnmatchedBelow(end int64) error {
	for _, number := range slices.Sorted(maps.Keys(producer.unmatched)) {
		entry := producer.unmatched[number]
		isExcused := number < producer.excusedBelow || entry.isInDoubt && entry.storedCount == 0
		if number < end && !isExcused {
			return producer.mismatch("lost or torn", number)
		}
	}
	return nil
}

func (producer *Producer) stored(partition TopicPartition, record Record) error {
	entry := producer.transaction(record.Transaction)
	entry.storedCount++
	producer.newestStored = max(producer.newestStored, record.Transaction)
	if record.Number < PartitionCount {
		entry.starts = append(entry.starts, fmt.Sprintf("%s@%d", partition, record.Offset))
	}
	return producer.match(record.Transaction, entry)
}

func (producer *Producer) transaction(number int64) *transaction {
	entry := producer.unmatched[number]
	if entry == nil {
		entry = &transaction{}
		producer.unmatched[number] = entry
	}
	return entry
}

func (producer *Producer) match(number int64, entry *transaction) error {
	if number >= producer.EndedCount || entry.storedCount < entry.acknowledgedCount {
		return nil
	}
	if entry.storedCount > entry.acknowledgedCount {
		return producer.mismatch("aborted but visible", number)
	}
	delete(producer.unmatched, number)
	return nil
}

func (producer *Producer) mismatch(fault string, number int64) error {
	entry := producer.unmatched[number]
	return fmt.Errorf("%s: transaction %d of %s has %d acknowledged records, and %d in the log, which start at %v",
		fault, number, producer.Name, entry.acknowledgedCount, entry.storedCount, entry.starts)
}
