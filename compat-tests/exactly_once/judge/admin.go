package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"compat/exactly_once/ledger"
	. "compat/harness/talk"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	connection = connect()
	admin      = kadm.NewClient(connection)
)

type (
	partitionState = kmsg.MetadataResponseTopicPartition
	assignment     map[ledger.TopicPartition][]int32
)

func createTopic(topic string, partitionCount int32, configs map[string]*string) {
	await(func() error {
		_, err := admin.CreateTopic(always, partitionCount, -1, configs, topic)
		if errors.Is(err, kerr.TopicAlreadyExists) {
			return nil // An earlier attempt has lost its response.
		}
		return err
	})
}

func changeLeaders() {
	target := assignment{}
	for id, state := range awaitInSync() {
		// The step differs between partitions, so that the leaders spread again after a restart.
		target[id] = rotated(state, 1+int(id.Partition)%(Replicas-1))
	}
	reassign(target)
	electPreferred(target)
}

// move takes the leader's replica away and adds it again, because each node already has a replica.
func move(selector int32) {
	without, with := assignment{}, assignment{}
	for id, state := range awaitInSync() {
		if (id.Partition+selector)%ledger.PartitionCount == 0 {
			with[id] = rotated(state, 0)
			without[id] = with[id][1:]
		}
	}
	reassign(without)
	reassign(with)
	electPreferred(with)
}

// rotated returns the replicas, beginning so many steps after the leader.
func rotated(state partitionState, steps int) []int32 {
	first := (slices.Index(state.Replicas, state.Leader) + steps) % len(state.Replicas)
	return slices.Concat(state.Replicas[first:], state.Replicas[:first])
}

func reassign(target assignment) {
	var request kadm.AlterPartitionAssignmentsReq
	for id, replicas := range target {
		request.Assign(id.Topic, id.Partition, replicas)
	}
	await(func() error {
		responses, err := admin.AlterPartitionAssignments(always, request)
		return cmp.Or(err, responses.Error())
	})
	await(func() error {
		states := awaitInSync()
		for id, replicas := range target {
			if !slices.Equal(states[id].Replicas, replicas) {
				return fmt.Errorf("%s has the replicas %v, and not %v", id, states[id].Replicas, replicas)
			}
		}
		return nil
	})
}

func electPreferred(target assignment) {
	await(func() error {
		var remaining kadm.TopicsSet
		states := awaitInSync()
		for id, replicas := range target {
			if states[id].Leader != replicas[0] {
				remaining.Add(id.Topic, id.Partition)
			}
		}
		if len(remaining) == 0 {
			return nil
		}
		_, err := admin.ElectLeaders(always, kadm.ElectPreferredReplica, remaining)
		return cmp.Or(err, fmt.Errorf("the preferred replicas do not lead %v", remaining.Sorted()))
	})
}

// awaitInSync asks every broker, because the metadata of one can be older than the last event.
func awaitInSync() map[ledger.TopicPartition]partitionState {
	states := map[ledger.TopicPartition]partitionState{}
	for at, broker := range connection.SeedBrokers() {
		await(func() error {
			metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(always, broker)
			if err != nil {
				return fmt.Errorf("node %d: %w", at+1, err)
			}
			if len(metadata.Brokers) < len(Bootstrap) {
				return fmt.Errorf("node %d knows only %d brokers", at+1, len(metadata.Brokers))
			}
			for _, topic := range metadata.Topics {
				for _, state := range topic.Partitions {
					id := ledger.TopicPartition{Topic: *topic.Topic, Partition: state.Partition}
					if state.Leader < 0 || len(state.ISR) < len(state.Replicas) {
						return fmt.Errorf("%s has the leader %d and the ISR %v", id, state.Leader, state.ISR)
					}
					states[id] = state
				}
			}
			return nil
		})
	}
	return states
}

func endOffsets(topics ...string) map[ledger.TopicPartition]int64 {
	return listOffsets(admin.ListEndOffsets, topics)
}

func listOffsets(list func(context.Context, ...string) (kadm.ListedOffsets, error), topics []string) map[ledger.TopicPartition]int64 {
	offsets := map[ledger.TopicPartition]int64{}
	await(func() error {
		listed, err := list(always, topics...)
		if err := cmp.Or(err, listed.Error()); err != nil {
			return err
		}
		listed.Each(func(one kadm.ListedOffset) {
			offsets[ledger.TopicPartition{Topic: one.Topic, Partition: one.Partition}] = one.Offset
		})
		if len(offsets) < len(topics)*ledger.PartitionCount {
			return fmt.Errorf("ListOffsets has returned only %v", offsets)
		}
		return nil
	})
	return offsets
}
