package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	. "compat/harness/talk"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The scenarios with share groups. A group has its topic's name, and begins at the topic's first record.
var shareScenarios = map[string]Scenario{
	"share-group":       shareGroup,
	"share-acknowledge": shareAcknowledge,
	"share-kill-9":      shareKills,
	"share-admin":       shareAdmin,
}

// A sharer is a member of a share group, with all that came to it.
type sharer struct {
	*kgo.Client
	records []*kgo.Record
	refused atomic.Int64
}

func joinShare(topic string) *sharer {
	s := &sharer{}
	s.Client = client(kgo.ShareGroup(topic), kgo.ConsumeTopics(topic), kgo.ShareMaxRecords(10), kgo.MaxConcurrentFetches(1),
		kgo.FetchMaxWait(50*time.Millisecond), kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if !results.Ok() {
				s.refused.Add(1)
			}
		}))
	return s
}

func (s *sharer) poll() []*kgo.Record {
	soon, cancel := context.WithTimeout(always, 50*time.Millisecond)
	defer cancel()
	polled := s.PollFetches(soon).Records()
	s.records = append(s.records, polled...)
	return polled
}

// commit says whether the broker has confirmed what was acknowledged since the last time.
func (s *sharer) commit() bool {
	before := s.refused.Load()
	soon, cancel := context.WithTimeout(always, 30*time.Second)
	defer cancel()
	return s.FlushAcks(soon) == nil && s.refused.Load() == before
}

func createShared(topic string) {
	create(topic, 1)
	request, group, config := kmsg.NewPtrIncrementalAlterConfigsRequest(), kmsg.NewIncrementalAlterConfigsRequestResource(), kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	config.Name, config.Value = "share.auto.offset.reset", kmsg.StringPtr("earliest")
	group.ResourceType, group.ResourceName, group.Configs = kmsg.ConfigResourceTypeGroupConfig, topic, append(group.Configs, config)
	request.Resources = append(request.Resources, group)
	Check(kerr.ErrorForCode(Must(request.RequestWith(always, client())).Resources[0].ErrorCode))
}

// sendBatches produces in batches of ten, of which a member takes whole ones.
func sendBatches(topic string, first, last int) {
	producer := client()
	defer producer.Close()
	for ; first < last; first += 10 {
		Check(producer.ProduceSync(always, records(topic, Numbers(first, min(last, first+10)))...).FirstErr())
	}
}

func shareGroup(topic string) string {
	createShared(topic)
	a, b := joinShare(topic), joinShare(topic)
	Eventually(func() {
		seen := Must(admin.DescribeShareGroups(always, topic))[topic]
		Check(seen.Err)
		Same(len(seen.Members), 2)
		for _, member := range seen.Members {
			Same(member.Assignment.Lookup(topic, 0), true)
		}
	})
	sendBatches(topic, 0, 500)
	Eventually(func() {
		a.poll()
		b.poll()
		Same(len(a.records)+len(b.records) >= 500, true)
	})
	Same(len(a.records) > 0 && len(b.records) > 0, true)
	for _, member := range []*sharer{a, b} {
		member.MarkAcks(kgo.AckAccept)
		Same(member.commit(), true)
		member.Close()
	}
	Same(sorted(append(a.records, b.records...)), Numbers(0, 500))
	Broker("restart")
	sendBatches(topic, 500, 505)
	c := joinShare(topic)
	defer c.Close()
	Eventually(func() { c.poll(); Same(len(c.records) >= 5, true) })
	Same(values(c.records), Numbers(500, 505))
	return ""
}

func shareAcknowledge(topic string) string {
	createShared(topic)
	sendBatches(topic, 0, 10)
	member := joinShare(topic)
	defer member.Close()
	deliveries := map[int64][]int32{}
	until := func(offset int64, times int) {
		Eventually(func() {
			for _, record := range member.poll() {
				at, delivery := record.Offset, record.DeliveryCount()
				deliveries[at] = append(deliveries[at], delivery)
				switch {
				case at == 9 || 3 <= at && at < 6 && delivery == 1:
					record.Ack(kgo.AckRelease)
				case 6 <= at && at < 9:
					record.Ack(kgo.AckReject)
				default:
					record.Ack(kgo.AckAccept)
				}
			}
			Same(member.commit(), true)
			Same(len(deliveries[offset]), times)
		})
	}
	until(9, 5)
	sendBatches(topic, 10, 11)
	until(10, 1)
	once, twice := []int32{1}, []int32{1, 2}
	Same(deliveries, map[int64][]int32{0: once, 1: once, 2: once, 3: twice, 4: twice, 5: twice, 6: once, 7: once, 8: once,
		9: {1, 2, 3, 4, 5}, 10: once})
	return ""
}

