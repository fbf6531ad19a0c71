package odradek.test;

import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArraySet;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.CreateTopicsOptions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.springframework.kafka.test.EmbeddedKafkaBroker;

/**
 * Spring's {@link EmbeddedKafkaBroker}, served by Odradek. {@link EmbeddedOdradek} makes one. As a bean of your own, it
 * replaces {@code EmbeddedKafkaKraftBroker}.
 */
public final class EmbeddedOdradekBroker implements EmbeddedKafkaBroker {
    private static final Duration ASSIGNMENT_TIMEOUT = Duration.ofMinutes(1);
    private static final Duration POLL_TIMEOUT = Duration.ofMillis(20);

    private final Odradek odradek = new Odradek();
    private final int count;
    private final int partitionsPerTopic;
    private final Set<String> topics = new CopyOnWriteArraySet<>();
    private final Map<String, String> settings = new LinkedHashMap<>();
    private int[] ports = {};
    private String brokerListProperty = "spring.kafka.bootstrap-servers";
    private int adminTimeoutSeconds = DEFAULT_ADMIN_TIMEOUT;
    private boolean wasStarted;

    /** Describes {@code count} brokers with these topics. {@link #afterPropertiesSet} starts them. */
    public EmbeddedOdradekBroker(int count, int partitions, String... topics) {
        this.count = count;
        this.partitionsPerTopic = partitions;
        if (topics != null) {
            this.topics.addAll(List.of(topics));
        }
    }

    /**
     * Returns the brokers of the running test class, which has {@link EmbeddedOdradek} and no application context. This
     * replaces {@code EmbeddedKafkaCondition.getBroker()}.
     */
    public static EmbeddedOdradekBroker current() {
        return EmbeddedOdradekExtension.current();
    }

    /** Returns the brokers, for stopping a node or adding a fault. As in Spring, a single broker has the id 0. */
    public Odradek odradek() {
        return odradek;
    }

    @Override
    public EmbeddedOdradekBroker kafkaPorts(int... ports) {
        this.ports = ports.clone();
        return this;
    }

    @Override
    public EmbeddedOdradekBroker brokerProperties(Map<String, String> properties) {
        settings.putAll(properties);
        return this;
    }

    @Override
    public EmbeddedOdradekBroker brokerListProperty(String name) {
        brokerListProperty = name;
        return this;
    }

    /** Sets the time that {@code addTopics} may take. */
    @Override
    public EmbeddedOdradekBroker adminTimeout(int seconds) {
        adminTimeoutSeconds = seconds;
        return this;
    }

    /** Starts the brokers, unless that was done, and sets the system properties with their addresses. */
    @Override
    public synchronized void afterPropertiesSet() {
        if (wasStarted) {
            return;
        }
        wasStarted = true;
        settingsAsInSpring().forEach(odradek::setting);
        topics.forEach(topic -> odradek.topics(topic + ":" + partitionsPerTopic + ":" + count));
        if (Arrays.stream(ports).anyMatch(port -> port != 0)) {
            Arrays.stream(ports).forEach(port -> odradek.option("port", port));
        }
        odradek.nodes(count).start();
        System.setProperty(brokerListProperty, getBrokersAsString());
        System.setProperty(SPRING_EMBEDDED_KAFKA_BROKERS, getBrokersAsString());
    }

    /** Returns the settings with the defaults of Spring's broker, where they differ from those of Odradek. */
    private Map<String, String> settingsAsInSpring() {
        Map<String, String> all = new LinkedHashMap<>(settings);
        all.putIfAbsent("num.partitions", Integer.toString(partitionsPerTopic));
        if (count == 1) {
            all.putIfAbsent("node.id", all.getOrDefault("broker.id", "0"));
        } else {
            all.putIfAbsent("min.insync.replicas", "1");
        }
        // Spring's broker starts empty, whatever directory is named. Odradek would find the records of the last run.
        all.remove("log.dir");
        all.remove("log.dirs");
        return all;
    }

    @Override
    public void destroy() {
        odradek.close();
    }

    @Override
    public String getBrokersAsString() {
        return odradek.bootstrapServers();
    }

    @Override
    public Set<String> getTopics() {
        return new LinkedHashSet<>(topics);
    }

