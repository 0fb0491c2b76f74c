// Prints records as Apicurio's serializers write them. lib has io.apicurio's artifacts
// apicurio-registry-avro-serde-kafka and apicurio-registry-protobuf-serde-kafka 3.1.7:
//
//     java -cp 'lib/*' Apicurio.java >apicurio.jsonl

import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.protobuf.DynamicMessage;
import io.apicurio.registry.resolver.*;
import io.apicurio.registry.resolver.data.Record;
import io.apicurio.registry.serde.avro.AvroKafkaSerializer;
import io.apicurio.registry.serde.protobuf.ProtobufKafkaSerializer;
import io.apicurio.registry.utils.protobuf.schema.FileDescriptorUtils;
import java.lang.reflect.Proxy;
import java.util.*;
import org.apache.avro.Schema;
import org.apache.avro.generic.GenericRecordBuilder;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.serialization.Serializer;

@SuppressWarnings({"rawtypes", "unchecked"})
public class Apicurio {
  // The resolver stands in for a registry, in which every schema has the content id 1.
  static SchemaResolver resolver() {
    SchemaParser[] parser = {null};
    return (SchemaResolver) Proxy.newProxyInstance(SchemaResolver.class.getClassLoader(),
        new Class[] {SchemaResolver.class}, (self, method, args) -> switch (method.getName()) {
          case "configure" -> parser[0] = (SchemaParser) args[1];
          case "getSchemaParser" -> parser[0];
          case "resolveSchema" -> SchemaLookupResult.builder().contentId(1).globalId(9)
              .parsedSchema(parser[0].getSchemaFromData((Record) args[0])).build();
          default -> null;
        });
  }

  static void record(String kind, String schema, Serializer s, Map config, Object value, String shown)
      throws Exception {
    s.configure(config, false);
    var headers = new RecordHeaders();
    var data = HexFormat.of().formatHex(s.serialize("t", headers, value));
    var hex = new TreeMap<String, String>();
    headers.forEach(h -> hex.put(h.key(), HexFormat.of().formatHex(h.value())));
    System.out.println(new ObjectMapper().writeValueAsString(new TreeMap(
        Map.of("kind", kind, "schema", schema, "value", data, "headers", hex, "shown", shown))));
  }

  public static void main(String[] args) throws Exception {
    var avro = "{'type':'record','name':'R','fields':[{'name':'a','type':'string'}]}".replace('\'', '"');
    var row = new GenericRecordBuilder(new Schema.Parser().parse(avro)).set("a", "Ann").build();
    var proto = "syntax = \"proto3\"; message A { int32 n = 1; } message B { string name = 1; }";
    var type = FileDescriptorUtils.protoFileToFileDescriptor(proto, "m.proto", Optional.empty())
        .findMessageTypeByName("B");
    var message = DynamicMessage.newBuilder(type).setField(type.findFieldByNumber(1), "Ann").build();
    for (var config : List.of(Map.of(), Map.of("apicurio.registry.headers.enabled", true),
        Map.of("apicurio.registry.serde.send-indexes", true, "apicurio.registry.serde.send-type-ref", false),
        Map.of("apicurio.registry.serde.send-indexes", true))) {
      if (config.isEmpty() || config.containsKey("apicurio.registry.headers.enabled")) {
        record("AVRO", avro, new AvroKafkaSerializer(resolver()), config, row, "{\"a\": \"Ann\"}");
      }
      record("PROTOBUF", proto, new ProtobufKafkaSerializer(resolver()), config, message,
          "{\"name\": \"Ann\"}");
    }
  }
}
