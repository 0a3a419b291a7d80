import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes ten orders, and fails unless the cluster acknowledges them all. */
void main() throws ExecutionException, InterruptedException {
    Map<String, Object> config = Map.of(
        "bootstrap.servers", System.getenv().getOrDefault("KAFKA_BOOTSTRAP_SERVERS", "localhost:9092"),
        "acks", "all",
        "enable.idempotence", true,
        // By default the client waits 30 s for a frozen broker.
        "request.timeout.ms", 5000);

    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
        var deliveries = new ArrayList<Future<RecordMetadata>>();
        // Throws after a minute if no broker responds. Each send would wait that long, and only fail its future.
        producer.partitionsFor("orders");
        for (int number = 0; number < 10; number++) {
            deliveries.add(producer.send(new ProducerRecord<>("orders", "customer-" + number, "order " + number + " from java")));
        }
        for (var delivery : deliveries) {
            delivery.get();
        }
        IO.println("wrote 10 orders");
    }
}