// shareKills: what was confirmed before a kill does not come after it, and all comes.
func shareKills(topic string) string {
	createShared(topic)
	member := joinShare(topic)
	defer member.Close()
	seen, confirmed := map[int64]bool{}, map[int64]bool{}
	take := func() {
		taken := member.poll()
		for _, record := range taken {
			if confirmed[record.Offset] {
				panic(fmt.Sprint(record.Offset, " again"))
			}
			seen[record.Offset] = true
			record.Ack(kgo.AckAccept)
		}
		if member.commit() {
			for _, record := range taken {
				confirmed[record.Offset] = true
			}
		}
	}
	for kill := range 3 {
		sendBatches(topic, kill*1000, kill*1000+1000)
		wanted, killed := len(confirmed)+300, make(chan struct{})
		begun, ended := false, false
		deadline := time.Now().Add(120 * time.Second)
		for !ended || len(seen) < kill*1000+1000 {
			Same(time.Now().Before(deadline), true)
			take()
			if !begun && len(confirmed) >= wanted {
				begun = true
				go func() { Broker("kill"); close(killed) }()
			}
			select {
			case <-killed:
				ended = true
			default:
			}
		}
	}
	sendBatches(topic, 3000, 3001) // what was not confirmed can come again, and is older than this one
	for deadline := time.Now().Add(60 * time.Second); !confirmed[3000]; take() {
		Same(time.Now().Before(deadline), true)
	}
	Same(len(seen), 3001)
	Eventually(func() { Same(strings.HasSuffix(shareOffsets(topic), " 0"), true) })
	return fmt.Sprint(len(confirmed), " confirmed")
}

// shareOffsets is where the group's partition starts, which can be before the last that was acknowledged, and its lag.
func shareOffsets(topic string) string {
	group := Must(admin.DescribeShareGroupOffsets(always, topic))[topic]
	Check(group.Err)
	seen, there := group.Offsets.Lookup(topic, 0)
	if !there {
		return ""
	}
	Check(seen.Err)
	return fmt.Sprint(seen.StartOffset, " ", seen.Lag)
}

func shareAdmin(topic string) string {
	createShared(topic)
	sendBatches(topic, 0, 20)
	describe := func() kadm.DescribedShareGroup { return Must(admin.DescribeShareGroups(always, topic))[topic] }
	listed := func() string {
		groups := Must(admin.ListGroupsByType(always, []string{"share"}))
		return groups[topic].State + " " + groups[topic].ProtocolType
	}
	alter := func(offset int64) error {
		var offsets kadm.Offsets
		offsets.AddOffset(topic, 0, offset, -1)
		answer, err := admin.AlterShareGroupOffsets(always, topic, offsets)
		if err != nil {
			return err
		}
		return answer.Error()
	}
	remove := func() error { return Must(admin.DeleteGroups(always, topic))[topic].Err }
	refused(describe().Err, kerr.GroupIDNotFound, "")
	refused(remove(), kerr.GroupIDNotFound, "")
	member := joinShare(topic)
	Eventually(func() { member.poll(); Same(len(member.records), 20) })
	member.MarkAcks(kgo.AckAccept)
	Same(member.commit(), true)
	Same(listed(), "Stable share")
	seen := describe()
	Check(seen.Err)
	Same(fmt.Sprint(seen.GroupState, " ", seen.Coordinator.NodeID, " ", len(seen.Members)), "Stable 1 1")
	Same(seen.Members[0].Assignment.Lookup(topic, 0), true)
	Eventually(func() { Same(strings.HasSuffix(shareOffsets(topic), " 0"), true) })
	refused(alter(5), kerr.NonEmptyGroup, "")
	refused(remove(), kerr.NonEmptyGroup, "")
	member.Close()
	Eventually(func() { Same(listed(), "Empty share") })
	Check(alter(5))
	Same(shareOffsets(topic), "5 15")
	member = joinShare(topic)
	Eventually(func() { member.poll(); Same(len(member.records) >= 15, true) })
	Same(values(member.records), Numbers(5, 20))
	member.Close()
	Check(Must(admin.DeleteShareGroupOffsets(always, topic, topic)).Error())
	Same(shareOffsets(topic), "")
	Check(remove())
	Same(slices.Contains(Must(admin.ListGroups(always)).Groups(), topic), false)
	return ""
}
