import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * A transactional producer and a consumer of one topic, which clients.py drives.
 *
 * <p>The arguments are the topic, and the clients' settings as NAME=VALUE. Each line of the input is a command, and gets
 * one line of output: "ok" with the results, or "failed" with the exception. The clients close when the input ends.
 *
 * <pre>
 * send PARTITION:VALUE...   write these records in one transaction; the results are their offsets
 * poll                      poll once; the results are PARTITION:OFFSET:VALUE
 * commit                    commit the consumer's positions
 * </pre>
 */
public class JavaClients {
    static String topic;
    static KafkaProducer<String, String> producer;
    static KafkaConsumer<String, String> consumer;

    public static void main(String[] arguments) throws Exception {
        topic = arguments[0];
        Map<String, Object> settings = new HashMap<>();
        for (String setting : List.of(arguments).subList(1, arguments.length)) {
            settings.put(setting.split("=", 2)[0], setting.split("=", 2)[1]);
        }
        producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        producer.initTransactions();
        consumer.subscribe(List.of(topic));
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            List<String> words = List.of(line.split(" "));
            try {
                System.out.println("ok " + String.join(" ", run(words.get(0), words.subList(1, words.size()))));
            } catch (Exception error) {
                System.out.println(("failed " + error + ", caused by " + error.getCause()).replace('\n', ' '));
            }
        }
        producer.close();
        consumer.close();
    }

    static List<String> run(String command, List<String> arguments) throws Exception {
        List<String> results = new ArrayList<>();
        switch (command) {
            case "send" -> {
                List<Future<RecordMetadata>> sent = new ArrayList<>();
                producer.beginTransaction();
                for (String record : arguments) {
                    String[] fields = record.split(":");
                    sent.add(producer.send(new ProducerRecord<>(topic, Integer.valueOf(fields[0]), null, fields[1])));
                }
                producer.commitTransaction();
                for (Future<RecordMetadata> result : sent) {
                    results.add(String.valueOf(result.get().offset()));
                }
            }
            case "poll" -> {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    results.add(record.partition() + ":" + record.offset() + ":" + record.value());
                }
            }
            case "commit" -> consumer.commitSync();
            default -> throw new IllegalArgumentException(command);
        }
        return results;
    }
}
