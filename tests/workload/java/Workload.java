import java.time.Duration;
import java.time.Instant;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/**
 * The writers, copiers and idempotent producer of package workload. They print their history, one
 * event a line. A line on standard input stops the writers, and its end stops the copiers.
 */
public class Workload {
  static final int PARTITIONS = 4, WRITERS = 3, COPIERS = 2;
  static String bootstrap, prefix;
  static int timeoutMillis, sessionMillis, pauseMillis;
  static volatile boolean writing = true, copying = true;

  interface Client {
    void run() throws Exception;
  }

  public static void main(String[] args) throws Exception {
    bootstrap = args[0];
    prefix = args[1];
    var seeds = new Random(Long.parseLong(args[2]));
    timeoutMillis = Integer.parseInt(args[3]);
    sessionMillis = Integer.parseInt(args[4]);
    pauseMillis = Integer.parseInt(args[5]);
    List<Thread> writers = new ArrayList<>(), copiers = new ArrayList<>();
    for (int i = 0; i < WRITERS; i++) {
      var id = prefix + "writer-" + i;
      var random = new Random(seeds.nextLong());
      writers.add(start(id, () -> write(id, random)));
    }
    writers.add(start("plain", Workload::producePlain));
    for (int i = 0; i < COPIERS; i++) {
      var id = prefix + "copier-" + i;
      var random = new Random(seeds.nextLong());
      copiers.add(start(id, () -> {
        while (copying) copy(id, random);
      }));
    }
    System.in.read();
    writing = false;
    for (var thread : writers) thread.join();
    System.out.println("written");
    System.in.readAllBytes();
    copying = false;
    for (var thread : copiers) thread.join();
  }

  /** Starts a client. The library retries what is retriable, so any exception is a violation. */
  static Thread start(String name, Client client) {
    var thread = new Thread(() -> {
      try {
        client.run();
      } catch (Exception e) {
        fault(name, e);
      }
    });
    thread.start();
    return thread;
  }

  static void fault(String name, Exception e) {
    System.out.println("java " + Instant.now() + " " + name + ": " + e + ", cause " + e.getCause());
  }

  static KafkaProducer<String, String> producer(String transactionalId) {
    var config = new HashMap<String, Object>(Map.of("bootstrap.servers", bootstrap));
    if (transactionalId != null) {
      config.put("transactional.id", transactionalId);
      config.put("transaction.timeout.ms", timeoutMillis);
    }
    var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
    if (transactionalId != null) producer.initTransactions();
    return producer;
  }

  static void write(String id, Random random) throws InterruptedException {
    try (var producer = producer(id)) {
      for (int number = 1; writing; number++) {
        var name = id + "/" + number;
        System.out.println("begin " + name);
        producer.beginTransaction();
        int first = random.nextInt(PARTITIONS);
        for (int n = 2 + random.nextInt(PARTITIONS - 1); n > 0; n--) {
          int p = (first + n) % PARTITIONS;
          for (int i = random.nextInt(4); i >= 0; i--) {
            var value = name + "/" + p + "/" + i + " " + "x".repeat(random.nextInt(600));
            System.out.println("send " + value);
            producer.send(new ProducerRecord<>(prefix + "in", p, null, value));
          }
        }
        if (random.nextInt(3) == 0) {
          producer.flush();
          producer.abortTransaction();
        } else {
          System.out.println("committing " + name);
          producer.commitTransaction();
          System.out.println("committed " + name);
          System.out.println("step " + id);
        }
        Thread.sleep(pauseMillis);
      }
    }
  }

  static void producePlain() throws InterruptedException {
    try (var producer = producer(null)) {
      for (int n = 0; writing; ) {
        for (int i = 0; i < 20; i++) {
          var value = "plain " + n++;
          producer.send(new ProducerRecord<>(prefix + "plain", 0, null, value), (metadata, e) -> {
            if (e == null) System.out.println("acked " + value);
            else fault(value, e);
          });
        }
        producer.flush();
        System.out.println("step plain");
        Thread.sleep(pauseMillis);
      }
    }
  }

  /** Copies until the member is removed from its group. */
  static void copy(String id, Random random) {
    Map<String, Object> config = Map.of(
        "bootstrap.servers", bootstrap, "group.id", prefix + "copiers",
        "isolation.level", "read_committed", "enable.auto.commit", false,
        "auto.offset.reset", "earliest", "session.timeout.ms", sessionMillis,
        "heartbeat.interval.ms", 200);
    var strings = new StringDeserializer();
    try (var producer = producer(id);
        var consumer = new KafkaConsumer<>(config, strings, strings)) {
      consumer.subscribe(List.of(prefix + "in"));
      while (copying) {
        var records = consumer.poll(Duration.ofMillis(200));
        if (records.isEmpty()) continue;
        producer.beginTransaction();
        for (var r : records) {
          producer.send(
              new ProducerRecord<>(prefix + "out", r.partition(), "" + r.offset(), r.value()));
        }
        producer.sendOffsetsToTransaction(records.nextOffsets(), consumer.groupMetadata());
        if (random.nextInt(6) > 0) {
          producer.commitTransaction();
          System.out.println("step copiers");
          continue;
        }
        producer.abortTransaction();
        for (var p : records.partitions()) consumer.seek(p, records.records(p).get(0).offset());
      }
    } catch (CommitFailedException e) {
      // The next session starts from the committed offsets.
    }
  }
}
