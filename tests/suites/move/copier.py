"""Copies numbers exactly once with librdkafka.

prepare BOOT ID              creates the topics
app BOOT ID                  copies ID-in to ID-out; any error ends it
check BOOT ID SECONDS LIMIT  feeds for SECONDS, then waits up to LIMIT for the copy and compares
"""
import os
import sys
import threading
import time

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

mode, boot, name = sys.argv[1:4]
common = {"bootstrap.servers": boot}
reading = {**common, "auto.offset.reset": "earliest", "enable.auto.commit": False}


def prepare() -> None:
    admin = AdminClient(common)
    for created in admin.create_topics([NewTopic(name + t, 3) for t in ("-in", "-out")]).values():
        created.result()


def restart() -> None:
    print("restarting: no progress", flush=True)
    os.execv(sys.executable, [sys.executable, *sys.argv])


def app() -> None:
    producer = Producer({**common, "transactional.id": name, "metadata.recovery.strategy": "none"})
    producer.init_transactions()
    consumer = Consumer({**reading, "group.id": name, "group.instance.id": name})
    consumer.subscribe([name + "-in"])
    while True:
        records = [r for r in consumer.consume(500, 0.1) if not r.error()]
        if records:
            producer.begin_transaction()
            for r in records:
                producer.produce(name + "-out", r.value())
            watchdog = threading.Timer(4, restart)  # librdkafka#5511
            watchdog.start()
            producer.send_offsets_to_transaction(
                consumer.position(consumer.assignment()), consumer.consumer_group_metadata())
            watchdog.cancel()
            producer.commit_transaction()


def check(seconds: int, limit: int) -> None:
    producer = Producer({**common, "enable.idempotence": True})
    fed, end = 0, time.time() + seconds
    while time.time() < end:
        producer.produce(name + "-in", str(fed))
        fed += 1
        time.sleep(0.005)
    producer.flush()
    consumer = Consumer({**reading, "group.id": name + "-check"})
    consumer.subscribe([name + "-out"])
    read: list[int] = []
    while time.time() < end + limit:
        records = consumer.consume(10000, 3)
        read += [int(r.value()) for r in records if not r.error()]
        if len(read) >= fed and not records:
            break
    exact = sorted(read) == list(range(fed))
    print("PASS" if exact else "FAIL", f"result_exact  # fed {fed}, read {len(read)}")


if mode == "check":
    check(int(sys.argv[4]), int(sys.argv[5]))
else:
    {"prepare": prepare, "app": app}[mode]()
