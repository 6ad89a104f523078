"""Ends moldau export with SIGKILL and SIGINT, again and again, until it is complete. DuckDB must then see exactly the
records that librdkafka reads with read_committed. The broker at BOOTSTRAP may be any. The files go to a temporary
directory, or to the URL TO of an empty folder in a bucket.
"""

import os
import random
import signal
import subprocess
import tempfile
import time
import urllib.parse

import judges
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

rng, topic = random.Random(os.environ["SEED"]), "kills"
settings = {"bootstrap.servers": os.environ["BOOTSTRAP"], "enable.metrics.push": False}


def produce():
    """Writes transactions, of which the last and some others are aborted."""
    admin = AdminClient(settings)
    admin.create_topics([NewTopic(topic, 5)])[topic].result()
    producer = Producer(settings | {"transactional.id": topic, "compression.type": "lz4"})
    producer.init_transactions()
    for n in range(60):
        producer.begin_transaction()
        for _ in range(5000):
            producer.produce(topic, rng.randbytes(40).hex(), partition=rng.randrange(5))
        producer.flush()
        producer.abort_transaction() if n % 4 == 3 else producer.commit_transaction()


def consume():
    consumer, rows, ends = Consumer(settings | {"group.id": topic, "enable.partition.eof": True, "enable.auto.commit": False}), [], set()
    consumer.assign([TopicPartition(topic, p, 0) for p in range(5)])
    deadline = time.monotonic() + 120
    while len(ends) < 5 or len(rows) < 45 * 5000:
        assert time.monotonic() < deadline, len(rows)
        for m in consumer.consume(10000, 0.2):
            ends.add(m.partition()) if m.error() else rows.append((m.partition(), m.offset(), m.value().decode()))
    consumer.close()
    return sorted(rows)


def export(to):
    """Returns how many runs went on with rows of an earlier one. A run's time grows if it has saved nothing."""
    command = [os.environ["MOLDAU"], "export", topic, "-b", settings["bootstrap.servers"], "--to", to, "--mode", "text", "--file-size", "200KiB"]
    seconds, starts = 0.01, set()
    while True:
        run = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
        try:
            run.wait(rng.uniform(0.5, 1.5) * seconds)
        except subprocess.TimeoutExpired:
            run.send_signal(rng.choice([signal.SIGKILL, signal.SIGKILL, signal.SIGINT]))
        said = run.communicate()[1]
        assert run.returncode <= 0 or "interrupted" in said, said
        start = said.partition("which has ")[2].partition(" ")[0] or "0"
        seconds *= 1.2 if start in starts else 0.8
        starts.add(start)
        if run.returncode == 0:
            return len(starts - {"0"})


def query(to):
    db, url = judges.connect_duckdb(), urllib.parse.urlsplit(to)
    if url.scheme == "s3":
        endpoint = urllib.parse.urlsplit(dict(urllib.parse.parse_qsl(url.query))["endpoint"])
        keys = f"KEY_ID '{os.environ['AWS_ACCESS_KEY_ID']}', SECRET '{os.environ['AWS_SECRET_ACCESS_KEY']}'"
        db.execute(f"CREATE SECRET (TYPE s3, {keys}, ENDPOINT '{endpoint.netloc}', URL_STYLE 'path', USE_SSL {endpoint.scheme == 'https'})")
    return db.execute(f"SELECT _kafka.partition, _kafka.offset, value FROM '{to.partition('?')[0]}/*.parquet' ORDER BY ALL").fetchall()


# A shell starts background jobs with SIGINT ignored. An export would inherit that, and miss a signal that comes early.
signal.signal(signal.SIGINT, signal.default_int_handler)
produce()
want = consume()
with tempfile.TemporaryDirectory() as folder:
    place, mark, options = os.environ.get("TO", folder).partition("?")
    for attempt in range(20):  # On a busy machine, the signals can miss the time between the first file and the end.
        to = f"{place}/{attempt}{mark}{options}"
        resumed, got = export(to), query(to)
        print(f"kills: {len(got)} rows for {len(want)} committed records; {resumed} runs went on from another place")
        assert got == want, "the rows are not the records"
        if resumed > 0:
            break
assert resumed > 0, "no run was ended in the middle"
