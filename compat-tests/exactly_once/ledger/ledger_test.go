package ledger

import (
	"cmp"
	"strings"
	"testing"
)

type step func(*Ledger) error

func TestEachFaultIsFound(t *testing.T) {
	for _, story := range []struct {
		name, fault string
		steps       []step
	}{
		{"reports follow the records", "", []step{stored(0, 0, 0), stored(0, 4, 1), ended(2), consumed(0, 2)}},
		{"reports precede the records", "", []step{ended(0), ended(1), consumed(5, 6), stored(1, 0, 5)}},
		{"the group reads again", "", []step{stored(0, 0, 0), stored(0, 4, 1), ended(2), consumed(0, 1), consumed(0, 2)}},
		{"the first record is lost", "lost or reordered", []step{stored(0, 4, 0)}},
		{"the last record is lost", "lost or torn", []step{stored(0, 0, 0), ended(2)}},
		{"two records are swapped", "lost or reordered", []step{stored(0, 0, 0), stored(0, 8, 1), stored(0, 4, 2)}},
		{"a retry is appended", "doubled or late", []step{stored(0, 0, 0), stored(0, 0, 1)}},
		{"two transactions are swapped", "doubled or late", []step{stored(1, 0, 0), stored(0, 4, 1)}},
		{"a whole transaction is lost", "lost or torn", []step{ended(1), ended(1), stored(1, 0, 0)}},
		{"a commit in doubt has no effect", "", []step{inDoubt(2)}},
		{"a commit in doubt has half its effect", "lost or torn", []step{inDoubt(2), stored(0, 0, 0)}},
		{"a transaction lacks a partition", "lost or torn", []step{ended(3), stored(0, 0, 0), stored(0, 2, 0)}},
		{"a record appears after its abort", "aborted but visible", []step{ended(0), ended(1), stored(0, 0, 0)}},
		{"a record appears before its abort", "aborted but visible", []step{stored(0, 0, 0), ended(0)}},
		{"a retry without idempotence is appended", "", []step{mayRepeat, stored(0, 0, 0), stored(0, 0, 1), ended(1), consumed(0, 2)}},
		{"a retry does not make up for a loss", "lost or torn", []step{mayRepeat, stored(0, 0, 0), stored(0, 0, 1), ended(2)}},
		{"a loss is excused", "", []step{ended(1), ended(1), stored(1, 0, 0), excuseLosses, consumed(0, 1)}},
		{"a loss follows the excuse", "lost or torn", []step{ended(1), stored(0, 0, 0), excuseLosses, ended(1)}},
		{"the group skips a record", "skipped", []step{stored(0, 0, 0), stored(0, 4, 1), consumed(1, 2)}},
		{"the group misses the last record", "unread", []step{stored(0, 0, 0), ended(1)}},
		{"the group reads an aborted record", "not committed", []step{consumed(0, 1), stored(1, 0, 2)}},
	} {
		if fault := firstFault(story.steps); fault != story.fault {
			t.Errorf("%s: got %q, wanted %q", story.name, fault, story.fault)
		}
	}
}

func firstFault(steps []step) (fault string) {
	ledger := New()
	ledger.AddProducer("producer")
	ledger.AddTopic("topic")
	var err error
	for _, step := range append(steps, (*Ledger).Unmatched) {
		err = cmp.Or(err, step(ledger))
	}
	if err != nil {
		fault, _, _ = strings.Cut(err.Error(), ":")
	}
	return fault
}

func stored(transaction, number, offset int64) step {
	id := TopicPartition{"topic", int32(number % PartitionCount)}
	return func(ledger *Ledger) error {
		return ledger.Partitions[id].Stored(Record{0, transaction, number, offset})
	}
}

func ended(count int64) step {
	return func(ledger *Ledger) error { return ledger.Producers[0].Ended(count) }
}

func mayRepeat(ledger *Ledger) error {
	ledger.Producers[0].MayRepeat = true
	return nil
}

func excuseLosses(ledger *Ledger) error {
	ledger.Producers[0].ExcuseLosses()
	return nil
}

func inDoubt(count int64) step {
	return func(ledger *Ledger) error { return ledger.Producers[0].InDoubt(count) }
}

func consumed(start, end int64) step {
	return func(ledger *Ledger) error { return ledger.Partitions[TopicPartition{"topic", 0}].Consumed(start, end) }
}
