import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

final Duration IDLE_TIMEOUT = Duration.ofSeconds(10);
// Each instance needs a name of its own, which it keeps when it restarts.
final String INSTANCE = "invoicing-1";

/**
 * Writes exactly one invoice for each order, until none has arrived for ten seconds.
 *
 * <p>The invoices and the offsets of their orders are committed in one transaction. Any error ends the program, and the next run continues
 * after the last commit. Consumers of the invoices need isolation.level=read_committed.
 */
void main() {
    String servers = System.getenv().getOrDefault("KAFKA_BOOTSTRAP_SERVERS", "localhost:9092");
    Map<String, Object> consumerConfig = Map.of(
        "bootstrap.servers", servers,
        "group.id", "invoicing",
        // After a crash, the instance gets its partitions back without waiting for its old session to time out.
        "group.instance.id", INSTANCE,
        "auto.offset.reset", "earliest",
        "enable.auto.commit", false,
        "isolation.level", "read_committed",
        "request.timeout.ms", 5000);
    Map<String, Object> producerConfig = Map.of(
        "bootstrap.servers", servers,
        // Implies idempotence and acks=all.
        "transactional.id", INSTANCE,
        "request.timeout.ms", 5000);

    try (var consumer = new KafkaConsumer<>(consumerConfig, new StringDeserializer(), new StringDeserializer());
         var producer = new KafkaProducer<>(producerConfig, new StringSerializer(), new StringSerializer())) {
        // Fences the previous run, and aborts its open transaction.
        producer.initTransactions();
        consumer.subscribe(List.of("orders"));
        while (true) {
            var orders = consumer.poll(IDLE_TIMEOUT);
            if (orders.nextOffsets().isEmpty()) {
                break;
            }
            producer.beginTransaction();
            for (var order : orders) {
                producer.send(new ProducerRecord<>("invoices", order.key(), "invoice for " + order.value()));
            }
            producer.sendOffsetsToTransaction(orders.nextOffsets(), consumer.groupMetadata());
            // Throws if any send has failed.
            producer.commitTransaction();
            IO.println("committed " + orders.count() + " invoices");
        }
    }
}
