"""The warning about patterns for literals whose spelling the store changes."""

from __future__ import annotations

import subprocess
import sys

import pytest
from support.validation import write_shapes
from support.waiting import TIMEOUT_S

from triplewire.broker.config import LimitsConfig, ValidationConfig
from triplewire.broker.validation.reader import load_shapes


@pytest.mark.parametrize(
    ("constraints", "is_suspect"),
    [
        ('sh:datatype xsd:double ; sh:pattern "[.]"', True),
        ('sh:datatype xsd:unsignedInt ; sh:pattern "^0"', True),
        ('sh:datatype xsd:dateTime ; sh:pattern "00:00$"', True),
        ('sh:or ( [ sh:datatype xsd:decimal ] [ sh:datatype xsd:string ] ) ; sh:pattern "[.]"', True),
        ('sh:datatype xsd:double ; sh:node [ sh:not [ sh:pattern "[.]" ] ]', True),
        ('sh:or ( [ sh:datatype xsd:double ] [ sh:datatype xsd:string ; sh:pattern "[.]" ] )', False),
        ('sh:datatype xsd:anyURI ; sh:pattern "[.]"', False),
        ('sh:datatype xsd:double ; sh:pattern "[.]" ; sh:deactivated true', False),
        ("sh:datatype xsd:double", False),
    ],
)
def test_pattern_on_a_rewritten_datatype_is_named(tmp_path, caplog, constraints, is_suspect):
    file = write_shapes(tmp_path, f":Gauge sh:targetNode :a ; sh:path :p ; {constraints} .")
    assert not load_shapes(ValidationConfig(shapes=(file,)), LimitsConfig()).unsupported
    assert (":Gauge" in caplog.text) == is_suspect


@pytest.mark.slow
def test_config_command_prints_the_warning(tmp_path):
    file = write_shapes(tmp_path, ':Gauge sh:targetNode :a ; sh:datatype xsd:double ; sh:pattern "[.]" .')
    command = [sys.executable, "-P", "-m", "triplewire.clients", "config", "--set", f"validation.shapes={file}"]
    process = subprocess.run(command, capture_output=True, text=True, check=True, timeout=TIMEOUT_S)
    assert process.stderr.count(":Gauge") == 1
