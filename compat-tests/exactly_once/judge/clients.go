package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"compat/exactly_once/ledger"
	. "compat/talk"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The producers of each client. Only the trickle pauses between records: librdkafka keeps several batches of a partition in flight only
// if they are small. Transactions have 4 to 4,096 records. Every fourth is aborted, in turn after a flush and with batches in flight.
var producers = []string{"bulk", "trickle", "transactional-1", "transactional-2"}

// A client is a process with the producers that its arguments name, and a group of two consumers.
//
// Each line of its input is a new topic, and the end of the input stops the producers. They write to the first and the newest topic in
// turn, and the group reads all topics. A value has the fields of a [ledger.Record]: a byte for the producer's index, and four each,
// big-endian, for the transaction and the number. Padding may follow. The client prints these reports:
//
//	ended PRODUCER COUNT                  the next transaction has committed COUNT records, or is aborted if COUNT is 0
//	failed PRODUCER                       an abortable error has ended the next transaction
//	in-doubt PRODUCER COUNT               the commit of the next transaction has got no response
//	stopped PRODUCER
//	consumed TOPIC PARTITION START END    the group has read the offsets from START to before END
//	fatal TEXT
type client struct {
	name   string
	input  io.WriteCloser
	reader *kgo.Client
	topics []string
	// The number of records that DeleteRecords has removed.
	deleted map[ledger.TopicPartition]int64

	mutex                                               sync.Mutex
	ledger                                              *ledger.Ledger
	endedCount, failedCount, inDoubtCount, stoppedCount int
}

func startClient(program, name string) *client {
	var names []string
	for _, producer := range producers {
		names = append(names, name+"-"+producer)
	}
	process := exec.Command(program, append([]string{name}, names...)...)
	process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	process.Stderr = Must(os.Create(filepath.Join(os.Getenv("LOGS"), name+".log")))
	input, reports := Must(process.StdinPipe()), Must(process.StdoutPipe())
	Check(process.Start())

	client := &client{name: name, input: input, reader: newReader(), ledger: ledger.New(names), deleted: map[ledger.TopicPartition]int64{}}
	client.addTopic()
	go client.followLog()
	go func() {
		for lines := bufio.NewScanner(reports); lines.Scan(); {
			Check(client.takeReport(lines.Text()))
		}
		panic(fmt.Sprintf("%s has exited: %v", name, process.Wait()))
	}()
	// A client takes all CPU time that it gets, and a starved node would be fenced. But a JVM with a low priority can take minutes to start.
	client.awaitProgress()
	Check(syscall.Setpriority(syscall.PRIO_PGRP, process.Process.Pid, min(ownNiceness()+5, 19)))
	return client
}

func ownNiceness() int { return 20 - Must(syscall.Getpriority(syscall.PRIO_PROCESS, 0)) }

func (client *client) addTopic() {
	topic := fmt.Sprintf("%s.%d", client.name, len(client.topics))
	client.topics = append(client.topics, topic)
	client.mutex.Lock()
	client.ledger.AddTopic(topic)
	client.mutex.Unlock()
	createTopic(topic)
	Must(fmt.Fprintln(client.input, topic))
	client.reader.AddConsumeTopics(topic)
}

func (client *client) takeReport(line string) error {
	client.mutex.Lock()
	defer client.mutex.Unlock()
	words := strings.Fields(line)
	number := func(at int) int64 { return Must(strconv.ParseInt(words[at], 10, 64)) }
	switch words[0] {
	case "ended":
		client.endedCount++
		return client.ledger.Producers[number(1)].Ended(number(2))
	case "failed":
		client.failedCount++
		return client.ledger.Producers[number(1)].Ended(0)
	case "in-doubt":
		client.inDoubtCount++
		return client.ledger.Producers[number(1)].InDoubt(number(2))
	case "stopped":
		client.stoppedCount++
		return nil
	case "consumed":
		return client.ledger.Partitions[ledger.TopicPartition{Topic: words[1], Partition: int32(number(2))}].Consumed(number(3), number(4))
	default:
		return fmt.Errorf("%s: %s", client.name, line)
	}
}

func statistics(clients []*client) string {
	var parts []string
	for _, client := range clients {
		var count int64
		for _, checked := range client.checked() {
			count += checked.count
		}
		parts = append(parts, fmt.Sprintf("%s: %d records, %d transactions, %d failed, %d in doubt",
			client.name, count, client.endedCount, client.failedCount, client.inDoubtCount))
	}
	return strings.Join(parts, "; ")
}
