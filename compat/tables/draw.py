"""Draws schemas and records. The row that a record must become follows from what Apache's Avro or Google's Protobuf
decodes from its bytes, by the table in docs/guide/export.md. Nothing here knows Moldau's code.
"""

import base64
import datetime
import decimal
import io
import itertools
import json
import math
import struct
import uuid
from dataclasses import dataclass

import avro.io
import avro.schema
from google.protobuf import (
    descriptor_pb2,
    descriptor_pool,
    json_format,
    message_factory,
    struct_pb2,
    timestamp_pb2,
    wrappers_pb2,
)

decimal.getcontext().prec = 100
EPOCH = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)


class Map(dict):
    """A map. A plain dict is a struct."""


class Float32(float):
    pass


@dataclass
class JSON:
    """A string whose JSON has this value."""

    value: object


@dataclass
class Version:
    """A schema with some records."""

    request: dict  # For the registry.
    payloads: list
    rows: list


def draw_integer(rng, bits, signed=True):
    low, high = (-(1 << bits - 1), (1 << bits - 1) - 1) if signed else (0, (1 << bits) - 1)
    return rng.choice([0, 1, low, high, rng.randint(low, high), rng.randint(max(low, -200), 200)])


def draw_float(rng):
    return rng.choice([0.0, -0.0, float("nan"), float("inf"), -float("inf"), 1e-40] + [rng.uniform(-1e6, 1e6) for _ in range(14)])


def draw_string(rng):
    return "".join(rng.choices("abzž \"\n\x00日\uffff😀\U0010ffff", k=rng.choice([0, 1, 3, 16, 17, 40])))


def draw_bytes(rng):
    return bytes(rng.choices([0, 1, 127, 128, 255, 255], k=rng.choice([0, 1, 3, 16, 17])))


