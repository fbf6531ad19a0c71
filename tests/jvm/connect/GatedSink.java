import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;

/**
 * A sink that discards its records. While the file in the setting `gate` exists, a record makes its task fail with an
 * error that repeats the settings, as the errors of some drivers do. Only the ConfigDef says that `door` is a password.
 */
public class GatedSink extends SinkConnector {
    private Map<String, String> settings;

    public String version() { return "1"; }

    public void start(Map<String, String> given) { settings = given; }

    public void stop() {}

    public Class<? extends Task> taskClass() { return GatedTask.class; }

    public List<Map<String, String>> taskConfigs(int count) { return Collections.nCopies(count, settings); }

    public ConfigDef config() {
        return new ConfigDef().define("door", ConfigDef.Type.PASSWORD, ConfigDef.Importance.HIGH, "A secret.");
    }

    public static class GatedTask extends SinkTask {
        private Map<String, String> settings;

        public String version() { return "1"; }

        public void start(Map<String, String> given) { settings = given; }

        public void stop() {}

        public void put(Collection<SinkRecord> records) {
            if (!records.isEmpty() && Files.exists(Path.of(settings.get("gate")))) {
                throw new IllegalStateException("no entry with " + settings.get("door") + " at " + settings.get("url"));
            }
        }
    }
}
