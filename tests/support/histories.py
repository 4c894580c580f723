"""Helpers that run `triplewire import` as a subprocess with real Spark, and small inputs for it."""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import httpx

from . import preloaded
from .book_blocks import parse_fenced_blocks
from .processes import find_children
from .spark import SMALL_JOBS
from .waiting import TIMEOUT_S

ROOT = Path(__file__).resolve().parents[2]
COMMAND = [sys.executable, "-P", "-m", "triplewire.clients", "import"]
QUICK = [word for key, value in SMALL_JOBS.items() for word in ("--spark-conf", f"{key}={value}")]
MAPPING = """
@prefix rml: <http://w3id.org/rml/> .
@prefix sosa: <http://www.w3.org/ns/sosa/> .
<#observation> a rml:TriplesMap ;
  rml:logicalSource [
    rml:source [ a rml:RelativePathSource ; rml:root rml:MappingDirectory ; rml:path "rows.csv" ; rml:null "" ] ;
    rml:referenceFormulation rml:CSV
  ] ;
  rml:subjectMap [ rml:template "http://example.org/observation/{station}/{property}/{time}" ;
    rml:class sosa:Observation ] ;
  rml:predicateObjectMap [ rml:predicate sosa:hasSimpleResult ; rml:objectMap [ rml:reference "value" ] ] .
"""


def find_documented_block(beginning):
    """Return the code block in the documentation that starts with `beginning`."""
    pages = (ROOT / "docs" / "use" / "spark.md", ROOT / "conf" / "historic" / "README.md")
    blocks = [block for page in pages for block in parse_fenced_blocks(page.read_text(encoding="utf-8"))]
    (found,) = (block.text for block in blocks if block.text.startswith(beginning))
    return found


def environment(folder):
    """Return an environment whose state directory is under `folder`, so that the user's is never touched."""
    return os.environ | {"XDG_STATE_HOME": str(Path(folder) / "state")}


def run(folder, *arguments, **more):
    """Run `triplewire import` to completion."""
    return preloaded.run(
        [*COMMAND, *map(str, arguments)],
        env=environment(folder),
        capture_output=True,
        text=True,
        check=False,
        cwd=folder,
        **more,
    )


@contextmanager
def run_import_in_background(folder, *arguments):
    """Run `triplewire import` during the block, and kill it afterwards if it is still running."""
    with preloaded.Popen(
        [*COMMAND, *map(str, arguments)],
        env=environment(folder),
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
        cwd=folder,
    ) as process:
        try:
            yield process
        finally:
            process.kill()


def find_spark_executors(pid):
    """Return the Spark executor processes that descend from a process."""
    return find_children(pid, "CoarseGrainedExecutorBackend", recursive=True)


def dump_default_graph(url):
    """Return the sorted contents of a broker's default graph."""
    response = httpx.get(
        f"{url}/rdf-graph-store?default", headers={"Accept": "application/n-triples"}, timeout=TIMEOUT_S
    )
    response.raise_for_status()
    return sorted(response.content.splitlines())
