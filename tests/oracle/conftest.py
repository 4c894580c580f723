import pytest
from oracle.jena import Jena


@pytest.fixture(scope="module")
def jena(tmp_path_factory):
    """Apache Jena, which the tests of a module share."""
    running = Jena(tmp_path_factory.mktemp("jena"))
    yield running
    running.close()
