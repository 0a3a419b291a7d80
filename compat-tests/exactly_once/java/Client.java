import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.CopyOnWriteArrayList;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/** The Java client. ../judge/clients.go describes its input, its records and its reports. */
final class Client {
    static final String BOOTSTRAP = System.getenv("BOOTSTRAP");
    static final List<String> topics = new CopyOnWriteArrayList<>();
    static volatile boolean stopping;

    public static void main(String[] producers) {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fatal(thread.getName(), error));
        var input = new Scanner(System.in);
        topics.add(input.next());
        for (int index = 0; index < producers.length; index++) {
            new Thread(new Writer(index, producers[index]), producers[index]).start();
        }
        new Thread(Client::consume, "member-1").start();
        new Thread(Client::consume, "member-2").start();
        input.forEachRemaining(topics::add);
        stopping = true;
    }

    static void fatal(String name, Throwable error) {
        error.printStackTrace();
        System.out.println("fatal error of " + name + ": " + error);
        Runtime.getRuntime().halt(1);
    }

    private static void consume() {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", BOOTSTRAP, "group.id", "java", "isolation.level", "read_committed", "auto.offset.reset", "earliest");
        var member = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        while (true) {
            if (member.subscription().size() < topics.size()) {
                member.subscribe(List.copyOf(topics));
            }
            var records = member.poll(Duration.ofMillis(100));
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
}
