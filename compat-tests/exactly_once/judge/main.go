// The judge runs the clients, and compares their reports with the log.
//
// It reads a command from each line of its input, and responds with a line of JSON. It panics at the first fault.
//
//	in-sync           waits until every broker reports full ISRs
//	progress          waits until every producer, group and share group has done new work in each partition of its first topic
//	progress lossy    does the same, and excuses the records that have been lost so far with acks=1
//	outage            lets each [client] replace the producers that hang after an outage
//	election          gives each partition another leader, in the internal topics too
//	move N            gives a quarter of the partitions, which N selects, a new replica as their leader
//	new-topic         creates a topic for each client, whose producers write to it at once
//	delete-records    deletes the records that have been checked
//	refusal           has each client write after records that the broker refuses
//	read-compacted    has each client read a compacted topic from its start
//	finish            stops the producers, checks the remaining records, and responds with statistics
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	. "compat/harness/talk"

	"github.com/twmb/franz-go/pkg/kgo"
)

const backoff = 50 * time.Millisecond

var (
	always  = context.Background()
	timeout = Must(time.ParseDuration(os.Getenv("TIMEOUT")))
)

func main() {
	awaitInSync()
	createStrictTopic()
	startQueue()
	compacted := startCompactedLog()
	var clients []*client
	for name := range strings.FieldsSeq(os.Getenv("CLIENTS")) {
		clients = append(clients, newClient(name))
	}
	startClients(os.Args[1], clients)
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		response := "ok"
		switch command, argument, _ := strings.Cut(input.Text(), " "); command {
		case "in-sync":
			awaitInSync()
		case "progress":
			each(clients, func(client *client) { client.awaitProgress(argument == "lossy") })
		case "outage":
			each(clients, (*client).announceOutage)
		case "election":
			changeLeaders()
		case "move":
			move(int32(Must(strconv.Atoi(argument))))
		case "new-topic":
			each(clients, (*client).addTopic)
		case "delete-records":
			each(clients, (*client).deleteRecords)
		case "refusal":
			checkRefusals(clients)
		case "read-compacted":
			compacted.checkReaders(clients)
		case "finish":
			each(clients, (*client).finish)
			response = statistics(clients)
		default:
			panic("unknown command " + command)
		}
		fmt.Printf("%q\n", response)
	}
}

func each(clients []*client, action func(*client)) {
	var group sync.WaitGroup
	for _, client := range clients {
		group.Go(func() { action(client) })
	}
	group.Wait()
}

// await repeats the attempt until it succeeds. It logs a long wait, to show what has delayed an event.
func await(attempt func() error) {
	began := time.Now()
	var last error
	for err := attempt(); err != nil; last, err = err, attempt() {
		if time.Since(began) > timeout {
			panic(fmt.Sprintf("after %v: %v", timeout, err))
		}
		time.Sleep(backoff)
	}
	if waited := time.Since(began); last != nil && waited > time.Second {
		log.Printf("waited %.1f s: %v", waited.Seconds(), last)
	}
}

// connect returns a client for the judge's own requests. It is not under test, so it has short backoffs.
func connect(options ...kgo.Opt) *kgo.Client {
	return Must(kgo.NewClient(append(options,
		kgo.SeedBrokers(Bootstrap...),
		kgo.RetryBackoffFn(func(int) time.Duration { return backoff }),
		kgo.MetadataMinAge(2*backoff),
		kgo.AlwaysRetryEOF(),
		kgo.UnknownTopicRetries(-1),
	)...))
}
