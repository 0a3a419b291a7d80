// The client with franz-go. ../judge/clients.go describes its input, its records and its reports.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"sync/atomic"
	"time"

	. "compat/talk"

	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	always      = context.Background()
	firstTopic  string
	newestTopic atomic.Value
	stopping    atomic.Bool
)

func main() {
	input := bufio.NewScanner(os.Stdin)
	input.Scan()
	firstTopic = input.Text()
	newestTopic.Store(firstTopic)
	for index, name := range os.Args[1:] {
		go produce(index, name)
	}
	members := []*kgo.Client{startMember("member-1"), startMember("member-2")}
	for input.Scan() {
		newestTopic.Store(input.Text())
		for _, member := range members {
			member.AddConsumeTopics(input.Text())
		}
	}
	stopping.Store(true)
	select {}
}

func startMember(name string) *kgo.Client {
	member := connect(name, kgo.ConsumerGroup("franz-go"), kgo.ConsumeTopics(firstTopic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	go func() {
		for {
			member.PollFetches(always).EachPartition(report)
		}
	}()
	return member
}

func report(fetched kgo.FetchTopicPartition) {
	if fetched.Err != nil {
		// franz-go goes on after any error of a poll. The judge notices if the group skips a record or stalls.
		log.Printf("%s-%d: %v", fetched.Topic, fetched.Partition, fetched.Err)
	}
	records, first := fetched.Records, 0
	for at, record := range records {
		if at+1 == len(records) || records[at+1].Offset != record.Offset+1 {
			fmt.Println("consumed", fetched.Topic, fetched.Partition, records[first].Offset, record.Offset+1)
			first = at + 1
		}
	}
}

func connect(name string, options ...kgo.Opt) *kgo.Client {
	level := kgo.LogLevelWarn
	if os.Getenv("TRACE") != "" {
		level = kgo.LogLevelDebug
	}
	logger := kgo.BasicLogger(os.Stderr, level, func() string { return time.Now().Format("15:04:05.000 ") + name + " " })
	return Must(kgo.NewClient(append(options, kgo.SeedBrokers(Bootstrap...), kgo.WithLogger(logger))...))
}
