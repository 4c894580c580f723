"""Apache Jena in a JVM of its own, with one dataset in memory."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Iterable
from pathlib import Path

from foreign.driver_process import DriverProcess
from foreign.installs import environment
from foreign.sparql_stores import FUSEKI, from_maven
from oracle.building import PROLOGUE
from oracle.results import Results, parse_results
from pyoxigraph import RdfFormat, Triple, parse, serialize
from support.requirements import program

_SOURCES = Path(__file__).parent / "java"
_REPEATED_NAMED_GRAPH = re.compile(r"(FROM NAMED :\w+ )(?=.*\1)")


class Undetermined(Exception):
    """A tolerance allows several results for a request, so Jena's result proves nothing."""


def _start_driver(name: str, folder: Path) -> DriverProcess:
    (jar,) = from_maven("fuseki", FUSEKI)
    compiler = [program("javac"), "-proc:none", "-encoding", "UTF-8", "-cp", jar, "-d", folder]
    subprocess.run([*compiler, *_SOURCES.glob("*.java")], env=environment(), check=True)
    options = [
        "-Xmx512m",
        "-XX:+UseSerialGC",
        "-XX:TieredStopAtLevel=1",
        "-Duser.timezone=UTC",
        "-Duser.language=en",
    ]
    command = [program("java"), *options, "-cp", f"{jar}{os.pathsep}{folder}", name]
    return DriverProcess(command, environment())


class Jena:
    """Client of `java/JenaDriver.java`, which it compiles into `folder` and starts."""

    def __init__(self, folder: Path) -> None:
        self._driver = _start_driver("JenaDriver", folder)
        self._tolerances: list[str] = []

    def close(self) -> None:
        """Stop the JVM."""
        self._driver.close()

    def reset(self, tolerances: Iterable[str]) -> None:
        """Empty the dataset, and apply the named tolerances to all further requests."""
        self._tolerances = list(tolerances)
        self._driver.do("reset", tolerances=self._tolerances)

    def query(self, text: str) -> Results:
        """Evaluate a query. Raise `Undetermined` if other results would be right too."""
        if "jena-repeated-graph" in self._tolerances:
            text = _REPEATED_NAMED_GRAPH.sub("", text)
        return parse_results(self._execute("query", text))

    def update(self, text: str) -> None:
        """Apply an update. Raise `Undetermined` if another dataset would be right too."""
        self._execute("update", text)

    def _execute(self, verb: str, text: str) -> str:
        reply = self._driver.do(verb, text=PROLOGUE + text)
        if reply["undetermined"]:
            raise Undetermined(text)
        return reply["body"]


class JenaShacl:
    """Client of `java/ShaclDriver.java`. `durations_s` has the time that each validation took, without parsing."""

    def __init__(self, folder: Path) -> None:
        self.durations_s: list[float] = []
        self._driver = _start_driver("ShaclDriver", folder)

    def close(self) -> None:
        """Stop the JVM."""
        self._driver.close()

    def validate(self, shapes: Iterable[Triple], data: Iterable[Triple]) -> list[Triple]:
        """Return the report on some triples. The shapes must have neither SERVICE nor `owl:imports`."""
        shapes_text, data_text = (serialize(part, format=RdfFormat.N_TRIPLES).decode() for part in (shapes, data))
        reply = self._driver.do("validate", shapes=shapes_text, data=data_text)
        self.durations_s.append(reply["seconds"])
        return [quad.triple for quad in parse(reply["report"], RdfFormat.N_TRIPLES)]
