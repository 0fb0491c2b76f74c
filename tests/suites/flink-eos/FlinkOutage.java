import java.nio.file.*;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.*;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.*;
import org.apache.flink.runtime.state.*;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * BOOT TOPIC DIR TIMEOUT-MS
 *     writes the numbers 1 to 3000. Without a checkpoint in DIR, it dies with the status 9 after
 *     one has completed and before the sink has committed it.
 */
public class FlinkOutage {
    static volatile boolean dies, frozen;
    static volatile String checkpoint;

    /** Blocks the task after a snapshot with records, so that it misses the completion. */
    public static class Freeze implements MapFunction<Long, String>, CheckpointedFunction {
        boolean wrote;

        @Override
        public String map(Long n) throws InterruptedException {
            Thread.sleep(frozen ? Long.MAX_VALUE : dies ? 5 : 0);
            wrote = true;
            return n.toString();
        }

        @Override
        public void snapshotState(FunctionSnapshotContext context) {
            if (dies && wrote) {
                checkpoint = "chk-" + context.getCheckpointId();
                frozen = true;
            }
        }

        @Override
        public void initializeState(FunctionInitializationContext context) {}
    }

    public static void main(String[] a) throws Exception {
        Path dir = Path.of(a[2]), from = FlinkEos.lastCheckpoint(dir);
        dies = from == null;
        Configuration c = new Configuration();
        c.set(CheckpointingOptions.CHECKPOINTS_DIRECTORY, dir.toUri().toString());
        c.set(CheckpointingOptions.EXTERNALIZED_CHECKPOINT_RETENTION,
            ExternalizedCheckpointRetention.RETAIN_ON_CANCELLATION);
        c.set(RestartStrategyOptions.RESTART_STRATEGY, "none");
        if (!dies) c.set(StateRecoveryOptions.SAVEPOINT_PATH, from.toUri().toString());
        StreamExecutionEnvironment env = StreamExecutionEnvironment.createLocalEnvironment(1, c);
        env.enableCheckpointing(1000);
        env.fromSequence(1, 3000).uid("in").map(new Freeze()).uid("map")
            .sinkTo(KafkaSink.<String>builder()
                .setBootstrapServers(a[0])
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix(a[1])
                .setProperty("transaction.timeout.ms", a[3])
                .setRecordSerializer(KafkaRecordSerializationSchema.builder()
                    .setTopic(a[1])
                    .setValueSerializationSchema(new SimpleStringSchema())
                    .build())
                .build())
            .uid("out");
        var result = env.executeAsync("numbers").getJobExecutionResult();
        while (!result.isDone()) {
            Thread.sleep(50);
            Path last = frozen ? FlinkEos.lastCheckpoint(dir) : null;
            if (last != null && last.endsWith(checkpoint)) Runtime.getRuntime().halt(9);
        }
        result.get();
        Runtime.getRuntime().halt(0);
    }
}
