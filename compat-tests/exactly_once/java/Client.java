import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java client. ../judge/clients.go describes its input, its records and its reports. */
final class Client {
    static final List<String> topics = new CopyOnWriteArrayList<>();
    static volatile boolean stopping;

    private static final Duration POLL_TIMEOUT = Duration.ofMillis(100);

    public static void main(String[] arguments) throws ExecutionException, InterruptedException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fatal(thread.getName(), error));
        String group = arguments[0];
        topics.add(group + ".0");
        for (int index = 0; index + 1 < arguments.length; index++) {
            String[] words = arguments[index + 1].split(" ");
            String workload = words[0], name = words[1];
            long pauseMs = Long.parseLong(words[2]);
            new Thread(workload.equals("share") ? () -> share(name) : new Writer(index, workload, name, pauseMs), name).start();
        }
        new Thread(() -> consume(group), "member-1").start();
        new Thread(() -> consume(group), "member-2").start();
        for (var input = new Scanner(System.in); input.hasNext(); ) {
            switch (input.next()) {
                case "topic" -> topics.add(input.next());
                case "refusal" -> writeAfterRefusals();
                case "read" -> readCompacted(input.nextLong());
                default -> {}
            }
        }
        stopping = true;
    }

    static Map<String, Object> settings(Map<String, Object> own) {
        var settings = new HashMap<>(own);
        settings.put("bootstrap.servers", System.getenv("BOOTSTRAP"));
        return settings;
    }

    static KafkaConsumer<byte[], byte[]> newConsumer(Map<String, Object> own) {
        return new KafkaConsumer<>(settings(own), new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    static void fatal(String name, Throwable error) {
        error.printStackTrace();
        System.out.println("fatal error of " + name + ": " + error);
        Runtime.getRuntime().halt(1);
    }

    private static void consume(String group) {
        var member = newConsumer(Map.of("group.id", group, "isolation.level", "read_committed", "auto.offset.reset", "earliest"));
        while (true) {
            if (member.subscription().size() < topics.size()) {
                member.subscribe(List.copyOf(topics));
            }
            var records = member.poll(POLL_TIMEOUT);
            records.partitions().forEach(partition -> report(records.records(partition)));
        }
    }

    private static void report(List<ConsumerRecord<byte[], byte[]>> records) {
        for (int at = 0, first = 0; at < records.size(); at++) {
            long end = records.get(at).offset() + 1;
            if (at + 1 == records.size() || records.get(at + 1).offset() != end) {
                var start = records.get(first);
                System.out.println("consumed " + start.topic() + " " + start.partition() + " " + start.offset() + " " + end);
                first = at + 1;
            }
        }
    }

    private static void share(String group) {
        var settings = settings(Map.of("group.id", group));
        var member = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        member.subscribe(List.of("queue"));
        while (true) {
            member.poll(POLL_TIMEOUT).forEach(record -> System.out.println("shared " + record.partition() + " " + record.offset()));
        }
    }

    private static void writeAfterRefusals() throws ExecutionException, InterruptedException {
        try (var producer = new KafkaProducer<>(settings(Map.of()), new StringSerializer(), new StringSerializer())) {
            var tooLarge = new ProducerRecord<>("strict", 0, "key", "x".repeat(50_000));
            for (var refused : List.of(tooLarge, new ProducerRecord<String, String>("strict", 1, null, "no key"))) {
                try {
                    producer.send(refused).get();
                    throw new IllegalStateException("partition " + refused.partition() + " has accepted an invalid record");
                } catch (ExecutionException expected) {
                    System.err.println("partition " + refused.partition() + " has refused a first record, as it must: " + expected);
                }
                for (int later = 0; later < 3; later++) {
                    producer.send(new ProducerRecord<>("strict", refused.partition(), "key", "later")).get();
                }
            }
        }
        System.out.println("done");
    }

    private static void readCompacted(long end) {
        var partition = new TopicPartition("compacted", 0);
        try (var reader = newConsumer(Map.of("auto.offset.reset", "earliest"))) {
            reader.assign(List.of(partition));
            while (reader.position(partition) < end) {
                for (var record : reader.poll(POLL_TIMEOUT)) {
                    if (record.offset() < end) {
                        System.out.println("read " + record.offset() + " " + new String(record.value(), StandardCharsets.UTF_8));
                    }
                }
            }
        }
        System.out.println("done");
    }
}
