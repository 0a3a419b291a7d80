import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** A producer that numbers its records. */
final class Writer implements Runnable {
    private static final int PARTITION_COUNT = 4;
    // With padding, batches fill faster than a node responds. Only then does a partition have several in flight.
    private static final int VALUE_SIZE = 100;

    private final int index;
    private final String name;
    private final boolean isTransactional;
    private final KafkaProducer<byte[], byte[]> producer;
    private final Map<String, Integer> numbers = new HashMap<>();
    private int transaction;

    Writer(int index, String name) {
        this.index = index;
        this.name = name;
        isTransactional = name.contains("transactional");
        var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", Client.BOOTSTRAP));
        if (isTransactional) {
            settings.put("transactional.id", name);
        }
        producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    }

    @Override
    public void run() {
        if (isTransactional) {
            producer.initTransactions();
            for (; !Client.stopping; transaction++) {
                System.out.println(writeTransaction());
            }
        } else {
            System.out.println(writeIdempotently());
        }
        System.out.println("stopped " + index);
    }

    private String writeIdempotently() {
        boolean trickles = name.contains("trickle");
        int count = 0;
        for (; !Client.stopping; count++) {
            send(count);
            if (trickles) {
                LockSupport.parkNanos(5_000_000);
            }
        }
        producer.flush();
        return "ended " + index + " " + count;
    }

    private String writeTransaction() {
        numbers.clear();
        int count = 4 << (transaction % 11);
        String report = "ended " + index + " 0";
        producer.beginTransaction();
        try {
            for (int at = 0; at < count; at++) {
                send(at);
            }
            if (transaction % 4 != 3) {
                producer.commitTransaction();
                return "ended " + index + " " + count;
            }
            if (transaction % 8 == 3) {
                producer.flush();
            }
        } catch (KafkaException error) {
            // If the error is fatal, the abort throws too.
            System.err.println(name + " must abort transaction " + transaction + ": " + error + ", caused by " + error.getCause());
            report = "failed " + index;
        }
        producer.abortTransaction();
        return report;
    }

    private void send(int turn) {
        String topic = Client.topics.get(turn % 2 == 0 ? 0 : Client.topics.size() - 1);
        int number = numbers.merge(topic, 1, Integer::sum) - 1;
        byte[] value = ByteBuffer.allocate(VALUE_SIZE).put((byte) index).putInt(transaction).putInt(number).array();
        producer.send(new ProducerRecord<>(topic, number % PARTITION_COUNT, null, value), (metadata, error) -> {
            // In a transaction, the commit reports the error.
            if (error != null && !isTransactional) {
                Client.fatal(name, error);
            }
        });
    }
}
