package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"compat/exactly_once/ledger"
	. "compat/harness/talk"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A client is a process with one library. Its arguments are its name and each [application].
//
// Its producers write to its first topic, NAME.0, and to its newest one. Its group, NAME, has two consumers and reads all its topics.
// A value has the fields of a [ledger.Record]: a byte for the producer's index, and four each, big-endian, for the transaction and the
// number. Padding may follow. The client takes these commands, and stops its producers at the end of its input:
//
//	topic TOPIC    this is now the newest topic
//	refusal        see [checkRefusals]
//	read END       see [compactedLog.checkReaders]
//	outage         a node was killed or all nodes were down, and the cluster is whole again
//
// It prints these reports:
//
//	ended PRODUCER COUNT                  the next transaction has committed COUNT records, or is aborted if COUNT is 0
//	failed PRODUCER                       an error that is a habit of the library has ended the next transaction
//	in-doubt PRODUCER COUNT               the commit of the next transaction has got no response
//	stopped PRODUCER
//	consumed TOPIC PARTITION START END    the group has read the offsets from START to before END
//	shared PARTITION OFFSET               the share group has got this record
//	read OFFSET VALUE                     the command `read` has found this record
//	done                                  the command `refusal` or `read` is complete
//	fatal TEXT
type client struct {
	name         string
	applications []application
	input        io.WriteCloser
	done         chan struct{}
	reader       *kgo.Client
	topics       []string
	// The number of records that DeleteRecords has removed.
	deleted map[ledger.TopicPartition]int64

	mutex                                               sync.Mutex
	ledger                                              *ledger.Ledger
	shared                                              deliveries
	reading                                             reading
	endedCount, failedCount, inDoubtCount, stoppedCount int
}

func newClient(name string) *client {
	client := &client{
		name: name, applications: applicationsOf(name), done: make(chan struct{}, 1), reader: newReader(),
		deleted: map[ledger.TopicPartition]int64{}, ledger: ledger.New(),
	}
	for _, application := range client.applications {
		if application.workload == "share" {
			createShareGroup(application.name)
		} else {
			client.ledger.AddProducer(application.name).MayRepeat = strings.HasPrefix(application.workload, "acks-")
		}
	}
	return client
}

// startClients starts those at full speed last, and one at a time, because they would starve the start of the others.
func startClients(program string, clients []*client) {
	each(slices.DeleteFunc(slices.Clone(clients), (*client).runsAtFullSpeed), func(client *client) { client.start(program) })
	for _, client := range clients {
		if client.runsAtFullSpeed() {
			client.start(program)
		}
	}
}

func (client *client) start(program string) {
	arguments := []string{client.name}
	for _, application := range client.applications {
		arguments = append(arguments, application.String())
	}
	client.createTopic()
	go client.followLog()

	process := exec.Command(program, arguments...)
	process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	log := Must(os.Create(filepath.Join(os.Getenv("LOGS"), client.name+".log")))
	process.Stderr = log
	client.input = Must(process.StdinPipe())
	reports := Must(process.StdoutPipe())
	Check(process.Start())
	go func() {
		for lines := bufio.NewScanner(reports); lines.Scan(); {
			Check(client.takeReport(lines.Text()))
		}
		panic(fmt.Sprintf("%s has exited: %v: see %s", client.name, process.Wait(), log.Name()))
	}()

	// A client at full speed takes all CPU time that it gets, and a starved node would be fenced.
	// The priority drops only after the start, which could otherwise take a JVM minutes.
	client.awaitProducers(endOffsets(client.topics[0]))
	if client.runsAtFullSpeed() {
		Check(syscall.Setpriority(syscall.PRIO_PGRP, process.Process.Pid, min(ownNiceness()+8, 19)))
	}
}

func ownNiceness() int { return 20 - Must(syscall.Getpriority(syscall.PRIO_PROCESS, 0)) }

func (client *client) runsAtFullSpeed() bool {
	return client.has("stream") || client.has("transactions")
}

func (client *client) has(workload string) bool {
	return slices.ContainsFunc(client.applications, func(one application) bool { return one.workload == workload })
}

func (client *client) addTopic() { client.tell("topic", client.createTopic()) }

func (client *client) createTopic() string {
	topic := fmt.Sprintf("%s.%d", client.name, len(client.topics))
	client.topics = append(client.topics, topic)
	client.mutex.Lock()
	client.ledger.AddTopic(topic)
	client.mutex.Unlock()
	createTopic(topic, ledger.PartitionCount, nil)
	client.reader.AddConsumeTopics(topic)
	return topic
}

func (client *client) tell(command ...any) { Must(fmt.Fprintln(client.input, command...)) }

// call sends a command, and waits until it is complete.
func (client *client) call(command ...any) {
	client.tell(command...)
	select {
	case <-client.done:
	case <-time.After(timeout):
		panic(fmt.Sprintf("after %v: no progress: %s has not completed the command %v", timeout, client.name, command))
	}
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
	case "consumed":
		return client.ledger.Partitions[ledger.TopicPartition{Topic: words[1], Partition: int32(number(2))}].Consumed(number(3), number(4))
	case "stopped":
		client.stoppedCount++
	case "shared":
		client.shared.add(int32(number(1)), number(2))
	case "read":
		client.reading = append(client.reading, entry{number(1), words[2]})
	case "done":
		client.done <- struct{}{}
	default:
		return fmt.Errorf("%s: %s", client.name, line)
	}
	return nil
}

func statistics(clients []*client) string {
	var parts []string
	for _, client := range clients {
		var count int64
		for _, checked := range client.checked() {
			count += checked.count
		}
		parts = append(parts, fmt.Sprintf("%s: %d records, %d transactions and rounds, %d failed, %d in doubt",
			client.name, count, client.endedCount, client.failedCount, client.inDoubtCount))
	}
	return strings.Join(parts, "; ")
}
