"""Execution of a documentation page's fenced code blocks, in order, against real brokers.

A block's language and classes (```{ .sh .follows }) determine how it is handled:

- `sh` runs in bash and must exit with 0; exported variables persist. `triplewire serve` starts a broker, and its ports
  (default or given as options) are replaced by free ports throughout the page. The same applies to `triplewire tracker`
  and `triplewire relay`. `.follows` runs in the background. `.elsewhere` cannot run here (systemctl, a cluster), so
  only its syntax and its `triplewire` options are checked. `mosquitto` starts an MQTT broker on a free port.
  `uvicorn`, `npx vite` and `python3 -m http.server` run in the background, with a free port as their last argument.
  `.background` is like `.follows` for a program that does not subscribe. `.repeated` runs again until the next
  `.output` block matches. Every page can run the guide's `pager.py`.
- `python` runs as a separate program, in the background with `.follows`. `.file` is only saved under its title.
- `sparql` is sent to the broker as a query or an update.
- `json` and `toml` are parsed and saved under their title; the broker must accept `.settings`.
  TOML with `.append` is added to the end of its file.
  JSON with `.sent` is sent on the page's WebSocket, and `.received` is the expected message.
- `html` is saved under its title and opened in Chromium, from the last such server if there is one; the displayed text
  counts as output. With `.file` it is only saved, as are `tsx`, `js` and `java`.
- `text` with `.output` lists the lines that the programs started so far must have printed.

In expected output, `…` matches anything.
"""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
import sysconfig
import tomllib
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

import httpx
import pyoxigraph
from websockets.sync.client import ClientConnection, connect

from triplewire.broker.config import load

from .applications import MOSQUITTO, Mosquitto
from .book_blocks import FencedBlock, assert_json_matches, check_shell_block, find_triplewire_commands
from .guide import read_pager
from .pages import chromium
from .requirements import missing
from .running import RunningBroker, free_port, is_listening
from .spark import SMALL_JOBS
from .waiting import TIMEOUT_S, wait_until

if TYPE_CHECKING:
    from collections.abc import Callable

ROOT = Path(__file__).parents[2]
LANGUAGES = {"sh", "python", "sparql", "json", "toml", "turtle", "html", "tsx", "js", "java", "text"}
_PORTS = {
    "--http-port": 8000,
    "--ws-port": 9000,
    "--stream-port": 8001,
    "--https-port": 8443,
    "--wss-port": 9443,
}
_PORTS_BESIDE = {
    "tracker": {"--port": 8003},
    "relay": {"--stream-port": 8001, "--link-port": 8002},
}
_PORTS_OF_OTHERS = (1883, 5000, 5001)  # MQTT and two webhook receivers
_UPDATE = re.compile(r"\b(INSERT|DELETE|LOAD|CLEAR|DROP|CREATE|MOVE|COPY|ADD)\b")
_CONSUMES_STREAM = re.compile(r"triplewire consume|StreamConsumer|/stream\b")
_OUR_URL = "'TRIPLEWIRE_URL=\"http://127'"  # the current broker, which may change between blocks
_SPARK = "".join(f"{key} {value}\n" for key, value in SMALL_JOBS.items())


