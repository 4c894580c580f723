"""Running a released program against today's broker."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path
from urllib.parse import urlsplit

from support.running import RunningBroker

from .brokers import serve_with_open_registration, serve_with_settings
from .intended import apply_upgrade_steps

# The folder with the `python` and the `triplewire` that the programs use.
_SCRIPTS_FOLDER = Path(os.environ.get("TRIPLEWIRE_OLDER_CLIENTS") or sys.executable).absolute().parent


def run_program(program: Path, settings: dict[str, object]) -> str:
    """Run a program in the current directory against a broker with `settings`, and return its output on success."""
    with _serve_for(program, settings) as broker, socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))  # reserves a port that refuses connections
        ports = _map_default_ports(broker) | {21699: closed.getsockname()[1]}
        source = _replace_ports(apply_upgrade_steps(program), ports)
        copy = Path("program", program.name)
        copy.parent.mkdir()
        copy.write_text(source, encoding="utf-8")
        output = _execute(copy, f"http://localhost:{ports[8000]}")
    return _replace_ports(output, {actual: default for default, actual in ports.items()})


def locate_output(program: Path) -> Path:
    """Return the file with what a program printed in its own release."""
    return program.with_name(f"{program.name}.out")


def _serve_for(program: Path, settings: dict[str, object]):
    if program.stem == "secured":
        return serve_with_open_registration()
    if program.stem == "own_filter":
        shutil.copy(program, ".")
    return serve_with_settings(settings)


def _map_default_ports(broker: RunningBroker) -> dict[int, int]:
    return {8000: urlsplit(broker.http).port, 9000: urlsplit(broker.ws).port, 8001: urlsplit(broker.streams).port}


def _replace_ports(text: str, ports: dict[int, int]) -> str:
    def replace(match):
        port = int(match[2])
        return f"{match[1]}{ports.get(port, port)}"

    return re.sub(r'(localhost:|127\.0\.0\.1:|"port": )(\d+)', replace, text)


def _execute(program: Path, broker_url: str) -> str:
    interpreter = [_SCRIPTS_FOLDER / "python", "-P"] if program.suffix == ".py" else ["bash"]
    environment = os.environ | {
        "PATH": f"{_SCRIPTS_FOLDER}{os.pathsep}{os.environ['PATH']}",
        "TRIPLEWIRE_URL": broker_url,
        "PYTHONHASHSEED": "0",
        "LC_ALL": "C.UTF-8",
        "TZ": "UTC",
    }
    with subprocess.Popen(
        [*interpreter, program.name],
        cwd=program.parent,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        encoding="utf-8",
        start_new_session=True,
    ) as process:
        try:
            output, _ = process.communicate(timeout=240)
        except BaseException:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)  # also the commands that the program has started
            raise
    assert process.returncode == 0, f"{program.name} exited with {process.returncode} after printing:\n{output}"
    return output
