// A stream of admin changes, and the comparison of each broker's metadata with what was acknowledged.

package main

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	. "compat/harness/talk"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	password   = "app-secret"
	iterations = 4096
	// Commits once, before the first node is replaced.
	idleGroup = "idle"
	// The client ids whose quotas the probes change. They are left out of comparisons.
	probePrefix = "probe-"
	roundPause  = time.Second
	// The stream deletes its topics after this many rounds.
	topicsKept = 3
)

// facts describe a cluster's metadata, such as "topic t" to its id, or "feature metadata.version" to its level.
type facts map[string]string

type metadata struct {
	// By broker: when its probe's changes were acknowledged.
	probed []timeline
	admin  *kadm.Client
	// For the main goroutine.
	brokers     brokers
	live        []int32
	producerIDs map[int64]bool

	// Held for a round of changes, and for a comparison.
	mutex    sync.Mutex
	expected facts
	newest   string
}

// newMetadata creates what the application needs, and one thing of every other kind.
func newMetadata() *metadata {
	m := &metadata{
		probed: make([]timeline, len(Bootstrap)), admin: kadm.NewClient(client(superUser())), brokers: connect(),
		producerIDs: map[int64]bool{}, expected: facts{},
	}
	for at := range Bootstrap {
		m.live = append(m.live, int32(*firstBroker+at))
	}
	Eventually(func() { Same(len(Must(m.admin.ListBrokers(always))), len(Bootstrap)) })
	for _, topic := range topics {
		m.brokers.change(createTopic(topic, partitionCount))
	}
	m.brokers.change(setConfig(kmsg.ConfigResourceTypeBroker, "", "log.retention.ms", "86400000"))
	m.addEntities(m.brokers, "app", idempotentTopic)
	offsets := kadm.Offsets{}
	offsets.AddOffset(idempotentTopic, 1, 42, -1)
	Eventually(func() { Check(m.admin.CommitAllOffsets(always, idleGroup, offsets)) })
	for _, id := range m.live {
		Eventually(func() { m.requireAll(m.expected, m.describe(id), id) })
	}
	return m
}

// start takes the present metadata as the state before the move, and begins to change it.
func (m *metadata) start() {
	m.awaitInSync(m.live)
	m.expected = m.describe(m.live[0])
	go m.stream()
	for at := range m.probed {
		go m.probe(at)
	}
}

// probe changes a quota through one broker. Each request has a new value, so the controllers must commit a record for it.
func (m *metadata) probe(at int) {
	broker := connect()[at]
	for rate := 1e6; ; rate++ {
		if _, err := send(broker, setQuota("client-id", fmt.Sprint(probePrefix, at), rate)); err == nil {
			m.probed[at].note()
		} else {
			requireRetriable(err)
		}
		time.Sleep(*probeInterval)
	}
}

func (m *metadata) stream() {
	brokers := connect()
	var deletable []string
	for round := 0; ; round++ {
		brokers = append(brokers[1:], brokers[0])
		name := fmt.Sprintf("stream-%05d", round)
		m.mutex.Lock()
		// A request that has timed out may still take effect later, and create a deleted topic again.
		if brokers.change(createTopic(name, 1), kerr.TopicAlreadyExists) == 1 {
			deletable = append(deletable, name)
		}
		m.expected["topic "+name], m.newest = "", name
		m.addEntities(brokers, name, name)
		if len(deletable) > topicsKept {
			topic := deletable[0]
			deletable = deletable[1:]
			request := &kmsg.DeleteTopicsRequest{TopicNames: []string{topic}, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}, TimeoutMillis: 5000}
			brokers.change(request, kerr.UnknownTopicOrPartition)
			delete(m.expected, "topic "+topic)
			delete(m.expected, "config "+topic+" retention.ms")
		}
		m.mutex.Unlock()
		time.Sleep(roundPause)
	}
}

