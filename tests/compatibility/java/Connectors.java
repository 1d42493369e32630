import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.connector.Task;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.sink.SinkConnector;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.sink.SinkTask;
import org.apache.kafka.connect.source.SourceConnector;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.source.SourceTask;

/** A sink that prints its records, and a source that counts up from its stored offset. */
public class Connectors {
    public static class Print extends SinkConnector {
        public String version() { return "1"; }
        public ConfigDef config() { return new ConfigDef(); }
        public Class<? extends Task> taskClass() { return PrintTask.class; }
        public List<Map<String, String>> taskConfigs(int max) { return Collections.nCopies(max, Map.of()); }
        public void start(Map<String, String> config) {}
        public void stop() {}
    }

    public static class PrintTask extends SinkTask {
        public String version() { return "1"; }
        public void start(Map<String, String> config) {}
        public void stop() {}

        public void put(Collection<SinkRecord> records) {
            records.forEach(record -> System.out.println(record.value()));
        }
    }

    public static class Count extends SourceConnector {
        public String version() { return "1"; }
        public ConfigDef config() { return new ConfigDef(); }
        public Class<? extends Task> taskClass() { return CountTask.class; }
        public List<Map<String, String>> taskConfigs(int max) { return List.of(Map.of()); }
        public void start(Map<String, String> config) {}
        public void stop() {}
    }

    public static class CountTask extends SourceTask {
        private static final Map<String, String> SOURCE = Map.of("name", "count");
        private long last;

        public String version() { return "1"; }
        public void stop() {}

        public void start(Map<String, String> config) {
            var stored = context.offsetStorageReader().offset(SOURCE);
            last = stored == null ? 0 : (Long) stored.get("last");
        }

        public List<SourceRecord> poll() throws InterruptedException {
            Thread.sleep(500);
            var offset = Map.of("last", ++last);
            return List.of(new SourceRecord(SOURCE, offset, "numbers", Schema.INT64_SCHEMA, last));
        }
    }
}
