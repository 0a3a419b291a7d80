// Consumer prints each order at least once, until none has arrived for ten seconds.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const idleTimeout = 10 * time.Second

func main() {
	if err := consume(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func consume(ctx context.Context) error {
	servers := cmp.Or(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), "localhost:9092")
	// A new group begins at the start of the topic by default.
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(servers, ",")...),
		kgo.ConsumerGroup("go-readers"),
		kgo.ConsumeTopics("orders"),
		kgo.DisableAutoCommit(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		// The client waits for a frozen broker for the sum of these two.
		kgo.FetchMaxWait(500*time.Millisecond),
		kgo.RequestTimeoutOverhead(5*time.Second),
	)
	if err != nil {
		return err
	}
	defer client.Close()
	// A poll does not tell an unreachable cluster from an empty topic.
	if err := client.Ping(ctx); err != nil {
		return err
	}

	for {
		idle, cancel := context.WithTimeout(ctx, idleTimeout)
		fetches := client.PollFetches(idle)
		cancel()
		if err := fetches.Err(); errors.Is(err, context.DeadlineExceeded) {
			return nil
		} else if err != nil {
			return err
		}
		for _, order := range fetches.Records() {
			fmt.Printf("%s: %s\n", order.Key, order.Value)
		}
		// Commit after the work, so that a crash repeats orders and loses none.
		if err := client.CommitUncommittedOffsets(ctx); err != nil {
			return err
		}
	}
}
