// Clients that use a cluster while compat-tests/apache_kafka/test_migration.py replaces its nodes.
//
// The program reads a command from each line of its input, and prints one line for it. It panics when a client gets a fatal error or a
// check fails. Times are seconds since 1970, and brokers are named by their ids.
//
//	check BROKER...     waits until exactly these brokers are in sync, serve clients and have the expected metadata; prints the newest topic
//	steady SECONDS      fails if a leader or an ISR changes during this time
//	active              prints the id of the active controller
//	raised FEATURE N    expects this level of a feature from now on
//	init-ids BROKER     sends InitProducerId for the transactional ids pending-N to this broker, and does not wait for the responses
//	write-gap TIME      prints the longest time since TIME without an acknowledged write, on the worst partition
//	admin-gap TIME      prints the longest time since TIME without an acknowledged change, on the worst broker
//	next-change TIME    prints how long after TIME any broker acknowledged a change
//	finish              stops the producers, reads all records again, and prints how many there are
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	. "compat/harness/talk"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

const backoff = 20 * time.Millisecond

var (
	always        = context.Background()
	firstBroker   = flag.Int("first-broker", 1, "the id of the first broker in BOOTSTRAP; the ids of the others follow")
	secured       = flag.Bool("secured", false, "use TLS and SASL, and create ACLs")
	probeInterval = flag.Duration("probe-interval", 100*time.Millisecond, "the pause between two timed changes on a broker")
)

func main() {
	flag.Parse()
	metadata := newMetadata()
	records := newRecords()
	metadata.start()
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		number := func(at int) float64 { return Must(strconv.ParseFloat(words[at], 64)) }
		switch words[0] {
		case "check":
			var live []int32
			for at := 1; at < len(words); at++ {
				live = append(live, int32(number(at)))
			}
			metadata.awaitInSync(live)
			records.awaitProgress()
			fmt.Println(metadata.compare(live))
		case "steady":
			metadata.staysAsItIs(time.Duration(number(1) * float64(time.Second)))
			fmt.Println("ok")
		case "active":
			fmt.Println(metadata.activeController())
		case "raised":
			metadata.expect("feature "+words[1], words[2])
			fmt.Println("ok")
		case "init-ids":
			initTransactionalIDs(int(number(1)))
			fmt.Println("ok")
		case "write-gap":
			fmt.Println(longestGap(records.acknowledged[:], number(1)))
		case "admin-gap":
			fmt.Println(longestGap(metadata.probed, number(1)))
		case "next-change":
			fmt.Println(firstAfter(metadata.probed, number(1)) - number(1))
		case "finish":
			fmt.Println(records.finish())
		default:
			panic("unknown command " + words[0])
		}
	}
}

// client retries without limit and with short pauses, so that gaps are the cluster's and not the client's.
func client(user sasl.Mechanism, options ...kgo.Opt) *kgo.Client {
	all := []kgo.Opt{
		kgo.SeedBrokers(Bootstrap...),
		kgo.RetryBackoffFn(func(int) time.Duration { return backoff }),
		kgo.MetadataMinAge(2 * backoff),
		kgo.RequestRetries(math.MaxInt32),
		kgo.RetryTimeout(time.Hour),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, func() string { return time.Now().Format("15:04:05.000 ") })),
	}
	if *secured {
		all = append(all, kgo.DialTLSConfig(Trusting("ca", false)), kgo.SASL(user))
	}
	return Must(kgo.NewClient(append(all, options...)...))
}

func superUser() sasl.Mechanism {
	return plain.Auth{User: "admin", Pass: "admin-secret"}.AsMechanism()
}

func require(holds bool, format string, arguments ...any) {
	if !holds {
		panic(fmt.Sprintf(format, arguments...))
	}
}

// A timeline has the times of acknowledgements, in ascending order.
type timeline struct {
	mutex sync.Mutex
	times []float64
}

func now() float64 {
	return float64(time.Now().UnixMicro()) / 1e6
}

func (line *timeline) note() {
	line.mutex.Lock()
	defer line.mutex.Unlock()
	line.times = append(line.times, now())
}

func (line *timeline) since(start float64) []float64 {
	line.mutex.Lock()
	defer line.mutex.Unlock()
	at, _ := slices.BinarySearch(line.times, start)
	return slices.Clone(line.times[at:])
}

// longestGap includes the gap that is still open. It logs long gaps, so that they can be compared with the nodes' logs.
func longestGap(lines []timeline, start float64) (longest float64) {
	for at := range lines {
		last := start
		for _, next := range append(lines[at].since(start), now()) {
			if next-last > 0.3 {
				began := time.UnixMicro(int64(last * 1e6)).Format("15:04:05.000")
				fmt.Fprintf(os.Stderr, "timeline %d has a gap of %.3f s from %s\n", at, next-last, began)
			}
			longest, last = max(longest, next-last), next
		}
	}
	return longest
}

func firstAfter(lines []timeline, start float64) (first float64) {
	Eventually(func() {
		var times []float64
		for at := range lines {
			times = append(times, lines[at].since(start)...)
		}
		require(len(times) > 0, "no change is acknowledged")
		first = slices.Min(times)
	})
	return first
}
