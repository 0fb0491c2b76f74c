import java.io.*;
import java.lang.reflect.Proxy;
import java.nio.ByteBuffer;
import java.util.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.metadata.*;
import org.apache.kafka.common.protocol.*;
import org.apache.kafka.common.utils.internals.LogContext;
import org.apache.kafka.coordinator.common.runtime.*;
import org.apache.kafka.coordinator.group.*;
import org.apache.kafka.coordinator.group.api.assignor.SubscriptionType;
import org.apache.kafka.coordinator.group.api.streams.assignor.TopologyDescriber;
import org.apache.kafka.coordinator.group.assignor.SimpleAssignor;
import org.apache.kafka.coordinator.group.metrics.GroupCoordinatorMetrics;
import org.apache.kafka.coordinator.group.modern.*;
import org.apache.kafka.coordinator.group.modern.share.ShareGroupConfig;
import org.apache.kafka.coordinator.group.streams.assignor.*;
import org.apache.kafka.image.*;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.timeline.*;
import com.fasterxml.jackson.databind.*;

/**
 * Apache Kafka's group coordinator without a broker around it. Reads one command a line, a word and
 * JSON, and answers each with a line of JSON. See recorder_test.go for the commands.
 */
public class Recorder {
    static final ObjectMapper JSON = new ObjectMapper();
    static final LogContext LOGS = new LogContext();
    static final short VERSION = 1;

    final GroupCoordinatorConfig config = GroupCoordinatorConfig.fromProps(
        Map.of("group.consumer.assignment.interval.ms", 0));
    final GroupConfigManager groupConfigs =
        new GroupConfigManager(config, ShareGroupConfig.fromProps(Map.of()));
    final GroupCoordinatorMetrics metrics = new GroupCoordinatorMetrics();
    GroupCoordinatorShard shard;
    MetadataImage image;
    long offset;

    public record Topic(String Name, byte[] ID, int Partitions) {}
    public record Sharer(String ID, int Arrival, List<String> Topics,
        Map<String, Set<Integer>> Partitions) {}
    public record Sharers(List<Sharer> Members, boolean Homogeneous, String Joining, int Peak) {}
    public record Worker(String ID, String ProcessID, Map<String, Set<Integer>> Active,
        Map<String, Set<Integer>> Standby, Map<String, Map<Integer, Long>> Offsets) {}
    public record Subtopology(String ID, int Tasks, boolean Stateful) {}
    public record Workers(List<Worker> Members, List<Subtopology> Topology, int Standbys) {}

    public static void main(String[] args) throws Exception {
        var recorder = new Recorder();
        var in = new BufferedReader(new InputStreamReader(System.in, "UTF-8"));
        for (String line; (line = in.readLine()) != null; ) {
            String[] words = line.split(" ", 2);
            System.out.println(JSON.writeValueAsString(switch (words[0]) {
                case "reset" -> recorder.reset();
                case "topic" -> recorder.topic(JSON.readValue(words[1], Topic.class));
                case "68" -> recorder.heartbeat(body(words[1]));
                case "69" -> recorder.describe(body(words[1]));
                case "simple" -> recorder.simple(JSON.readValue(words[1], Sharers.class));
                case "sticky" -> sticky(JSON.readValue(words[1], Workers.class));
                default -> throw new IllegalArgumentException(line);
            }));
        }
    }

    static ByteBufferAccessor body(String json) throws IOException {
        return new ByteBufferAccessor(ByteBuffer.wrap(JSON.readValue(json, byte[].class)));
    }

