package main

import (
	"fmt"

	"compat/exactly_once/ledger"
)

const (
	strictTopic = "strict"
	laterCount  = 3
)

func createStrictTopic() {
	createTopic(strictTopic, ledger.PartitionCount, map[string]*string{"cleanup.policy": new("compact"), "max.message.bytes": new("500")})
}

// checkRefusals has each client start a producer, which is idempotent if the library can be. Its first record for partition 0 is too
// large, and its first for partition 1 has no key. Each must fail, and [laterCount] valid records after each must be written.
func checkRefusals(clients []*client) {
	before := endOffsets(strictTopic)
	each(clients, func(client *client) { client.call("refusal") })
	after := endOffsets(strictTopic)
	for partition := range int32(2) {
		id := ledger.TopicPartition{Topic: strictTopic, Partition: partition}
		if stored, acknowledged := after[id]-before[id], int64(laterCount*len(clients)); stored != acknowledged {
			panic(fmt.Sprintf("lost or doubled: %s has %d new records, and %d were acknowledged", id, stored, acknowledged))
		}
	}
}
