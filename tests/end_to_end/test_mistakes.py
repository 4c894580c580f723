"""An operator's mistakes with the building tutorial's configuration.

After each, the dataset, the history and a webhook have every reading once, and the pager has no false message. Where
that takes a remedy, `/health` reports the problem first, and the test does what the report or the manual says.
"""

from __future__ import annotations

import re
import shutil
import time

import pytest
from support.monitored_building import FIRST_PAGE, WARM_ZONE, MonitoredBuilding
from support.waiting import wait_until
from support.wrong_clock import WrongClock

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

HISTORY_FILE, INPUT_FILE, PAGER_FILE = "history/temperatures.sqlite", "inputs/sensors.db", "outputs/pager.db"
CLOCK_CHECK_S = 2.5  # retention and the history look at the clock every second
ALL_CLEAR = f"back to normal: room_{WARM_ZONE}"
RAISE_SETPOINT = f"""
    DELETE WHERE {{ soda_hall:setpoint_{WARM_ZONE} b:value ?old }} ;
    INSERT DATA {{ soda_hall:setpoint_{WARM_ZONE} b:value 25 }}"""


@pytest.fixture
def building(tmp_path, mosquitto):
    building = MonitoredBuilding(tmp_path, mosquitto)
    try:
        building.open()
        yield building
    finally:
        building.close()


@pytest.fixture
def clock(building, tmp_path):
    """The clock of the brokers that start from now on."""
    clock = WrongClock(tmp_path / "offset")
    building.env = clock.env
    # A fork can inherit the lock of libfaketime while a thread holds it.
    building.edit("[inference]", '[scheduler]\nreader_isolation = "thread"\n[inference]')
    return clock


def run_suggested_commands(building, reason):
    commands = re.findall(r"`(triplewire [^`]+)`", reason)
    assert commands, reason
    for command in commands:
        result = building.run(command)
        assert result.returncode == 0, result.stdout


def add_suggested_setting(building, reason):
    setting, section = re.search(r'(\w+ = "[^"]+") in (\[[\w.]+\])', reason).groups()
    building.edit(section, f"{section}\n{setting}")


def back_up(building, name):
    assert building.run(f"triplewire journal backup --complete --config broker.toml data {name}").returncode == 0
    return building.folder / name


def assert_goes_on(building, pages=(FIRST_PAGE,), problems=()):
    """Assert that no reading is missing or repeated after more readings, and that a restart ends the `problems`."""
    building.send_readings()
    building.assert_complete(pages=pages, problems=problems)
    building.restart()
    building.assert_complete(pages=pages)


@pytest.mark.parametrize(
    ("right", "wrong"),
    [('t = "$body"', 't = "body"'), ("?sensor b:topic", "?sensor b:topik")],
    ids=["path", "pattern"],
)
def test_typo_in_the_input(building, right, wrong):
    building.edit(right, wrong)
    building.restart()
    building.wait_for_problem("inputs", "retry")
    building.run("triplewire connectors retry sensors")  # too early
    building.edit(wrong, right)
    building.restart()
    run_suggested_commands(building, building.wait_for_problem("inputs", "retry"))
    assert_goes_on(building)


def test_renamed_input(building):
    building.edit("[inputs.sensors]", "[inputs.zones]")
    building.restart()
    building.send_readings()
    add_suggested_setting(building, building.wait_for_problem("inputs"))
    building.restart()
    assert_goes_on(building)


def test_output_is_renamed_while_its_receiver_is_down(building):
    building.pager.answer = lambda _: 503
    building.update(RAISE_SETPOINT)
    building.wait_for_problem("outputs", "pager")
    building.edit("[outputs.pager]", "[outputs.on_call]")
    building.restart()
    building.pager.answer = lambda _: 204
    add_suggested_setting(building, building.wait_for_problem("outputs", "on_call"))
    building.restart()
    assert_goes_on(building, pages=[FIRST_PAGE, ALL_CLEAR])


@pytest.mark.parametrize("options", [["--no-connectors"], []], ids=["without connectors", "with connectors"])
def test_copy_is_started_while_production_runs(building, options):
    copy = building.serve("--data", back_up(building, "copy"), *options)
    for _ in range(10):
        building.send_readings(3)
        time.sleep(0.1)  # two clients with one ID take turns
    assert set(building.read_problems(copy)) == {"inputs", "outputs"}
    building.assert_complete()
    assert copy.stop() == 0
    assert_goes_on(building)


def test_copy_replaces_production_once_that_has_stopped(building):
    building.data = back_up(building, "copy")
    original = building.broker
    building.start()
    building.wait_for_problem("inputs", "restart")
    assert original.stop() == 0
    building.restart()
    assert_goes_on(building)


