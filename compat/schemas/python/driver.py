"""Writes and reads records with Confluent's Python client. clients_test.go describes the tasks."""
import base64
import json
import sys

from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory

HEADER = "__value_schema_id"


def message_class(task):
    pool = descriptor_pool.DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString(base64.b64decode(task["Descriptors"])).file:
        pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(task["Message"]))


def write(client, task, context):
    value, schema, conf = task["Value"], None, {}
    if task["UseLatest"]:
        conf = {"auto.register.schemas": False, "use.latest.version": True, "schema.id.serializer": header_schema_id_serializer}
    elif task["LookUp"]:
        conf = {"auto.register.schemas": False, "normalize.schemas": task["Normalize"]}
    else:
        references = [SchemaReference(**r) for r in task["Schema"]["references"]]
        schema = Schema(task["Schema"]["schema"], task["Format"], references)
    if task["Format"] == "AVRO":
        serializer = AvroSerializer(client, schema, conf=conf)
    elif task["Format"] == "JSON":
        serializer = JSONSerializer(schema, client, conf=conf)
    else:
        value = json_format.ParseDict(value, message_class(task)())
        serializer = ProtobufSerializer(type(value), client, conf=conf)
    record = {"Value": serializer(value, context), "Header": dict(context.headers).get(HEADER)}
    return {"Record": {key: base64.b64encode(b).decode() for key, b in record.items() if b}}


def read(client, task, context):
    if task["Record"]["Header"]:
        context.headers.append((HEADER, base64.b64decode(task["Record"]["Header"])))
    data = base64.b64decode(task["Record"]["Value"])
    if task["Format"] == "AVRO":
        return {"Value": AvroDeserializer(client)(data, context)}
    if task["Format"] == "JSON":
        return {"Value": JSONDeserializer(None, schema_registry_client=client)(data, context)}
    message = ProtobufDeserializer(message_class(task), schema_registry_client=client)(data, context)
    return {"Value": json_format.MessageToDict(message)}


for line in sys.stdin:
    task = json.loads(line)
    # A new client has no cache, so it must ask the registry.
    client = SchemaRegistryClient({"url": task["Registry"]})
    try:
        answer = (read if task["Record"] else write)(client, task, SerializationContext(task["Topic"], MessageField.VALUE, []))
    except Exception as e:
        answer = {"Error": repr(e)}
    print(json.dumps(answer), flush=True)
