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
 * <p>A trial lasts from `start` to `stop`, and each `mark` in between ends one window of it and begins the next. A
 * record's delay begins when it is due, so a producer that is held up does not hide it. A trial fails if a send or a
 * commit fails, if the group has rebalanced, or unless the consumers get as many records as were sent.
 */
class Traffic {
    static final long SECOND_NS = 1_000_000_000L, POLL_NS = 100_000_000L, PAUSE_NS_MIN = 500_000L;
    /** The resolution of the histogram of delays. */
    static final long BUCKET_NS = 100_000L;

    /**
     * Producers without a rate pause while this many records are unread. Otherwise they could outrun the consumers, and
     * a trial would not end. It is twenty times what their buffers hold, so it does not hide consumers that fall behind.
     */
    static final long UNREAD_MAX = 500_000;

    /** What the clients have done since the last mark. */
    static class Window {
        final AtomicIntegerArray delays = new AtomicIntegerArray((int) (Load.WAIT_NS_MAX / BUCKET_NS));
        final AtomicLong sent = new AtomicLong(), received = new AtomicLong(), commits = new AtomicLong();
        final long began = System.nanoTime();
    }

    final String topic;
    final List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
    final List<KafkaConsumer<byte[], byte[]>> consumers = new ArrayList<>();
    /** The time between two commits of a consumer. With 0, it commits after each poll that returns records. */
    final long commitIntervalNs;
    /** What the clients do at present: a thread for each consumer, and one for all producers. */
    final List<CompletableFuture<Void>> tasks = new ArrayList<>();
    /** The records of the present trial. */
    final AtomicLong sent = new AtomicLong(), received = new AtomicLong();
    /** The generation in which the group became stable. */
    int generation;
    CompletableFuture<Void> sending;
    volatile Window window;
    volatile boolean polling, producing;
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
        await(() -> assigned.size() == consumers.size(), "a stable group");
        joinTasks();
        generation = consumers.get(0).groupMetadata().generationId();
        return "";
    }

    /** Begins a trial. With rate 0, the producers send as fast as they can. */
    String start(int size, int rate) throws Exception {
        byte[][] values = Load.values(size, true);
        sent.set(0);
        received.set(0);
        window = new Window();
        startTasks(this::consume);
        producing = true;
        sending = CompletableFuture.runAsync(() -> produce(values, rate), Traffic::startDaemon);
        tasks.add(sending);
        return "";
    }

    /**
     * Ends the window as soon as it has a record and a commit. Returns its seconds, the records sent and received,
     * and p50 and p99 in milliseconds.
     */
    String mark() throws Exception {
        Window ended = window;
        await(() -> ended.received.get() > 0 && ended.commits.get() > 0, "a record and a commit");
        window = new Window();
        long records = ended.received.get();
        return (window.began - ended.began) / 1e9 + " " + ended.sent + " " + records
            + " " + delayMs(ended.delays, records * 0.5) + " " + delayMs(ended.delays, records * 0.99);
    }

    /** Ends the trial when the consumers have every record, and returns the number of its records. */
    String stop() throws Exception {
        producing = false;
        await(() -> sending.isDone() && received.get() >= sent.get(), "the last records");
        joinTasks();
        for (var producer : producers) producer.flush();
        if (sendError != null) throw sendError;
        if (received.get() != sent.get()) throw new IllegalStateException(received + " of " + sent + " read");
        for (var consumer : consumers) {
            if (consumer.groupMetadata().generationId() != generation) throw new IllegalStateException("the group has rebalanced");
        }
        return sent.toString();
    }

    String disconnect() throws Exception {
        startTasks(KafkaConsumer::close);
        for (var producer : producers) producer.close(Duration.ofNanos(Load.WAIT_NS_MAX));
        joinTasks();
        return "";
    }

    void produce(byte[][] values, int rate) {
        Callback check = (metadata, error) -> {
            if (error != null) sendError = error;
        };
        long began = System.nanoTime();
        for (long number = 0; producing; number++) {
            while (rate == 0 && producing && number - received.get() >= UNREAD_MAX) LockSupport.parkNanos(PAUSE_NS_MIN);
            long due = rate == 0 ? System.nanoTime() : began + number * SECOND_NS / rate;
            for (long left; (left = due - System.nanoTime()) > 0; ) LockSupport.parkNanos(Math.max(left, PAUSE_NS_MIN));
            byte[] key = Long.toString(number % Load.KEYS).getBytes();
            var record = new ProducerRecord<>(topic, key, values[(int) (number % values.length)]);
            record.headers().add("due", ByteBuffer.allocate(Long.BYTES).putLong(due).array());
            producers.get((int) (number % producers.size())).send(record, check);
            sent.incrementAndGet();
            window.sent.incrementAndGet();
        }
    }

    void consume(KafkaConsumer<byte[], byte[]> consumer) {
        boolean scheduled = commitIntervalNs > 0;
        // The consumers' commits are spread over the interval, as those of independent programs are.
        long commitDue = System.nanoTime() + commitIntervalNs * consumers.indexOf(consumer) / consumers.size();
        while (polling) {
            // A poll rounds down to milliseconds, and would spin during the last one.
            long waitNs = scheduled ? Math.max(0, commitDue - System.nanoTime()) + 1_000_000 : POLL_NS;
            var records = consumer.poll(Duration.ofNanos(Math.min(waitNs, POLL_NS)));
            long now = System.nanoTime();
            Window current = window;
            for (var record : records) {
                long delay = now - ByteBuffer.wrap(record.headers().lastHeader("due").value()).getLong();
                current.delays.incrementAndGet((int) Math.min(current.delays.length() - 1, delay / BUCKET_NS));
            }
            current.received.addAndGet(records.count()); // After the delays, so that `mark` finds one for each record.
            received.addAndGet(records.count());
            if (scheduled ? now >= commitDue : !records.isEmpty()) {
                consumer.commitSync();
                window.commits.incrementAndGet();
                commitDue += commitIntervalNs;
            }
        }
    }

    void startTasks(Consumer<KafkaConsumer<byte[], byte[]>> task) throws Exception {
        polling = true;
        for (var consumer : consumers) tasks.add(CompletableFuture.runAsync(() -> task.accept(consumer), Traffic::startDaemon));
    }

    /** Ends the polling, and waits for the threads, so that none is left with a request to a frozen cluster. */
    void joinTasks() throws Exception {
        polling = false;
        for (var task : tasks) task.get(Load.WAIT_NS_MAX, TimeUnit.NANOSECONDS);
        tasks.clear();
    }

    /** Returns when the condition holds, or throws the error of a client. */
    void await(BooleanSupplier condition, String awaited) throws Exception {
        long began = System.nanoTime();
        while (!condition.getAsBoolean()) {
            if (sendError != null) throw sendError;
            for (var task : tasks) task.getNow(null); // It throws the error of a thread that has failed.
            if (System.nanoTime() - began > Load.WAIT_NS_MAX) throw new IllegalStateException("timed out waiting for " + awaited);
            Thread.sleep(5);
        }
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
