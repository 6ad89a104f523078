"""Lets DuckDB, PyIceberg and Spark read tables through the catalog and by their paths, before and after upkeep.

It needs MOLDAU, BOOTSTRAP, REGISTRY and CATALOG. S3 is the HOST:PORT of the store, unless that is a directory. SPARK=1 adds Spark.
"""

import json
import os
import subprocess
import tempfile
import time

import judges
from pyiceberg.catalog import load_catalog
from pyiceberg.table import StaticTable

env = os.environ
CATALOG, S3 = env["CATALOG"], env.get("S3")


def moldau(*args, lines=()):
    where = ["--registry", env["REGISTRY"]] * (args[0] in ("schemas", "produce") or "verify" in args) + ["-b", env["BOOTSTRAP"]] * (args[0] != "schemas")
    text = "".join(json.dumps(line) + "\n" for line in lines)
    return subprocess.run([env["MOLDAU"], *args, *where], input=text, stdout=subprocess.PIPE, encoding="utf-8", check=True).stdout


def status(topic):
    return json.loads(moldau("tables", "status", topic, "--format", "json"))[0]


def wait_until(what, is_done):
    deadline = time.monotonic() + 120
    while not is_done():
        assert time.monotonic() < deadline, what
        time.sleep(0.2)


def register(*fields):
    with tempfile.NamedTemporaryFile("w", suffix=".avsc") as file:
        json.dump({"type": "record", "name": "Order", "fields": fields}, file)
        file.flush()
        moldau("schemas", "register", "orders-value", file.name)


access = {"s3.endpoint": f"http://{S3}", "s3.region": "us-east-1"} if S3 else {}
catalog = load_catalog("m", type="rest", uri=CATALOG, **access)


def expect(topic, column, want, condition="true"):
    """Each reader must give these values of a column."""
    db, location = judges.connect_duckdb(), status(topic)["location"]
    if S3:
        keys = f"KEY_ID '{env['AWS_ACCESS_KEY_ID']}', SECRET '{env['AWS_SECRET_ACCESS_KEY']}'"
        db.execute(f"CREATE SECRET (TYPE s3, {keys}, REGION 'us-east-1', ENDPOINT '{S3}', URL_STYLE 'path', USE_SSL false)")
    db.execute(f"ATTACH '' AS m (TYPE iceberg, ENDPOINT '{CATALOG}', AUTHORIZATION_TYPE 'none')")
    got = {}
    for way, table in {"catalog": f"m.kafka.{topic}", "path": f"iceberg_scan('{location}')"}.items():
        got["DuckDB by the " + way] = [row[0] for row in db.execute(f"SELECT {column} FROM {table} WHERE {condition}").fetchall()]
    for way, table in {"catalog": catalog.load_table("kafka." + topic), "path": StaticTable.from_metadata(location, access)}.items():
        got["PyIceberg by the " + way] = table.scan(row_filter=condition).to_arrow()[column].to_pylist()
    for reader, values in got.items():
        assert sorted(values) == list(want), f"{reader} gives {sorted(values)} for {column} of {topic} where {condition}, want {list(want)}"


moldau("topics", "create", "orders", "--partitions", "3", "--set", "moldau.table=schema")
moldau("tables", "flush", "orders")
expect("orders", "_kafka", [])

tags = {"name": "tags", "type": {"type": "map", "values": "int"}}
register({"name": "id", "type": "int"}, tags)
for commit in range(36):
    if commit == 10:  # The bounds of the older files then have fewer bytes than the column.
        expect("orders", "id", range(30))
        register({"name": "id", "type": "long"}, {"name": "note", "type": "string", "default": ""}, tags)
    orders = [{"id": 3 * commit + i, "tags": {"a": i}} | ({"note": "new"} if commit >= 10 else {}) for i in range(3)]
    moldau("produce", "orders", "-q", "--value-subject", "orders-value", lines=orders)
    moldau("tables", "flush", "orders")
    if commit == 20:
        expect("orders", "id", range(25, 35), "id >= 25 AND id < 35")
wait_until("no files are merged", lambda: status("orders")["files"] < 10)
expect("orders", "id", range(108))
expect("orders", "id", range(30, 100), "note = 'new' AND id < 100")
table = catalog.load_table("kafka.orders")
for s in table.snapshots():
    assert table.scan(snapshot_id=s.snapshot_id).count() == int(s.summary["total-records"]), s
assert ": 108 matching," in moldau("tables", "verify", "orders")

for topic, ages in {"aging": [3, 0], "expired": [3]}.items():
    moldau("topics", "create", topic, "--partitions", "1", "--set", "moldau.table=text")
    for hours in ages:
        moldau("produce", topic, "-q", "--format", "json", lines=[{"value": f"{hours} h", "timestamp": int(1000 * (time.time() - 3600 * hours))}])
        moldau("tables", "flush", topic)
    moldau("topics", "alter", topic, "--set", "moldau.table.retention.ms=2h")
    wait_until("no file expires", lambda topic=topic, ages=ages: status(topic)["files"] == len(ages) - 1)
    moldau("tables", "flush", topic)
    expect(topic, "value", ["0 h"][: len(ages) - 1])

if env.get("SPARK") == "1":
    want = {
        "SELECT count(*) n, sum(id) s, count(note) c, sum(tags['a']) t FROM m.kafka.orders": [{"n": 108, "s": 107 * 54, "c": 78, "t": 108}],
        "SELECT id FROM m.kafka.orders WHERE id = 7": [{"id": 7}],
        "SELECT sum(record_count) n FROM m.kafka.orders.files": [{"n": 108}],
        f"SELECT count(*) n FROM m.kafka.orders VERSION AS OF {table.snapshots()[0].snapshot_id}": [{"n": 3}],
        "SELECT value FROM m.kafka.aging": [{"value": "0 h"}],
        "SELECT value FROM m.kafka.expired": [],
    }
    for (query, rows), got in zip(want.items(), judges.query_spark(list(want), CATALOG), strict=True):
        assert got == rows, f"Spark gives {got} for {query}"

hint = table.io.new_input(table.location() + "/metadata/version-hint.text")
assert hint.exists()
moldau("tables", "drop", "orders", "--apply")
assert not catalog.table_exists("kafka.orders")
wait_until("the files of a dropped table stay", lambda: not hint.exists())
print("the readers agree" + ", Spark too" * (env.get("SPARK") == "1"))
