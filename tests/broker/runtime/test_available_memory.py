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
        files[f"groups/{group}/memory.max"] = f"{limit}\n"
        files[f"groups/{group}/memory.current"] = "1700\n"
        files[f"groups/{group}/memory.stat"] = "anon 1000\nfile 700\nactive_file 300\ninactive_file 400\n"
    write_system_files(files)
    assert memory.measure_available_bytes() == expected


@pytest.mark.parametrize("folder", ["groups/memory", "groups/memory/docker/1"], ids=["container", "host"])
def test_limit_of_an_old_control_group_counts(write_system_files, folder):
    write_system_files(
        {
            "proc/self/cgroup": "5:cpu:/other\n4:memory:/docker/1\n0::/\n",
            f"{folder}/memory.limit_in_bytes": "5000\n",
            f"{folder}/memory.stat": "total_rss 1500\ntotal_active_file 300\ntotal_inactive_file 400\n",
            f"{folder}/memory.usage_in_bytes": "2200\n",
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
            "groups/memory.current": "1000\n",
            "groups/memory.stat": "anon 1000\n",
            "groups/memory.swap.max": f"{swap_limit}\n",
            "groups/memory.swap.current": "0\n",
        }
    )
    assert memory.has_memory(100 * MEGABYTE) == fits
    assert memory.measure_available_bytes() == 4000


def format_megabytes(content):
    if isinstance(content, dict):
        return "".join(f"{name} {size * MEGABYTE}\n" for name, size in content.items())
    return f"{content * MEGABYTE}\n" if isinstance(content, int) else content


UNLIMITED = 2**43
VERSION_1, VERSION_2 = "4:memory:/task/broker\n0::/\n", "0::/slice/broker\n"
FULL_SLICE = {"slice/memory.max": 1024, "slice/memory.current": 1010, "slice/memory.stat": {"anon": 1010}}
NO_SWAP = {"slice/broker/memory.max": "max", "slice/broker/memory.swap.max": 0, "slice/broker/memory.swap.current": 0}
FULL_OLD_GROUP = {"memory/memory.limit_in_bytes": 1024, "memory/memory.usage_in_bytes": 1010, "memory/memory.stat": {}}
# For each setup: the process's groups, their files, and the machine's free memory and swap space, all in megabytes.
SETUPS_WITH_14_MEGABYTES = {
    "tmpfs and kernel memory": (
        VERSION_2,
        {
            "slice/broker/memory.max": 1024,
            "slice/broker/memory.current": 1022,
            "slice/broker/memory.stat": {
                "anon": 290,
                "file": 710,
                "shmem": 700,
                "active_file": 4,
                "inactive_file": 6,
                "kernel": 22,
                "slab_reclaimable": 2,
            },
        },
        8000,
        0,
    ),
    "tmpfs in version 1": (
        VERSION_1,
        FULL_OLD_GROUP | {"memory/memory.stat": {"total_rss": 310, "total_cache": 700, "total_shmem": 700}},
        8000,
        0,
    ),
    "limit of an invisible group": (
        VERSION_1,
        FULL_OLD_GROUP
        | {"memory/memory.limit_in_bytes": UNLIMITED, "memory/memory.stat": {"hierarchical_memory_limit": 1024}},
        8000,
        0,
    ),
    "memory.high": (VERSION_2, FULL_SLICE | {"slice/memory.max": "max", "slice/memory.high": 1024}, 8000, 0),
    "no swap in a full slice": (VERSION_2, FULL_SLICE | NO_SWAP, 8000, 4000),
    "no swap on a full machine": (VERSION_2, NO_SWAP, 14, 4000),
    "swappiness 0": (VERSION_1, FULL_OLD_GROUP | {"memory/memory.swappiness": "0\n"}, 8000, 4000),
    "limit on memory and swap together": (
        VERSION_1,
        FULL_OLD_GROUP | {"memory/memory.stat": {"hierarchical_memsw_limit": 1124, "total_swap": 100}},
        8000,
        4000,
    ),
}


@pytest.mark.parametrize("setup", SETUPS_WITH_14_MEGABYTES)
def test_only_memory_that_the_kernel_will_give_counts_as_free(write_system_files, setup):
    groups, files, free_megabytes, swap_megabytes = SETUPS_WITH_14_MEGABYTES[setup]
    meminfo = f"MemAvailable: {free_megabytes * 1024} kB\nSwapFree: {swap_megabytes * 1024} kB\n"
    write_system_files({"proc/meminfo": meminfo, "proc/self/cgroup": groups})
    write_system_files({f"groups/{name}": format_megabytes(content) for name, content in files.items()})
    assert not memory.has_memory(15 * MEGABYTE - memory.RESERVE_BYTES)
    assert memory.has_memory(14 * MEGABYTE - memory.RESERVE_BYTES)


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
