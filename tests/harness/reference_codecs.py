"""fastavro, protoc and Google's Protobuf library, which decide what a record's bytes mean."""

import io
import pathlib
import subprocess
import sys

import fastavro
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory
from google.type import date_pb2

GOOGLE_TYPES = pathlib.Path(date_pb2.__file__).parent


def record_of(name, **types):
    return {"type": "record", "name": name, "fields": [{"name": n, "type": it} for n, it in types.items()]}


def avro_bytes(schema, value):
    """A tuple of a name and a value selects a union's branch."""
    out = io.BytesIO()
    fastavro.schemaless_writer(out, fastavro.parse_schema(schema), value)
    return out.getvalue()


def avro_value(schema, data):
    return fastavro.schemaless_reader(io.BytesIO(data), fastavro.parse_schema(schema))


class Protos:
    """The messages of some files below one root."""

    def __init__(self, root, *files):
        out = root / "descriptors"
        flags = [f"-I{root}", f"-I{GOOGLE_TYPES.parents[1]}", "--include_imports", f"-o{out}"]
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", *flags, *files], check=True)
        self.pool = descriptor_pool.DescriptorPool()
        for file in descriptor_pb2.FileDescriptorSet.FromString(out.read_bytes()).file:
            self.pool.Add(file)

    def type(self, name):
        return message_factory.GetMessageClass(self.pool.FindMessageTypeByName(name))

    def parse(self, name, value):
        return json_format.ParseDict(value, self.type(name)(), descriptor_pool=self.pool)

    def bytes(self, name, value):
        return self.parse(name, value).SerializeToString()