@dataclass
class PageRun:
    """Brokers, programs and files of one documentation page, whose commands run in `directory`."""

    directory: Path
    brokers: dict[int, RunningBroker] = field(default_factory=dict)  # by documented HTTP port
    ports: dict[int, int] = field(default_factory=lambda: {port: free_port() for port in _PORTS_OF_OTHERS})
    relays: list[str] = field(default_factory=list)  # URLs of the relays' status pages
    socket: ClientConnection | None = None
    site_url: str = ""
    spuid: str = ""
    shown: Any = None
    problems: list[str] = field(default_factory=list)
    _open: ExitStack = field(default_factory=ExitStack)
    _programs: list[subprocess.Popen[bytes]] = field(default_factory=list)
    _subscribers: list[subprocess.Popen[bytes]] = field(default_factory=list)
    # Counted apart from the subscribers, because a stream's own subscription can exist before it has a consumer.
    _consumers: list[subprocess.Popen[bytes]] = field(default_factory=list)
    _outputs: list[Path] = field(default_factory=list)
    _repeated_block: FencedBlock | None = None

    def __post_init__(self) -> None:
        pager = self._substitute_addresses(read_pager())
        (self.directory / "pager.py").write_text(pager, encoding="utf-8")

    def run(self, block: FencedBlock) -> None:
        """Execute a code block, and raise AssertionError if the outcome differs from the page."""
        assert block.language in LANGUAGES, f"nothing is known of fences in {block.language}"
        getattr(self, f"_{block.language}")(block)

    def close(self) -> None:
        """Stop every started process, and check that the brokers exit cleanly."""
        self._open.close()
        for program in self._programs:
            if program.poll() is None:
                os.killpg(program.pid, signal.SIGTERM)
            program.wait(TIMEOUT_S)
        for port in reversed([*self.brokers]):
            self._end(port)

    def _sh(self, block: FencedBlock) -> None:
        if "elsewhere" in block.classes:
            check_shell_block(block.text)
        elif block.text.startswith("triplewire serve"):
            for command in find_triplewire_commands(block.text):
                self._serve(command[2:])
        elif block.text.startswith(("uvicorn", "python3 -m http.server", "npx vite --host")):
            *command, documented_port = block.text.split()
            port = self.ports.setdefault(int(documented_port), free_port())
            self._start([*command, str(port)])
            wait_until(lambda: is_listening(port))
            self.site_url = f"http://localhost:{port}"
        elif block.text.startswith("mosquitto -p"):
            if MOSQUITTO is None:
                missing("the program mosquitto")
            self._open.callback(Mosquitto(self.directory, port=self.ports[1883]).stop)
        elif block.text.startswith(("triplewire tracker", "triplewire relay")):
            for command in find_triplewire_commands(block.text):
                self._start_tracker_or_relay(command)
        else:
            self._repeated_block = block if "repeated" in block.classes else None
            self._run_program(["bash", "-c", self._with_exports(block)], block)

    def _python(self, block: FencedBlock) -> None:
        program = self.directory / (block.title or f"block-{len(self._outputs)}.py")
        # The examples wait ten seconds for a notification, which a busy machine can exceed.
        source = self._substitute_addresses(block.text).replace(".get(timeout=10)", f".get(timeout={TIMEOUT_S})")
        program.write_text(source, encoding="utf-8")
        if "file" not in block.classes:
            self._run_program([sys.executable, "-P", "-u", str(program)], block)

    def _turtle(self, block: FencedBlock) -> None:
        (self.directory / block.title).write_text(block.text, encoding="utf-8")

    def _sparql(self, block: FencedBlock) -> None:
        if "file" in block.classes:
            (self.directory / block.title).write_text(block.text, encoding="utf-8")
            return
        kind = "update" if _UPDATE.search(block.text) else "query"
        if "elsewhere" in block.classes:
            getattr(pyoxigraph.Store(), kind)(block.text)
            return
        answer = httpx.post(f"{self._main().http}/{kind}", data={kind: block.text}, timeout=TIMEOUT_S)
        assert answer.status_code == 200, (block.text, answer.text)

    def _json(self, block: FencedBlock) -> None:
        expected_json = json.loads(block.text)
        if "sent" in block.classes:
            self._on_socket().send(block.text.replace("sepa://subscription/…", self.spuid))
        elif "received" in block.classes:
            self._received(expected_json)
        elif block.title:
            path = self.directory / block.title
            path.parent.mkdir(exist_ok=True)
            path.write_text(self._substitute_addresses(block.text), encoding="utf-8")

    def _toml(self, block: FencedBlock) -> None:
        tomllib.loads(block.text)
        path = self.directory / (block.title or "block.toml")
        earlier_text = path.read_text(encoding="utf-8") + "\n" if "append" in block.classes else ""
        path.write_text(earlier_text + self._substitute_addresses(block.text), encoding="utf-8")
        if "settings" in block.classes:
            load(path, environment={})

    def _html(self, block: FencedBlock) -> None:
        path = self.directory / block.title
        path.parent.mkdir(exist_ok=True)
        path.write_text(self._substitute_addresses(block.text), encoding="utf-8")
        if "file" in block.classes:
            return
        self.shown = self._open.enter_context(chromium()).new_page()
        self.shown.on("pageerror", lambda error: self.problems.append(str(error)))
        self.shown.goto(f"{self.site_url}/{path.name}" if self.site_url else path.as_uri())

    def _tsx(self, block: FencedBlock) -> None:
        (self.directory / block.title).write_text(self._substitute_addresses(block.text), encoding="utf-8")

    _js = _java = _tsx

    def _text(self, block: FencedBlock) -> None:
        if "output" not in block.classes:
            return
        for line in filter(str.strip, self._substitute_addresses(block.text).splitlines()):
            self._wait_for_output(line)
        self._repeated_block = None

    def _wait_for_output(self, line: str) -> None:
        pattern = re.compile(".*".join(map(re.escape, line.strip().split("…"))))

        def is_printed() -> bool:
            if self._repeated_block and not pattern.search(self.read_output()):
                self._sh(self._repeated_block)
            return bool(pattern.search(self.read_output()))

        wait_until(is_printed, message=lambda: f"no program printed {line!r} in:\n{self.read_output()}")

    def _serve(self, arguments: list[str]) -> None:
        link = self.directory / "conf"  # as in a checkout
        if not link.exists():
            link.symlink_to(ROOT / "conf")
        declared, given = dict(_PORTS), []
        rest = iter(arguments)
        for argument in rest:
            if argument in _PORTS:
                declared[argument] = int(next(rest))
            else:
                given.append(self._substitute_addresses(argument))
        if "--memory" not in given:  # a tab that stays open must find the broker again after a restart
            http_port = self.ports[declared["--http-port"]] if declared["--http-port"] in self.brokers else free_port()
            given += ["--http-port", str(http_port)]
            if declared["--http-port"] in self.brokers:  # a saved profile also names the WebSocket port
                given += ["--ws-port", str(self.ports[declared["--ws-port"]])]
        self._end(declared["--http-port"])
        broker = RunningBroker.start("--https-port", "0", "--wss-port", "0", *given, memory=False)
        self.brokers[declared["--http-port"]] = broker
        urls = (broker.http, broker.ws, broker.streams, broker.https, broker.wss)
        for port, url in zip(declared.values(), urls, strict=True):
            if found := re.search(r":(\d+)", url):
                self.ports[port] = int(found.group(1))

    def _start_tracker_or_relay(self, command: list[str]) -> None:
        """Start a tracker or a relay that runs until the page ends."""
        declared, given = dict(_PORTS_BESIDE[command[1]]), []
        rest = iter(command[2:])
        for argument in rest:
            if argument in declared:
                declared[argument] = int(next(rest))
            else:
                given.append(self._substitute_addresses(argument))
        free = dict.fromkeys(declared, "0")
        words = [*command[:2], *given, *(word for pair in free.items() for word in pair)]
        _, output = self._start(words)
        wait_until(lambda: "ready\n" in output.read_text(encoding="utf-8"), message=self.read_output)
        found = re.findall(r"(?:https?|wss?)://[^/\s]*:(\d+)", output.read_text(encoding="utf-8"))
        for port, actual in zip(declared.values(), found, strict=False):
            self.ports[port] = int(actual)
        if command[1] == "relay":
            self.relays.append(f"http://127.0.0.1:{found[1]}")

    def _end(self, port: int) -> None:
        if port in self.brokers:
            assert self.brokers.pop(port).stop() == 0

    def _main(self) -> RunningBroker:
        assert 8000 in self.brokers, "no step has started a broker"
        return self.brokers[8000]

    def _substitute_addresses(self, text: str) -> str:
        """Replace the documented addresses in a text with those of the running brokers."""

        def free(found: re.Match[str]) -> str:
            return f"{found.group(1)}{self.ports.get(int(found.group(2)), int(found.group(2)))}"

        return re.sub(r'(localhost:|127\.0\.0\.1:|"port": |"localhost", )(\d+)\b', free, text)

    def _with_exports(self, block: FencedBlock) -> str:
        exports = self.directory / "exports.sh"
        before = f". {exports}\n" if exports.exists() else ""
        after = "" if block.classes & {"follows", "background"} else f"\nexport -p | grep -v {_OUR_URL} > {exports}"
        return f"set -e\n{before}{self._substitute_addresses(block.text)}{after}"

    def _run_program(self, command: list[str], block: FencedBlock) -> None:
        """Run a block's program to its end, or with `.follows` until it has connected. `.background` only starts it."""
        program, output = self._start(command)
        if "background" in block.classes:
            return
        if "follows" not in block.classes:
            assert program.wait(240) == 0, f"{command[-1]}\n{output.read_text(encoding='utf-8')}"
        elif _CONSUMES_STREAM.search(block.text):
            self._consumers.append(program)
            self._wait_until_connected(self._consumers, lambda health: health["streams"]["consumers"])
        else:
            self._subscribers.append(program)
            self._wait_until_connected(self._subscribers, lambda health: health.get("subscriptions", 0))

    def _start(self, command: list[str]) -> tuple[subprocess.Popen[bytes], Path]:
        """Start a program in the background, and return it with the file that receives its output."""
        output = self.directory / f"output-{len(self._outputs)}.txt"
        self._outputs.append(output)
        with output.open("wb") as written:
            program = subprocess.Popen(
                command,
                stdout=written,
                stderr=subprocess.STDOUT,
                cwd=self.directory,
                env=self._environment(),
                start_new_session=True,
            )
        self._programs.append(program)
        return program, output

    def _wait_until_connected(
        self, programs: list[subprocess.Popen[bytes]], count_connected: Callable[[Any], int]
    ) -> None:
        """Wait until the health reports of the brokers and relays count each of the programs that has not exited."""
        urls = [*(broker.http for broker in self.brokers.values()), *self.relays]

        def are_connected() -> bool:
            reports = [httpx.get(f"{url}/health", timeout=TIMEOUT_S).json() for url in urls]
            return sum(map(count_connected, reports)) >= sum(program.poll() is None for program in programs)

        wait_until(are_connected, message=lambda: f"a program has not connected:\n{self.read_output()}")

    def _environment(self) -> dict[str, str]:
        spark = self.directory / "spark"
        spark.mkdir(exist_ok=True)
        (spark / "spark-defaults.conf").write_text(_SPARK, encoding="utf-8")
        return os.environ | {
            "PATH": f"{sysconfig.get_path('scripts')}:{os.environ['PATH']}",
            # Default to an unused address, so that a page never reaches a developer's own broker.
            "TRIPLEWIRE_URL": self.brokers[8000].http if 8000 in self.brokers else "http://127.0.0.1:9",
            "XDG_CONFIG_HOME": str(self.directory / "config"),
            "XDG_STATE_HOME": str(self.directory / "state"),
            "SPARK_CONF_DIR": str(spark),
            "PYTHONUNBUFFERED": "1",
        }

    def read_output(self) -> str:
        assert not self.problems
        printed = [path.read_text(encoding="utf-8", errors="replace") for path in self._outputs]
        if self.shown is not None:
            printed.append(self.shown.inner_text("body"))
        return "\n".join(printed)

    def _on_socket(self) -> ClientConnection:
        if self.socket is None:
            self.socket = self._open.enter_context(connect(self._main().ws))
        return self.socket

    def _received(self, expected: Any) -> None:
        came = json.loads(self._on_socket().recv(timeout=TIMEOUT_S))
        self.spuid = came.get("notification", {}).get("spuid", self.spuid)
        assert_json_matches(came, expected)
