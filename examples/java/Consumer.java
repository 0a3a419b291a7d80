import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

final Duration IDLE_TIMEOUT = Duration.ofSeconds(10);

/** Prints each order at least once, until none has arrived for ten seconds. */
void main() {
    Map<String, Object> config = Map.of(
        "bootstrap.servers", System.getenv().getOrDefault("KAFKA_BOOTSTRAP_SERVERS", "localhost:9092"),
        "group.id", "java-readers",
        "auto.offset.reset", "earliest",
        "enable.auto.commit", false,
        "isolation.level", "read_committed",
        // By default the client waits 30 s for a frozen broker.
        "request.timeout.ms", 5000);

    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
        // Throws if no broker responds, which poll does not tell from an empty topic.
        consumer.partitionsFor("orders", IDLE_TIMEOUT);
        consumer.subscribe(List.of("orders"));
        while (true) {
            var orders = consumer.poll(IDLE_TIMEOUT);
            // A poll that has only passed transaction markers has no records either, but it has offsets.
            if (orders.nextOffsets().isEmpty()) {
                break;
            }
            for (var order : orders) {
                IO.println(order.key() + ": " + order.value());
            }
            // Commit after the work, so that a crash repeats orders and loses none.
            consumer.commitSync();
        }
    }
}
