// The load of production: keyed producers spread small batches over many partitions, and a group reads at the tail.
//
// The client is franz-go, because it puts all partitions of a broker into one Produce request, as the Java client does.
// librdkafka sends one request for each partition.
//
// With -transactional-producers the program runs the load of transactions.go instead.
//
// The program prints one line of name=value pairs. It fails if a record is lost or delivered twice.
package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	producerCount = 4
	consumerCount = 4
	valueSize     = 1024
	linger        = 5 * time.Millisecond
	// How long each step outside the measured window may take.
	timeout = 3 * time.Minute
)

var (
	servers     = flag.String("bootstrap-server", "127.0.0.1:9092", "brokers, separated by commas")
	copyServers = flag.String("copy-server", "", "brokers of a cluster that copies the topic; the timed group then reads the copy")
	topic       = flag.String("topic", "load", "the topic, which is created if it is missing")
	partitions  = flag.Int("partitions", 100, "partitions of the topic")
	replicas    = flag.Int("replicas", 1, "replicas of each partition of a new topic")
	groups      = flag.Int("groups", 1, "groups that read the topic; the first is timed, and each other has one member")
	rate        = flag.Int("rate", 5000, "records per second, of all producers together")
	warmUp      = flag.Duration("warm-up", 2*time.Second, "load before the measured window")
	duration    = flag.Duration("duration", 10*time.Second, "the measured window")
	pids        = flag.String("pids", "", "processes whose CPU time in the window is added up, separated by commas")
	configs     = map[string]*string{}
)

// A run numbers its records from 0. The key holds the number, and the number gives the planned time of sending.
type run struct {
	start atomic.Pointer[time.Time]
	// By number, in microseconds. 0 until the record is delivered.
	latencies []atomic.Int32
	delivered atomic.Int64
	// The records that the other groups have read, with the probes.
	deliveredToOthers atomic.Int64
	// Delivered records without a key: one for each partition, before the load begins.
	probes   atomic.Int64
	assigned [consumerCount]atomic.Int64
	traffic  traffic
}

// The clients' hooks count requests and batches here.
type traffic struct{ produces, batches, fetches atomic.Int64 }

// The counters at one end of the measured window.
type sample struct {
	at                         time.Time
	produces, batches, fetches int64
	brokerCPU, ownCPU          time.Duration
}

func main() {
	flag.Func("topic-config", "a config of a new topic as `key=value`; may be repeated", addConfig)
	flag.Parse()
	if *rate < 1 || *partitions < consumerCount || *warmUp < 0 || recordsIn(*duration) < 1 {
		check(fmt.Errorf("the load needs %d partitions and a record in the measured window", consumerCount))
	}
	// The load shares its cores with the broker, so it collects garbage rarely.
	debug.SetGCPercent(400)
	if *transactionalProducers > 0 {
		new(run).transact()
		return
	}

	first := recordsIn(*warmUp)
	r := &run{latencies: make([]atomic.Int32, first+recordsIn(*duration))}
	admin := r.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	ends := createTopic(kadm.NewClient(admin))
	consumers := r.join(cmp.Or(*copyServers, *servers))
	others := r.joinOthers(ends)
	r.probe(admin)
	await("the other groups", func() bool { return r.deliveredToOthers.Load() == int64(len(others)**partitions) })

	var producers [producerCount]*kgo.Client
	for i := range producers {
		// Idempotence and acks=all are the client's defaults.
		producers[i] = r.client(kgo.ProducerLinger(linger), kgo.ProducerBatchCompression(kgo.NoCompression()))
	}
	r.start.Store(new(time.Now()))
	r.produce(producers, 0, first)
	before := r.sample()
	r.produce(producers, first, len(r.latencies))
	after := r.sample()
	await("the delivery of all records", func() bool { return r.delivered.Load() == int64(len(r.latencies)) })
	await("the other groups", func() bool { return r.deliveredToOthers.Load() == int64(len(others)*(*partitions+len(r.latencies))) })

	r.report(first, before, after)
	for _, consumer := range append(others, consumers[:]...) {
		consumer.Close()
	}
}

func addConfig(config string) error {
	key, value, found := strings.Cut(config, "=")
	if !found || key == "" {
		return errors.New("expected key=value")
	}
	configs[key] = &value
	return nil
}

func recordsIn(d time.Duration) int {
	return int(d.Seconds() * float64(*rate))
}

// planned is the time from the start of the load to the sending of a record.
func planned(number int) time.Duration {
	return time.Duration(number) * time.Second / time.Duration(*rate)
}