    /** Returns an implementation that does nothing: no timer fires. */
    @SuppressWarnings("unchecked")
    static <T> T idle(Class<?> type) {
        return (T) Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type},
            (self, method, args) -> switch (method.getName()) {
                case "isScheduled" -> false;
                case "requestVersion" -> (int) VERSION;
                case "clientId" -> "recorder";
                case "clientAddress" -> java.net.InetAddress.getLoopbackAddress();
                default -> null;
            });
    }

    /** Starts again with no groups, no topics, and three brokers in three racks. */
    boolean reset() {
        shard = new GroupCoordinatorShard.Builder(config, groupConfigs)
            .withAuthorizerPlugin(Optional.empty())
            .withLogContext(LOGS)
            .withSnapshotRegistry(new SnapshotRegistry(LOGS))
            .withTime(org.apache.kafka.common.utils.Time.SYSTEM)
            .withTimer(idle(CoordinatorTimer.class))
            .withExecutor(idle(CoordinatorExecutor.class))
            .withCoordinatorMetrics(metrics)
            .withTopicPartition(new TopicPartition("__consumer_offsets", 0))
            .build();
        var delta = new MetadataDelta.Builder().setImage(MetadataImage.EMPTY).build();
        for (int id = 0; id < 3; id++) {
            delta.replay(new RegisterBrokerRecord().setBrokerId(id).setRack("rack" + id));
        }
        return publish(delta);
    }

    /** Creates a topic, adds partitions to it, or deletes it if Partitions is 0. */
    boolean topic(Topic topic) {
        var delta = new MetadataDelta.Builder().setImage(image).build();
        var bytes = ByteBuffer.wrap(topic.ID);
        var id = new Uuid(bytes.getLong(), bytes.getLong());
        var old = image.topics().getTopic(id);
        if (topic.Partitions == 0) {
            delta.replay(new RemoveTopicRecord().setTopicId(id));
        } else if (old == null) {
            delta.replay(new TopicRecord().setTopicId(id).setName(topic.Name));
        }
        for (int p = old == null ? 0 : old.partitions().size(); p < topic.Partitions; p++) {
            int broker = Math.floorMod(id.hashCode() + p, 3);
            delta.replay(new PartitionRecord().setTopicId(id).setPartitionId(p)
                .setReplicas(List.of(broker)).setIsr(List.of(broker)).setLeader(broker));
        }
        return publish(delta);
    }

    boolean publish(MetadataDelta delta) {
        image = delta.apply(new MetadataProvenance(++offset, 0, 0, true));
        shard.onMetadataUpdate(new KRaftCoordinatorMetadataDelta(delta),
            new KRaftCoordinatorMetadataImage(image));
        return true;
    }

    byte[] heartbeat(ByteBufferAccessor body) {
        try {
            var result = shard.consumerGroupHeartbeat(idle(AuthorizableRequestContext.class),
                new ConsumerGroupHeartbeatRequestData(body, VERSION));
            result.records().forEach(record -> shard.replay(++offset, -1, (short) -1, record));
            return encode(result.response());
        } catch (org.apache.kafka.common.errors.ApiException e) {
            return encode(new ConsumerGroupHeartbeatResponseData()
                .setErrorCode(Errors.forException(e).code()).setErrorMessage(e.getMessage()));
        }
    }

    byte[] describe(ByteBufferAccessor body) {
        var ids = new ConsumerGroupDescribeRequestData(body, VERSION).groupIds();
        return encode(new ConsumerGroupDescribeResponseData()
            .setGroups(shard.consumerGroupDescribe(ids, SnapshotRegistry.LATEST_EPOCH)));
    }

    static byte[] encode(Message message) {
        return MessageUtil.byteBufferToArray(
            MessageUtil.toByteBufferAccessor(message, VERSION).buffer());
    }

    /** Returns the members as a coordinator with the group's history lists them. */
    static List<Sharer> visitingOrder(Sharers group) {
        var table = new TimelineHashMap<String, Sharer>(new SnapshotRegistry(LOGS), 0);
        for (int i = 0; i <= group.Peak; i++) table.put("" + i, group.Members.get(0));
        for (int i = 0; i <= group.Peak; i++) table.remove("" + i);
        group.Members.stream().sorted(Comparator.comparing(Sharer::Arrival))
            .filter(m -> !m.ID.equals(group.Joining)).forEach(m -> table.put(m.ID, m));
        var order = new ArrayList<Sharer>();
        table.forEach((id, m) -> order.add(m));
        group.Members.stream().filter(m -> m.ID.equals(group.Joining)).forEach(order::add);
        return order;
    }

    /** Returns each member's partitions by topic name. */
    Object simple(Sharers group) {
        var topics = new KRaftCoordinatorMetadataImage(image);
        var members = new HashMap<String, MemberSubscriptionAndAssignmentImpl>();
        for (var m : visitingOrder(group)) {
            var held = new HashMap<Uuid, Set<Integer>>();
            m.Partitions.forEach((name, set) -> held.put(image.topics().getTopic(name).id(), set));
            members.put(m.ID, new MemberSubscriptionAndAssignmentImpl(
                Optional.empty(), Optional.empty(),
                new TopicIds(new HashSet<>(m.Topics), topics), new Assignment(held)));
        }
        var type = group.Homogeneous ? SubscriptionType.HOMOGENEOUS
            : SubscriptionType.HETEROGENEOUS;
        var result = new SimpleAssignor().assign(
            new org.apache.kafka.coordinator.group.modern.GroupSpecImpl(members, type, Map.of()),
            new SubscribedTopicDescriberImpl(topics)).members();
        return group.Members.stream().map(m -> {
            var named = new HashMap<String, Set<Integer>>();
            result.getOrDefault(m.ID, Assignment.EMPTY).partitions()
                .forEach((id, set) -> named.put(image.topics().getTopic(id).name(), set));
            return named;
        }).toList();
    }

    /** Returns each member's active and standby tasks. */
    static Object sticky(Workers group) {
        var members = new HashMap<String, MemberMetadataAndStateImpl>();
        for (var m : group.Members) {
            members.put(m.ID, new MemberMetadataAndStateImpl(Optional.empty(), Optional.empty(),
                m.ProcessID, Map.of(), m.Active, m.Standby, Map.of(), m.Offsets, Map.of()));
        }
        var topology = new TreeMap<String, Subtopology>();
        group.Topology.forEach(s -> topology.put(s.ID, s));
        var result = new StickyTaskAssignor().assign(
            new org.apache.kafka.coordinator.group.streams.assignor.GroupSpecImpl(
                members, new AssignmentConfigsImpl(group.Standbys, List.of())),
            new TopologyDescriber() {
                public List<String> subtopologies() { return List.copyOf(topology.keySet()); }
                public int maxNumInputPartitions(String id) { return topology.get(id).Tasks; }
                public boolean isStateful(String id) { return topology.get(id).Stateful; }
            }).members();
        return group.Members.stream().map(m -> result.get(m.ID))
            .map(a -> Map.of("Active", a.activeTasks(), "Standby", a.standbyTasks())).toList();
    }
}