def test_follower_has_its_leaders_settings(building):
    histories = building.folder / "histories"
    follower = building.serve("--follow", building.broker.http, "--set", f"store.history_directory={histories}")
    building.send_readings()
    building.update(RAISE_SETPOINT)
    building.assert_complete(pages=[FIRST_PAGE, ALL_CLEAR], broker=follower)
    assert follower.stop() == 0
    assert_goes_on(building, pages=[FIRST_PAGE, ALL_CLEAR])


def test_column_is_added_to_the_pagers_query(building):
    building.edit("SELECT ?alarm ?room {", "SELECT ?alarm ?room ?since { ?alarm tw:since ?since .")
    building.edit('"too warm: ${room|localname}"', '"too warm: ${room|localname} since ${since}"')
    building.restart()
    building.assert_complete()
    building.update(RAISE_SETPOINT)
    assert_goes_on(building, pages=[FIRST_PAGE, ALL_CLEAR])


def test_clock_is_ahead_at_a_start_and_jumps_ahead_later(building, clock):
    def run_while_ahead():
        building.send_readings()
        building.wait_for_problem("deletions")
        time.sleep(CLOCK_CHECK_S)
        clock.set("+0")

    clock.set("+2y")
    building.restart()
    run_while_ahead()
    building.send_readings()
    building.assert_complete(problems=["clock"])  # the correction is a jump too
    clock.set("+10y")
    run_while_ahead()
    building.env = {}
    building.restart()
    assert_goes_on(building)


def test_clock_is_behind_at_a_start(building, clock):
    clock.set("-100d")
    building.restart()
    building.assert_complete(problems=["clock"])
    building.edit('max_age = "PT1H"', 'max_age = "P100DT1H"')
    building.edit('max_age = "P400D"', 'max_age = "P500D"')
    building.env = {}
    building.restart()
    time.sleep(CLOCK_CHECK_S)
    assert_goes_on(building)


@pytest.mark.parametrize("pattern", ["journal/*", "history/*", "lock"])
def test_files_are_deleted_under_the_broker(building, pattern):
    for path in building.data.glob(pattern):
        path.unlink()
    building.send_readings()
    building.wait_for_problem("storage")
    with pytest.raises(RuntimeError, match="ended with"):
        building.serve("--data", building.data)
    assert_goes_on(building, problems=["storage"])


def test_journal_is_deleted_while_the_broker_is_stopped(building):
    building.restart()
    building.assert_complete()
    building.stop()
    backup = back_up(building, "backup")
    shutil.rmtree(building.data / "journal")
    building.send_readings()
    assert_is_refused(building, "journal")
    building.data.rename(building.folder / "damaged")
    shutil.copytree(backup, building.data)
    building.start()
    assert_goes_on(building)

    building.stop()
    building.data = building.folder / "damaged"
    building.start("--repair", "--no-connectors")
    building.restart("--no-connectors")
    assert building.list_readings()["dataset"] == []


def assert_is_refused(building, name):
    """Assert that `verify` and `serve` both fail, and name a file."""
    result = building.run("triplewire journal verify data")
    assert result.returncode == 1
    assert name in result.stdout
    with pytest.raises(RuntimeError, match=f"{name}.*--repair"):
        building.start()


def stop_and_damage(building, name):
    building.stop()
    building.send_readings()
    path = building.data / name
    path.write_bytes(bytes(path.stat().st_size))
    assert_is_refused(building, name)


@pytest.mark.parametrize("name", [HISTORY_FILE, INPUT_FILE, PAGER_FILE])
def test_damaged_side_file_is_replaced_from_a_backup(building, name):
    backup = back_up(building, "backup")
    building.send_readings()
    building.update(RAISE_SETPOINT)
    building.assert_complete(pages=[FIRST_PAGE, ALL_CLEAR])
    stop_and_damage(building, name)
    for path in backup.glob(f"{name}*"):
        shutil.copy(path, building.data / path.relative_to(backup))
    building.start()
    repeated_pages = [ALL_CLEAR] if name == PAGER_FILE else []  # as the manual says
    assert_goes_on(building, pages=[FIRST_PAGE, ALL_CLEAR, *repeated_pages])


@pytest.mark.parametrize("name", [HISTORY_FILE, INPUT_FILE, PAGER_FILE])
def test_damaged_side_file_is_repaired(building, name):
    stop_and_damage(building, name)
    building.start("--repair")
    repeated_pages = [FIRST_PAGE] if name == PAGER_FILE else []  # as the manual says
    assert_goes_on(building, pages=[FIRST_PAGE, *repeated_pages])


def test_devices_fall_silent(building):
    building.edit("[inputs.sensors]", "[inputs.sensors]\nmax_silence_s = 2")
    building.restart()
    building.wait_for_problem("inputs", "max_silence_s")
    wait_until(lambda: building.send_readings(1) or not building.read_problems())
    building.assert_complete(problems=["inputs"])
