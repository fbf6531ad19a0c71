import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;

/**
 * Ships each order once, and counts the orders of each customer in RocksDB, with Kafka Streams.
 * With BUG=1 it sends the shipments with a producer of its own, which is not part of the transaction.
 */
public class Shipping {
    public static void main(String[] arguments) {
        var servers = System.getenv("KAFKA_BOOTSTRAP_SERVERS");
        var builder = new StreamsBuilder();
        var orders = builder.<String, String>stream("orders");
        if (System.getenv("BUG") == null) {
            orders.to("shipments");
        } else {
            var text = new StringSerializer();
            var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", servers), text, text);
            orders.foreach((customer, order) -> {
                producer.send(new ProducerRecord<>("shipments", customer, order));
                producer.flush();
            });
        }
        orders.groupByKey().count().toStream().mapValues(count -> count.toString()).to("order-counts");

        var settings = new Properties();
        settings.put("application.id", "shipping");
        settings.put("bootstrap.servers", servers);
        settings.put("processing.guarantee", "exactly_once_v2");
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        settings.put("session.timeout.ms", 6000);
        settings.put("heartbeat.interval.ms", 2000);
        var streams = new KafkaStreams(builder.build(), settings);
        streams.setStateListener((state, previous) -> {
            if (state == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        streams.start();
    }
}
