import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Semaphore;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** This service never returns its only permit, so it stalls at its second record. `sim service` shows where. */
public class Stalling {
    static final Semaphore LEDGER = new Semaphore(1);

    static void book() throws InterruptedException {
        LEDGER.acquire();
    }

    public static void main(String[] arguments) throws InterruptedException {
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", "localhost:9092", "group.id", "stalling", "enable.auto.commit", false,
            "auto.offset.reset", "earliest", "max.poll.records", 1);
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("orders"));
        while (true) {
            if (!consumer.poll(Duration.ofSeconds(10)).isEmpty()) {
                book();
                consumer.commitSync();
            }
        }
    }
}
