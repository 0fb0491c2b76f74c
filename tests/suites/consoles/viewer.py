"""Operates kafka-viewer's page through Streamlit's test driver, which needs no browser or port."""
import os
from importlib.util import find_spec

from steps import eq, run, step
from streamlit.testing.v1 import AppTest

TOPIC = os.environ["TOPIC"]
page = AppTest.from_file(find_spec("kafka_viewer.ui").origin, default_timeout=80)


def widget(widgets, label):
    return next(w for w in widgets if w.label == label)


def open_topic():
    page.run()
    widget(page.text_input, "Consumer group ID").set_value(TOPIC + "-viewer")
    widget(page.selectbox, "Topic").select(TOPIC).run()


def load(mode, count):
    widget(page.radio, "Loading mode").set_value(mode).run()
    page.number_input[0].set_value(count)
    widget(page.button, "Load Messages").click().run()
    eq([e.value for e in page.error], [], "errors")
    return sorted(int(record.value) for record in page.code)


@step
def statistics():
    labels = ["Total Records", "Last 1 Hour", "Partitions"]
    eq([widget(page.metric, label).value for label in labels], ["47", "47", "2"])


@step
def from_beginning():
    eq(load("From beginning", 47), list(range(1, 48)))


@step
def latest():
    eq(load("Latest messages", 17), list(range(31, 48)))


run(prepare=open_topic)
