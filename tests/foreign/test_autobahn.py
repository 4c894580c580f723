"""The Autobahn WebSocket test suite, run as a client against the broker's ports."""

from __future__ import annotations

import json
import subprocess
import sys
from collections import Counter
from typing import TYPE_CHECKING, Any

import pytest
from foreign.installs import HERE, environment, install, python2, run

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = [pytest.mark.interop, pytest.mark.timeout(300)]

PACKAGES = ("autobahntestsuite==0.8.2", "zope.interface<6")
AGENT = "triplewire"

PROTOCOL = ["1.*", "2.*", "3.*", "4.*", "5.*", "6.*", "7.*", "10.*"]
HTTP_PORT_CASES = ["1.*", "2.*", "5.*", "7.*", "10.*"]
LARGE = ["9.*"]
# All 216 cases of groups 12 and 13 take minutes, so each payload and window kind runs only with 256 bytes.
COMPRESSED = [f"{group}.{kind}.3" for group in (12, 13) for kind in range(1, 8)]
COMPRESSED = [case for case in COMPRESSED if not case.startswith(("12.6", "12.7"))]

ACCEPTED = {"OK", "NON-STRICT", "INFORMATIONAL"}

# A close frame between the fragments of a message. The suite expects 1000, since a control frame is allowed there
# (RFC 6455, 5.4). The websockets library closes with 1002, since the message can never be completed. The connection
# ends cleanly either way, and our clients never send this.
CLOSED_AS_BROKEN = {"7.1.5"}
# 4 MiB in frames of 64, 256 and 1024 bytes. A message may have at most 4096 frames, as each costs an object: with
# only a byte limit, 16 MiB in one-byte frames would take gigabytes.
TOO_MANY_FRAMES = {f"9.{kind}.{size}" for kind in (3, 4) for size in (1, 2, 3)}


@pytest.fixture(scope="module")
def fuzzer() -> list[str]:
    """Command that runs Autobahn's fuzzing client, without its specification file."""
    python = str(python2())

    def make(folder: Path) -> None:
        pip = [python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        run([*pip, "--target", str(folder), *PACKAGES])
        # A --target folder is not a site folder, so the zope namespace must be a regular package.
        (folder / "zope" / "__init__.py").touch()

    folder = install("autobahn", " ".join(PACKAGES), make)
    start = f"import sys; sys.path.insert(0, {str(folder)!r}); from autobahntestsuite.wstest import run; run()"
    return [python, "-c", start, "--mode", "fuzzingclient"]


@pytest.fixture(scope="module")
def echo_urls() -> Iterator[list[str]]:
    """The URLs of an echo handler behind the broker's WebSocket port and behind its HTTP port."""
    command = [sys.executable, "-P", str(HERE / "echo_server.py")]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        assert server.stdout is not None
        yield server.stdout.readline().split()
        server.terminate()
        assert server.wait(30) == 0


def run_cases(fuzzer: list[str], url: str, cases: list[str], folder: Path) -> dict[str, dict[str, Any]]:
    """Run the given cases and return Autobahn's verdict for each."""
    specification = folder / "fuzzingclient.json"
    reports = folder / "reports"
    servers = [{"agent": AGENT, "url": url}]
    specification.write_text(
        json.dumps(
            {
                "outdir": str(reports),
                "servers": servers,
                "cases": cases,
                "exclude-cases": [],
                "exclude-agent-cases": {},
            }
        ),
        encoding="utf-8",
    )
    result = subprocess.run(
        [*fuzzer, "--spec", str(specification)],
        env=environment(),
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=240,
        check=False,
        stdin=subprocess.DEVNULL,
    )
    assert result.returncode == 0, result.stdout[-2000:] + result.stderr[-2000:]
    report: dict[str, dict[str, Any]] = json.loads((reports / "index.json").read_text(encoding="utf-8"))[AGENT]
    print(f"autobahn {cases[0]} to {cases[-1]}:", dict(Counter(case["behavior"] for case in report.values())))
    return report


def read_case_report(folder: Path, verdict: dict[str, Any]) -> dict[str, Any]:
    report: dict[str, Any] = json.loads((folder / "reports" / verdict["reportfile"]).read_text(encoding="utf-8"))
    return report


def failed_cases(report: dict[str, dict[str, Any]]) -> dict[str, tuple[str, str]]:
    return {
        case: (verdict["behavior"], verdict["behaviorClose"])
        for case, verdict in report.items()
        if verdict["behavior"] not in ACCEPTED or verdict["behaviorClose"] not in ACCEPTED
    }


@pytest.mark.slow
def test_websocket_port_conforms_to_rfc_6455(fuzzer: list[str], echo_urls: list[str], tmp_path: Path) -> None:
    report = run_cases(fuzzer, echo_urls[0], PROTOCOL, tmp_path)
    assert len(report) == 247
    assert set(failed_cases(report)) == CLOSED_AS_BROKEN
    assert read_case_report(tmp_path, report["7.1.5"])["received"] == []
    assert report["7.1.5"]["remoteCloseCode"] == 1002


def test_websocket_upgrade_on_http_port_conforms_to_rfc_6455(
    fuzzer: list[str], echo_urls: list[str], tmp_path: Path
) -> None:
    report = run_cases(fuzzer, echo_urls[1], HTTP_PORT_CASES, tmp_path)
    assert len(report) == 85
    assert set(failed_cases(report)) == CLOSED_AS_BROKEN


@pytest.mark.slow
def test_messages_up_to_16_mib_and_4096_frames_are_echoed(
    fuzzer: list[str], echo_urls: list[str], tmp_path: Path
) -> None:
    report = run_cases(fuzzer, echo_urls[0], LARGE, tmp_path)
    assert len(report) == 54
    assert set(failed_cases(report)) == TOO_MANY_FRAMES
    assert {report[case]["remoteCloseCode"] for case in TOO_MANY_FRAMES} == {1009}


@pytest.mark.slow
def test_compressed_messages_are_echoed(fuzzer: list[str], echo_urls: list[str], tmp_path: Path) -> None:
    report = run_cases(fuzzer, echo_urls[0], COMPRESSED, tmp_path)
    assert len(report) == len(COMPRESSED)
    assert failed_cases(report) == {}
