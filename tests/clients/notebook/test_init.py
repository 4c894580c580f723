"""Tests of importing `triplewire.clients.notebook`."""

import subprocess
import sys

import pytest

import triplewire.clients.notebook


def test_exported_names_are_sorted_and_documented():
    names = triplewire.clients.notebook.__all__

    assert names == sorted(set(names))
    assert all(getattr(triplewire.clients.notebook, name).__doc__ for name in names)


@pytest.mark.slow
def test_import_without_pandas_fails_with_hint_to_install_the_notebook_extra():
    script = "import sys; sys.modules['pandas'] = None; import triplewire.clients.notebook"

    done = subprocess.run([sys.executable, "-P", "-c", script], capture_output=True, text=True, check=False)

    assert done.returncode == 1
    assert "'triplewire[notebook]'" in done.stderr


def test_importing_the_clients_package_loads_no_pandas_matplotlib_or_ipython():
    """They must stay small enough for sensors."""
    script = "import sys, triplewire.clients; assert not {'pandas', 'matplotlib', 'IPython'} & set(sys.modules)"

    subprocess.run([sys.executable, "-P", "-c", script], check=True)
