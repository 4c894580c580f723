"""Time and memory of mapping the same CSV and RML with Spark and with morph-kgc.

`TRIPLEWIRE_BENCH_ROWS` is a comma-separated list of row counts. morph-kgc is installed in a virtual
environment under build/.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
import time
from functools import partial
from pathlib import Path
from statistics import median

import psutil
import pytest
from foreign.installs import python_packages

MORPH_KGC = "morph-kgc==2.10.0"
ROWS = [int(rows) for rows in os.environ.get("TRIPLEWIRE_BENCH_ROWS", "100000,1000000").split(",")]
MAX_MORPH_ROWS = int(os.environ.get("TRIPLEWIRE_BENCH_MORPH_ROWS", "1000000"))
ROUNDS = 3
TIMEOUT_S = 3600
QUADS_PER_ROW = 5

RML = """
@prefix rml: <http://semweb.mmlab.be/ns/rml#> . @prefix rr: <http://www.w3.org/ns/r2rml#> .
@prefix ql: <http://semweb.mmlab.be/ns/ql#> . @prefix sosa: <http://www.w3.org/ns/sosa/> .
@prefix xsd: <http://www.w3.org/2001/XMLSchema#> .
<http://example.org/m#observations> rml:logicalSource [ rml:source "%s" ; rml:referenceFormulation ql:CSV ] ;
  rr:subjectMap [ rr:template "http://example.org/o/{station}/{property}/{number}" ; rr:class sosa:Observation ] ;
  rr:predicateObjectMap [ rr:predicate sosa:madeBySensor ;
    rr:objectMap [ rr:template "http://example.org/s/{station}" ] ] ,
    [ rr:predicate sosa:observedProperty ; rr:objectMap [ rr:template "http://example.org/p/{property}" ] ] ,
    [ rr:predicate sosa:hasSimpleResult ; rr:objectMap [ rml:reference "value" ; rr:datatype xsd:decimal ] ] ,
    [ rr:predicate sosa:resultTime ; rr:objectMap [ rml:reference "time" ; rr:datatype xsd:dateTime ] ] .
"""

SPARK = """
import json, sys, time
from resource import RUSAGE_SELF, getrusage
from pathlib import Path
from triplewire.clients.historic.mapping_run import MappingRunSettings, run_mapping
from triplewire.clients.historic.parts.parts import PartFileSettings
from triplewire.clients.historic.rml.mapping import read_rml
from triplewire.clients.historic.spark.session import spark_session

def main():
    mapping, out, warm = sys.argv[1:]
    spark = spark_session("local[2]", "bench")
    settings = MappingRunSettings(part_file_settings=PartFileSettings(compression="none"))
    run_mapping(spark, read_rml(Path(warm)), {}, out + "-warm", settings)
    started = time.perf_counter()
    report = run_mapping(spark, read_rml(Path(mapping)), {}, out, settings)
    print(json.dumps({"s": time.perf_counter() - started, "quads": report.quads,
      "driver": getrusage(RUSAGE_SELF).ru_maxrss << 10}))

main()
"""

# Java outlives the command for a moment. As a subreaper (Linux), this program waits for it and so counts its time.
CPU_SECONDS = """
import contextlib, ctypes, os, subprocess, sys
ctypes.CDLL(None).prctl(36, 1)
subprocess.run(sys.argv[1:], check=True)
with contextlib.suppress(ChildProcessError):
    while True:
        os.wait()
