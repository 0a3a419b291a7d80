// The judge runs the clients, and compares their reports with the log.
//
// It reads a command from each line of its input, and responds with a line of JSON. It panics at the first fault.
//
//	in-sync           waits until every broker reports full ISRs
//	progress          waits until every producer has a new committed record in each partition of its first topic
//	election          gives each partition another leader, in the internal topics too
//	move N            gives a quarter of the partitions, which N selects, a new replica as their leader
//	new-topic         creates a topic for each client, whose producers write to it at once
//	delete-records    deletes the records that have been checked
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

	. "compat/talk"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	backoff = 50 * time.Millisecond
	// A group can wait 45 s for the session of a lost member, and a transaction 60 s for its timeout.
	timeout = 150 * time.Second
)

var always = context.Background()

func main() {
	awaitInSync()
	var clients []*client
	for _, name := range strings.Fields(os.Getenv("CLIENTS")) {
		clients = append(clients, startClient(os.Args[1], name))
	}
	each(clients, (*client).awaitGroup)
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		response := "ok"
		switch command, argument, _ := strings.Cut(input.Text(), " "); command {
		case "in-sync":
			awaitInSync()
		case "progress":
			each(clients, (*client).awaitProgress)
		case "election":
			changeLeaders()
		case "move":
			move(int32(Must(strconv.Atoi(argument))))
		case "new-topic":
			each(clients, (*client).addTopic)
		case "delete-records":
			each(clients, (*client).deleteRecords)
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
	)...))
}