// addEntities gives the topic a config, and creates a user with a credential, a quota and ACLs for the names that begin with its own.
func (m *metadata) addEntities(brokers brokers, user, topic string) {
	brokers.change(setConfig(kmsg.ConfigResourceTypeTopic, topic, "retention.ms", "7200000"))
	m.expected["config "+topic+" retention.ms"] = "7200000"

	brokers.change(setQuota("user", user, 1e9))
	m.expected["quota user "+user+" producer_byte_rate"] = fmt.Sprint(1e9)

	salt := []byte("salt of " + user)
	brokers.change(&kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
		Name: user, Mechanism: int8(kadm.ScramSha256), Iterations: iterations, Salt: salt,
		SaltedPassword: Must(pbkdf2.Key(sha256.New, password, salt, iterations, sha256.Size)),
	}}})
	m.expected[fmt.Sprint("scram ", user, " ", int8(kadm.ScramSha256))] = fmt.Sprint(iterations)

	if !*secured {
		return
	}
	request := &kmsg.CreateACLsRequest{}
	for _, kind := range []kmsg.ACLResourceType{kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup, kmsg.ACLResourceTypeTransactionalId} {
		acl := kmsg.CreateACLsRequestCreation{
			ResourceType: kind, ResourceName: user, ResourcePatternType: kmsg.ACLResourcePatternTypePrefixed,
			Principal: "User:" + user, Host: "*", Operation: kmsg.ACLOperationAll, PermissionType: kmsg.ACLPermissionTypeAllow,
		}
		request.Creations = append(request.Creations, acl)
		m.expected[fact("acl", kind, user, acl.ResourcePatternType, acl.Principal, acl.Host, acl.Operation)] = acl.PermissionType.String()
	}
	brokers.change(request)
}

func (m *metadata) expect(name, value string) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	m.expected[name] = value
}

// awaitInSync waits until the live brokers are the ISR of every partition, and each leads the partitions that prefer it.
func (m *metadata) awaitInSync(live []int32) {
	m.live = live
	elect := &kmsg.ElectLeadersRequest{TimeoutMillis: 5000}
	for _, id := range live {
		Eventually(func() {
			for name, partition := range m.partitions(id) {
				wanted := slices.DeleteFunc(slices.Clone(partition.Replicas), func(id int32) bool { return !slices.Contains(live, id) })
				require(slices.Equal(sorted(partition.ISR), sorted(wanted)), "broker %d: the ISR of %s is %v", id, name, partition.ISR)
			}
		})
	}
	Eventually(func() {
		for name, partition := range m.partitions(live[0]) {
			if preferred := partition.Replicas[0]; slices.Contains(live, preferred) && partition.Leader != preferred {
				_, err := send(m.broker(live[0]), elect)
				panic(fmt.Sprintf("%s is led by %d, not by %d: %v", name, partition.Leader, preferred, err))
			}
		}
	})
}

func (m *metadata) staysAsItIs(duration time.Duration) {
	before := m.partitions(m.live[0])
	for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		for _, id := range m.live {
			for name, is := range m.partitions(id) {
				was, isKnown := before[name]
				isSame := is.LeaderEpoch == was.LeaderEpoch && slices.Equal(sorted(is.ISR), sorted(was.ISR))
				require(!isKnown || isSame, "broker %d: %s was %+v, and is %+v", id, name, was, is)
			}
		}
	}
}

// compare checks each broker after a further round of changes, and returns the newest topic.
func (m *metadata) compare(live []int32) string {
	m.mutex.Lock()
	before := m.newest
	m.mutex.Unlock()
	Eventually(func() {
		require(m.mutex.TryLock(), "an admin change is not acknowledged")
		if m.newest == before {
			m.mutex.Unlock()
			panic("the admin changes do not go on")
		}
	})
	defer m.mutex.Unlock()
	for _, id := range live {
		Eventually(func() {
			found := m.describe(id)
			m.requireAll(m.expected, found, id)
			for name, value := range found {
				_, isExpected := m.expected[name]
				require(isExpected, "broker %d has the unexpected %s = %s", id, name, value)
			}
			m.expected = found
		})
		m.requireNewProducerID(id)
	}
	return m.newest
}

// requireAll takes an empty value for any: the id and the replicas of a new topic are not known before a broker describes them.
func (m *metadata) requireAll(wanted, found facts, id int32) {
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		value, isThere := found[name]
		require(isThere && (value == wanted[name] || wanted[name] == ""), "broker %d: %s is %q, not %q", id, name, value, wanted[name])
	}
}

// A broker that has started gets a new block of ids from the controller.
func (m *metadata) requireNewProducerID(id int32) {
	var producerID int64
	Eventually(func() {
		producerID = Must(send(m.broker(id), kmsg.NewPtrInitProducerIDRequest())).(*kmsg.InitProducerIDResponse).ProducerID
	})
	require(!m.producerIDs[producerID], "broker %d gives out the producer id %d again", id, producerID)
	m.producerIDs[producerID] = true
}

