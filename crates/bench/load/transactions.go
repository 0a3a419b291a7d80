// The load of transactions: many producers each commit one small transaction after the other.

package main

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const transactionValueSize = 100

var transactionalProducers = flag.Int("transactional-producers", 0, "run this many transactional producers at full speed, in place of the usual load")

// transact fails if a transaction is refused, or if the log lacks its record or its marker.
func (r *run) transact() {
	admin := kadm.NewClient(r.client())
	startCount := offsetCount(createTopic(admin))
	var committed, started atomic.Int64
	var isOver atomic.Bool
	var producers sync.WaitGroup
	prefix := rand.Uint64()
	for number := range *transactionalProducers {
		producers.Go(func() {
			producer := r.client(
				kgo.TransactionalID(fmt.Sprintf("load-%x-%d", prefix, number)),
				kgo.RecordPartitioner(kgo.ManualPartitioner()),
				kgo.ProducerLinger(0),
				kgo.ProducerBatchCompression(kgo.NoCompression()),
			)
			defer producer.Close()
			for count := 0; !isOver.Load(); count++ {
				commitOne(producer, int32(number%*partitions))
				committed.Add(1)
				if count == 0 {
					started.Add(1)
				}
			}
		})
	}
	await("a transaction of each producer", func() bool { return started.Load() == int64(*transactionalProducers) })
	time.Sleep(*warmUp)
	before, countBefore := r.sample(), committed.Load()
	time.Sleep(*duration)
	after, count := r.sample(), committed.Load()-countBefore
	isOver.Store(true)
	producers.Wait()
	await("a record and a marker of each transaction", func() bool {
		ends, err := admin.ListCommittedOffsets(context.Background(), *topic)
		return err == nil && ends.Error() == nil && offsetCount(ends) >= startCount+2*committed.Load()
	})

	seconds := after.at.Sub(before.at).Seconds()
	fmt.Printf("transactions=%d seconds=%.3f cores=%.4f load_cores=%.4f\n",
		count, seconds, (after.brokerCPU-before.brokerCPU).Seconds()/seconds, (after.ownCPU-before.ownCPU).Seconds()/seconds)
}

func commitOne(producer *kgo.Client, partition int32) {
	ctx := context.Background()
	check(producer.BeginTransaction())
	check(producer.ProduceSync(ctx, &kgo.Record{Partition: partition, Value: make([]byte, transactionValueSize)}).FirstErr())
	check(producer.EndTransaction(ctx, kgo.TryCommit))
}

func offsetCount(ends kadm.ListedOffsets) (count int64) {
	ends.Each(func(end kadm.ListedOffset) { count += end.Offset })
	return count
}
