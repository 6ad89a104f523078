"""The pytest plugin. pytest loads it through an entry point."""

from collections.abc import Generator, Iterator
from typing import Any

import pytest

from . import Moldau, MoldauError, Server


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "kafka_broker(**options): the arguments of moldau.Moldau for this fixture")


@pytest.fixture(scope="session")
def moldau_server() -> Iterator[Server]:
    """The Moldau process of this test run, or of this xdist worker."""
    with Server() as server:
        yield server


@pytest.fixture
def kafka_broker(request: pytest.FixtureRequest, moldau_server: Server) -> Iterator[Moldau]:
    """A new Kafka broker for this test. Configure it with `@pytest.mark.kafka_broker(nodes=3)`."""
    options: dict[str, Any] = {}
    for marker in request.node.iter_markers("kafka_broker"):  # From the function outwards to the module.
        options = {**marker.kwargs, **options}
    with Moldau(server=moldau_server, **options) as kafka:
        yield kafka


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any]:
    """Add the log and the story of each broker among the fixtures to the report of a failed test."""
    report = (yield).get_result()
    if not report.failed or report.when == "teardown":
        return
    for name, fixture in getattr(item, "funcargs", {}).items():
        if isinstance(fixture, Moldau):
            for title, read in (("log", fixture.log), ("story", fixture.story)):
                try:
                    text = read()
                except MoldauError as error:
                    text = str(error)
                report.sections.append((f"Captured {title} of {name}", text))
