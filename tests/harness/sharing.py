"""Lets some tests of a file share one cluster, while the others get their own.

    c, shared_cluster = cluster_fixtures(lambda timers: Cluster(timers=timers))

    @on_shared_cluster
    def test_that_uses_only_its_own_topic(c, topic): ...

Fixtures that depend on `c` follow the test's choice. A shared cluster refuses faults. A test that changes a setting
which others depend on, or that checks a counter of the whole broker, also needs its own cluster.
"""

import pytest

on_shared_cluster = pytest.mark.usefixtures("shared_cluster")


def cluster_fixtures(new_cluster):
    """Returns a file's cluster fixture and its `shared_cluster`. `new_cluster` takes the test's timers."""

    @pytest.fixture(scope="module")
    def shared_cluster():
        with new_cluster({}) as cluster:
            yield cluster

    @pytest.fixture
    def own_or_shared_cluster(request, timers):
        if "shared_cluster" in request.fixturenames:
            assert not timers, "a test with short timers needs its own cluster"
            yield request.getfixturevalue("shared_cluster")
        else:
            with new_cluster(timers) as cluster:
                yield cluster

    return own_or_shared_cluster, shared_cluster