def draw_time(rng, unit):
    first, last = -62135596800 * 10**6, 253402300800 * 10**6 - 1
    micros = rng.choice([-1, 0, first, last, rng.randint(first, last), rng.randint(0, 2 * 10**15)])
    return EPOCH + datetime.timedelta(microseconds=micros // unit * unit)


def draw_count(rng):
    return rng.choice([0, 0, 1, 2, 3])


class AvroDrawer:
    def __init__(self, rng):
        self.rng, self.names = rng, (f"n{i}" for i in itertools.count())

    def record(self, depth):
        fields = [{"name": next(self.names), "type": self.type(depth + 1)} for _ in range(self.rng.randint(1, 8 if depth == 0 else 3))]
        return {"type": "record", "name": next(self.names), "fields": fields}

    def type(self, depth):
        rng = self.rng
        match rng.choice(["scalar"] * 5 + ["record", "array", "map", "optional", "optional", "union", "recursive"] * (depth < 4)):
            case "record":
                return self.record(depth)
            case "array":
                return {"type": "array", "items": self.type(depth + 1)}
            case "map":
                return {"type": "map", "values": self.type(depth + 1)}
            case "optional":
                inner = self.type(depth + 1)
                return inner if isinstance(inner, list) else rng.sample(["null", inner], 2)
            case "union":  # Python's values must tell the branches apart.
                return rng.sample(["null", "long", "string", "bytes", self.record(depth), {"type": "array", "items": self.type(depth + 1)}], 3)
            case "recursive":
                name = "Tree" + next(self.names)
                return {"type": "record", "name": name, "fields": [{"name": "v", "type": "long"}, {"name": "next", "type": ["null", name]}]}
        precision = rng.choice([1, 9, 10, 18, 19, 38, rng.randint(1, 38)])
        digits = {"logicalType": "decimal", "precision": precision, "scale": rng.randint(0, precision)}
        logical = [("int", "date"), ("long", "timestamp-millis"), ("long", "timestamp-micros"), ("int", "time-millis"), ("long", "time-micros"), ("string", "uuid")]
        return rng.choice(
            ["boolean", "int", "long", "float", "double", "string", "string", "bytes"]
            + [{"type": t, "logicalType": name} for t, name in logical]
            + [{"type": "bytes", **digits}, {"type": "fixed", "name": next(self.names), "size": 17, **digits}]
            + [{"type": "enum", "name": next(self.names), "symbols": ["A", "B", "C"]}, {"type": "fixed", "name": next(self.names), "size": 3}]
        )

    def value(self, s):
        rng = self.rng
        match getattr(s, "logical_type", None) or s.type:
            case "null":
                return None
            case "boolean":
                return rng.random() < 0.5
            case "int" | "long":
                return draw_integer(rng, 32 if s.type == "int" else 64)
            case "float" | "double":
                return draw_float(rng)
            case "string":
                return draw_string(rng)
            case "bytes":
                return draw_bytes(rng)
            case "fixed":
                return rng.randbytes(s.size)
            case "enum":
                return rng.choice(s.symbols)
            case "decimal":
                limit = 10**s.precision - 1
                return decimal.Decimal(rng.choice([0, -1, limit, -limit, rng.randint(-limit, limit)])).scaleb(-s.scale)
            case "date":
                return draw_time(rng, 1).date()
            case "time-millis" | "time-micros":
                return draw_time(rng, 1000 if s.type == "int" else 1).time()
            case "timestamp-millis" | "timestamp-micros":
                return draw_time(rng, 1000 if s.logical_type.endswith("millis") else 1)
            case "uuid":
                return str(uuid.UUID(bytes=rng.randbytes(16)))
            case "record":
                return {f.name: self.value(f.type) for f in s.fields}
            case "array":
                return [self.value(s.items) for _ in range(draw_count(rng))]
            case "map":
                return {draw_string(rng): self.value(s.values) for _ in range(draw_count(rng))}
        return self.value(rng.choice(s.schemas))

    def version(self, schema, count):
        parsed, version = avro.schema.parse(json.dumps(schema)), Version({"schema": json.dumps(schema)}, [], [])
        for _ in range(count):
            out, value = io.BytesIO(), self.value(parsed)
            avro.io.DatumWriter(parsed).write(value, avro.io.BinaryEncoder(out))
            row = avro_row(parsed, avro.io.DatumReader(parsed).read(avro.io.BinaryDecoder(io.BytesIO(out.getvalue()))))
            version.payloads.append(out.getvalue())
            version.rows.append(row if parsed.type == "record" else {"value": row})
        return version


def avro_row(s, v):
    if v is None:
        return None
    match s.type:
        case "record" if s.name.startswith("Tree"):
            return JSON(v)
        case "record":
            return {f.name: avro_row(f.type, v[f.name]) for f in s.fields}
        case "array":
            return [avro_row(s.items, item) for item in v]
        case "map":
            return Map({key: avro_row(s.values, item) for key, item in v.items()})
        case "union":
            branches = [b for b in s.schemas if b.type != "null"]
            if len(branches) == 1:
                return avro_row(branches[0], v)
            (branch,) = [b for b in branches if b.type == {int: "long", str: "string", bytes: "bytes", dict: "record", list: "array"}[type(v)]]
            return {branch.name if branch.type == "record" else branch.type: avro_row(branch, v)}
        case "float":
            return Float32(v)
    if isinstance(v, datetime.time):
        return v.isoformat("microseconds")
    return str(v) if isinstance(v, uuid.UUID) else v


def draw_avro(rng):
    """Returns one or two versions. The second has a new field in the middle, and wider numbers."""
    drawer = AvroDrawer(rng)
    if rng.random() < 0.1:
        return [drawer.version({"type": "array", "items": drawer.type(1)}, 8)]
    schema = drawer.record(0)
    versions = [drawer.version(schema, 6)]
    if rng.random() < 0.4:
        for f in schema["fields"]:
            f["type"] = {"int": "long", "float": "double"}.get(str(f["type"]), f["type"])
        schema["fields"].insert(rng.randint(0, len(schema["fields"])), {"name": "added", "type": drawer.type(1)})
        versions.append(drawer.version(schema, 6))
        for row in versions[0].rows:
            row.update({name: float(v) for name, v in row.items() if isinstance(v, Float32) and {"name": name, "type": "double"} in schema["fields"]})
    return versions


F = descriptor_pb2.FieldDescriptorProto
INTEGERS = {
    F.TYPE_INT32: (32, True), F.TYPE_SINT32: (32, True), F.TYPE_SFIXED32: (32, True), F.TYPE_UINT32: (32, False), F.TYPE_FIXED32: (32, False),
    F.TYPE_INT64: (64, True), F.TYPE_SINT64: (64, True), F.TYPE_SFIXED64: (64, True), F.TYPE_UINT64: (64, False), F.TYPE_FIXED64: (64, False),
}  # fmt: skip
IMPORTS = [struct_pb2.DESCRIPTOR, timestamp_pb2.DESCRIPTOR, wrappers_pb2.DESCRIPTOR]
SPECIAL = [".google.protobuf." + name for name in ("Timestamp", "Struct", "Int64Value", "StringValue")] + [".p.Tree", ".p.Empty"]


class ProtobufDrawer:
    def __init__(self, rng):
        self.rng = rng
        self.file = descriptor_pb2.FileDescriptorProto(name="p.proto", package="p", syntax=rng.choice(["proto2", "proto3", "proto3"]))
        self.file.dependency.extend(d.name for d in IMPORTS)
        self.file.enum_type.add(name="E", value=[{"name": name, "number": n} for name, n in (("A", 0), ("B", 1), ("C", -5))])
        self.message(0)
        self.file.message_type.add(name="Empty")
        tree = self.file.message_type.add(name="Tree")
        tree.field.add(name="v", number=1, label=F.LABEL_OPTIONAL, type=F.TYPE_INT32)
        tree.field.add(name="kids", number=2, label=F.LABEL_REPEATED, type=F.TYPE_MESSAGE, type_name=".p.Tree")

    def type(self, depth):
        match self.rng.choice(["scalar"] * 6 + ["enum", "special", "special"] + ["message"] * 2 * (depth < 3)):
            case "enum":
                return {"type": F.TYPE_ENUM, "type_name": ".p.E"}
            case "special":
                return {"type": F.TYPE_MESSAGE, "type_name": self.rng.choice(SPECIAL)}
            case "message":
                return {"type": F.TYPE_MESSAGE, "type_name": self.message(depth + 1)}
        return {"type": self.rng.choice([*INTEGERS, F.TYPE_BOOL, F.TYPE_FLOAT, F.TYPE_DOUBLE, F.TYPE_BYTES] + [F.TYPE_STRING] * 3)}

    def message(self, depth):
        rng, m = self.rng, self.file.message_type.add(name=f"M{len(self.file.message_type)}")
        numbers, optionals = iter(rng.sample(range(1, 3000), 24)), []

        def add(label=F.LABEL_OPTIONAL, **more):
            return m.field.add(name=f"f{len(m.field)}", number=next(numbers), label=label, **more)

        for _ in range(rng.randint(1, 8 if depth == 0 else 3)):
            match rng.choice(["plain", "plain", "plain", "optional", "repeated", "map", "oneof"]):
                case "repeated":
                    add(F.LABEL_REPEATED, **self.type(depth))
                case "map":
                    entry = m.nested_type.add(name=f"F{len(m.field)}Entry", options={"map_entry": True})
                    entry.field.add(name="key", number=1, label=F.LABEL_OPTIONAL, type=rng.choice([*INTEGERS, F.TYPE_BOOL] + [F.TYPE_STRING] * 9))
                    entry.field.add(name="value", number=2, label=F.LABEL_OPTIONAL, **self.type(depth))
                    add(F.LABEL_REPEATED, type=F.TYPE_MESSAGE, type_name=f".p.{m.name}.{entry.name}")
                case "oneof":
                    m.oneof_decl.add(name=f"o{len(m.oneof_decl)}")
                    for _ in range(rng.randint(1, 3)):
                        add(oneof_index=len(m.oneof_decl) - 1, **self.type(depth))
                case "optional" if self.file.syntax == "proto3":
                    optionals.append(add(proto3_optional=True, **self.type(depth)))
                case _:
                    add(**self.type(depth))
        for f in optionals:
            f.oneof_index = len(m.oneof_decl)
            m.oneof_decl.add(name="_" + f.name)
        return ".p." + m.name

    def scalar(self, f):
        if f.type in INTEGERS:
            return draw_integer(self.rng, *INTEGERS[f.type])
        draws = {F.TYPE_STRING: draw_string, F.TYPE_BYTES: draw_bytes, F.TYPE_BOOL: lambda r: r.random() < 0.5, F.TYPE_ENUM: lambda r: r.choice([0, 1, -5])}
        return draws.get(f.type, draw_float)(self.rng)

    def fill(self, m, depth=0):
        rng = self.rng
        m.SetInParent()
        if m.DESCRIPTOR.name == "Timestamp":
            m.seconds, m.nanos = (draw_time(rng, 10**6) - EPOCH) // datetime.timedelta(seconds=1), rng.randrange(10**9)
            return
        if m.DESCRIPTOR.name == "Struct":
            json_format.ParseDict({draw_string(rng): [1.5, None, {"b": True}, draw_string(rng)][: draw_count(rng) + 1]}, m)
            return
        for f in m.DESCRIPTOR.fields:
            part = getattr(m, f.name)
            for _ in range((draw_count(rng) if f.is_repeated else rng.random() < 0.7) * (depth < 5)):
                if is_map(f):
                    key, value = self.scalar(f.message_type.fields[0]), f.message_type.fields[1]
                    if value.message_type:
                        self.fill(part[key], depth + 1)
                    else:
                        part[key] = self.scalar(value)
                elif f.message_type:
                    self.fill(part.add() if f.is_repeated else part, depth + 1)
                elif f.is_repeated:
                    part.append(self.scalar(f))
                else:
                    setattr(m, f.name, self.scalar(f))


def is_map(f):
    return f.message_type is not None and f.message_type.GetOptions().map_entry


def protobuf_row(m):
    row = {}
    for f in m.DESCRIPTOR.fields:
        v, into = getattr(m, f.name), row
        if f.has_presence and not m.HasField(f.name):
            continue
        if f.containing_oneof and not f.containing_oneof.name.startswith("_"):
            into = row[f.containing_oneof.name] = {}
        if is_map(f):
            into[f.name] = Map({key: protobuf_value(f.message_type.fields[1], v[key]) for key in v})
        else:
            into[f.name] = [protobuf_value(f, item) for item in v] if f.is_repeated else protobuf_value(f, v)
    return row


def protobuf_value(f, v):
    if f.enum_type:
        return f.enum_type.values_by_number[v].name
    match f.message_type and f.message_type.name:
        case None:
            return Float32(v) if f.type == F.TYPE_FLOAT else v
        case "Timestamp":
            return EPOCH + datetime.timedelta(seconds=v.seconds, microseconds=v.nanos // 1000)
        case "Int64Value" | "StringValue":
            return v.value
        case "Struct" | "Tree" | "Empty":
            return JSON(json_format.MessageToDict(v, always_print_fields_with_no_presence=True, preserving_proto_field_name=True))
    return protobuf_row(v)


def draw_protobuf(rng):
    drawer, pool = ProtobufDrawer(rng), descriptor_pool.DescriptorPool()
    for d in IMPORTS:
        pool.AddSerializedFile(d.serialized_pb)
    pool.Add(drawer.file)
    message = message_factory.GetMessageClass(pool.FindMessageTypeByName("p.M0"))
    version = Version({"schemaType": "PROTOBUF", "schema": base64.b64encode(drawer.file.SerializeToString()).decode()}, [], [])
    for _ in range(8):
        payload = b""
        for _ in range(rng.choice([1, 1, 1, 2])):  # Two messages in a row are one, by Protobuf's rules of merging.
            drawer.fill(m := message())
            payload += m.SerializeToString(deterministic=True)
        version.payloads.append(b"\0" + payload)
        version.rows.append(protobuf_row(message.FromString(payload)))
    return [version]


def awkward_names():
    """Returns a JSON Schema whose names some reader would refuse, with the columns that they must become."""
    columns = {"a.b": "a_b", "a_b": "a_b_2", "A_B": "A_B_3", "žluť": "žluť", "1st": "1st", "select": "select", "": "_", "_kafka": "_kafka_2", "_pos": "_pos_2"}
    properties = {name: {"type": "array", "items": {"type": "integer"}} for name in columns} | {"n": {"type": "number"}}
    version = Version({"schemaType": "JSON", "schema": json.dumps({"type": "object", "properties": properties})}, [], [])
    for n in (-0.0, 0.0):  # A filter for one of them must find both.
        version.payloads.append(json.dumps({name: [i] for i, name in enumerate(columns)} | {"n": n}).encode())
        version.rows.append({name: [i] for i, name in enumerate(columns.values())} | {"n": n})
    return [version]


def is_same(want, got):
    """Compares a row or a part of it with what a reader gives: values of pyarrow, or Spark's JSON."""
    if want is None or got is None:
        return want is got
    match want:
        case JSON():
            return json.loads(got) == want.value
        case Map():
            as_text = lambda key: json.dumps(key) if isinstance(key, bool) else str(key)
            got = {as_text(key): v for key, v in dict(got).items()}
            return got.keys() == set(map(as_text, want)) and all(is_same(v, got[as_text(key)]) for key, v in want.items())
        case dict():
            return all(is_same(want.get(name), got.get(name)) for name in want.keys() | got.keys())
        case list():
            return len(want) == len(got) and all(map(is_same, want, got, strict=True))
        case float():
            layout = "f" if isinstance(want, Float32) else "d"
            return math.isnan(want) and math.isnan(float(got)) or struct.pack(layout, want) == struct.pack(layout, float(got))
        case bytes() if isinstance(got, str):
            return base64.b64decode(got) == want
        case datetime.datetime() if isinstance(got, str):
            return datetime.datetime.fromisoformat(got + "Z") == want
        case datetime.date() if isinstance(got, str):
            return want.fromisoformat(got) == want
    return want == got and isinstance(want, bool) == isinstance(got, bool)
