"""Tests of confluent-kafka code against a broker with test.faults.enable=true."""

import json
import os
import unittest
import urllib.error
import urllib.request
import uuid

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

BROKER = {"bootstrap.servers": os.environ.get("BOOTSTRAP", "127.0.0.1:9092"), "log_level": 0}
FAULTS = os.environ.get("ONCELOG_HTTP", "http://127.0.0.1:9644") + "/faults"


def faults(method, path="", **fields):
    body = json.dumps(fields).encode() if fields else None
    request = urllib.request.Request(FAULTS + path, body, method=method)
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        raise AssertionError(error.read().decode()) from None


class Faults(unittest.TestCase):
    def setUp(self):
        self.name = f"test-{uuid.uuid4()}"  # of the topic, the group and the transactional id
        admin = AdminClient(BROKER)
        # If another test has moved the broker's clock, the client's timestamps have expired.
        topic = NewTopic(self.name, 1, config={"message.timestamp.type": "LogAppendTime"})
        admin.create_topics([topic])[self.name].result()

    def inject(self, **rule):
        path = f"/{faults('POST', **rule)['id']}"
        self.addCleanup(faults, "DELETE", path)
        return lambda: faults("GET", path + "?wait=30s")

    def consumer(self, **settings):
        consumer = Consumer({**BROKER, "group.id": self.name, "auto.offset.reset": "earliest",
                             "fetch.wait.max.ms": 10, "enable.auto.commit": False, **settings})
        self.addCleanup(consumer.close)
        return consumer

    def committed_values(self):
        consumer = self.consumer(**{"enable.partition.eof": True})
        consumer.assign([TopicPartition(self.name, 0, 0)])
        values = []
        while not (message := consumer.poll(30)).error():
            values.append(message.value())
        self.assertEqual(message.error().name(), "_PARTITION_EOF")
        return values

    def produce_with_lost_response(self, idempotence):
        wait = self.inject(api="Produce", topic=self.name, cut=True, after=True)
        producer = Producer({**BROKER, "enable.idempotence": idempotence})
        producer.produce(self.name, b"order")
        self.assertEqual(producer.flush(30), 0)
        wait()
        return self.committed_values()

    def test_lost_response_gives_a_duplicate_by_default(self):
        """Unlike Java's producer, this one has idempotence off unless it is asked for."""
        self.assertEqual(self.produce_with_lost_response(False), [b"order", b"order"])

    def test_lost_response_gives_no_duplicate_with_idempotence(self):
        self.assertEqual(self.produce_with_lost_response(True), [b"order"])

    def test_timed_out_transaction_is_retried(self):
        for attempt in b"first", b"second":
            producer = Producer({**BROKER, "transactional.id": self.name})
            producer.init_transactions(30)
            producer.begin_transaction()
            producer.produce(self.name, attempt)
            producer.flush(30)
            if attempt == b"first":
                faults("POST", event="time-out-transaction", transactionalId=self.name)
            try:
                producer.commit_transaction(30)
                break
            except KafkaException as error:
                self.assertTrue(error.args[0].fatal(), error)  # only a new producer can go on
        self.assertEqual(self.committed_values(), [b"second"])

    def test_commit_follows_the_coordinator(self):
        consumer = self.consumer()
        consumer.commit(offsets=[TopicPartition(self.name, 0, 1)], asynchronous=False)
        faults("POST", event="move-coordinator", group=self.name)
        consumer.commit(offsets=[TopicPartition(self.name, 0, 2)], asynchronous=False)
        self.assertEqual(consumer.committed([TopicPartition(self.name, 0)], 30)[0].offset, 2)


if __name__ == "__main__":
    unittest.main()
