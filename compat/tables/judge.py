"""Sends drawn records of drawn schemas through Moldau, and compares what each reader returns. See ./run."""

import collections
import datetime
import itertools
import json
import math
import os
import random
import re
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal

import draw
import judges
import pyarrow.parquet
import requests
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from pyiceberg.catalog import load_catalog
from pyiceberg.expressions import EqualTo
from pyiceberg.types import ListType, MapType, StructType

SEED, SCHEMAS, SPARK_SCHEMAS = (int(os.environ[name]) for name in ("SEED", "SCHEMAS", "SPARK_SCHEMAS"))
MOLDAU, BOOTSTRAP, REGISTRY, CATALOG = (os.environ[name] for name in ("MOLDAU", "BOOTSTRAP", "REGISTRY", "CATALOG"))
verdicts = collections.Counter()


class Case:
    """A topic with the versions of one schema, whose records take turns."""

    def __init__(self, number):
        self.topic, self.rng = f"s{SEED}_{number}", random.Random(f"{SEED}/{number}")
        self.versions = (draw.draw_avro, draw.draw_protobuf)[number % 2](self.rng) if number else draw.awkward_names()
        self.rows = [row for rows in zip(*(v.rows for v in self.versions), strict=False) for row in rows]
        self.choose_filter()

    def choose_filter(self):
        """Asks for the lowest or highest value of a column, which a wrong bound would hide."""
        columns = collections.defaultdict(list)
        for name, v in itertools.chain(*(row.items() for row in self.rows)):
            if type(v) in (int, float, str, bytes, Decimal, datetime.date, datetime.datetime) and not (isinstance(v, float | Decimal) and math.isnan(v)):
                columns[name].append(v)
        self.column = self.value = None
        if columns:
            self.column = self.rng.choice(sorted(columns))
            self.value = self.rng.choice([min, max])(columns[self.column])
            self.matches = [row for row in self.rows if row.get(self.column) == self.value]

    def spark_filter(self):
        match v := self.value:
            case str() | bytes():
                return f"{self.column} = " + (f"X'{v.hex()}'" if isinstance(v, bytes) else f"CAST(X'{v.encode().hex()}' AS STRING)")
            case datetime.date():
                return f"{self.column} = '{v.isoformat()}'"
        return f"{self.column} = " + (f"DOUBLE('{v}')" if isinstance(v, float) else f"{Decimal(v):f}")

    def register(self, http):
        """Returns the values of the records."""
        prefixes = []
        for v in self.versions:
            answer = http.post(f"{REGISTRY}/subjects/{self.topic}-value/versions", json=v.request)
            assert answer.ok, (answer.text, v.request)
            prefixes.append(b"\0" + answer.json()["id"].to_bytes(4))
        return [prefix + payload for payloads in zip(*(v.payloads for v in self.versions), strict=False) for prefix, payload in zip(prefixes, payloads, strict=True)]

    def judge(self, reader, want, read):
        """read returns rows with the column _kafka."""
        try:
            got = sorted(read(), key=lambda row: row["_kafka"]["offset"])
            kafka = [row.pop("_kafka") for row in got]
            problems = [f"the row has an error or raw bytes: {k}" for k in kafka if k.get("raw") is not None]
            problems += [f"want {w!r}\n got {g!r}" for w, g in itertools.zip_longest(want, got) if not draw.is_same(w, g)]
        except Exception as e:
            problems = [repr(e)]
        verdicts[reader, "differs" if problems else "agrees"] += 1
        if problems and verdicts[reader, "differs"] <= 3:
            print(f"FAIL {reader}, {self.topic}, filter {self.column} = {self.value!r}:\n{problems[0][:3000]}\n{json.dumps(self.versions[-1].request)[:2000]}\n")

    def judge_duckdb(self, reader, db, source):
        query = lambda where, *args: db.execute(f"SELECT * FROM {source} {where}", args).to_arrow_table().to_pylist()
        self.judge(reader, self.rows, lambda: query(""))
        if self.column:
            self.judge(reader + ", filtered", self.matches, lambda: query(f"WHERE {self.column} = ?", self.value))


def judge_spark(reader, cases, source, catalog=""):
    jobs = [(c, reader, c.rows, "true") for c in cases] + [(c, reader + ", filtered", c.matches, c.spark_filter()) for c in cases if c.column]
    results = judges.query_spark([f"SELECT * FROM {source(c)} WHERE {where}" for c, _, _, where in jobs], catalog) if jobs else []
    for (case, name, want, _), result in zip(jobs, results, strict=True):

        def read(result=result):
            if isinstance(result, Exception):
                raise result
            return result

        case.judge(name, want, read)


def moldau(*args):
    done = subprocess.run([MOLDAU, *args, "-b", BOOTSTRAP], capture_output=True, text=True, check=False)
    assert done.returncode == 0, (args, done.stdout, done.stderr)


def for_each(cases, work):
    """Works on several cases at once, because a flush mostly waits."""
    with ThreadPoolExecutor(16) as pool:
        list(pool.map(work, cases))


def blur_for_pyiceberg(value, typ):
    """Makes a null list or map of structs empty. PyIceberg 0.12 does so with those of a file, because its
    ArrowProjectionVisitor builds them again without their mask. DuckDB and Spark read the null from the same file."""
    match typ:
        case ListType(element_type=StructType()) if value is None:
            return []
        case MapType(value_type=StructType()) if value is None:
            return draw.Map()
        case _ if value is None:
            return None
        case StructType():
            return value | {f.name: blur_for_pyiceberg(value.get(f.name), f.field_type) for f in typ.fields}
        case ListType():
            return [blur_for_pyiceberg(v, typ.element_type) for v in value]
        case MapType():
            return draw.Map({key: blur_for_pyiceberg(v, typ.value_type) for key, v in dict(value).items()})
    return value


