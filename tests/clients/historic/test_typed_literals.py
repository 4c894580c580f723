"""RML rejects a literal that is invalid for its datatype, in both engines."""

from __future__ import annotations

import itertools
import json
import re

import pytest

from triplewire.broker.values.namespaces import XSD
from triplewire.broker.values.xsd import TIME_DATATYPES, is_well_formed
from triplewire.clients.historic.mappings import read_mapping
from triplewire.clients.historic.part_files import NQuadsPartFiles
from triplewire.clients.historic.parts.output import MappingRunSettings
from triplewire.clients.historic.parts.report import RejectedRowLimit
from triplewire.clients.historic.plain.run import run_mapping_without_spark
from triplewire.clients.historic.plan import SourceFieldReference, TermMap, TermType
from triplewire.clients.historic.typed_literals import find_literal_check

MAPPING = """
prefixes: {t: "urn:t:"}
mappings:
  times:
    sources: [[times.csv~csv]]
    s: t:$(id)
    po:
      - [t:departure, $(departure), xsd:duration]
      - [t:date, $(date), xsd:date]
      - [t:wait, PT$(wait)M, xsd:dayTimeDuration]
      - [t:open, $(open), xsd:boolean]
"""
ROWS = """id,departure,date,wait,open
good,PT25H10M,2028-02-29,5,true
empty,,,,
clock,25:10:00,2027-01-05,5,true
compact,PT1H,20270105,5,true
leap,PT1H,2027-02-29,5,true
template,PT1H,2027-01-05,five,true
word,PT1H,2027-01-05,5,yes
"""


@pytest.mark.parametrize("engine", ["plain", pytest.param("spark", marks=pytest.mark.slow)])
def test_invalid_literal_rejects_its_row(tmp_path, request, engine):
    (tmp_path / "times.yml").write_text(MAPPING)
    (tmp_path / "times.csv").write_text(ROWS)
    plan = read_mapping(tmp_path / "times.yml", "http://localhost/")
    arguments = plan, {}, str(tmp_path / "out"), MappingRunSettings(rejected_row_limit=RejectedRowLimit.parse("100%"))
    if engine == "spark":
        from triplewire.clients.historic.mapping_run import run_mapping

        run_mapping(request.getfixturevalue("spark"), *arguments)
    else:
        run_mapping_without_spark(*arguments)
    assert {line.split()[0] for line in NQuadsPartFiles(str(tmp_path / "out")).read_lines()} == {b"<urn:t:good>"}
    files = (tmp_path / "out" / "quarantine").glob("*.json")
    rows = [json.loads(line) for file in files for line in file.read_text().splitlines()]
    assert {row["raw"].partition(",")[0]: row["reasons"] for row in rows} == {
        **{name: ["impossible time"] for name in ("clock", "compact", "leap", "template")},
        "word": ["unknown state"],
    }
    assert "departure: '25:10:00' is not an xsd:duration" in json.dumps(rows)


@pytest.mark.parametrize("datatype", sorted(TIME_DATATYPES))
def test_pattern_agrees_with_the_broker(datatype):
    pattern = find_literal_check(TermMap(SourceFieldReference("a"), TermType.LITERAL, datatype)).pattern
    years = "1900", "2000", "2024", "2026", "0004", "12100", "-0400", "-0001", "-", "26"
    days = "", "-02", "-02-28", "-02-29", "-02-30", "-04-30", "-04-31", "-11-31", "-12-31", "-13-01", "--31"
    endings = "", "Z", "-02:30", "T24:00:00", "T10:00:00-11:31", " "
    texts = [*map("".join, itertools.product(years, days, endings)), "P", "PT", "-P1Y", "P1DT2.5S", "10:00:00", "٣"]
    assert datatype.startswith(XSD)
    for text in texts:
        assert bool(re.fullmatch(pattern, text, re.ASCII)) == is_well_formed(text, datatype), text
