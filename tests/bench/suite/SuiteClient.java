import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** "SuiteClient SERVERS PROTOCOL" runs the commands of clients.py with the Java client. */
public class SuiteClient {
    final Queue<Long> polled = new ArrayDeque<>();
    String servers, protocol;
    Admin admin;
    KafkaConsumer<String, String> consumer;

    void main(String[] arguments) throws Exception {
        servers = arguments[0];
        protocol = arguments[1];
        admin = Admin.create(settings(Map.of()));
        IO.println(0);
        for (String line; (line = IO.readln()) != null; ) {
            String[] words = line.split(" ");
            IO.println(run(words[0], words[1], Integer.parseInt(words[2])));
        }
    }

    long run(String command, String topic, int number) throws Exception {
        var partition = new TopicPartition(topic, 0);
        switch (command) {
            case "create" -> admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1))).all().get();
            case "delete" -> admin.deleteTopics(List.of(topic)).all().get();
            case "produce" -> {
                try (var producer = producer(Map.of())) {
                    send(producer, topic, number);
                }
            }
            case "transact" -> {
                try (var producer = producer(Map.of("transactional.id", topic))) {
                    producer.initTransactions();
                    producer.beginTransaction();
                    send(producer, topic, number);
                    producer.commitTransaction();
                }
            }
            case "subscribe" -> {
                var settings = settings(Map.of("group.id", topic, "group.protocol", protocol, "auto.offset.reset", "earliest"));
                if (number == 1) settings.put("isolation.level", "read_committed");
                consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
                consumer.subscribe(List.of(topic));
                polled.clear();
            }
            case "next" -> {
                while (polled.isEmpty()) consumer.poll(Duration.ofMillis(100)).forEach(record -> polled.add(record.offset()));
                return polled.remove();
            }
            case "commit" -> consumer.commitSync();
            case "end" -> {
                return consumer.endOffsets(List.of(partition)).get(partition);
            }
            case "rewind" -> consumer.seekToBeginning(List.of(partition));
            case "seek" -> consumer.seek(partition, number);
            case "close" -> consumer.close();
            default -> throw new IllegalArgumentException("no such command: " + command);
        }
        return 0;
    }

    Map<String, Object> settings(Map<String, Object> own) {
        var settings = new HashMap<>(own);
        settings.put("bootstrap.servers", servers);
        return settings;
    }

    KafkaProducer<String, String> producer(Map<String, Object> own) {
        return new KafkaProducer<>(settings(own), new StringSerializer(), new StringSerializer());
    }

    static void send(KafkaProducer<String, String> producer, String topic, int count) throws Exception {
        var results = new ArrayList<Future<?>>();
        for (int i = 0; i < count; i++) results.add(producer.send(new ProducerRecord<>(topic, "order")));
        producer.flush();
        for (var result : results) result.get();
    }
}