def judge_exports(cases, folder):
    db = judges.connect_duckdb()
    for c in cases:
        # With the smallest size, some exports have several files, and must give all of them the newest columns.
        moldau("export", c.topic, "--to", f"{folder}/{c.topic}", "--registry", REGISTRY, "--file-size", c.rng.choice(["1KiB"] + ["1MiB"] * 3))
        c.judge_duckdb("export, DuckDB", db, f"'{folder}/{c.topic}/*.parquet'")
        c.judge("export, pyarrow", c.rows, lambda c=c: pyarrow.parquet.read_table(f"{folder}/{c.topic}", page_checksum_verification=True).to_pylist())
    judge_spark("export, Spark", cases[:SPARK_SCHEMAS], lambda c: f"parquet.`{folder}/{c.topic}`")


def judge_tables(cases):
    db, catalog = judges.connect_duckdb(), load_catalog("m", type="rest", uri=CATALOG)
    db.execute(f"ATTACH '' AS m (TYPE iceberg, ENDPOINT '{CATALOG}', AUTHORIZATION_TYPE 'none')")
    for_each(cases, lambda c: moldau("tables", "flush", c.topic))
    for_each([c for c in cases if len(c.versions) > 1], lambda c: moldau("tables", "verify", c.topic, "--registry", REGISTRY))

    def judge_table(c: Case) -> None:
        c.judge_duckdb("table, DuckDB", db, f"m.kafka.{c.topic}")
        table = catalog.load_table(f"kafka.{c.topic}")
        blur = lambda rows: [blur_for_pyiceberg(row, table.schema().as_struct()) for row in rows]
        c.judge("table, PyIceberg", blur(c.rows), lambda: blur(table.scan().to_arrow().to_pylist()))
        # PyIceberg 0.12 binds "a float equals infinity" to AlwaysFalse, before it looks at any file.
        if c.column and c.value not in (float("inf"), -float("inf")):
            c.judge("table, PyIceberg, filtered", blur(c.matches), lambda: blur(table.scan(EqualTo(c.column, c.value)).to_arrow().to_pylist()))

    for c in cases:
        judge_table(c)
    judge_spark("table, Spark", cases[:SPARK_SCHEMAS], lambda c: f"m.kafka.{c.topic}", CATALOG)


def judge_guide(producer, folder):
    """Runs the commands and the queries of docs/guide/export.md."""
    schema = {"type": "record", "name": "Order", "fields": [{"name": "country", "type": "string"}, {"name": "amount", "type": "long"}]}
    prefix = b"\0" + requests.post(f"{REGISTRY}/subjects/orders-value/versions", json={"schema": json.dumps(schema)}).json()["id"].to_bytes(4)
    for key, value in ("a", prefix + b"\4CZ\2"), ("b", prefix + b"\4CZ\4"), ("a", prefix + b"\4CZ\6"), ("b", None), ("c", b"?"):
        producer.produce("orders", value, key)
    producer.produce("logs", "a line")
    assert producer.flush(60) == 0
    env = os.environ | {"MOLDAU_CLI_BOOTSTRAP_SERVER": BOOTSTRAP, "MOLDAU_CLI_REGISTRY": REGISTRY}
    db, answers = judges.connect_duckdb(), []
    db.execute(f"SET file_search_path = '{folder}'")
    for language, text in re.findall(r"```(sh|sql)\n(.*?)```", (judges.HERE / "../../docs/guide/export.md").read_text(), re.DOTALL):
        if language == "sh":
            subprocess.run(["bash", "-ec", f'moldau() {{ "$MOLDAU" "$@"; }}\n{text}'], cwd=folder, env=env, check=True, capture_output=True)
        else:
            answers.append({row[:2] for row in db.execute(text).fetchall()})
    assert len(answers) == 3 and answers[0] == {("CZ", 6), (None, None)} and [a[0] for a in answers[1]] == [4] and answers[2] == {("CZ", 3), (None, None)}, answers


def main():
    cases = [Case(number) for number in range(SCHEMAS)]
    settings = {"bootstrap.servers": BOOTSTRAP, "enable.metrics.push": False}
    admin, producer, http = AdminClient(settings), Producer(settings | {"enable.idempotence": True}), requests.Session()
    topics = [NewTopic("orders", 1), NewTopic("logs", 1)] + [NewTopic(c.topic, 1, config={"moldau.table": "schema"}) for c in cases]
    for created in admin.create_topics(topics).values():
        created.result()
    deadline = time.monotonic() + 60
    while not http.put(f"{REGISTRY}/config", json={"compatibility": "NONE"}).ok and time.monotonic() < deadline:
        time.sleep(0.1)
    values = {c: c.register(http) for c in cases}
    # If a schema has two versions, the first record gets a file of its own, which has the older columns.
    for part in slice(1), slice(1, None):
        for c in cases:
            for value in values[c][part]:
                producer.produce(c.topic, value)
        assert producer.flush(120) == 0
        if part.start is None:
            for_each([c for c in cases if len(c.versions) > 1], lambda c: moldau("tables", "flush", c.topic))
    judge_tables(cases)
    with tempfile.TemporaryDirectory() as folder:
        judge_guide(producer, folder)
        judge_exports(cases, folder)
    for (reader, verdict), count in sorted(verdicts.items()):
        print(f"{reader}: {verdict} for {count} schemas")
    if any(verdict == "differs" for _, verdict in verdicts):
        sys.exit(f"repeat it with: make check WHAT=tables/rows SEED={SEED} SCHEMAS={SCHEMAS}")


main()
