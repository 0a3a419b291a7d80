import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes a payment, kills the partition's leader, and writes another. It runs under {@code sordini sandbox --nodes 3}. */
void main() throws Exception {
    Map<String, Object> config = Map.of("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
        var before = producer.send(new ProducerRecord<>("payments", 0, "customer-1", "before the kill")).get();
        // The response is {"leader":2}.
        String leader = sandbox("leader payments 0").replaceAll("\\D", "");
        sandbox("kill " + leader);
        var after = producer.send(new ProducerRecord<>("payments", 0, "customer-1", "after the kill")).get();
        sandbox("start " + leader);
        IO.println("wrote the offsets " + before.offset() + " and " + after.offset());
    }
}

/** Sends a line to the sandbox, and returns its response once it has taken effect. */
String sandbox(String line) throws IOException {
    try (var socket = SocketChannel.open(UnixDomainSocketAddress.of(System.getenv("SORDINI_SANDBOX")))) {
        socket.write(StandardCharsets.UTF_8.encode(line + "\n"));
        String response = new BufferedReader(Channels.newReader(socket, StandardCharsets.UTF_8)).readLine();
        if (response == null || response.contains("\"error\"")) {
            throw new IOException(line + ": " + response);
        }
        return response;
    }
}
