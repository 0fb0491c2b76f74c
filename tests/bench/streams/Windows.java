import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Suppressed;
import org.apache.kafka.streams.kstream.TimeWindows;

/** Windows window|join BROKER NAME INPUT DIR writes its final results to NAME-results. */
public class Windows {
    public static void main(String[] args) {
        Properties config = new Properties();
        config.put("bootstrap.servers", args[1]);
        config.put("application.id", args[2]);
        config.put("state.dir", args[4]);
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("num.stream.threads", 2);
        config.put("group.instance.id", "only");
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        config.put("max.task.idle.ms", 1000); // both sides of a join stay in the order of time

        Duration second = Duration.ofSeconds(1);
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> left = builder.stream("left");
        KStream<String, String> results;
        if (args[0].equals("window")) {
            results = left.groupByKey(Grouped.with(Serdes.String(), Serdes.String()))
                .windowedBy(TimeWindows.ofSizeAndGrace(second, second))
                .count()
                .suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()))
                .toStream()
                .map((w, n) -> KeyValue.pair(w.key(), w.window().start() + " " + n));
        } else {
            KStream<String, String> right = builder.stream("right");
            results = left.join(right, (l, r) -> l + " " + r,
                JoinWindows.ofTimeDifferenceAndGrace(second, second));
        }
        results.to(args[2] + "-results");
        new KafkaStreams(builder.build(), config).start();
    }
}
