"""Prepares the broker for the requests of schemathesis, so that they are quick and often succeed.

The hooks replace valid values only by valid values, so a request stays valid or invalid.
"""

import os
import zlib

import requests
import schemathesis

NAME = "known"  # The name of a topic, a group, a transactional id and a snapshot.
QUICK_VALUES = {"timeoutMs": (range(300_001), 0), "port": (range(65_536), 0), "nodes": (range(1, 10), 1), "partitions": (range(3, 10_001), 2)}

session = requests.Session()
fault_id = None  # None if the broker must be prepared again.


def call(path, method="POST", **body):
    response = session.request(method, f"{os.environ['TEST_API']}/{path}", json=body)
    assert response.ok, response.text
    return response.json()


def prepare_broker():
    global fault_id
    call("reset")
    call("topics", name=NAME, records=[{"value": "tea", "headers": [{"key": "hot"}]}])
    for coordinator_type in 0, 1:
        call("requests", api="FindCoordinator", body={"CoordinatorType": coordinator_type, "CoordinatorKeys": [NAME]})
    topic = call("requests", api="Metadata", body={"Topics": [{"Topic": NAME}]})["body"]["Topics"][0]
    call("requests", api="OffsetCommit", body={"Group": NAME, "Topics": [{"TopicID": topic["TopicID"], "Partitions": [{"Offset": 1}]}]})
    call("requests", api="InitProducerID", body={"TransactionalID": NAME, "TransactionTimeoutMillis": 60_000})
    call("snapshots", name=NAME)
    fault_id = call("faults", action="hold")["id"]


def adjust_fields(fields, use_known_names):
    if not isinstance(fields, dict):
        return
    for name, value in fields.items():
        if name in QUICK_VALUES and type(value) in (int, float) and value in QUICK_VALUES[name][0]:
            fields[name] = QUICK_VALUES[name][1]
        elif name == "topics" and isinstance(value, list):
            for topic in value:
                adjust_fields(topic, False)
        elif use_known_names and name in ("topic", "group", "transactionalId", "snapshot", "cluster") and isinstance(value, str):
            fields[name] = "main" if name == "cluster" else NAME
        elif use_known_names and name == "id" and type(value) is int and 0 < value < 2**63:
            fields[name] = fault_id


@schemathesis.hook
def before_call(context, case, kwargs):
    if fault_id is None:
        prepare_broker()
    if case.path.startswith("/wait/") and isinstance(case.body, dict):
        case.body.setdefault("timeoutMs", 0)
    parts = case.path_parameters, case.query, case.body if isinstance(case.body, dict) else None
    use_known_names = zlib.crc32(ascii(parts).encode()) % 4 > 0
    for fields in parts:
        adjust_fields(fields, use_known_names)


@schemathesis.hook
def after_call(context, case, response):
    global fault_id
    if response.status_code != 200 or case.method == "GET" or case.path.startswith("/wait/"):
        return
    fault_id = None
    if case.path.endswith(("/clusters", "/fork")):
        call("clusters/" + case.body["name"], "DELETE")
