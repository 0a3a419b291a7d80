import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.function.IntSupplier;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** A producer that numbers its records. ../judge/workloads.go describes its workloads. */
final class Writer implements Runnable {
    private static final int PARTITION_COUNT = 4;
    // With padding, batches fill faster than a node responds. Only then does a partition have several in flight.
    private static final int VALUE_SIZE = 100;

    private final int index;
    private final String workload;
    private final String name;
    private final long pauseMs;
    private final boolean isTransactional;
    private final KafkaProducer<byte[], byte[]> producer;
    private final Map<String, Integer> numbers = new HashMap<>();
    private ConsumerGroupMetadata group;
    private int transaction;

    Writer(int index, String workload, String name, long pauseMs) {
        this.index = index;
        this.workload = workload;
        this.name = name;
        this.pauseMs = pauseMs;
        Map<String, Object> own = switch (workload) {
            case "transactions", "offsets" -> Map.of("transactional.id", name);
            case "acks-1" -> Map.of("acks", "1");
            default -> Map.of();
        };
        isTransactional = own.containsKey("transactional.id");
        producer = new KafkaProducer<>(Client.settings(own), new ByteArraySerializer(), new ByteArraySerializer());
    }

    @Override
    public void run() {
        if (isTransactional) {
            producer.initTransactions();
        }
        for (; !Client.stopping; transaction++) {
            numbers.clear();
            System.out.println(switch (workload) {
                case "stream" -> ended(writeStream());
                case "transactions" -> transact(this::sendMany);
                case "offsets" -> transact(this::writeRoundWithOffset);
                default -> ended(writeRound());
            });
            pause();
        }
        System.out.println("stopped " + index);
    }

    private int writeStream() {
        int count = 0;
        for (; !Client.stopping; count++) {
            send(topicOf(count));
            pause();
        }
        producer.flush();
        return count;
    }

    private int sendMany() {
        int count = 4 << (transaction % 11);
        for (int at = 0; at < count; at++) {
            send(topicOf(at));
        }
        return count;
    }

    private int writeRoundWithOffset() {
        if (group == null) {
            try (var consumer = Client.newConsumer(Map.of("group.id", name))) {
                group = consumer.groupMetadata();
            }
        }
        int count = writeRound();
        producer.sendOffsetsToTransaction(Map.of(new TopicPartition(topicOf(0), 0), new OffsetAndMetadata(transaction)), group);
        return count;
    }

    private int writeRound() {
        List<String> topics = Stream.of(topicOf(0), topicOf(1)).distinct().toList();
        for (int at = 0; at < PARTITION_COUNT; at++) {
            topics.forEach(this::send);
        }
        producer.flush();
        return topics.size() * PARTITION_COUNT;
    }

    /** Returns the report of a transaction. The argument sends its records, and returns their number. */
    private String transact(IntSupplier send) {
        producer.beginTransaction();
        int count = send.getAsInt();
        // The sender thread checks for unsent batches before it takes the next request. If it stalls in between, EndTxn overtakes them.
        // A commit then fails, and the records of an abort become part of the next transaction.
        producer.flush();
        if (transaction % 4 == 3) {
            producer.abortTransaction();
            return ended(0);
        }
        producer.commitTransaction();
        return ended(count);
    }

    private void send(String topic) {
        int number = numbers.merge(topic, 1, Integer::sum) - 1;
        byte[] value = ByteBuffer.allocate(VALUE_SIZE).put((byte) index).putInt(transaction).putInt(number).array();
        producer.send(new ProducerRecord<>(topic, number % PARTITION_COUNT, null, value), (metadata, error) -> {
            // In a transaction, the commit reports the error.
            if (error != null && !isTransactional) {
                Client.fatal(name, error);
            }
        });
    }

    private static String topicOf(int turn) {
        return Client.topics.get(turn % 2 == 0 ? 0 : Client.topics.size() - 1);
    }

    private String ended(int count) {
        return "ended " + index + " " + count;
    }

    private void pause() {
        LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(pauseMs));
    }
}
