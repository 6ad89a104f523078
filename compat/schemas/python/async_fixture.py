"""A plugin for pytest. The client's fixture for an existing cluster lacks the method that its asynchronous tests call."""
import os

from confluent_kafka.schema_registry import AsyncSchemaRegistryClient
from tests.integration.cluster_fixture import ByoFixture

ByoFixture.async_schema_registry = lambda self, conf=None: AsyncSchemaRegistryClient({"url": os.environ["SR_URL"], **(conf or {})})
