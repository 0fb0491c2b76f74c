"""A shop and a payment service that write to an outbox; doc.go describes them.

usage: orders.py place ID CENTS | orders.py pay

Neither has a producer: "oncelog outbox" turns their rows into records.
"""

import os
import sys

import psycopg
from confluent_kafka import Consumer, KafkaException

SEND = "INSERT INTO outbox (topic, key, value) VALUES (%s, %s, %s)"


def place(db: psycopg.Connection, order: str, cents: str) -> None:
    with db.transaction():
        db.execute("INSERT INTO orders VALUES (%s, %s)", (order, cents))
        db.execute(SEND, ("orders", order, cents))


def pay(db: psycopg.Connection, order: str, cents: str) -> None:
    with db.transaction():
        new = db.execute("INSERT INTO payments VALUES (%s) ON CONFLICT DO NOTHING", (order,))
        if new.rowcount == 0:
            return  # it was handled before
        charged = db.execute(
            "UPDATE account SET cents = cents - %s WHERE cents >= %s", (cents, cents)
        )
        db.execute(SEND, ("payments", order, "paid" if charged.rowcount else "declined"))


def pay_all(db: psycopg.Connection) -> None:
    consumer = Consumer({
        "bootstrap.servers": os.environ.get("ONCELOG_BOOTSTRAP_SERVER", "localhost:9092"),
        "group.id": "payments",
        "isolation.level": "read_committed",
        "auto.offset.reset": "earliest",
        "enable.auto.offset.store": False,
    })
    consumer.subscribe(["orders"])
    try:
        while True:
            message = consumer.poll(1)
            if message is None:
                continue
            if message.error():
                raise KafkaException(message.error())
            pay(db, (message.key() or b"").decode(), (message.value() or b"").decode())
            consumer.store_offsets(message)
    finally:
        consumer.close()


def main(args: list[str]) -> None:
    with psycopg.connect(autocommit=True) as db:
        match args:
            case ["place", order, cents]:
                place(db, order, cents)
            case ["pay"]:
                pay_all(db)
            case _:
                sys.exit(__doc__)


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except KeyboardInterrupt:
        pass
