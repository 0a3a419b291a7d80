import static java.util.Map.entry;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp.OpType;
import org.apache.kafka.clients.admin.ListGroupsOptions;
import org.apache.kafka.clients.admin.ListShareGroupOffsetsSpec;
import org.apache.kafka.clients.admin.ShareGroupDescription;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.GroupType;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.config.ConfigResource.Type;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** The scenarios with share groups. A group has its topic's name, and begins at the topic's first record. */
final class Shares {
    static final Map<String, Talk.Scenario> SCENARIOS = Map.ofEntries(
        entry("share-group", Shares::group),
        entry("share-acknowledge", Shares::acknowledge),
        entry("share-kill-9", Shares::kills),
        entry("share-admin", Shares::admin));

    private static final Admin ADMIN = Admin.create(Map.of("bootstrap.servers", Talk.BOOTSTRAP));

    private Shares() {}

    /** A member, with all that came to it. */
    private static final class Member implements AutoCloseable {
        final KafkaShareConsumer<byte[], byte[]> consumer;
        final List<ConsumerRecord<byte[], byte[]>> records = new ArrayList<>();

        Member(String topic, String mode) {
            consumer = new KafkaShareConsumer<>(Map.of("bootstrap.servers", Talk.BOOTSTRAP, "group.id", topic, "max.poll.records", 10,
                "share.acknowledgement.mode", mode), new ByteArrayDeserializer(), new ByteArrayDeserializer());
            consumer.subscribe(List.of(topic));
        }

        List<ConsumerRecord<byte[], byte[]>> poll() {
            List<ConsumerRecord<byte[], byte[]>> polled = new ArrayList<>();
            consumer.poll(Duration.ofMillis(50)).forEach(polled::add);
            records.addAll(polled);
            return polled;
        }

        /** Whether the broker has confirmed all that was acknowledged since the last time. */
        boolean commit() {
            return consumer.commitSync().values().stream().noneMatch(failure -> {
                failure.ifPresent(System.err::println);
                return failure.isPresent();
            });
        }

        @Override public void close() {
            consumer.close();
        }
    }

    private static void create(String topic) throws Exception {
        Scenarios.create(topic, 1, Map.of());
        Scenarios.alter(Type.GROUP, topic, Scenarios.op("share.auto.offset.reset", "earliest", OpType.SET)).get();
    }

    /** In batches of ten, of which a member takes whole ones. */
    private static void produce(String topic, int first, int last) throws Exception {
        try (var producer = Scenarios.producer(Map.of())) {
            for (int number = first; number < last; number += 10) {
                Scenarios.numbers(topic, number, Math.min(last, number + 10)).forEach(producer::send);
                producer.flush();
            }
        }
    }

    private static void together(List<Member> members, Callable<Boolean> wanted) throws Exception {
        Talk.eventually(() -> {
            members.forEach(Member::poll);
            Talk.same(wanted.call(), true);
            return null;
        });
    }

    private static ShareGroupDescription describe(String group) throws Exception {
        return ADMIN.describeShareGroups(List.of(group)).describedGroups().get(group).get();
    }

    /** How many members have the topic's partition. */
    private static long assigned(String topic) throws Exception {
        return describe(topic).members().stream()
            .filter(member -> member.assignment().topicPartitions().equals(Set.of(new TopicPartition(topic, 0)))).count();
    }

    private static void group(String topic) throws Exception {
        create(topic);
        try (Member a = new Member(topic, "implicit"); Member b = new Member(topic, "implicit")) {
            together(List.of(a, b), () -> assigned(topic) == 2);
            produce(topic, 0, 500);
            together(List.of(a, b), () -> 500 <= a.records.size() + b.records.size());
            Talk.same(a.commit() && b.commit(), true);
            Talk.same(Stream.of(a, b).flatMap(member -> Scenarios.texts(member.records).stream()).sorted().toList(), Scenarios.texts(0, 500));
            Talk.same(a.records.isEmpty() || b.records.isEmpty(), false);
        }
        Talk.broker("restart");
        produce(topic, 500, 505);
        try (Member c = new Member(topic, "implicit")) {
            together(List.of(c), () -> 5 <= c.records.size());
            Talk.same(Scenarios.texts(c.records), Scenarios.texts(500, 505));
        }
    }

    private static void acknowledge(String topic) throws Exception {
        create(topic);
        produce(topic, 0, 10);
        Map<Long, List<Integer>> deliveries = new TreeMap<>();
        try (Member member = new Member(topic, "explicit")) {
            Callable<Void> turn = () -> {
                for (ConsumerRecord<byte[], byte[]> record : member.poll()) {
                    int delivery = record.deliveryCount().get();
                    deliveries.computeIfAbsent(record.offset(), offset -> new ArrayList<>()).add(delivery);
                    member.consumer.acknowledge(record, answer(record.offset(), delivery));
                }
                Talk.same(member.commit(), true);
                return null;
            };
            Talk.eventually(() -> {
                turn.call();
                Talk.same(deliveries.getOrDefault(9L, List.of()).size(), 5);
                return null;
            });
            produce(topic, 10, 11);
            Talk.eventually(() -> {
                turn.call();
                Talk.same(deliveries.containsKey(10L), true);
                return null;
            });
        }
        Map<Long, List<Integer>> wanted = new TreeMap<>(Map.of(9L, List.of(1, 2, 3, 4, 5)));
        for (long offset : List.of(0L, 1L, 2L, 6L, 7L, 8L, 10L)) {
            wanted.put(offset, List.of(1));
        }
        for (long offset : List.of(3L, 4L, 5L)) {
            wanted.put(offset, List.of(1, 2));
        }
        Talk.same(deliveries, wanted);
    }

