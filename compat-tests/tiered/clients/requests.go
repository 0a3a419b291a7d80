// Single requests, whose responses are compared.

package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	. "compat/harness/talk"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

const (
	latest         = -1
	listOffsetsMax = 11
	// The last version of Fetch that has the names of topics, so that it can ask for a deleted one.
	fetchVersion = 12
)

var (
	admin = kadm.NewClient(client())
	// By the version of ListOffsets.
	connections = map[int16]*kgo.Broker{}
)

type fields = map[string]any

func create(topic string, settings []string) string {
	configs := map[string]*string{}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		configs[key] = &value
	}
	response := Must(admin.CreateTopics(always, 1, 1, configs, topic))[topic]
	if response.Err == nil {
		Eventually(func() { endOffset(topic, 0) })
	}
	return outcome(response.Err, response.ErrMessage)
}

func alter(topic string, settings []string) string {
	var configs []kadm.AlterConfig
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		configs = append(configs, kadm.AlterConfig{Name: key, Value: &value})
	}
	response := Must(admin.AlterTopicConfigs(always, configs, topic))[0]
	return outcome(response.Err, response.ErrMessage)
}

func deleteTopic(topic string) string {
	response := Must(admin.DeleteTopics(always, topic))[topic]
	return outcome(response.Err, response.ErrMessage)
}

func deleteRecords(topic string, offset int64) any {
	response := Must(admin.DeleteRecords(always, kadm.Offsets{topic: {0: {Topic: topic, At: offset}}}))[topic][0]
	if response.Err != nil {
		return outcome(response.Err, "")
	}
	return response.LowWatermark
}

func describe(topic string) fields {
	layout := Must(admin.Metadata(always, topic)).Topics[topic]
	if layout.Err != nil {
		return fields{"error": outcome(layout.Err, "")}
	}
	all := fields{"partitions": len(layout.Partitions), "replicas": layout.Partitions.NumReplicas(), "is internal": layout.IsInternal}
	for _, config := range Must(admin.DescribeTopicConfigs(always, topic))[0].Configs {
		if config.Source == kmsg.ConfigSourceDynamicTopicConfig {
			all[config.Key] = config.MaybeValue()
		}
	}
	return all
}

func listOffset(topic string, timestamp int64, level int8, version int16) fields {
	partition := kmsg.NewListOffsetsRequestTopicPartition()
	partition.Timestamp = timestamp
	request := kmsg.NewPtrListOffsetsRequest()
	request.IsolationLevel = level
	request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{partition}}}
	response := Must(request.RequestWith(always, connection(version))).Topics[0].Partitions[0]
	if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
		return fields{"error": outcome(err, "")}
	}
	return fields{"offset": response.Offset, "timestamp": response.Timestamp, "epoch": response.LeaderEpoch}
}

func endOffset(topic string, level int8) int64 {
	response := listOffset(topic, latest, level, listOffsetsMax)
	Same(response["error"], nil)
	return response["offset"].(int64)
}

func fetch(topic string, offset int64) fields {
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.FetchOffset, partition.PartitionMaxBytes = offset, 1
	request := kmsg.NewPtrFetchRequest()
	request.Topics = []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{partition}}}
	// A broker may respond without records while a remote read is slow.
	for {
		response := Must(request.RequestWith(always, connection(listOffsetsMax))).Topics[0].Partitions[0]
		if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
			return fields{"error": outcome(err, "")}
		}
		all := fields{"high watermark": response.HighWatermark, "last stable": response.LastStableOffset, "start": response.LogStartOffset}
		if len(response.RecordBatches) > 0 {
			all["first batch"] = binary.BigEndian.Uint64(response.RecordBatches)
		}
		if len(response.RecordBatches) > 0 || response.HighWatermark <= offset || request.MinBytes > 0 {
			return all
		}
		request.MinBytes, request.MaxWaitMillis = 1, 5000
	}
}

// connection sends requests as they are. A client would retry some errors, and hide them.
func connection(listOffsetsVersion int16) *kgo.Broker {
	if connections[listOffsetsVersion] == nil {
		versions := kversion.Stable()
		versions.SetMaxKeyVersion(kmsg.ListOffsets.Int16(), listOffsetsVersion)
		versions.SetMaxKeyVersion(kmsg.Fetch.Int16(), fetchVersion)
		connections[listOffsetsVersion] = client(kgo.MaxVersions(versions)).SeedBrokers()[0]
	}
	return connections[listOffsetsVersion]
}

func outcome(err error, message string) string {
	var code *kerr.Error
	if errors.As(err, &code) {
		return strings.TrimSpace(fmt.Sprint(code.Message, " ", message))
	}
	Check(err)
	return "ok"
}
