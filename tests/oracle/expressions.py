"""Random SPARQL expressions of a given kind, from a grammar.

A kind is a datatype or a role, such as `payload` for text that a device sent. In a form, `<kind>` stands for another
expression, and `<kind!>` for a constant. Operands usually have the right kind, because an error hides everything else.
"""

from __future__ import annotations

import re
from random import Random

from oracle.building import RESOURCES, draw_term

# The kinds of the variables, or of the aggregates, that an expression can use.
Scope = dict[str, str]

_UNIONS = {
    "exact": ["integer", "decimal", "decimal"],
    "number": ["integer", "decimal", "decimal", "double", "quarters", "float", "reading"],
    "text": ["string", "label", "payload"],
    "resource": ["room", "floor", "sensor", "observation", "class"],
    "moment": ["dateTime", "dateTime", "dateTime", "date"],
    "term": ["number", "number", "text", "resource", "boolean", "dateTime", "date", "time", "dayTimeDuration"],
}
_WORDS = {
    "add": ["+", "-"],
    "arithmetic": ["+", "-", "*", "*", "/", "/"],
    "compare": ["<", "<=", ">", ">=", "=", "!="],
    "equal": ["=", "!="],
    "in": ["IN", "NOT IN"],
    "round": ["ABS", "ROUND", "FLOOR", "CEIL"],
    "index": ["0", "1", "1", "2", "3", "5", "20"],
    "part": ['"-"', '" "', '"a"', '"Lab"', '"ü"', '"0"', '"."', '""', '"T"', '"K"@en', '"ab"@en'],
    "language": ['"en"', '"de"', '"en-GB"', '"*"', '"EN"'],
    "regex": [
        *['"^AHU"', r'"[0-9]+$"', r'"\\d+"', r'"\\s+"', '"lab|office"', '"^[A-Z]{3}[-_]"', r'"\\."', '"k.che"'],
        *[
            '"[^a-zA-Z0-9]"',
            r'"\\w+"',
            r'"\\W"',
            r'"\\p{Lu}"',
            '"^.{3,6}$"',
            '"^y"',
            '"x.y"',
            '"a.*?b"',
            r'"^\\s+|\\s+$"',
        ],
    ],
    "groups": [r'"([A-Za-z]+)[-_ ](\\d+)"', '"^(.)(.+)$"', r'"(\\d+)(\\.\\d+)?"'],
    "replacement": ['""', '"_"', '"[$0]"', r'"\\$"'],
    "references": ['"$2"', '"$2/$1"', '"$1_$2"', '"$1x"'],
    "flags": ['"i"', '"i"', '""', '"s"', '"m"', '"im"'],
}
_FORMS = {
    "integer": [
        *["(<integer> <add> <integer>)", "(<integer> * <integer>)", "(- <integer>)", "<round>(<integer>)"],
        *["STRLEN(<text>)", "xsd:integer(<number>)", "xsd:integer(<payload>)", "xsd:integer(<boolean>)"],
        *["YEAR(<moment>)", "MONTH(<moment>)", "DAY(<moment>)", "HOURS(<dateTime>)", "MINUTES(<dateTime>)"],
        "HOURS(<time>)",
    ],
    "decimal": [
        *["(<decimal> <arithmetic> <exact>)", "(<exact> <arithmetic> <decimal>)"] * 3,
        *["(<integer> / <integer>)", "(<decimal> * 1.8 + 32)", "((<decimal> - 32) * (5 / 9))"],
        *["(<decimal> <arithmetic> <exact> <arithmetic> <exact>)", "(ROUND(<decimal> * 10) / 10)"],
        *["<round>(<decimal>)", "(- <decimal>)", "SECONDS(<dateTime>)", "xsd:decimal(<number>)"],
        *["xsd:decimal(<payload>)", "(<dayTimeDuration> / <dayTimeDuration>)"],
    ],
    "double": [
        *["(<double> <arithmetic> <number>)", "(<number> <arithmetic> <double>)"] * 2,
        *["<round>(<double>)", "(- <double>)", "xsd:double(<number>)", "xsd:double(<payload>)"],
    ],
    "float": [
        *["(<float> <arithmetic> <float>)", "(<float> <arithmetic> <exact>)", "<round>(<float>)"],
        *["xsd:float(<number>)", "xsd:float(<payload>)"],
    ],
    "reading": ["(<number> <arithmetic> <number>)", "<round>(<reading>)", "COALESCE(<number>, 0)"],
    "string": [
        *["STR(<term>)", "STR(<resource>)", "UCASE(<string>)", "LCASE(<string>)", "LANG(<label>)"],
        *['CONCAT(<string>, "-", STR(<term>))', "CONCAT(<text>, <text>)", "ENCODE_FOR_URI(<text>)"],
        *["SUBSTR(<string>, <index>)", "SUBSTR(<string>, <index>, <index>)", "SUBSTR(STR(<dateTime>), 1, 10)"],
        *["STRBEFORE(<string>, <part>)", "STRAFTER(<string>, <part>)", 'STRAFTER(STR(<resource>), "org/")'],
        *["REPLACE(<string>, <regex>, <replacement>)", "REPLACE(<string>, <regex>, <replacement>, <flags>)"],
        *["REPLACE(<string>, <groups>, <references>)", "TZ(<dateTime>)", "xsd:string(<term>)"],
        *["MD5(<string>)", "SHA1(<string>)", "SHA256(<string>)", "STR(DATATYPE(<term>))"],
        *["afn:localname(<resource>)", "afn:namespace(<resource>)", "afn:localname(DATATYPE(<term>))"],
        *[
            '(<text> + "-" + <string>)',
            "(STR(<term>) + <text!>)",
            "(LCASE(<string>) + <term>)",
            '("#" + (<string> + <string>))',
        ],
    ],
    "label": [
        *["UCASE(<label>)", "LCASE(<label>)", "CONCAT(<label>, <label>)", "SUBSTR(<label>, <index>, <index>)"],
        *["STRBEFORE(<label>, <part>)", "STRAFTER(<label>, <part>)", "REPLACE(<label>, <regex>, <replacement>)"],
        'STRLANG(<string>, "en")',
    ],
    "boolean": [
        *["(<number> <compare> <number>)", "(<decimal> <compare> <exact!>)", "(<number> <compare> <number!>)"] * 3,
        *["(<dateTime> <compare> <dateTime>)"] * 3,
        *["(<date> <compare> <date>)", "(<time> <compare> <time>)", "(<string> <compare> <string>)"],
        *["(<dayTimeDuration> <compare> <dayTimeDuration>)", "(<yearMonthDuration> <compare> <yearMonthDuration>)"],
        *["(<label> <equal> <label>)", "(<room> <equal> <room>)", "(<sensor> <equal> <sensor>)"],
        *["(<boolean> <compare> <boolean>)", "(<term> <equal> <term>)", "sameTerm(<term>, <term>)"],
        *["(<boolean> && <boolean>)", "(<boolean> || <boolean>)", "(! <boolean>)"] * 2,
        *["(<number> <in> (<number!>, <number>, 0))", "(<room> <in> (<room!>, <room!>))"],
        *["(<string> <in> (<string!>, <string!>))", "(! <number>)", "(<text> && <boolean>)"],
        *["REGEX(<text>, <regex>)", "REGEX(<text>, <regex>, <flags>)", "REGEX(STR(<resource>), <regex>)"],
        *["CONTAINS(<text>, <part>)", "STRSTARTS(<text>, <part>)", "STRENDS(<text>, <part>)"],
        *["LANGMATCHES(LANG(<label>), <language>)", "isNumeric(<term>)", "isIRI(<term>)", "isLiteral(<term>)"],
        *["isBlank(<term>)", "(DATATYPE(<number>) = xsd:decimal)", "xsd:boolean(<payload>)", "xsd:boolean(<number>)"],
    ],
    "dateTime": [
        *["(<dateTime> <add> <dayTimeDuration>)"] * 3,
        *["(<dateTime> <add> <yearMonthDuration>)", "xsd:dateTime(<payload>)", "xsd:dateTime(<date>)"],
        'xsd:dateTime(CONCAT(SUBSTR(STR(<dateTime>), 1, 13), ":00:00Z"))',
        "STRDT(STR(<dateTime>), xsd:dateTime)",
    ],
    "date": [
        *["xsd:date(<dateTime>)", "xsd:date(<payload>)"],
        *["(<date> <add> <yearMonthDuration>)", "(<date> <add> <dayTimeDuration>)"],
    ],
    "time": ["xsd:time(<dateTime>)", "xsd:time(<payload>)", "(<time> <add> <dayTimeDuration>)"],
    "dayTimeDuration": [
        *["(<dateTime> - <dateTime>)"] * 3,
        *["(<date> - <date>)", "(<time> - <time>)", "(<dayTimeDuration> <add> <dayTimeDuration>)"],
        *["TIMEZONE(<dateTime>)", "xsd:dayTimeDuration(<payload>)", "(<dayTimeDuration> * <index>)"],
        'xsd:dayTimeDuration(CONCAT("PT", STR(<integer>), "S"))',
    ],
    "yearMonthDuration": ["(<yearMonthDuration> <add> <yearMonthDuration>)"],
    "room": ['IRI(CONCAT("http://example.org/room", STR(<integer>)))'],
}
_SLOT = re.compile(r"<(\w+)(!?)>")
_KINDS_IN_RESULTS = ["decimal"] * 5 + ["boolean", "string", "integer", "double", "dateTime"] * 2 + list(_FORMS)


