"""Tests of how much memory the broker believes that it can still use."""

import pytest

from triplewire.broker.runtime import memory


@pytest.mark.parametrize(
    ("own_limit", "parent_limit", "expected"), [("max", "max", 8 * 1024), ("5000", "max", 4000), ("5000", "3000", 2000)]
)
def test_lowest_limit_of_the_machine_and_the_control_groups_counts(
    tmp_path, monkeypatch, own_limit, parent_limit, expected
):
    files = {"proc/meminfo": "MemTotal: 20 kB\nMemAvailable: 8 kB\n", "proc/self/cgroup": "0::/memory.slice/broker\n"}
    for group, limit in (("memory.slice/broker", own_limit), ("memory.slice", parent_limit)):
        files |= {f"groups/{group}/memory.max": f"{limit}\n", f"groups/{group}/memory.stat": "anon 1000\nfile 700\n"}
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    monkeypatch.setattr(memory, "_PROC", tmp_path / "proc")
    monkeypatch.setattr(memory, "_CGROUPS", tmp_path / "groups")
    assert memory.measure_available_bytes() == expected
