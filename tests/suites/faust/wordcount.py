"""A Faust worker: repartitions words and counts them in a table."""
import os

import faust

NAME = os.environ["APP"]
app = faust.App(
    NAME,
    broker="kafka://" + os.environ["BOOTSTRAP"],
    processing_guarantee=os.environ["GUARANTEE"],
    store="memory://",  # A new worker can only recover from the changelog.
    # Faust picks a record's transaction by its target partition, and an offset's by its source.
    topic_partitions=1,
    broker_commit_interval=0.5,
    broker_heartbeat_interval=1,
    broker_session_timeout=10,
    # With exactly_once, Faust takes a changelog as empty until its first fetch has returned.
    stream_recovery_delay=3,
    web_enabled=False,
)
words = app.topic(NAME + "-words", value_type=str, value_serializer="raw", internal=True)
counts = app.Table("counts", default=int)


@app.agent(words)
async def count(stream):
    async for word in stream.group_by(lambda word: word, name="word"):
        counts[word] += 1


app.main()