def expand_kind(kind: str) -> list[str]:
    """Return the kinds of which `kind` is the union."""
    return [leaf for member in _UNIONS[kind] for leaf in expand_kind(member)] if kind in _UNIONS else [kind]


def find_variables(scope: Scope, kind: str) -> list[str]:
    """Return the variables of a kind."""
    kinds = expand_kind(kind)
    return [variable for variable, other in scope.items() if other in kinds]


def draw_expression(random: Random, scope: Scope, kind: str, depth: int) -> str:
    """Draw an expression of a kind, with at most `depth` levels of forms."""
    if kind in _WORDS:
        return random.choice(_WORDS[kind])
    if scope and random.random() < 0.01:
        return random.choice(list(scope))  # probably a type error
    variables = find_variables(scope, kind)
    if variables and (depth <= 0 or random.random() < 0.3) and random.random() < 0.9:
        return random.choice(variables)
    kind = random.choice(expand_kind(kind))
    if depth <= 0:
        return draw_term(random, kind)
    if random.random() < 0.08:
        form = random.choice([f"IF(<boolean>, <{kind}>, <{kind}>)", f"COALESCE(<{kind}>, <{kind}!>)"])
        if kind == "boolean" and (names := [name for name in scope if name.startswith("?")]):
            form = random.choice([form, f"BOUND({random.choice(names)})"])
        return _fill_form(random, scope, form, depth)
    if kind not in _FORMS:
        return draw_expression(random, scope, kind, 0)
    return _fill_form(random, scope, _choose_form(random, scope, _FORMS[kind]), depth)


