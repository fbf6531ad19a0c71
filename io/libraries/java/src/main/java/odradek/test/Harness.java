package odradek.test;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.net.URLDecoder;
import java.net.URLEncoder;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicLong;

/**
 * The process "odradek harness", which runs all brokers of this JVM. It ends when its standard input does. The README
 * of Odradek's libraries defines the protocol.
 */
final class Harness {
    private static final Map<String, String> ENDED =
        Map.of("error", "the process \"odradek harness\" has ended; see its message on standard error");

    private static Harness shared;

    private final Process process;
    private final AtomicLong lastId = new AtomicLong();
    /** The requests without a response, by their ids. */
    private final Map<String, CompletableFuture<Map<String, String>>> waiting = new ConcurrentHashMap<>();
    private volatile boolean hasEnded;

    /** A field of a request. Several fields may have the same name. */
    record Field(String name, Object value) {}

    private Harness(Process process) {
        this.process = process;
    }

    /** Returns the harness of this JVM, and starts it if none runs. */
    static synchronized Harness shared() {
        if (shared == null || shared.hasEnded) {
            shared = new Harness(OdradekCommand.start("harness", "--protocol", "1"));
            Thread.ofPlatform().daemon().name("odradek-harness").start(shared::readResponses);
        }
        return shared;
    }

    /**
     * Sends a request, and returns the fields of its response. Throws IllegalStateException if it fails, or if the
     * thread is interrupted while it waits. An earlier interrupt belongs to the test: its flag stays set, and stops no
     * request.
     */
    Map<String, String> request(String verb, List<Field> fields) {
        boolean isInterrupted = Thread.interrupted();
        CompletableFuture<Map<String, String>> responded = send(verb, fields);
        try {
            Map<String, String> response = responded.get();
            if (response.containsKey("error")) {
                throw new IllegalStateException("odradek: " + response.get("error"));
            }
            return response;
        } catch (InterruptedException error) {
            isInterrupted = true;
            responded.thenAccept(this::closeIfStarted);
            throw new IllegalStateException("odradek: the request " + verb + " was interrupted", error);
        } catch (ExecutionException error) {
            throw new AssertionError("a response is never an exception", error);
        } finally {
            if (isInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** Closes the cluster of a start for which no thread waits any more. Other responses name no cluster. */
    private void closeIfStarted(Map<String, String> response) {
        if (response.containsKey("cluster")) {
            send("close", List.of(new Field("cluster", response.get("cluster"))));
        }
    }

    private CompletableFuture<Map<String, String>> send(String verb, List<Field> fields) {
        String id = Long.toString(lastId.incrementAndGet());
        CompletableFuture<Map<String, String>> responded = new CompletableFuture<>();
        waiting.put(id, responded);
        responded.thenRun(() -> waiting.remove(id));
        StringBuilder line = new StringBuilder("id=" + id + "&verb=" + verb);
        for (Field field : fields) {
            line.append('&').append(field.name()).append('=');
            line.append(URLEncoder.encode(String.valueOf(field.value()), UTF_8));
        }
        if (hasEnded || !write(line + "\n")) {
            responded.complete(ENDED);
        }
        return responded;
    }

    private synchronized boolean write(String line) {
        try {
            process.getOutputStream().write(line.getBytes(UTF_8));
            process.getOutputStream().flush();
            return true;
        } catch (IOException error) {
            return false;
        }
    }

    /** Passes each response to its request, until the process ends. It ignores the lines of a wrapper. */
    private void readResponses() {
        try (BufferedReader lines = process.inputReader(UTF_8)) {
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                Map<String, String> response = line.startsWith("id=") ? decode(line) : Map.of("id", "");
                CompletableFuture<Map<String, String>> responded = waiting.get(response.get("id"));
                if (responded != null) {
                    responded.complete(response);
                }
            }
        } catch (IOException error) {
            process.destroy();
        } finally {
            hasEnded = true;
            waiting.values().forEach(responded -> responded.complete(ENDED));
        }
    }

    private static Map<String, String> decode(String line) {
        Map<String, String> fields = new HashMap<>();
        for (String field : line.split("&")) {
            String[] parts = field.split("=", 2);
            fields.put(parts[0], parts.length == 2 ? URLDecoder.decode(parts[1], UTF_8) : "");
        }
        return fields;
    }
}
