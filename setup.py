"""Runs setuptools in a new folder for each build. All other settings are in pyproject.toml.

By default, setuptools keeps `build/lib` in the source tree, and installs whatever an earlier version has left there.
"""

from tempfile import TemporaryDirectory

from setuptools import setup

with TemporaryDirectory() as folder:
    setup(options={"build": {"build_base": folder}})