    private static AcknowledgeType answer(long offset, int delivery) {
        if (offset == 9 || 3 <= offset && offset < 6 && delivery == 1) {
            return AcknowledgeType.RELEASE;
        }
        return 6 <= offset && offset < 9 ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT;
    }

    /** What was confirmed before a kill does not come after it, and all comes. */
    private static void kills(String topic) throws Exception {
        create(topic);
        Set<Long> confirmed = new HashSet<>();
        Set<Long> seen = new HashSet<>();
        try (Member member = new Member(topic, "explicit")) {
            for (int kill = 1; kill <= 3; kill++) {
                produce(topic, kill * 1000 - 1000, kill * 1000);
                int before = confirmed.size();
                Thread killer = new Thread(() -> {
                    try {
                        Talk.broker("kill");
                    } catch (IOException ended) {
                        throw new UncheckedIOException(ended);
                    }
                });
                long deadline = System.nanoTime() + 120_000_000_000L;
                while (killer.getState() != Thread.State.TERMINATED || seen.size() < kill * 1000) {
                    Talk.same(System.nanoTime() < deadline, true);
                    take(member, seen, confirmed);
                    if (before + 300 <= confirmed.size() && killer.getState() == Thread.State.NEW) {
                        killer.start();
                    }
                }
            }
            // What was not confirmed can come again, and is older than this one.
            produce(topic, 3000, 3001);
            Talk.eventually(() -> {
                take(member, seen, confirmed);
                Talk.same(confirmed.contains(3000L), true);
                return null;
            });
        }
        Talk.same(seen.size(), 3001);
        System.err.println(confirmed.size() + " confirmed");
        Talk.eventually(() -> {
            Talk.same(offsets(topic).get(new TopicPartition(topic, 0)).endsWith(" 0"), true);
            return null;
        });
    }

    private static void take(Member member, Set<Long> seen, Set<Long> confirmed) {
        try {
            List<Long> taken = new ArrayList<>();
            for (ConsumerRecord<byte[], byte[]> record : member.poll()) {
                Talk.same(confirmed.contains(record.offset()) ? record.offset() + " again" : "", "");
                taken.add(record.offset());
                member.consumer.acknowledge(record);
            }
            seen.addAll(taken);
            if (member.commit()) {
                confirmed.addAll(taken);
            }
        } catch (KafkaException away) {
            System.err.println(away);
        }
    }

    /** Where a group's partitions start, which can be before the last that was acknowledged, and their lag. */
    private static Map<TopicPartition, String> offsets(String group) throws Exception {
        Map<TopicPartition, String> offsets = new HashMap<>();
        ADMIN.listShareGroupOffsets(Map.of(group, new ListShareGroupOffsetsSpec())).partitionsToOffsetInfo(group).get().forEach(
            (partition, seen) -> offsets.put(partition, seen == null ? "none" : seen.startOffset() + " " + seen.lag().orElse(-1L)));
        return offsets;
    }

    private static List<String> listed(String group) throws Exception {
        return ADMIN.listGroups(new ListGroupsOptions().withTypes(Set.of(GroupType.SHARE))).all().get().stream()
            .filter(listing -> listing.groupId().equals(group)).map(listing -> listing.groupState().get() + " " + listing.protocol()).toList();
    }

    private static void admin(String topic) throws Exception {
        TopicPartition partition = new TopicPartition(topic, 0);
        create(topic);
        produce(topic, 0, 20);
        Talk.same(listed(topic), List.of());
        Scenarios.refused(ADMIN.describeShareGroups(List.of(topic)).all(), "GroupIdNotFoundException", "Group share-admin not found.");
        Scenarios.refused(ADMIN.deleteShareGroups(List.of(topic)).all(), "GroupIdNotFoundException", null);
        try (Member member = new Member(topic, "implicit")) {
            together(List.of(member), () -> member.records.size() == 20);
            Talk.same(member.commit(), true);
            Talk.same(listed(topic), List.of("Stable share"));
            ShareGroupDescription seen = describe(topic);
            Talk.same(seen.groupState() + " " + seen.coordinator().id() + " " + seen.members().size() + " " + assigned(topic), "Stable 1 1 1");
            Talk.eventually(() -> {
                Talk.same(offsets(topic).get(partition).endsWith(" 0"), true);
                return null;
            });
            Scenarios.refused(ADMIN.alterShareGroupOffsets(topic, Map.of(partition, 5L)).all(), "GroupNotEmptyException", null);
            Scenarios.refused(ADMIN.deleteShareGroupOffsets(topic, Set.of(topic)).all(), "GroupNotEmptyException", null);
            Scenarios.refused(ADMIN.deleteShareGroups(List.of(topic)).all(), "GroupNotEmptyException", null);
        }
        Talk.eventually(() -> {
            Talk.same(listed(topic), List.of("Empty share"));
            return null;
        });
        ADMIN.alterShareGroupOffsets(topic, Map.of(partition, 5L)).all().get();
        Talk.same(offsets(topic), Map.of(partition, "5 15"));
        try (Member member = new Member(topic, "implicit")) {
            together(List.of(member), () -> 15 <= member.records.size());
            Talk.same(Scenarios.texts(member.records), Scenarios.texts(5, 20));
        }
        ADMIN.deleteShareGroupOffsets(topic, Set.of(topic)).all().get();
        Talk.same(offsets(topic), Map.of());
        ADMIN.deleteShareGroups(List.of(topic)).all().get();
        Talk.same(listed(topic), List.of());
    }
}
