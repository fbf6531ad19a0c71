package odradek.test;

import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import odradek.test.Harness.Field;
import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.opentest4j.TestAbortedException;

/**
 * A real Kafka-compatible broker, or a cluster, for tests.
 *
 * <pre>
 * &#64;RegisterExtension
 * final Odradek kafka = new Odradek().topics("orders:3");
 * </pre>
 *
 * <p>The brokers have the scope of their field. In an instance field, each test gets new brokers. The tests of a class
 * share them in a static field, and also with {@code @TestInstance(PER_CLASS)}, where they share one instance. If you
 * call {@link #start} yourself, they run until {@link #close} or the end of the JVM. In each case, a registered
 * extension prints the warnings of the brokers when a test fails.
 *
 * <p>It runs the program in the variable ODRADEK_EXECUTABLE, or else the command in the project's file
 * {@code .odradek-command}, or else {@code odradek}. The methods throw IllegalStateException if they fail.
 */
public final class Odradek
        implements AutoCloseable, BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AfterAllCallback {

    /** The fields of the request "start". */
    private final List<Field> options = new ArrayList<>();
    /** The ids of the JUnit classes and tests that are running with these brokers. */
    private final Set<String> users = new HashSet<>();
    /** Whether JUnit has started the brokers. They then end with the last of their users. */
    private boolean startedByJUnit;
    /** It is null before the start and after the end. */
    private volatile Running running;

    /** The harness that runs the brokers, and its response to the request "start". */
    private record Running(Harness harness, Map<String, String> started) {
        Map<String, String> request(String verb, Field... fields) {
            List<Field> all = new ArrayList<>(List.of(fields));
            all.add(new Field("cluster", started.get("cluster")));
            return harness.request(verb, all);
        }
    }

    /** Describes one broker without topics. Nothing starts yet. */
    public Odradek() {}

    /** Sets the number of brokers. Their ids begin with 1. */
    public Odradek nodes(int count) {
        return option("nodes", count);
    }

    /** Adds a setting of the brokers, with Kafka's name. */
    public Odradek setting(String name, Object value) {
        return option("setting", name + "=" + value);
    }

    /** Adds topics to create, each as {@code NAME[:PARTITIONS[:REPLICAS[:CLEANUP_POLICY]]]}. */
    public Odradek topics(String... topics) {
        for (String topic : topics) {
            option("topic", topic);
        }
        return this;
    }

    /** Adds a schema registry. */
    public Odradek registry() {
        return option("registry", 1);
    }

    /** Adds a field to the request "start". */
    synchronized Odradek option(String name, Object value) {
        if (running != null) {
            throw new IllegalStateException("odradek: the brokers run already: set the " + name + " before the start");
        }
        options.add(new Field(name, value));
        return this;
    }

    /** Starts the brokers unless they run, and returns when they are ready. */
    public synchronized Odradek start() {
        if (running == null) {
            // The environment of a JVM never changes, so the harness has it already.
            List<Field> fields = new ArrayList<>(options);
            fields.add(new Field("directory", Path.of("").toAbsolutePath()));
            Harness harness = Harness.shared();
            running = new Running(harness, harness.request("start", fields));
        }
        return this;
    }

    /** Ends the brokers, if they run, and removes their data. It fails if a broker had ended by itself. */
    @Override
    public synchronized void close() {
        Running closing = running;
        running = null;
        startedByJUnit = false;
        if (closing != null) {
            closing.request("close");
        }
    }

    /** Returns the HOST:PORT of each node, in the order of their ids, and separated by commas. */
    public String bootstrapServers() {
        return running().started().get("bootstrap_servers");
    }

    /** Returns the address of the schema registry. */
    public String registryUrl() {
        String url = running().started().get("registry_url");
        if (url.isEmpty()) {
            throw new IllegalStateException("odradek: there is no schema registry: add registry() before the start");
        }
        return url;
    }

    /** Stops a broker in an orderly way. */
    public void stopNode(int id) {
        running().request("stop-node", new Field("node", id));
    }

    /** Ends a broker at once, like a crash. */
    public void killNode(int id) {
        running().request("kill-node", new Field("node", id));
    }

    /**
     * Starts a broker again with its port and its data, after stopping it if it runs. It waits until the broker is
     * ready, unless no majority of the nodes runs.
     */
    public void restartNode(int id) {
        running().request("restart-node", new Field("node", id));
    }

    /**
     * Makes requests fail. The description has the arguments of {@code odradek fault add}, such as
     * {@code error --api Produce --error NOT_ENOUGH_REPLICAS --times 3}.
     */
    public Fault addFault(String description) {
        Running cluster = running();
        return new Fault(cluster, cluster.request("add-fault", new Field("description", description)).get("fault"));
    }

    /** Returns what the brokers have logged, or an empty string. */
    public String warnings() {
        return running().request("warnings").get("text");
    }

    /** Returns the trouble that clients have had since the start or the last reset, or an empty string. */
    public String report() {
        return running().request("report").get("text");
    }

    /** Applies retention and compaction to a topic now, as if the time {@code after} had passed, such as "8d". */
    public void clean(String topic, String after) {
        running().request("clean", new Field("topic", topic), new Field("after", after));
    }

    /** Returns the brokers and the registry to their state after the start, at the same addresses. */
    public void reset() {
        running().request("reset");
    }

    /** A fault that {@link #addFault} has added. It is removed at the end of a try-with-resources block. */
    public static final class Fault implements AutoCloseable {
        private final Running cluster;
        private final Field id;

        private Fault(Running cluster, String id) {
            this.cluster = cluster;
            this.id = new Field("fault", id);
        }

        /** Returns the number of requests that the fault has affected, also after {@link #close}. */
        public int hits() {
            return Integer.parseInt(cluster.request("count-hits", id).get("hits"));
        }

        /** Removes the fault. */
        @Override
        public void close() {
            cluster.request("remove-fault", id);
        }
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        addUser(context);
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        addUser(context);
    }

    @Override
    public void afterEach(ExtensionContext context) {
        removeUser(context);
    }

    @Override
    public void afterAll(ExtensionContext context) {
        removeUser(context);
    }

    private synchronized void addUser(ExtensionContext context) {
        if (running == null) {
            start();
            startedByJUnit = true;
        }
        users.add(context.getUniqueId());
    }

    private synchronized void removeUser(ExtensionContext context) {
        context.getExecutionException().ifPresent(this::printWarningsAfter);
        users.remove(context.getUniqueId());
        if (users.isEmpty() && startedByJUnit) {
            close();
        }
    }

    /** Prints the warnings and the report, unless the exception only skips a test. This never hides the failure. */
    void printWarningsAfter(Throwable failure) {
        if (running == null || failure instanceof TestAbortedException) {
            return;
        }
        try {
            String text = (warnings() + "\n" + report()).strip();
            if (!text.isEmpty()) {
                System.err.println(text);
            }
        } catch (IllegalStateException error) {
            failure.addSuppressed(error);
        }
    }

    private Running running() {
        Running current = running;
        if (current == null) {
            throw new IllegalStateException(
                "odradek: the brokers do not run. @RegisterExtension starts them just before @BeforeAll (in a static "
                    + "field) or @BeforeEach; if you need them earlier, call start()");
        }
        return current;
    }
}
