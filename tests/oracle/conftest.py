import sys

import pytest
from oracle.jena import Jena


@pytest.fixture(scope="module")
def jena(tmp_path_factory):
    """Apache Jena, which the tests of a module share."""
    running = Jena(tmp_path_factory.mktemp("jena"))
    yield running
    running.close()


@pytest.fixture(autouse=True)
def _allow_deep_recursion():
    """Let `isomorphic` recurse once for each of the hundreds of alike blank nodes that a template can create."""
    limit = sys.getrecursionlimit()
    sys.setrecursionlimit(10_000)
    yield
    sys.setrecursionlimit(limit)
