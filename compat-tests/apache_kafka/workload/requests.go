// Admin requests to a chosen broker. An admin client would choose the broker itself, and hide one that does not forward.

package main

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"time"

	. "compat/harness/talk"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type brokers []*kgo.Broker

// connect returns a connection to each address of BOOTSTRAP, in that order.
func connect() (all brokers) {
	for _, address := range Bootstrap {
		all = append(all, client(superUser(), kgo.SeedBrokers(address)).SeedBrokers()[0])
	}
	return all
}

// change sends the request to one broker after the other until it succeeds, and returns the number of attempts.
// After the first attempt, an error in `done` means that an earlier attempt has succeeded.
func (all brokers) change(request kmsg.Request, done ...error) int {
	for attempt := 1; ; attempt++ {
		_, err := send(all[(attempt-1)%len(all)], request)
		if err == nil || attempt > 1 && slices.Contains(done, err) {
			return attempt
		}
		requireRetriable(err)
		time.Sleep(backoff)
	}
}

// requireRetriable accepts the errors of connections, and the error codes that Kafka's clients retry.
func requireRetriable(err error) {
	var code *kerr.Error
	require(!errors.As(err, &code) || code.Retriable, "an admin request failed: %v", err)
}

// send returns the first error code anywhere in the response as an error.
func send(broker *kgo.Broker, request kmsg.Request) (kmsg.Response, error) {
	response, err := broker.Request(always, request)
	if err != nil {
		return nil, err
	}
	return response, kerr.ErrorForCode(errorCode(reflect.ValueOf(response).Elem()))
}

// Three consecutive ids belong to the three partitions of __transaction_state. Each has a connection of its own, because a broker
// handles one request of a connection at a time.
func initTransactionalIDs(broker int) {
	for at := range 3 {
		request := kmsg.NewPtrInitProducerIDRequest()
		request.TransactionalID, request.TransactionTimeoutMillis = kmsg.StringPtr(fmt.Sprint("pending-", at)), 60_000
		go func() {
			_, err := send(connect()[broker-*firstBroker], request)
			fmt.Fprintf(os.Stderr, "InitProducerId of %s: %v\n", *request.TransactionalID, err)
		}()
	}
}

func errorCode(value reflect.Value) (code int16) {
	switch value.Kind() {
	case reflect.Slice:
		for at := 0; at < value.Len() && code == 0; at++ {
			code = errorCode(value.Index(at))
		}
	case reflect.Struct:
		if field := value.FieldByName("ErrorCode"); field.IsValid() {
			code = int16(field.Int())
		}
		for at := 0; at < value.NumField() && code == 0; at++ {
			code = errorCode(value.Field(at))
		}
	}
	return code
}

// createTopic names the replicas, because Apache Kafka refuses a replication factor that needs a broker which is shutting down.
func createTopic(name string, partitions int) kmsg.Request {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	for partition := range partitions {
		assignment := kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(partition)}
		for at := range Replicas {
			assignment.Replicas = append(assignment.Replicas, int32(*firstBroker+(partition+at)%Replicas))
		}
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, assignment)
	}
	return &kmsg.CreateTopicsRequest{TimeoutMillis: 5000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
}

func setConfig(kind kmsg.ConfigResourceType, resource, name, value string) kmsg.Request {
	return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kind, ResourceName: resource,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}}
}

func setQuota(kind, name string, rate float64) kmsg.Request {
	return &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: kind, Name: &name}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: rate}},
	}}}
}
