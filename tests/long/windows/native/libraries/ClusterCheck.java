package odradek.test;

import java.net.Socket;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import odradek.test.Harness.Field;

/** Kills and restarts a broker, and leaves it running. It uses the part of the library that needs no JUnit. */
final class ClusterCheck {
    public static void main(String[] arguments) throws Exception {
        Harness harness = Harness.shared();
        Field directory = new Field("directory", Path.of("").toAbsolutePath());
        Map<String, String> started = harness.request("start", List.of(directory, new Field("topic", "orders")));
        List<Field> node = List.of(new Field("cluster", started.get("cluster")), new Field("node", 1));
        harness.request("kill-node", node);
        harness.request("restart-node", node);
        String[] address = started.get("bootstrap_servers").split(":");
        new Socket(address[0], Integer.parseInt(address[1])).close();
        System.out.println("left running: " + started.get("bootstrap_servers"));
    }
}
