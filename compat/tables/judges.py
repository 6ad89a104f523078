"""Starts the readers that ./install has installed."""

import importlib.resources
import json
import os
import subprocess
from decimal import Decimal
from pathlib import Path

import duckdb

HERE = Path(__file__).parent


def connect_duckdb():
    """Returns a connection that can read Iceberg and S3. It downloads nothing."""
    db = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
    for name in ("avro", "httpfs", "iceberg"):
        (file,) = Path(importlib.resources.files("duckdb_extension_" + name)).rglob("*.duckdb_extension")
        db.execute(f"LOAD '{file}'")
    db.execute("SET TimeZone = 'UTC'")
    return db


def query_spark(queries, catalog=""):
    """Runs the queries in one Spark. Returns the rows of each as Spark's JSON has them, or an exception.

    catalog is the URL of a REST catalog, whose tables are then m.kafka.NAME.
    """
    jars = Path(os.environ.get("JUDGES", HERE / "out")) / "spark"
    opens = [f"--add-opens=java.base/{p}=ALL-UNNAMED" for p in ("java.nio", "sun.nio.ch", "java.lang.invoke", "sun.util.calendar")]
    opens.append("--sun-misc-unsafe-memory-access=allow")  # Iceberg's Arrow needs it since Java 25.
    command = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx1g", *opens, "-cp", f"{jars}/*", HERE / "Query.java", catalog]
    done = subprocess.run(command, input="\n".join(queries), capture_output=True, encoding="utf-8", check=False)
    results = [line[7:] for line in done.stdout.split("\n") if line.startswith("RESULT ")]
    if len(results) != len(queries):
        raise RuntimeError("Spark has failed: " + done.stderr[-3000:])
    return [json.loads(r, parse_float=Decimal) if r.startswith("[") else RuntimeError(r) for r in results]
