import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image by the class for Apache's or for Confluent's image, writes a record, and prints what a group reads. */
public final class PassRecord {
    public static void main(String[] arguments) throws Exception {
        var image = DockerImageName.parse("sordini");
        if (arguments[0].equals("apache")) {
            try (var kafka = new KafkaContainer(image.asCompatibleSubstituteFor("apache/kafka"))) {
                kafka.start();
                pass(kafka.getBootstrapServers());
            }
        } else {
            try (var kafka = new ConfluentKafkaContainer(image.asCompatibleSubstituteFor("confluentinc/cp-kafka"))) {
                kafka.start();
                pass(kafka.getBootstrapServers());
            }
        }
    }

    private static void pass(String servers) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", servers, "group.id", "readers", "auto.offset.reset", "earliest");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
             var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            producer.send(new ProducerRecord<>("greetings", "hello")).get();
            consumer.subscribe(List.of("greetings"));
            consumer.poll(Duration.ofSeconds(30)).forEach(record -> System.out.println("read " + record.value()));
        }
    }
}
