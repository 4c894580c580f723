"""Recorded programs that follow the last release's manual print what they printed, after the listed upgrade steps."""

from __future__ import annotations

import pytest
from support import requirements

from .programs import locate_output, run_program
from .releases import NEWEST_RELEASE, RELEASES, require_recordings
from .user import enter_home

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

PROGRAMS = [
    pytest.param(program, id=f"{release}-{program.name}") for release in RELEASES for program in release.list_programs()
]


@pytest.mark.parametrize("program", PROGRAMS or [None])
def test_released_program_prints_the_recorded_output(program, tmp_path):
    require_recordings()
    if program.suffix == ".sh":
        for name in {"curl", "node"}.intersection(program.read_text(encoding="utf-8").split()):
            requirements.program(name)
    with enter_home(tmp_path):
        output = run_program(program, NEWEST_RELEASE.read_surface()["settings"])
    assert output == locate_output(program).read_text(encoding="utf-8")