def draw_computation(random: Random, scope: Scope, kind: str | None = None) -> tuple[str, str]:
    """Draw an expression that uses a variable if possible, and return it with its kind."""
    for _ in range(8):
        chosen_kind = kind or random.choice(_KINDS_IN_RESULTS)
        expression = draw_expression(random, scope, chosen_kind, random.choice([1, 1, 2, 2, 3]))
        if expression not in scope and any(variable in expression for variable in scope):
            break
    return expression, chosen_kind


def is_resource(kind: str) -> bool:
    """Return whether terms of a kind can be subjects."""
    return kind == "calibration" or (kind in RESOURCES and kind != "graph")


def _choose_form(random: Random, scope: Scope, forms: list[str]) -> str:
    """Choose a form, preferably one for whose operands there are variables."""
    for _ in range(3):
        form = random.choice(forms)
        if any(find_variables(scope, kind) for kind, _ in _SLOT.findall(form)):
            break
    return form


def _fill_form(random: Random, scope: Scope, form: str, depth: int) -> str:
    def fill(slot: re.Match[str]) -> str:
        kind, is_constant = slot.groups()
        if is_constant:
            return draw_term(random, random.choice(expand_kind(kind)))
        return draw_expression(random, scope, kind, random.randint(0, depth - 1))

    return _SLOT.sub(fill, form)
