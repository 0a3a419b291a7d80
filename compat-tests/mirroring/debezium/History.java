import io.debezium.config.Configuration;
import io.debezium.relational.history.HistoryRecord;
import io.debezium.relational.history.HistoryRecordComparator;
import io.debezium.relational.history.SchemaHistory;
import io.debezium.relational.history.SchemaHistoryListener;
import io.debezium.storage.kafka.history.KafkaSchemaHistory;
import java.util.Map;

/**
 * Debezium's schema history. The arguments are the broker's address, and statements to store. Without statements, it recovers the history as
 * a connector does at its start, and prints each statement.
 */
final class History extends KafkaSchemaHistory {
    static void main(String[] arguments) throws InterruptedException {
        var history = new History();
        var config = Configuration.create()
            .with(SchemaHistory.NAME, "shop")
            .with(BOOTSTRAP_SERVERS, arguments[0])
            .with(TOPIC, "schema-history")
            // A busy machine needs longer than the default of ten seconds for the consumer to join its group.
            .with(RECOVERY_POLL_ATTEMPTS, 600)
            .build();
        history.configure(config, HistoryRecordComparator.INSTANCE, SchemaHistoryListener.NOOP, true);
        history.start();
        try {
            if (arguments.length == 1) {
                history.recoverRecords(record -> IO.println(record.document().getString(HistoryRecord.Fields.DDL_STATEMENTS)));
            } else {
                history.initializeStorage();
            }
            for (int position = 1; position < arguments.length; position++) {
                history.record(Map.of("server", "shop"), Map.of("position", position), "shop", arguments[position]);
            }
        } finally {
            history.stop();
        }
    }
}
