import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Produced;

/** Prints its input and counts its words. Arguments: STATE_DIR BOOTSTRAP GROUP TOPIC [KEY=VALUE...] */
public class WordCount {
    public static void main(String[] args) {
        var builder = new StreamsBuilder();
        builder.<String, String>stream(args[3])
            .peek((key, line) -> System.out.println(line))
            .flatMapValues(line -> List.of(line.split(" ")))
            .groupBy((key, word) -> word)
            .count()
            .toStream()
            .to("word-counts", Produced.with(Serdes.String(), Serdes.Long()));
        var config = new HashMap<String, Object>(Map.of(
            "state.dir", args[0],
            "bootstrap.servers", args[1],
            "application.id", args[2],
            "commit.interval.ms", 5000,
            "default.key.serde", Serdes.StringSerde.class,
            "default.value.serde", Serdes.StringSerde.class));
        for (var setting : List.of(args).subList(4, args.length)) {
            config.put(setting.split("=")[0], setting.split("=")[1]);
        }
        var streams = new KafkaStreams(builder.build(), new StreamsConfig(config));
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
