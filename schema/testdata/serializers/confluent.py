"""Prints records as Confluent's serializers for Python write them.

    pip install 'confluent-kafka[avro,protobuf]==2.16.2' googleapis-common-protos grpcio-tools
    python confluent.py >confluent.jsonl
"""
import datetime, decimal, importlib, json, os, sys, tempfile, uuid

import google.type.datetime_pb2, grpc_tools.protoc
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import json_format


def record(kind, schema, make, value, shown):
    for config in {}, {"schema.id.serializer": header_schema_id_serializer}:
        client = SchemaRegistryClient.new_client({"url": "mock://"})
        context = SerializationContext("t", MessageField.VALUE, [])
        data = make(client, config)(value, context)
        print(json.dumps({
            "kind": kind, "schema": schema, "value": data.hex(), "shown": shown,
            "headers": {name: header.hex() for name, header in context.headers}}))


def avro(schema, value, shown):
    text = json.dumps(schema)
    record("AVRO", text, lambda client, config: AvroSerializer(client, text, conf=config), value, shown)


def named(name, **fields):
    return {"type": "record", "name": name, "fields": [{"name": n, "type": t} for n, t in fields.items()]}


def logical(kind, name, **more):
    return {"type": kind, "logicalType": name, **more}


avro("bytes", b"hello", '"hello"')
avro([named("Created", id="long"), named("Deleted", id="long")], ("Deleted", {"id": 7}),
     '{"Deleted": {"id": 7}}')
avro(named("R", a=logical("int", "date"), b=logical("int", "time-millis"),
           c=logical("long", "timestamp-micros"), d=logical("string", "uuid"),
           e=logical("fixed", "decimal", size=4, precision=6, scale=2) | {"name": "D"},
           f={"type": "map", "values": ["null", "float"]}),
     {"a": datetime.date(1969, 12, 31), "b": datetime.time(7, 8, 9),
      "c": datetime.datetime(2024, 5, 6, 7, 8, 9, 10, datetime.timezone.utc), "d": uuid.UUID(int=1),
      "e": decimal.Decimal("-0.05"), "f": {"z": None, "a": 0.1}},
     '{"a": "1969-12-31T00:00:00Z", "b": "7h8m9s", "c": "2024-05-06T07:08:09.00001Z", '
     '"d": "00000000-0000-0000-0000-000000000001", "e": -0.05, "f": {"z": null, "a": 0.1}}')

PROTO = """syntax = "proto3";
import "google/type/datetime.proto";
import "google/type/dayofweek.proto";
message M {
  map<string, string> tags = 1;
  message First { string name = 1; }
  message Second { sint32 count = 2; }
  oneof when { google.type.DateTime at = 2; google.type.DayOfWeek day = 3; }
  bool last = 4;
}
message Twin { bool last = 4; }
"""
with tempfile.TemporaryDirectory() as directory:
    with open(directory + "/m.proto", "w") as f:
        f.write(PROTO)
    packages = os.path.dirname(grpc_tools.__path__[0])
    grpc_tools.protoc.main(["protoc", "-I" + directory, "-I" + packages, f"-I{packages}/grpc_tools/_proto",
                            "--python_out=" + directory, "m.proto"])
    sys.path.append(directory)
    m = importlib.import_module("m_pb2")
for kind, shown in [
    (m.M, '{"tags": {"k": ""}, "day": "MONDAY", "last": true}'),
    (m.M.First, '{"name": "Ann"}'),
    (m.M.Second, '{"count": -2}'),
    (m.Twin, '{"@type": "Twin", "last": true}'),
]:
    record("PROTOBUF", PROTO, lambda client, config: ProtobufSerializer(kind, client, config),
           json_format.Parse(shown, kind(), ignore_unknown_fields=True), shown)