func (m *metadata) activeController() (id int32) {
	request := &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{
		{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}},
	}}
	Eventually(func() {
		id = Must(send(m.broker(m.live[0]), request)).(*kmsg.DescribeQuorumResponse).Topics[0].Partitions[0].LeaderID
	})
	return id
}

func (m *metadata) broker(id int32) *kgo.Broker {
	return m.brokers[int(id)-*firstBroker]
}

func (m *metadata) partitions(id int32) map[string]kmsg.MetadataResponseTopicPartition {
	all := map[string]kmsg.MetadataResponseTopicPartition{}
	for _, topic := range Must(send(m.broker(id), &kmsg.MetadataRequest{})).(*kmsg.MetadataResponse).Topics {
		for _, partition := range topic.Partitions {
			all[fmt.Sprintf("%s-%d", *topic.Topic, partition.Partition)] = partition
		}
	}
	return all
}

// describe returns the metadata as one broker has it.
func (m *metadata) describe(id int32) facts {
	found := facts{}
	get := func(request kmsg.Request) kmsg.Response { return Must(send(m.broker(id), request)) }

	cluster := get(&kmsg.MetadataRequest{}).(*kmsg.MetadataResponse)
	found["cluster"] = *cluster.ClusterID
	configs := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker}}}
	for _, topic := range cluster.Topics {
		replicas := make([][]int32, len(topic.Partitions))
		for _, partition := range topic.Partitions {
			replicas[partition.Partition] = partition.Replicas
		}
		found[fact("topic", *topic.Topic)] = fmt.Sprintf("%x %v", topic.TopicID, replicas)
		configs.Resources = append(configs.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: *topic.Topic})
	}
	for _, resource := range get(configs).(*kmsg.DescribeConfigsResponse).Resources {
		for _, config := range resource.Configs {
			if config.Source == kmsg.ConfigSourceDynamicTopicConfig || resource.ResourceType == kmsg.ConfigResourceTypeBroker {
				found[fact("config", resource.ResourceName, config.Name)] = *config.Value
			}
		}
	}
	for _, entry := range get(&kmsg.DescribeClientQuotasRequest{}).(*kmsg.DescribeClientQuotasResponse).Entries {
		for _, quota := range entry.Values {
			if entity := entry.Entity[0]; !strings.HasPrefix(*entity.Name, probePrefix) {
				found[fact("quota", entity.Type, *entity.Name, quota.Key)] = fmt.Sprint(quota.Value)
			}
		}
	}
	for _, user := range get(&kmsg.DescribeUserSCRAMCredentialsRequest{}).(*kmsg.DescribeUserSCRAMCredentialsResponse).Results {
		for _, credential := range user.CredentialInfos {
			found[fact("scram", user.User, credential.Mechanism)] = fmt.Sprint(credential.Iterations)
		}
	}
	if *secured {
		all := &kmsg.DescribeACLsRequest{
			ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
		}
		for _, on := range get(all).(*kmsg.DescribeACLsResponse).Resources {
			for _, acl := range on.ACLs {
				name := fact("acl", on.ResourceType, on.ResourceName, on.ResourcePatternType, acl.Principal, acl.Host, acl.Operation)
				found[name] = acl.PermissionType.String()
			}
		}
	}
	versions := kmsg.NewPtrApiVersionsRequest()
	versions.ClientSoftwareName, versions.ClientSoftwareVersion = "workload", "1"
	for _, feature := range get(versions).(*kmsg.ApiVersionsResponse).FinalizedFeatures {
		// Level 0 means the same as no level.
		if feature.MaxVersionLevel > 0 {
			found[fact("feature", feature.Name)] = fmt.Sprint(feature.MaxVersionLevel)
		}
	}
	limited, cancel := context.WithTimeout(always, 5*time.Second)
	defer cancel()
	Must(m.admin.FetchOffsets(limited, idleGroup)).Each(func(offset kadm.OffsetResponse) {
		found[fact("offset", offset.Topic, offset.Partition)] = fmt.Sprint(offset.At)
	})
	return found
}

func fact(words ...any) string {
	return strings.TrimSpace(fmt.Sprintln(words...))
}

func sorted(ids []int32) []int32 {
	return slices.Sorted(slices.Values(ids))
}