func (r *run) client(options ...kgo.Opt) *kgo.Client {
	return r.clientOf(*servers, options...)
}

func (r *run) clientOf(servers string, options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options,
		kgo.SeedBrokers(strings.Split(servers, ",")...),
		kgo.DefaultProduceTopic(*topic),
		kgo.MetadataMinAge(250*time.Millisecond),
		kgo.DisableClientMetrics(),
		kgo.WithHooks(&r.traffic),
	)...)
	check(err)
	return client
}

// createTopic returns the end offsets, once every partition has a leader.
func createTopic(admin *kadm.Client) kadm.ListedOffsets {
	admin.SetTimeoutMillis(int32(timeout.Milliseconds()))
	_, err := admin.CreateTopic(context.Background(), int32(*partitions), int16(*replicas), configs, *topic)
	if !errors.Is(err, kerr.TopicAlreadyExists) {
		check(err)
	}
	return awaitEnds(admin)
}

func awaitEnds(admin *kadm.Client) (ends kadm.ListedOffsets) {
	await("a leader for each partition", func() bool {
		var err error
		ends, err = admin.ListEndOffsets(context.Background(), *topic)
		return err == nil && ends.Error() == nil && len(ends[*topic]) > 0
	})
	if count := len(ends[*topic]); count != *partitions {
		check(fmt.Errorf("the topic %s has %d partitions, not %d", *topic, count, *partitions))
	}
	return ends
}

// join starts a new group at the end of the topic, and returns once every member has its share of the partitions.
func (r *run) join(servers string) (consumers [consumerCount]*kgo.Client) {
	admin := kadm.NewClient(r.clientOf(servers))
	defer admin.Close()
	ends := awaitEnds(admin)
	group := fmt.Sprintf("load-%x", rand.Uint64())
	for i := range consumers {
		consumers[i] = r.clientOf(
			servers,
			kgo.ConsumerGroup(group),
			kgo.ConsumeTopics(*topic),
			kgo.Balancers(kgo.RangeBalancer()),
			// A member learns of a rebalance by its heartbeat. The default of 3 s would prolong every run.
			kgo.HeartbeatInterval(time.Second),
			kgo.AdjustFetchOffsetsFn(func(_ context.Context, assigned offsets) (offsets, error) {
				r.assigned[i].Store(int64(len(assigned[*topic])))
				return startAt(ends, assigned), nil
			}),
		)
		go r.consume(consumers[i])
	}
	await("a stable group", func() bool {
		total := 0
		for i := range r.assigned {
			count := int(r.assigned[i].Load())
			if count == 0 {
				return false
			}
			total += count
		}
		return total == *partitions
	})
	return consumers
}

// joinOthers starts the groups whose records are only counted.
func (r *run) joinOthers(ends kadm.ListedOffsets) (consumers []*kgo.Client) {
	for range *groups - 1 {
		consumer := r.client(
			kgo.ConsumerGroup(fmt.Sprintf("load-%x", rand.Uint64())),
			kgo.ConsumeTopics(*topic),
			kgo.AdjustFetchOffsetsFn(func(_ context.Context, assigned offsets) (offsets, error) { return startAt(ends, assigned), nil }),
		)
		consumers = append(consumers, consumer)
		go func() {
			for ctx := context.Background(); ; {
				fetches := consumer.PollFetches(ctx)
				if fetches.IsClientClosed() {
					return
				}
				check(fetches.Err())
				r.deliveredToOthers.Add(int64(fetches.NumRecords()))
			}
		}()
	}
	return consumers
}

type offsets = map[string]map[int32]kgo.Offset

// startAt lets the partitions without a committed offset begin at their ends.
func startAt(ends kadm.ListedOffsets, assigned offsets) offsets {
	for partition, committed := range assigned[*topic] {
		if committed.EpochOffset().Offset < 0 {
			assigned[*topic][partition] = kgo.NewOffset().At(ends[*topic][partition].Offset)
		}
	}
	return assigned
}

// probe sends one record through each partition, so that the load begins with open logs and with consumers at the tail.
func (r *run) probe(producer *kgo.Client) {
	for partition := range int32(*partitions) {
		producer.Produce(context.Background(), &kgo.Record{Partition: partition}, acknowledged)
	}
	await("a record from each partition", func() bool { return r.probes.Load() >= int64(*partitions) })
}

