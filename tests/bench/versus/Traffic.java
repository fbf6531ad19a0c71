import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicIntegerArray;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.Callback;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * The producers and the consumer group of one topic, which run at the same time. They stay connected between trials,
 * but the consumers poll only during a trial.
 *
 * <p>A record's delay begins when it is due, so a producer that is held up does not hide it. A trial fails if a send or
 * a commit fails, or unless the consumers get as many records as were sent.
 */
class Traffic {
    static final long SECOND_NS = 1_000_000_000L, POLL_NS = 100_000_000L, PAUSE_NS_MIN = 500_000L;
    /** The resolution of the histogram of delays. */
    static final long BUCKET_NS = 100_000L;

    final String topic;
    final List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
    final List<KafkaConsumer<byte[], byte[]>> consumers = new ArrayList<>();
    /** The time between two commits of a consumer. With 0, it commits after each poll that returns records. */
    final long commitIntervalNs;
    /** What the consumers do at present, each in its own thread. */
    final List<CompletableFuture<Void>> tasks = new ArrayList<>();
    volatile boolean polling;
    volatile Exception sendError;

    /** The settings whose names begin with "traffic." describe the load. The others are those of the clients. */
    Traffic(Map<String, Object> settings, String topic) {
        this.topic = topic;
        int producerCount = Integer.parseInt((String) settings.remove("traffic.producers"));
        int consumerCount = Integer.parseInt((String) settings.remove("traffic.consumers"));
        int commitRate = Integer.parseInt((String) settings.remove("traffic.commits_per_s"));
        commitIntervalNs = commitRate == 0 ? 0 : SECOND_NS / commitRate;
        settings.putAll(Map.of("group.id", topic, "auto.offset.reset", "earliest", "enable.auto.commit", "false"));
        settings.put("max.poll.interval.ms", "3600000"); // A consumer stays in its group while other sides run.
        for (int i = 0; i < producerCount; i++) producers.add(Load.producer(settings));
        for (int i = 0; i < consumerCount; i++) {
            consumers.add(new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer()));
        }
    }

    /** Returns when each consumer has an equal share of the partitions. */
    String connect() throws Exception {
        int share = producers.get(0).partitionsFor(topic).size() / consumers.size();
        var assigned = ConcurrentHashMap.newKeySet();
        startTasks(consumer -> {
            consumer.subscribe(List.of(topic));
            while (polling) {
                consumer.poll(Duration.ofNanos(POLL_NS));
                if (consumer.assignment().size() == share) assigned.add(consumer);
                else assigned.remove(consumer);
            }
        });
        for (var producer : producers) producer.partitionsFor(topic);
        pollUntil(() -> assigned.size() == consumers.size(), "a stable group");
        return "";
    }

    /** Runs a trial, and returns records, seconds, commits, and p50 and p99 in milliseconds. Rate 0 has no limit. */
    String trial(long nanos, int size, int rate) throws Exception {
        byte[][] values = Load.values(size, true);
        var delays = new AtomicIntegerArray((int) (Load.WAIT_NS_MAX / BUCKET_NS));
        var received = new AtomicLong();
        var commits = new AtomicLong();
        startTasks(consumer -> consume(consumer, delays, received, commits));
        long began = System.nanoTime();
        long sent = produce(values, began, nanos, rate);
        pollUntil(() -> received.get() >= sent, sent + " records");
        double seconds = (System.nanoTime() - began) / 1e9;
        if (received.get() != sent) throw new IllegalStateException(received + " of " + sent + " read");
        return sent + " " + seconds + " " + commits + " " + delayMs(delays, sent * 0.5) + " " + delayMs(delays, sent * 0.99);
    }

    String disconnect() throws Exception {
        startTasks(KafkaConsumer::close);
        for (var producer : producers) producer.close(Duration.ofNanos(Load.WAIT_NS_MAX));
        joinTasks();
        return "";
    }

    long produce(byte[][] values, long began, long nanos, int rate) {
        Callback check = (metadata, error) -> {
            if (error != null) sendError = error;
        };
        for (long sent = 0; ; sent++) {
            long due = rate == 0 ? System.nanoTime() : began + sent * SECOND_NS / rate;
            if (sent > 0 && due - began >= nanos) return sent;
            for (long left; (left = due - System.nanoTime()) > 0; ) LockSupport.parkNanos(Math.max(left, PAUSE_NS_MIN));
            byte[] key = Long.toString(sent % Load.KEYS).getBytes();
            var record = new ProducerRecord<>(topic, key, values[(int) (sent % values.length)]);
            record.headers().add("due", ByteBuffer.allocate(Long.BYTES).putLong(due).array());
            producers.get((int) (sent % producers.size())).send(record, check);
        }
    }

    void consume(KafkaConsumer<byte[], byte[]> consumer, AtomicIntegerArray delays, AtomicLong received, AtomicLong commits) {
        boolean scheduled = commitIntervalNs > 0;
        // The consumers' commits are spread over the interval, as those of independent programs are.
        long commitDue = System.nanoTime() + commitIntervalNs * consumers.indexOf(consumer) / consumers.size();
        while (polling) {
            // A poll rounds down to milliseconds, and would spin during the last one.
            long waitNs = scheduled ? Math.max(0, commitDue - System.nanoTime()) + 1_000_000 : POLL_NS;
            var records = consumer.poll(Duration.ofNanos(Math.min(waitNs, POLL_NS)));
            long now = System.nanoTime();
            for (var record : records) {
                long delay = now - ByteBuffer.wrap(record.headers().lastHeader("due").value()).getLong();
                delays.incrementAndGet((int) Math.min(delays.length() - 1, delay / BUCKET_NS));
            }
            boolean committing = scheduled ? now >= commitDue : !records.isEmpty();
            if (committing) commits.incrementAndGet();
            received.addAndGet(records.count()); // This may end the trial, so it comes after the other counters.
            if (committing) {
                consumer.commitSync();
                commitDue += commitIntervalNs;
            }
        }
    }

    void startTasks(Consumer<KafkaConsumer<byte[], byte[]>> task) throws Exception {
        joinTasks();
        polling = true;
        for (var consumer : consumers) tasks.add(CompletableFuture.runAsync(() -> task.accept(consumer), Traffic::startDaemon));
    }

    void joinTasks() throws Exception {
        for (var task : tasks) task.get(Load.WAIT_NS_MAX, TimeUnit.NANOSECONDS);
        tasks.clear();
    }

    /** Lets the consumers poll until the condition holds. It does not wait for their last polls, which would be idle. */
    void pollUntil(BooleanSupplier condition, String awaited) throws Exception {
        long began = System.nanoTime();
        while (!condition.getAsBoolean()) {
            if (sendError != null) throw sendError;
            for (var task : tasks) task.getNow(null); // It throws the error of a consumer that has failed.
            if (System.nanoTime() - began > Load.WAIT_NS_MAX) throw new IllegalStateException("timed out waiting for " + awaited);
            Thread.sleep(5);
        }
        polling = false;
    }

    static void startDaemon(Runnable task) {
        var thread = new Thread(task);
        thread.setDaemon(true);
        thread.start();
    }

    /** Returns the delay of the record with this rank. */
    static double delayMs(AtomicIntegerArray delays, double rank) {
        int bucket = 0;
        for (long seen = 0; seen < rank; bucket++) seen += delays.get(bucket);
        return bucket * BUCKET_NS / 1e6;
    }
}
