"""The bench on which the controller is tested (see `controller_bench`)."""

from collections.abc import Callable

import pytest

from tests.core.controller.controller_bench import Cluster


@pytest.fixture
def cluster() -> Cluster:
    return Cluster()


@pytest.fixture(scope="session")
def cluster_of() -> Callable[..., Cluster]:
    return Cluster
