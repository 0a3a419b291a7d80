package main

import (
	"fmt"
	"time"

	"compat/exactly_once/ledger"
	. "compat/harness/talk"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The judge writes queueTopic, and each share group must get each of its records at least once.
const queueTopic = "queue"

// deliveries has the offsets that a share group has got from each partition of the queue.
type deliveries [ledger.PartitionCount]struct {
	offsets map[int64]bool
	end     int64
}

func startQueue() {
	createTopic(queueTopic, ledger.PartitionCount, nil)
	producer := connect(kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	go func() {
		for range time.Tick(100 * time.Millisecond) {
			Check(producer.ProduceSync(always, &kgo.Record{Topic: queueTopic, Value: []byte("job")}).FirstErr())
		}
	}()
}

// createShareGroup makes the group begin at the queue's first record.
func createShareGroup(group string) {
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: group,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
	}}
	await(func() error {
		response, err := request.RequestWith(always, connection)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(response.Resources[0].ErrorCode)
	})
}

func (got *deliveries) add(partition int32, offset int64) {
	state := &got[partition]
	if state.offsets == nil {
		state.offsets = map[int64]bool{}
	}
	state.offsets[offset] = true
	state.end = max(state.end, offset+1)
}

// reach allows gaps, because a record whose delivery has failed stays locked for 30 s.
func (got *deliveries) reach(client string, ends map[ledger.TopicPartition]int64) error {
	for id, end := range ends {
		if got[id.Partition].end <= end {
			return fmt.Errorf("no progress: the share group of %s has got nothing of %s from offset %d on", client, id, end)
		}
	}
	return nil
}

func (got *deliveries) cover(client string, ends map[ledger.TopicPartition]int64) error {
	for id, end := range ends {
		for offset := range end {
			if !got[id.Partition].offsets[offset] {
				return fmt.Errorf("skipped: the share group of %s has not got offset %d of %s", client, offset, id)
			}
		}
	}
	return nil
}
