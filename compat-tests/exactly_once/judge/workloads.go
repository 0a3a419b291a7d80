package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// An application is one producer or share consumer in a client's process. Its workload is one of these:
//
//	stream          writes idempotently and does not wait for acknowledgements. It pauses after each record.
//	transactions    writes transactions of 4 to 4,096 records. It aborts every fourth, in turn after a flush and with batches in flight.
//	idempotent      writes rounds idempotently
//	acks-all        writes rounds without idempotence
//	acks-1          writes rounds without idempotence, and only the leader acknowledges them
//	offsets         writes each round in a transaction, and aborts every fourth after a flush. The transaction also commits its own
//	                number as the offset in partition 0 of the first topic, for a group that has the application's name.
//	share           reads [queueTopic] in a share group that has the application's name
//
// A round has one record for each partition of the first topic and of the newest one. The producer waits for their acknowledgements,
// reports the round like a transaction, and pauses.
type application struct {
	workload, name string
	pauseMs        int
}

var (
	// Only these three clients write at full speed, because all clients share the machine with the nodes.
	// librdkafka keeps several batches of a partition in flight only if they are small, as those of the trickle are.
	fullSpeed = []application{
		{"stream", "bulk", 0}, {"stream", "trickle", 5}, {"transactions", "transactional-1", 0}, {"transactions", "transactional-2", 0},
	}
	idempotent = []application{{"idempotent", "idempotent", 250}}
	acksAll    = []application{{"acks-all", "acks-all", 250}}
	acks1      = []application{{"acks-1", "acks-1", 500}}
	// acks=1 is the default of these clients, so they write more often.
	busyAcks1 = []application{{"acks-1", "acks-1", 50}}
	offsets   = []application{{"offsets", "offsets", 500}}
	// These clients can hang if a coordinator leaves at the wrong moment, which only busy applications hit.
	busyOffsets = []application{{"offsets", "offsets-1", 100}, {"offsets", "offsets-2", 100}, {"offsets", "offsets-3", 100}}
	share       = []application{{"share", "share", 0}}
)

// A share consumer comes last, so that a producer's position is its index in the ledger.
var applicationsByClient = map[string][]application{
	"java":         slices.Concat(fullSpeed, acks1, offsets, share),
	"librdkafka":   slices.Concat(fullSpeed, acks1, busyOffsets, share),
	"franz-go":     slices.Concat(fullSpeed, acks1, offsets, share),
	"sarama":       slices.Concat(idempotent, busyAcks1, offsets),
	"kafka-go":     slices.Concat(acksAll, acks1),
	"kafka-python": slices.Concat(idempotent, acks1, busyOffsets),
	"aiokafka":     slices.Concat(idempotent, busyAcks1, offsets),
	"kafkajs":      slices.Concat(idempotent, acks1, offsets),
}

// applicationsOf returns those applications of a client whose workloads the user has chosen. Their names begin with the client's.
func applicationsOf(client string) (chosen []application) {
	for _, application := range applicationsByClient[client] {
		if slices.Contains(strings.Fields(os.Getenv("WORKLOADS")), application.workload) {
			application.name = client + "-" + application.name
			chosen = append(chosen, application)
		}
	}
	return chosen
}

// String returns the argument that starts the application in a client's program.
func (application application) String() string {
	return fmt.Sprintf("%s %s %d", application.workload, application.name, application.pauseMs)
}
