import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.CloseOptions;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Makes producers, consumers and one admin client with common settings, and closes them all without waiting. */
class Clients implements AutoCloseable {
    private final Map<String, Object> common;
    private final Map<String, Object> ofMembers;
    private final List<Runnable> closings = new ArrayList<>();
    private Admin admin;

    /** `ofMembers` are the properties that the test chose for members of groups. */
    Clients(Map<String, Object> common, Map<String, Object> ofMembers) {
        this.common = common;
        this.ofMembers = ofMembers;
    }

    Admin admin() {
        if (admin == null) {
            admin = Admin.create(common);
            closings.add(() -> admin.close(Duration.ZERO));
        }
        return admin;
    }

    KafkaProducer<byte[], byte[]> producer(Map<String, Object> more) {
        var made = new KafkaProducer<>(with(more), new ByteArraySerializer(), new ByteArraySerializer());
        closings.add(() -> made.close(Duration.ZERO));
        return made;
    }

    KafkaConsumer<byte[], byte[]> consumer(Map<String, Object> more) {
        var settings = with(more);
        settings.putIfAbsent("fetch.max.wait.ms", 100);
        var made = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        closings.add(() -> made.close(CloseOptions.timeout(Duration.ZERO)));
        return made;
    }

    KafkaConsumer<byte[], byte[]> member(String group, String topic, int sessionMs, Map<String, Object> more) {
        var settings = new HashMap<>(more);
        settings.putIfAbsent("auto.offset.reset", "earliest");
        settings.putAll(Map.of("group.id", group, "enable.auto.commit", false));
        if (!"consumer".equals(ofMembers.get("group.protocol"))) { // There the broker has these two settings.
            settings.putAll(Map.of("session.timeout.ms", sessionMs, "heartbeat.interval.ms", 300));
        }
        settings.putAll(ofMembers);
        var made = consumer(settings);
        made.subscribe(List.of(topic));
        return made;
    }

    private Map<String, Object> with(Map<String, Object> more) {
        var settings = new HashMap<>(common);
        settings.putAll(more);
        return settings;
    }

    @Override
    public void close() {
        closings.forEach(Runnable::run);
    }
}
