// Package harness is the part that the clients in Go share. ../judge/clients.go describes their input, their records and their reports.
package harness

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"compat/exactly_once/ledger"
	"compat/harness/talk"
)

const (
	CompactedTopic = "compacted"
	QueueTopic     = "queue"
	strictTopic    = "strict"
)

var (
	Group      = os.Args[1]
	FirstTopic = Group + ".0"
	IsTraced   = os.Getenv("TRACE") != ""
	Stopping   atomic.Bool

	current atomic.Pointer[subscription]
)

// A Library has the functions that differ between the clients.
type Library struct {
	// Run runs an application until [Stopping] is set.
	Run func(Application)
	// Consume runs a member of the group, and does not return.
	Consume func()
	// NewSender starts a producer. It returns a function that writes a record and waits for the outcome, and one that closes the producer.
	NewSender func() (send func(Record) error, close func())
	// ReadCompacted passes the records of [CompactedTopic] to yield, from the first one on.
	ReadCompacted func(yield func(offset int64, value []byte) bool)
}

// An Application is described in ../judge/workloads.go.
type Application struct {
	Index          int
	Workload, Name string
	Pause          time.Duration
}

type Record struct {
	Topic      string
	Partition  int32
	Key, Value []byte
}

type subscription struct {
	topics  []string
	context context.Context
	cancel  context.CancelFunc
}

// Serve starts the applications and the group, and executes the judge's commands.
func Serve(library Library) {
	log.SetFlags(log.Lmicroseconds)
	current.Store(newSubscription([]string{FirstTopic}))
	for index, argument := range os.Args[2:] {
		words := strings.Fields(argument)
		go func() {
			library.Run(Application{index, words[0], words[1], talk.Must(time.ParseDuration(words[2] + "ms"))})
			fmt.Println("stopped", index)
		}()
	}
	go library.Consume()
	go library.Consume()
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		switch command, argument, _ := strings.Cut(input.Text(), " "); command {
		case "topic":
			topics, _ := Topics()
			current.Swap(newSubscription(append(slices.Clone(topics), argument))).cancel()
		case "refusal":
			writeAfterRefusals(library)
		case "read":
			readCompacted(library, talk.Must(strconv.ParseInt(argument, 10, 64)))
		}
	}
	Stopping.Store(true)
	select {}
}

// Topics returns the client's topics, and a context that ends when there is a further one.
func Topics() ([]string, context.Context) {
	now := current.Load()
	return now.topics, now.context
}

func NewestTopic() string {
	topics, _ := Topics()
	return topics[len(topics)-1]
}

// WriteRounds calls write with the records of each round, and prints the report that it returns.
func (application Application) WriteRounds(write func(round int64, records []Record) (report string)) {
	for round := int64(0); !Stopping.Load(); round++ {
		var records []Record
		for _, topic := range slices.Compact([]string{FirstTopic, NewestTopic()}) {
			for number := range int64(ledger.PartitionCount) {
				records = append(records, application.Record(topic, round, number))
			}
		}
		fmt.Println(write(round, records))
		time.Sleep(application.Pause)
	}
}

func (application Application) Record(topic string, transaction, number int64) Record {
	value := binary.BigEndian.AppendUint32([]byte{byte(application.Index)}, uint32(transaction))
	return Record{Topic: topic, Partition: int32(number % ledger.PartitionCount), Value: binary.BigEndian.AppendUint32(value, uint32(number))}
}

func (application Application) Ended(count int) string {
	return fmt.Sprint("ended ", application.Index, count)
}

func (application Application) InDoubt(count int) string {
	return fmt.Sprint("in-doubt ", application.Index, count)
}

func (application Application) Check(err error) { Require(application.Name, err) }

// Tolerate logs an error that is a habit of the library, and pauses before the caller's retry. Any other error fails the run.
// The error of a failed connection always counts as a habit.
func Tolerate(name string, err error, habits ...error) {
	_, isOfNetwork := errors.AsType[*net.OpError](err)
	isHabit := slices.ContainsFunc(habits, func(habit error) bool { return errors.Is(err, habit) })
	if !isOfNetwork && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) && !isHabit {
		Require(name, err)
	}
	log.Printf("%s goes on after an error: %v", name, err)
	time.Sleep(100 * time.Millisecond)
}

// Require fails the run if there is an error.
func Require(name string, err error) {
	if err != nil {
		fmt.Printf("fatal error of %s: %v\n", name, err)
		os.Exit(1)
	}
}

func newSubscription(topics []string) *subscription {
	context, cancel := context.WithCancel(context.Background())
	return &subscription{topics, context, cancel}
}

func writeAfterRefusals(library Library) {
	send, closeProducer := library.NewSender()
	defer closeProducer()
	key := []byte("key")
	for _, refused := range []Record{{strictTopic, 0, key, make([]byte, 50_000)}, {strictTopic, 1, nil, []byte("no key")}} {
		if send(refused) == nil {
			Require("a first record", fmt.Errorf("partition %d has accepted it", refused.Partition))
		}
		for range 3 {
			Require("a record after a refused one", send(Record{strictTopic, refused.Partition, key, []byte("later")}))
		}
	}
	fmt.Println("done")
}

func readCompacted(library Library, end int64) {
	for offset, value := range library.ReadCompacted {
		if offset >= end {
			break
		}
		fmt.Println("read", offset, string(value))
	}
	fmt.Println("done")
}
