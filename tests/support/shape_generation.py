"""Random shapes and edits over so few terms that most edits matter to some shape."""

from __future__ import annotations

NODES = (":a", ":b", ":c", ":d")
CLASSES = (":C", ":D", ":E")
LINKS = (":p", ":q", ":r")
# pySHACL fails when it orders anything but literals, so these properties have only numbers.
NUMERIC = (":m", ":n")
DERIVED = ('"1"^^xsd:int', '"3"^^xsd:byte')
LITERALS = ("1", "2", "2.5", '"a"', '"bc"', '"a"@en', '"b"@en', '"a"@de-at', "true", '"2020-01-02"^^xsd:date', *DERIVED)
TARGET_KINDS = ("targetNode", "targetClass", "targetSubjectsOf", "targetObjectsOf", "implicit")
PATH_KINDS = ("sequence", "inversePath", "alternativePath", "zeroOrMorePath", "oneOrMorePath", "zeroOrOnePath")
_RANGES = ("minExclusive", "minInclusive", "maxExclusive", "maxInclusive")
_OF_VALUES = ("class", "datatype", "nodeKind", "minLength", "maxLength", "pattern", "languageIn", "hasValue", "in")
_OF_PROPERTIES = ("minCount", "maxCount", "uniqueLang", "qualifiedMinCount", "qualifiedMaxCount")
_OF_NUMBERS = (*_RANGES, "lessThan", "lessThanOrEquals")
_OF_SHAPES = ("not", "and", "or", "xone", "node", "property")
COMPONENTS = (*_OF_VALUES, *_OF_PROPERTIES, *_OF_NUMBERS, *_OF_SHAPES, "equals", "disjoint", "closed")


class ShapeGenerator:
    """A source of shapes. With `is_recursive`, they refer to each other, and have paths that pySHACL gets wrong."""

    def __init__(self, rng, *, is_recursive=False):
        self._rng = rng
        self._is_recursive = is_recursive
        self._statements = []

    def generate(self, component, path_kind, target_kind):
        """Return three shapes with targets in Turtle. The first has the given kinds."""
        rng = self._rng
        self._add_root(":S0", self._draw_target(target_kind), component, path_kind)
        for name in ":S1", ":S2":
            self._add_root(name, self._draw_target(rng.choice(TARGET_KINDS[:-1])), rng.choice(COMPONENTS), None)
        return "\n".join(self._statements)

    def _add_root(self, name, target, component, path_kind):
        body = self._draw_body(2, component, path_kind)
        if body.startswith("sh:path") and self._rng.random() < 0.7:
            body = f"sh:property {self._name_shape(body)} ; sh:property {self._draw_shape(1, has_path=True)}"
        self._statements.append(f"{name} {body} .")
        kind = "PropertyShape" if body.startswith("sh:path") else "NodeShape"
        self._statements.append(f"{name} {target} ." if target else f":C a rdfs:Class, sh:{kind} ; {body} .")

    def _draw_target(self, kind):
        choices = {"targetNode": (*NODES, "1"), "targetClass": CLASSES}.get(kind, LINKS)
        return (
            "" if kind == "implicit" else f"sh:{kind} {', '.join(self._rng.sample(choices, self._rng.randint(1, 2)))}"
        )

    def _name_shape(self, body):
        if self._rng.random() < 0.5:
            return f"[ {body} ]"
        name = f":N{len(self._statements)}"
        self._statements.append(f"{name} {body} .")
        return name

    def _draw_shape(self, depth, *, has_path=None):
        rng = self._rng
        if self._is_recursive and not has_path and rng.random() < 0.4:
            return rng.choice([":S0", ":S1", ":S2"])
        component = rng.choice(COMPONENTS if depth > 0 else (*_OF_VALUES, "class", "class"))
        if has_path is False and component in (*_OF_PROPERTIES, *_OF_NUMBERS):
            component = "class"
        return self._name_shape(self._draw_body(depth, component, None, has_path=has_path))

    def _draw_body(self, depth, component, path_kind, *, has_path=None):
        rng = self._rng
        parts = [self._draw_constraint(component, depth - 1)]
        if component in _OF_NUMBERS:
            parts.insert(0, f"sh:path {rng.choice([':m', f'( {rng.choice(LINKS)} :m )'])}")
        elif path_kind or component in _OF_PROPERTIES or (rng.random() < 0.7 if has_path is None else has_path):
            parts.insert(0, f"sh:path {self._draw_path(path_kind or rng.choice([None] * 6 + [*PATH_KINDS]), 1)}")
        if rng.random() < 0.15:
            parts.append(rng.choice(["sh:severity sh:Warning", "sh:severity sh:Info", "sh:deactivated true"]))
        return " ; ".join(parts)

    def _draw_path(self, kind, depth):
        rng = self._rng
        if kind is None:
            return rng.choice(LINKS)
        inner_kinds = [None] * 4 + [*PATH_KINDS]
        if depth == 0 or (kind == "inversePath" and not self._is_recursive):
            inner_kinds = [None]
        first, second = (self._draw_path(rng.choice(inner_kinds), 0) for _ in range(2))
        if kind == "sequence":
            return f"( {first} {second} )"
        return f"[ sh:{kind} {f'( {first} {second} )' if kind == 'alternativePath' else first} ]"

    def _draw_constraint(self, component, depth):
        rng = self._rng
        if component in {"and", "or", "xone"}:
            return f"sh:{component} ( {self._draw_shape(depth)} {self._draw_shape(depth)} )"
        if component in _OF_SHAPES:
            has_path = {"property": True, "node": False}.get(component)
            return f"sh:{component} {self._draw_shape(depth, has_path=has_path)}"
        if component.startswith("qualified"):
            disjoint = rng.choice(["", " ; sh:qualifiedValueShapesDisjoint true"])
            count = int(component == "qualifiedMinCount")
            return f"sh:{component} {count} ; sh:qualifiedValueShape {self._draw_shape(depth)}{disjoint}"
        values = {
            "class": CLASSES,
            "datatype": ("xsd:integer", "xsd:int", "xsd:string", "rdf:langString", "xsd:date"),
            "nodeKind": ("sh:IRI", "sh:Literal", "sh:BlankNodeOrIRI", "sh:BlankNode", "sh:IRIOrLiteral"),
            "pattern": ('"[ab]$"', '"^B|C$" ; sh:flags "i"'),
            "languageIn": ('( "en" )', '( "de" "fr" )'),
            "hasValue": (*NODES, "1"),
            "in": ("( :a :b 1 )", '( :c "a" 2.5 )'),
            "uniqueLang": ("true",),
            "closed": ("true ; sh:ignoredProperties ( rdf:type :p :m )", "true ; sh:property [ sh:path :q ]"),
            **dict.fromkeys(("lessThan", "lessThanOrEquals"), NUMERIC),
            **dict.fromkeys(("equals", "disjoint"), LINKS),
        }
        return f"sh:{component} {rng.choice(values.get(component, ('1', '2')))}"


