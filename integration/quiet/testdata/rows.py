"""rows.py CATALOG S3_ENDPOINT TOPIC... prints the rows of the topics' tables as "TOPIC-PARTITION OFFSET VALUE"."""

import sys

from pyiceberg.catalog import load_catalog

uri, endpoint, *topics = sys.argv[1:]
catalog = load_catalog("moldau", type="rest", uri=uri, **{"s3.endpoint": endpoint, "s3.region": "us-east-1"})
for topic in topics:
    for row in catalog.load_table(f"kafka.{topic}").scan().to_arrow().to_pylist():
        print(f"{topic}-{row['_kafka']['partition']} {row['_kafka']['offset']} {row['value']}")
