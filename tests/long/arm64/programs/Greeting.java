import java.util.Map;
import java.util.UUID;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes one record with Kafka's producer, and prints its offset with values that differ in each real run. */
public class Greeting {
    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", "localhost:9092", "metric.reporters", "");
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            long offset = producer.send(new ProducerRecord<>("greetings", "hello")).get().offset();
            System.out.printf("wrote offset %d: %s at %d%n", offset, UUID.randomUUID(), System.nanoTime());
        }
    }
}
