// The clients of compat-tests/tiered, for one broker. All records are in partition 0.
//
// The program reads a command from each line of its input, and prints one line of JSON for it. An error that the test compares is part of
// that line. After any other error the program panics.
//
//	create TOPIC KEY=VALUE...               prints "ok", or the error and its message
//	alter TOPIC KEY=VALUE...                the same
//	delete TOPIC                            the same
//	delete-records TOPIC OFFSET             prints the low watermark, or the error
//	describe TOPIC                          prints the layout of a topic, and the settings that are its own
//	list-offset TOPIC TIME LEVEL VERSION    prints the response to ListOffsets, with this isolation level and version
//	fetch TOPIC OFFSET                      prints the response to one Fetch
//	write TOPIC PRODUCER BATCHES TIME       writes batches of 100 kB. A producer named txn-* writes them in a transaction.
//	end TOPIC PRODUCER commit|abort         ends that transaction
//	read TOPIC OFFSET LEVEL                 reads to the end, checks each value, and prints a summary
//	values TOPIC                            prints the keys and values of all partitions
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"os"
	"strconv"
	"strings"
	"time"

	. "compat/harness/talk"

	"github.com/twmb/franz-go/pkg/kgo"
)

var always = context.Background()

func main() {
	output := json.NewEncoder(os.Stdout)
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		Check(output.Encode(execute(strings.Fields(input.Text()))))
	}
}

func execute(words []string) any {
	number := func(at int) int64 { return Must(strconv.ParseInt(words[at], 10, 64)) }
	switch words[0] {
	case "create":
		return create(words[1], words[2:])
	case "alter":
		return alter(words[1], words[2:])
	case "delete":
		return deleteTopic(words[1])
	case "delete-records":
		return deleteRecords(words[1], number(2))
	case "describe":
		return describe(words[1])
	case "list-offset":
		return listOffset(words[1], number(2), int8(number(3)), int16(number(4)))
	case "fetch":
		return fetch(words[1], number(2))
	case "write":
		write(words[1], words[2], int(number(3)), number(4))
	case "end":
		endTransaction(words[1], words[2], words[3] == "commit")
	case "read":
		return read(words[1], number(2), int8(number(3)))
	case "values":
		return values(words[1])
	default:
		panic("unknown command " + words[0])
	}
	return "ok"
}

func client(options ...kgo.Opt) *kgo.Client {
	all := []kgo.Opt{
		kgo.SeedBrokers(Bootstrap...),
		kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.DisableClientMetrics(),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, func() string { return time.Now().Format("15:04:05.000 ") })),
	}
	return Must(kgo.NewClient(append(all, options...)...))
}

// consumer fails if its offset is out of range. It waits for a fetch as long as the Java client does.
func consumer(topic string, offset int64, options ...kgo.Opt) *kgo.Client {
	return client(append(options,
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(offset)}}),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.FetchMaxWait(500*time.Millisecond),
	)...)
}
