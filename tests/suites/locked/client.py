"""The Python clients of clients.sh. The first argument selects the library."""

import asyncio
import ssl
import sys
import time

library, address, mechanism, user, secret, topic, name, seconds = sys.argv[1:]
protocol = "SSL" if mechanism == "SSL" else "SASL_SSL"
reading = dict(group_id=name, isolation_level="read_committed", auto_offset_reset="earliest")
want = []


def transactions():
    """Yields each value and whether to commit it."""
    n, end = 0, time.monotonic() + int(seconds)
    while n < 2 or time.monotonic() < end:
        if n % 2:
            want.append(b"%d" % n)
        yield b"%d" % n, n % 2
        n += 1
        time.sleep(0.05)


def settings(tokens):
    context = ssl.create_default_context(cafile="ca.crt")
    s = dict(bootstrap_servers=address, security_protocol=protocol, ssl_context=context)
    if mechanism == "SSL":
        context.load_cert_chain(f"{user}.pem")
        return s
    s.update(sasl_plain_username=user, sasl_plain_password=secret)
    return dict(s, sasl_mechanism=mechanism, sasl_oauth_token_provider=tokens)


def kafka():
    from kafka import KafkaConsumer, KafkaProducer
    from kafka.net.sasl.oauth import AbstractTokenProvider

    class Tokens(AbstractTokenProvider):
        def token(self):
            return secret

    p = KafkaProducer(transactional_id=name, **settings(Tokens()))
    p.init_transactions()
    for value, commit in transactions():
        p.begin_transaction()
        p.send(topic, value).get(30)
        (p.commit_transaction if commit else p.abort_transaction)()
    c = KafkaConsumer(topic, **reading, **settings(Tokens()))
    return [next(c).value for _ in want]


async def aio():
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
    from aiokafka.abc import AbstractTokenProvider

    class Tokens(AbstractTokenProvider):
        async def token(self):
            return secret

    async with AIOKafkaProducer(transactional_id=name, **settings(Tokens())) as p:
        for value, commit in transactions():
            await p.begin_transaction()
            await p.send_and_wait(topic, value)
            await (p.commit_transaction if commit else p.abort_transaction)()
    async with AIOKafkaConsumer(topic, **reading, **settings(Tokens())) as c:
        return [(await c.getone()).value for _ in want]


def confluent():
    from confluent_kafka import Consumer, KafkaException, Producer

    def check(error, *_):
        if error:
            raise KafkaException(error)

    s = {"bootstrap.servers": address, "security.protocol": protocol, "ssl.ca.location": "ca.crt"}
    if mechanism == "SSL":
        s |= {"ssl.key.location": f"{user}.key", "ssl.certificate.location": f"{user}.crt"}
    elif mechanism == "OAUTHBEARER":
        s |= {"sasl.mechanism": mechanism, "oauth_cb": lambda _: (secret, time.time() + 3600)}
    else:
        s |= {"sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": secret}
    p = Producer(s | {"transactional.id": name, "error_cb": check})
    p.poll(0.5)
    p.init_transactions(20)
    for value, commit in transactions():
        p.begin_transaction()
        p.produce(topic, value, on_delivery=check)
        p.flush()
        (p.commit_transaction if commit else p.abort_transaction)()
    c = Consumer(s | {k.replace("_", "."): v for k, v in reading.items()})
    c.subscribe([topic])
    return [m.error() or m.value() for m in c.consume(len(want), 40)]


got = {"kafka": kafka, "aio": lambda: asyncio.run(aio()), "confluent": confluent}[library]()
assert got == want, f"read {got}, want {want}"
