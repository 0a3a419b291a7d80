package main

import (
	"cmp"
	"fmt"

	"compat/exactly_once/ledger"
)

// awaitProgress waits until every application and the group have done new work. It also waits for the records of all transactions that
// have ended, so that a torn one is found at its event.
func (client *client) awaitProgress(mayLoseAcks1 bool) {
	ends, queueEnds, checked := endOffsets(client.topics[0]), endOffsets(queueTopic), client.checked()
	client.awaitProducers(ends)
	for index, producer := range client.ledger.Producers {
		client.mutex.Lock()
		endedCount := producer.EndedCount
		if mayLoseAcks1 && client.applications[index].workload == "acks-1" {
			producer.ExcuseLosses()
		}
		client.mutex.Unlock()
		client.await(func() error { return producer.UnmatchedBelow(endedCount) })
	}
	client.awaitOffsets(func(committed, stored int64) bool { return committed >= stored })
	// The group need not reach the end, because it can lag far behind producers at full speed.
	client.await(func() error {
		for id := range ends {
			if offset := checked[id].endOffset; len(client.ledger.Producers) > 0 && client.ledger.Partitions[id].CheckedOffset == offset {
				return fmt.Errorf("no progress: the group has read nothing of %s from offset %d on", id, offset)
			}
		}
		return nil
	})
	if client.has("share") {
		client.await(func() error { return client.shared.reach(client.name, queueEnds) })
	}
}

// announceOutage waits for a transaction of each producer. The next check of progress then needs one that has begun after the outage,
// so a hang cannot be put off until the next event.
func (client *client) announceOutage() {
	client.tell("outage")
	client.awaitProducers(endOffsets(client.topics[0]))
}

func (client *client) awaitProducers(ends map[ledger.TopicPartition]int64) {
	client.await(func() error {
		for index, producer := range client.ledger.Producers {
			for id, end := range ends {
				if client.ledger.Partitions[id].Last[index].Offset < end {
					return fmt.Errorf("no progress: %s has no committed record in %s from offset %d on", producer.Name, id, end)
				}
			}
		}
		return nil
	})
}

// awaitOffsets compares the offset that each application with the workload `offsets` has committed with its last transaction in the log.
func (client *client) awaitOffsets(agree func(committed, stored int64) bool) {
	id := ledger.TopicPartition{Topic: client.topics[0]}
	for index, application := range client.applications {
		if application.workload != "offsets" {
			continue
		}
		client.mutex.Lock()
		stored := client.ledger.Partitions[id].Last[index].Transaction
		client.mutex.Unlock()
		await(func() error {
			responses, err := admin.FetchOffsets(always, application.name)
			if err := cmp.Or(err, responses.Error()); err != nil {
				return fmt.Errorf("the offsets of %s: %w", application.name, err)
			}
			committed, exists := responses.Lookup(id.Topic, id.Partition)
			if committed.At%4 == 3 {
				panic(fmt.Sprintf("aborted but visible: %s has the offset of transaction %d", application.name, committed.At))
			}
			if !exists || !agree(committed.At, stored) {
				return fmt.Errorf("torn: %s has the records of transaction %d, and the offset of %d", application.name, stored, committed.At)
			}
			return nil
		})
	}
}
