"""Helpers that write the output directory of a mapping without running Spark."""

from __future__ import annotations

import gzip
import json
from datetime import UTC, datetime, timedelta

from pyoxigraph import Literal, NamedNode, Quad, RdfFormat, serialize

from triplewire.broker.values.namespaces import RDF, XSD
from triplewire.clients.historic.lexical import SOSA
from triplewire.clients.historic.part_files import NQuadsPartFiles

QUDT = "http://qudt.org/schema/qudt/"
_DATE_TIME = NamedNode(f"{XSD}dateTime")


def observations(count, graph=None, lines_each=3):
    """Return sorted N-Quads lines: `lines_each`, and at least three, for each observation."""
    lines = set()
    for number in range(count):
        subject = NamedNode(f"http://example.org/observation/{number:07}")
        for name, value in (
            ("result", f"{number / 7:.3f}"),
            ("time", f"2015-01-01 {number}"),
            ("unit", "°C"),
            *(("note", str(note)) for note in range(lines_each - 3)),
        ):
            quad = Quad(subject, NamedNode(f"http://example.org/{name}"), Literal(value), *graph_name(graph))
            lines.add(serialize([quad], format=RdfFormat.N_QUADS))
    return sorted(lines)


def sosa_observations(count, year=2015):
    """Return sorted lines like those of an import: hourly observations with the values 0, 1, …, then their results."""
    lines = []
    for number in range(count):
        observation, result = (f"<http://example.org/{kind}/{year}/{number:07}>" for kind in ("observation", "result"))
        time = Literal((datetime(year, 1, 1, tzinfo=UTC) + timedelta(hours=number)).isoformat(), datatype=_DATE_TIME)
        lines += [
            f"{observation} <{SOSA}hasResult> {result} .\n",
            f"{observation} <{SOSA}madeBySensor> <http://example.org/sensor> .\n",
            f"{observation} <{SOSA}resultTime> {time} .\n",
            f"{observation} <{SOSA}usedProcedure> <http://example.org/procedure> .\n",
            f"{result} <{QUDT}numericValue> {Literal(number)} .\n",
            f"{result} <{RDF}type> <{QUDT}QuantityValue> .\n",
        ]
    return sorted(line.encode() for line in lines)


def graph_name(graph):
    return () if graph is None else (NamedNode(graph),)


def write_parts(directory, lines, parts=3, *, gzipped=False):
    """Write lines into `parts` files of similar size, with their manifest."""
    directory.mkdir(parents=True, exist_ok=True)
    size = -(-len(lines) // parts) or 1
    manifest_entries = []
    for number in range(parts):
        own = lines[number * size : (number + 1) * size]
        data = b"".join(own)
        name = f"part-{number:05}.nq" + (".gz" if gzipped else "")
        (directory / name).write_bytes(gzip.compress(data) if gzipped else data)
        manifest_entries.append({"name": name, "lines": len(own), "bytes": len(data)})
    (directory / "manifest.json").write_text(json.dumps({"parts": manifest_entries}))
    return NQuadsPartFiles(str(directory))