// produce sends the records from..to on schedule. A record that is sent late keeps its planned time.
func (r *run) produce(producers [producerCount]*kgo.Client, from, to int) {
	start := *r.start.Load()
	value := make([]byte, valueSize)
	for i := range value {
		value[i] = byte(rand.Uint32())
	}
	for number := from; number < to; {
		// One wake-up for each record would cost more CPU time than the client does.
		time.Sleep(time.Millisecond)
		for now := time.Since(start); number < to && planned(number) <= now; number++ {
			key := make([]byte, 16)
			binary.BigEndian.PutUint64(key, uint64(number))
			binary.BigEndian.PutUint64(key[8:], rand.Uint64())
			producers[number%producerCount].Produce(context.Background(), &kgo.Record{Key: key, Value: value}, acknowledged)
		}
	}
}

func acknowledged(_ *kgo.Record, err error) {
	check(err)
}

func (r *run) consume(consumer *kgo.Client) {
	for {
		fetches := consumer.PollFetches(context.Background())
		if fetches.IsClientClosed() {
			return
		}
		check(fetches.Err())
		now, start := time.Now(), r.start.Load()
		fetches.EachRecord(func(record *kgo.Record) {
			if record.Key == nil {
				r.probes.Add(1)
				return
			}
			if start == nil || len(record.Key) != 16 || binary.BigEndian.Uint64(record.Key) >= uint64(len(r.latencies)) {
				check(errors.New("another producer writes to the topic"))
			}
			number := int(binary.BigEndian.Uint64(record.Key))
			latency := now.Sub(*start) - planned(number)
			if r.latencies[number].Swap(int32(max(1, latency.Microseconds()))) != 0 {
				check(fmt.Errorf("record %d was delivered twice", number))
			}
			r.delivered.Add(1)
		})
	}
}

func (t *traffic) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	switch kmsg.Key(key) {
	case kmsg.Produce:
		t.produces.Add(1)
	case kmsg.Fetch:
		t.fetches.Add(1)
	}
}

func (t *traffic) OnProduceBatchWritten(kgo.BrokerMetadata, string, int32, kgo.ProduceBatchMetrics) {
	t.batches.Add(1)
}

func (r *run) sample() sample {
	s := sample{
		at:       time.Now(),
		produces: r.traffic.produces.Load(),
		batches:  r.traffic.batches.Load(),
		fetches:  r.traffic.fetches.Load(),
		ownCPU:   cpuTime(os.Getpid()),
	}
	for word := range strings.FieldsFuncSeq(*pids, func(c rune) bool { return c == ',' }) {
		pid, err := strconv.Atoi(word)
		check(err)
		s.brokerCPU += cpuTime(pid)
	}
	return s
}

// cpuTime reads the CPU clock of a process, which counts nanoseconds. /proc counts ticks of 10 ms.
func cpuTime(pid int) time.Duration {
	// The id that clock_getcpuclockid(3) returns on Linux.
	clock := ^pid<<3 | 2
	var now syscall.Timespec
	if _, _, errno := syscall.Syscall(syscall.SYS_CLOCK_GETTIME, uintptr(clock), uintptr(unsafe.Pointer(&now)), 0); errno != 0 {
		check(fmt.Errorf("cannot read the CPU time of process %d: %w", pid, errno))
	}
	return time.Duration(now.Nano())
}

func (r *run) report(first int, before, after sample) {
	latencies := make([]int32, len(r.latencies)-first)
	for i := range latencies {
		latencies[i] = r.latencies[first+i].Load()
	}
	slices.Sort(latencies)
	quantile := func(q float64) float64 { return float64(latencies[int(q*float64(len(latencies)-1))]) / 1000 }
	seconds := after.at.Sub(before.at).Seconds()
	cpu := (after.brokerCPU - before.brokerCPU).Seconds()
	fmt.Printf("records=%d seconds=%.3f p50_ms=%.2f p99_ms=%.2f p999_ms=%.2f max_ms=%.2f ",
		len(latencies), seconds, quantile(0.5), quantile(0.99), quantile(0.999), quantile(1))
	fmt.Printf("produces=%d batches=%d fetches=%d cpu_seconds=%.4f cores=%.4f load_cores=%.4f\n",
		after.produces-before.produces, after.batches-before.batches, after.fetches-before.fetches,
		cpu, cpu/seconds, (after.ownCPU-before.ownCPU).Seconds()/seconds)
}

func await(what string, done func() bool) {
	for deadline := time.Now().Add(timeout); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			check(fmt.Errorf("timed out after %v waiting for %s", timeout, what))
		}
	}
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "load:", err)
		os.Exit(1)
	}
}
