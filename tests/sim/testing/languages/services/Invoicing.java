import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes an invoice for each order. With BUG=1 it commits without waiting for the acknowledgements. */
public class Invoicing {
    public static void main(String[] arguments) throws Exception {
        var settings = new HashMap<String, Object>();
        settings.put("bootstrap.servers", System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
        settings.put("security.protocol", "SASL_SSL");
        settings.put("sasl.mechanism", "PLAIN");
        settings.put("sasl.jaas.config",
            "org.apache.kafka.common.security.plain.PlainLoginModule required username='invoicing' password='any';");
        settings.put("metric.reporters", "");
        settings.put("linger.ms", 50);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());

        settings.put("group.id", "invoicing");
        settings.put("auto.offset.reset", "earliest");
        settings.put("enable.auto.commit", false);
        settings.put("session.timeout.ms", 6000);
        settings.put("heartbeat.interval.ms", 2000);
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("orders"));

        while (true) {
            var sends = new ArrayList<Future<?>>();
            for (var order : consumer.poll(Duration.ofSeconds(5))) {
                var invoice = "{\"order\": %s, \"invoice\": \"%s\"}".formatted(order.value(), UUID.randomUUID());
                sends.add(producer.send(new ProducerRecord<>("invoices", order.key(), invoice)));
            }
            if (System.getenv("BUG") == null) {
                for (var send : sends) {
                    send.get();
                }
            }
            if (!sends.isEmpty()) {
                consumer.commitSync();
            }
        }
    }
}
