import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.UUID;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Tests of kafka-clients code against a broker with test.faults.enable=true. */
public class FaultsTest {
  static final String BROKER = System.getenv().getOrDefault("BOOTSTRAP", "127.0.0.1:9092");
  static final String FAULTS =
      System.getenv().getOrDefault("ONCELOG_HTTP", "http://127.0.0.1:9644") + "/faults";
  static final HttpClient HTTP = HttpClient.newHttpClient();

  final String name = "test-" + UUID.randomUUID(); // of the topic, group and transactional id
  final TopicPartition partition = new TopicPartition(name, 0);

  public static void main(String[] args) throws Exception {
    new FaultsTest().lostResponseGivesNoDuplicate();
    new FaultsTest().timedOutTransactionIsRetried();
    new FaultsTest().groupForgetsItsPlaceAfterAWeek();
  }

  FaultsTest() throws Exception {
    try (var admin = Admin.create(Map.of("bootstrap.servers", BROKER))) {
      // If another test has moved the broker's clock, the client's timestamps have expired.
      var settings = Map.of("message.timestamp.type", "LogAppendTime");
      admin.createTopics(List.of(new NewTopic(name, 1, (short) 1).configs(settings))).all().get();
    }
  }

  void lostResponseGivesNoDuplicate() throws Exception {
    String rule = post("{'api':'Produce','topic':'%s','cut':true,'after':true}");
    try (var producer = producer(Map.of())) {
      producer.send(new ProducerRecord<>(name, "order")).get();
    }
    String id = rule.replaceAll("(?s).*\"id\":(\\d+).*", "$1");
    send(HttpRequest.newBuilder(URI.create(FAULTS + "/" + id + "?wait=30s"))); // it has happened
    assertEquals(List.of("order"), committedValues());
  }

  void timedOutTransactionIsRetried() throws Exception {
    for (String attempt : List.of("first", "second")) {
      try (var producer = producer(Map.of("transactional.id", name))) {
        producer.initTransactions();
        producer.beginTransaction();
        producer.send(new ProducerRecord<>(name, attempt)).get();
        if (attempt.equals("first")) {
          post("{'event':'time-out-transaction','transactionalId':'%s'}");
        }
        producer.commitTransaction();
        break;
      } catch (KafkaException aborted) {
        // A new producer tries again.
      }
    }
    assertEquals(List.of("second"), committedValues());
  }

  /** With the default auto.offset.reset=latest, the group then skips what it has not read. */
  void groupForgetsItsPlaceAfterAWeek() throws Exception {
    try (var consumer = consumer()) {
      consumer.commitSync(Map.of(partition, new OffsetAndMetadata(0)));
      post("{'event':'advance-time','by':'6d'}");
      assertEquals(0L, consumer.committed(Set.of(partition)).get(partition).offset());
      post("{'event':'advance-time','by':'2d'}");
      assertEquals(null, consumer.committed(Set.of(partition)).get(partition));
    }
  }

  /** Posts JSON that is written with single quotes, and with %s for the test's name. */
  String post(String json) throws Exception {
    var body = HttpRequest.BodyPublishers.ofString(json.replace('\'', '"').formatted(name));
    return send(HttpRequest.newBuilder(URI.create(FAULTS)).POST(body));
  }

  static String send(HttpRequest.Builder request) throws Exception {
    var response = HTTP.send(request.build(), HttpResponse.BodyHandlers.ofString());
    if (response.statusCode() != 200) {
      throw new AssertionError(response.body());
    }
    return response.body();
  }

  static KafkaProducer<String, String> producer(Map<String, Object> own) {
    var settings = new HashMap<>(own);
    settings.put("bootstrap.servers", BROKER);
    return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
  }

  KafkaConsumer<String, String> consumer() {
    Map<String, Object> settings = Map.of("bootstrap.servers", BROKER, "group.id", name,
        "enable.auto.commit", false, "isolation.level", "read_committed");
    return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
  }

  List<String> committedValues() {
    var values = new ArrayList<String>();
    try (var consumer = consumer()) {
      consumer.assign(Set.of(partition));
      consumer.seek(partition, 0);
      long end = consumer.endOffsets(Set.of(partition)).get(partition);
      while (consumer.position(partition) < end) {
        consumer.poll(Duration.ofMillis(100)).forEach(record -> values.add(record.value()));
      }
    }
    return values;
  }

  static void assertEquals(Object want, Object got) {
    if (!Objects.equals(want, got)) {
      throw new AssertionError("got " + got + ", want " + want);
    }
  }
}