print(os.times().children_user + os.times().children_system)
"""


def run_measured(command, **more):
    """Run a program. Return its output, its seconds, and the peak memory of its process tree in MB."""
    started = time.perf_counter()
    process = psutil.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True, **more)
    peak = 0
    while process.poll() is None and time.perf_counter() - started < TIMEOUT_S:
        try:
            peak = max(peak, sum(member.memory_info().rss for member in [process, *process.children(recursive=True)]))
        except psutil.NoSuchProcess:
            continue
        time.sleep(0.2)
    if process.poll() is None:
        process.kill()
    output, _ = process.communicate()
    assert process.returncode == 0, f"{command[:3]} ended with {process.returncode}"
    return output, time.perf_counter() - started, peak >> 20


def write_rows(folder, count):
    path = folder / f"rows-{count}.csv"
    with path.open("w") as file:
        file.write("station,property,number,value,time\n")
        for number in range(count):
            minute, hour, day = number % 60, number // 60 % 24, number // 1440 % 28 + 1
            file.write(
                f"st{number % 1000},temperature,{number},{number % 400 / 10 + 1},2020-01-{day:02}T{hour:02}:"
                f"{minute:02}:00Z\n"
            )
    mapping = folder / f"rows-{count}.ttl"
    mapping.write_text(RML % path)
    return mapping


@pytest.fixture(scope="module")
def morph():
    """The interpreter that has morph-kgc."""
    return python_packages("morph-kgc", MORPH_KGC)


def by_spark(folder, mapping, warm):
    program = folder / "spark.py"
    program.write_text(SPARK)
    output, total_s, memory = run_measured(
        [sys.executable, str(program), str(mapping), str(folder / f"out-{mapping.stem}"), str(warm)]
    )
    result = json.loads(output.splitlines()[-1])
    return result["s"], total_s, result["quads"], memory, result["driver"] >> 20


def by_morph(folder, mapping, python):
    out = folder / f"morph-{mapping.stem}.nt"
    config = folder / "morph.ini"
    config.write_text(f"[CONFIGURATION]\noutput_file={out}\nnumber_of_processes=2\n[S]\nmappings={mapping}\n")
    _, seconds, memory = run_measured([str(python), "-m", "morph_kgc", str(config)])
    with out.open() as file:
        return seconds, sum(1 for _ in file), memory


@pytest.mark.timeout(4 * TIMEOUT_S)
def test_reports_csv_to_rdf_mapping_rate_of_spark_compared_with_morph_kgc(morph, tmp_path):
    """Spark is timed with a warm JVM, and morph-kgc as a whole program."""
    warm = write_rows(tmp_path, 20_000)
    rates = []
    for count in ROWS:
        mapping = write_rows(tmp_path, count)
        seconds, total_s, quads, memory, driver = by_spark(tmp_path, mapping, warm)
        assert quads == count * QUADS_PER_ROW
        rates.append(seconds / count)
        print(
            f"\nspark     {count:>10,} rows {seconds:8.1f} s {count / seconds:>10,.0f} rows/s {memory:>6,} MB,"
            f" of them Python {driver} MB; with Java's start and a first run of 20,000 rows {total_s:.1f} s"
        )
        if count <= MAX_MORPH_ROWS:
            morph_s, result, memory = by_morph(tmp_path, mapping, morph)
            assert result == count * QUADS_PER_ROW
            print(f"morph-kgc {count:>10,} rows {morph_s:8.1f} s {count / morph_s:>10,.0f} rows/s {memory:>6,} MB")
            print(f"ratio     {morph_s / seconds:.2f}")
    print("time a row, last : first", round(rates[-1] / rates[0], 2))


def measure_import(program, mapping, folder, *options):
    """Return the CPU seconds of a whole import command."""
    command = [
        program,
        "import",
        "--mapping",
        mapping,
        "--out",
        tempfile.mkdtemp(dir=folder),
        *options,
    ]
    environment = os.environ | {"XDG_STATE_HOME": str(folder)}
    return float(subprocess.check_output([sys.executable, "-c", CPU_SECONDS, *command], cwd=folder, env=environment))


@pytest.mark.timeout(TIMEOUT_S)
@pytest.mark.parametrize("count", [1461, *ROWS])
def test_reports_cpu_time_of_the_whole_import_command(count, tmp_path):
    """`TRIPLEWIRE_BENCH_BASELINE` can name the `triplewire` program of another version, to compare with."""
    seattle = Path(__file__).parents[2] / "conf" / "historic" / "seattle-weather.toml"
    mapping = seattle if count == 1461 else write_rows(tmp_path, count)
    measure = partial(measure_import, Path(sys.executable).with_name("triplewire"), mapping, tmp_path)
    variants = {"default": measure}
    if mapping == seattle:
        java = "--spark-conf=spark.driver.extraJavaOptions="
        seconds = measure(f"{java}-XX:ArchiveClassesAtExit=spark.jsa -Xlog:disable")
        print(f"\n{count:,} rows, writing a class archive: {seconds:.1f} CPU seconds")
        variants["with the class archive"] = partial(measure, f"{java}-XX:SharedArchiveFile=spark.jsa")
    if baseline := os.environ.get("TRIPLEWIRE_BENCH_BASELINE"):
        variants["baseline"] = partial(measure_import, baseline, mapping, tmp_path)
    rounds = [{name: variant() for name, variant in variants.items()} for _ in range(ROUNDS)]
    medians = {name: median(times[name] for times in rounds) for name in variants}
    for name, seconds in medians.items():
        ratio = f", ratio {seconds / medians['baseline']:.2f}" if baseline else ""
        print(f"\n{count:,} rows, {name}: {seconds:.1f} CPU seconds{ratio}")