    @Override
    public int getPartitionsPerTopic() {
        return partitionsPerTopic;
    }

    @Override
    public void addTopics(String... names) {
        throwFirstFailure(addTopicsWithResults(names));
    }

    @Override
    public void addTopics(NewTopic... newTopics) {
        throwFirstFailure(addTopicsWithResults(newTopics));
    }

    @Override
    public Map<String, Exception> addTopicsWithResults(String... names) {
        return create(Arrays.stream(names).map(name -> new NewTopic(name, partitionsPerTopic, (short) count)).toList());
    }

    @Override
    public Map<String, Exception> addTopicsWithResults(NewTopic... newTopics) {
        for (NewTopic topic : newTopics) {
            if (topics.contains(topic.name())) {
                throw new IllegalArgumentException("topic already exists: " + topic);
            }
            if (topic.replicationFactor() > count) {
                throw new IllegalArgumentException("there are too few brokers for the replication factor of " + topic);
            }
        }
        return create(List.of(newTopics));
    }

    /** Creates topics, and returns for each name its failure or null. */
    private Map<String, Exception> create(List<NewTopic> newTopics) {
        Map<String, Exception> failures = new HashMap<>();
        CreateTopicsOptions options = new CreateTopicsOptions().timeoutMs(adminTimeoutSeconds * 1000);
        try (Admin admin = Admin.create(Map.<String, Object>of("bootstrap.servers", getBrokersAsString()))) {
            for (var result : admin.createTopics(newTopics, options).values().entrySet()) {
                topics.add(result.getKey()); // As in Spring, a test may then consume a topic that existed before.
                try {
                    result.getValue().get();
                    failures.put(result.getKey(), null);
                } catch (ExecutionException failure) {
                    failures.put(result.getKey(), failure);
                }
            }
        } catch (InterruptedException interruption) {
            Thread.currentThread().interrupt();
            throw new KafkaException(interruption);
        }
        return failures;
    }

    private static void throwFirstFailure(Map<String, Exception> failures) {
        for (Exception failure : failures.values()) {
            if (failure != null) {
                throw new KafkaException(failure);
            }
        }
    }

    @Override
    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer) {
        consumeFromAllEmbeddedTopics(consumer, false);
    }

    @Override
    public void consumeFromAllEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, topics.toArray(String[]::new));
    }

    @Override
    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, String topic) {
        consumeFromEmbeddedTopics(consumer, false, topic);
    }

    @Override
    public void consumeFromAnEmbeddedTopic(Consumer<?, ?> consumer, boolean seekToEnd, String topic) {
        consumeFromEmbeddedTopics(consumer, seekToEnd, topic);
    }

    @Override
    public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, String... names) {
        consumeFromEmbeddedTopics(consumer, false, names);
    }

    /** Subscribes the consumer, waits for its partitions, and seeks to their beginning or their end. */
    @Override
    public void consumeFromEmbeddedTopics(Consumer<?, ?> consumer, boolean seekToEnd, String... names) {
        List<String> unknown = Arrays.stream(names).filter(name -> !topics.contains(name)).toList();
        if (!unknown.isEmpty()) {
            throw new IllegalStateException("topic(s):'" + unknown + "' are not in embedded topic list");
        }
        AssignmentListener listener = new AssignmentListener();
        consumer.subscribe(List.of(names), listener);
        long began = System.nanoTime();
        while (listener.assigned == null) {
            if (System.nanoTime() - began > ASSIGNMENT_TIMEOUT.toNanos()) {
                throw new IllegalStateException("the consumer got no assignment within a minute");
            }
            consumer.poll(POLL_TIMEOUT);
        }
        if (seekToEnd) {
            consumer.seekToEnd(listener.assigned);
            listener.assigned.forEach(consumer::position); // A seek is lazy, and would skip what the test sends next.
        } else {
            consumer.seekToBeginning(listener.assigned);
        }
    }

    /** It notes the partitions that a consumer gets. */
    private static final class AssignmentListener implements ConsumerRebalanceListener {
        /** It is null until the first assignment, which may be empty. */
        private volatile Collection<TopicPartition> assigned;

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            assigned = partitions;
        }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}
    }
}