def draw_triple(rng):
    node, other = rng.choices(NODES, k=2)
    link = rng.choice(LINKS)
    return rng.choice(
        [
            *[f"{node} {link} {other}"] * 6,
            *[f"{node} a {rng.choice(CLASSES)}"] * 3,
            *[f"{node} {link} {rng.choice(LITERALS)}"] * 2,
            *[f"{node} {rng.choice(NUMERIC)} {rng.choice(['0', '1', '2', '2.5', '3', *DERIVED])}"] * 3,
            f'{node} {link} "a"@en, "b"@en',
            "{} rdfs:subClassOf {}".format(*rng.sample(CLASSES, 2)),
        ]
    )


def draw_edit(rng, triples, graph=""):
    """Return an update of one graph, which has `triples`."""

    def place(text):
        return f"GRAPH {graph} {{ {text} }}" if graph else text

    stored = sorted(str(triple) for triple in triples if "_:" not in str(triple))
    old = place(" . ".join(rng.sample(stored, min(len(stored), rng.randint(1, 3)))))
    new = place(" . ".join(draw_triple(rng) for _ in range(rng.randint(1, 3))))
    pattern = place(f"?s {rng.choice([*LINKS, 'a'])} ?o")
    blank = place(f"{rng.choice(NODES)} {rng.choice(LINKS)} [ a {rng.choice(CLASSES)} ; :q {rng.choice(NODES)} ]")
    return rng.choice(
        [
            *[f"INSERT DATA {{ {new} }}"] * 5,
            *[f"DELETE DATA {{ {old} }}"] * 3,
            *[f"DELETE DATA {{ {old} }} ; INSERT DATA {{ {new} }}"] * 3,
            f"INSERT DATA {{ {blank} }}",
            f"DELETE WHERE {{ {pattern} }}",
        ]
    )
