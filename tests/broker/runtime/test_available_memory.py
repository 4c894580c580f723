"""Tests of how much memory the broker believes that it can still use."""

import pytest

from triplewire.broker.errors import NotEnoughMemory
from triplewire.broker.runtime import memory

MEGABYTE = 1024 * 1024
LIMITS = "Max data size    {}    unlimited    bytes\nMax address space    {}    unlimited    bytes\n"


@pytest.fixture
def write_system_files(tmp_path, monkeypatch):
    monkeypatch.setattr(memory, "_PROC", tmp_path / "proc")
    monkeypatch.setattr(memory, "_CGROUPS", tmp_path / "groups")
    monkeypatch.setattr(memory, "_last_measurement", (0, 0.0))

    def write(files):
        for name, text in files.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(text)

    write({"proc/meminfo": "MemTotal: 20 kB\nMemAvailable: 8 kB\nSwapFree: 0 kB\n"})
    return write


@pytest.mark.parametrize(
    ("own_limit", "parent_limit", "expected"), [("max", "max", 8 * 1024), ("5000", "max", 4000), ("5000", "3000", 2000)]
)
def test_lowest_limit_of_the_machine_and_the_control_groups_counts(
    write_system_files, own_limit, parent_limit, expected
):
    files = {"proc/self/cgroup": "0::/system.slice/broker\n"}
    for group, limit in (("system.slice/broker", own_limit), ("system.slice", parent_limit)):
        files |= {f"groups/{group}/memory.max": f"{limit}\n", f"groups/{group}/memory.stat": "anon 1000\nfile 700\n"}
    write_system_files(files)
    assert memory.measure_available_bytes() == expected


@pytest.mark.parametrize("folder", ["groups/memory", "groups/memory/docker/1"], ids=["container", "host"])
def test_limit_of_an_old_control_group_counts(write_system_files, folder):
    write_system_files(
        {
            "proc/self/cgroup": "5:cpu:/other\n4:memory:/docker/1\n0::/\n",
            f"{folder}/memory.limit_in_bytes": "5000\n",
            f"{folder}/memory.stat": "total_cache 700\ntotal_rss 1500\n",
        }
    )
    assert memory.measure_available_bytes() == 3500


@pytest.mark.parametrize(
    ("limits", "expected"), [(("unlimited", "unlimited"), 8192), ((6000, "unlimited"), 3952), ((6000, 4000), 928)]
)
def test_resource_limits_count(write_system_files, limits, expected):
    write_system_files({"proc/self/limits": LIMITS.format(*limits), "proc/self/status": "VmSize: 3 kB\nVmData: 2 kB\n"})
    assert memory.measure_available_bytes() == expected


@pytest.mark.parametrize(("swap_limit", "fits"), [("max", True), (500 * MEGABYTE, True), (0, False)])
def test_write_may_use_the_swap_space_that_its_control_group_allows(write_system_files, swap_limit, fits):
    write_system_files(
        {
            "proc/meminfo": "MemAvailable: 8 kB\nSwapFree: 1000000 kB\n",
            "proc/self/cgroup": "0::/\n",
            "groups/memory.max": "5000\n",
            "groups/memory.stat": "anon 1000\n",
            "groups/memory.swap.max": f"{swap_limit}\n",
            "groups/memory.swap.current": "0\n",
        }
    )
    assert memory.has_memory(100 * MEGABYTE) == fits
    assert memory.measure_available_bytes() == 4000


def test_refusal_names_the_limit_that_is_closest(write_system_files):
    write_system_files({"proc/self/limits": LIMITS.format(6000, "unlimited"), "proc/self/status": "VmData: 2 kB\n"})
    with pytest.raises(NotEnoughMemory, match="ulimit -d"):
        memory.require_memory()


def test_failed_measurement_is_not_trusted_for_good(write_system_files, tmp_path):
    (tmp_path / "proc/meminfo").rename(tmp_path / "meminfo")
    (tmp_path / "proc/meminfo").mkdir()  # reading it fails, as it does without a free file descriptor
    assert memory.has_memory(10**15)
    (tmp_path / "proc/meminfo").rmdir()
    (tmp_path / "meminfo").rename(tmp_path / "proc/meminfo")
    assert not memory.has_memory(10**15)
