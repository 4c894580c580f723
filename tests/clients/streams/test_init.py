import subprocess
import sys

import pytest

from triplewire.clients import streams


def test_public_names_are_sorted_and_documented():
    assert sorted(streams.__all__, key=lambda name: (name.islower(), name)) == streams.__all__
    assert all(getattr(streams, name).__doc__ for name in streams.__all__)


@pytest.mark.slow
def test_importing_stream_clients_loads_no_server_code():
    code = (
        "import sys, triplewire.clients.streams;"
        "print([n for n in sys.modules if n.startswith(('triplewire.gates', 'triplewire.broker.core', 'fastapi'))])"
    )
    done = subprocess.run([sys.executable, "-P", "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout == "[]\n"
