"""Random queries and updates about the building, without their prologue."""

from __future__ import annotations

from dataclasses import dataclass
from random import Random

from oracle.building import GRAPH_MARKERS, PROPERTIES, RESOURCES, draw_term, draw_triples
from oracle.expressions import Scope, draw_computation, find_variables
from oracle.patterns import PatternGenerator

# The properties into which updates write computed values. Sums of `quarters` must remain exact.
_WRITABLE = [p for p in PROPERTIES if p.subject in RESOURCES and p.object not in {"calibration", "quarters"}]


@dataclass(frozen=True)
class Query:
    """Text of a query, and whether the order of its rows matters."""

    text: str
    is_ordered: bool = False


def draw_select(random: Random) -> Query:
    """Draw a SELECT query."""
    generator = PatternGenerator(random)
    select = generator.draw_query(generator.draw_dataset_clause("FROM") if random.random() < 0.15 else "")
    return Query(select.text, select.is_ordered)


def draw_query(random: Random) -> Query:
    """Draw a SELECT, ASK or CONSTRUCT query."""
    chance = random.random()
    if chance < 0.9:
        return draw_select(random)
    scope: Scope = {}
    where = PatternGenerator(random).draw_where(scope)
    if chance < 0.94:
        return Query(f"ASK {{ {where} }}")
    return Query(f"CONSTRUCT {{ {_draw_template(random, scope)} }} WHERE {{ {where} }}")


def draw_update(random: Random) -> str:
    """Draw an update request with one or two operations."""
    forms = [_draw_insert_data, _draw_delete, _draw_replacement, _draw_derivation, _draw_graph_operation]
    return " ;\n".join(draw(random) for draw in random.choices(forms, [4, 3, 6, 3, 1], k=random.choice([1, 1, 1, 2])))


def _draw_insert_data(random: Random) -> str:
    kind = random.choice(["observation", "observation", "sensor", "room", "class"])
    triples = " ".join(draw_triples(random, kind, draw_term(random, kind)))
    return f"INSERT DATA {{ {_draw_graph_wrapper(random).format(triples)} }}"


def _draw_delete(random: Random) -> str:
    property_ = random.choice(_WRITABLE)
    subject = draw_term(random, property_.subject)
    wrapper = _draw_graph_wrapper(random)
    if random.random() < 0.3:
        triples = " ".join(f"{subject} {property_.name} {draw_term(random, property_.object)} ." for _ in range(5))
        return f"DELETE DATA {{ {wrapper.format(triples)} }}"
    pattern = random.choice([f"{subject} ?p ?o", f"{subject} {property_.name} ?o", f"?s ?p {subject} ; ?q ?o"])
    return f"DELETE WHERE {{ {random.choice([wrapper, wrapper, 'GRAPH ?g {{ {} }}']).format(pattern)} }}"


def _draw_replacement(random: Random) -> str:
    """Draw an update that replaces the values of a property by values computed from them."""
    property_ = random.choice(_WRITABLE)
    scope = {"?old": property_.object}
    subject = "?s" if random.random() < 0.6 else draw_term(random, property_.subject)
    old = f"{subject} {property_.name} ?old ."
    new = f"{subject} {property_.name} ?new ."
    where = old if subject == "?s" else random.choice([old, f"OPTIONAL {{ {old} }}"])
    if subject == "?s" and random.random() < 0.5:
        where += " " + PatternGenerator(random).draw_group(scope, 0, {"?s": property_.subject})
    if random.random() < 0.4:
        where += f" FILTER({draw_computation(random, scope, 'boolean')[0]})"
    where += f" BIND({draw_computation(random, scope, property_.object)[0]} AS ?new)"
    if random.random() < 0.1:
        return f"DELETE {{ GRAPH ?g {{ {old} }} }} INSERT {{ GRAPH ?g {{ {new} }} }} WHERE {{ GRAPH ?g {{ {where} }} }}"
    return f"{_draw_with_clause(random)} DELETE {{ {old} }} INSERT {{ {new} }} WHERE {{ {where} }}"


def _draw_derivation(random: Random) -> str:
    """Draw an update that stores some results of a query."""
    generator = PatternGenerator(random)
    select = generator.draw_query("")
    template = _draw_graph_wrapper(random).format(_draw_template(random, select.columns))
    using = generator.draw_dataset_clause("USING") if random.random() < 0.2 else ""
    return f"{_draw_with_clause(random)} INSERT {{ {template} }} {using} WHERE {{ {select.text} }}"


def _draw_graph_operation(random: Random) -> str:
    source, target = random.choices([*RESOURCES["graph"], "DEFAULT"], k=2)
    if random.random() < 0.3:
        operation = f"{random.choice(['CLEAR', 'DROP'])} GRAPH {draw_term(random, 'graph')}"
    else:
        operation = f"{random.choice(['ADD', 'COPY', 'MOVE'])} {source} TO {target}"
    return f"{operation} ; INSERT DATA {{ {GRAPH_MARKERS} }}"


def _draw_template(random: Random, scope: Scope) -> str:
    subjects = [*find_variables(scope, "resource"), ":summary"]
    triples = [f"{random.choice(subjects)} :result {random.choice(list(scope))} ." for _ in range(random.randint(1, 2))]
    if random.random() < 0.15:
        triples.append(f"{random.choice(subjects)} :note [ :about {random.choice(list(scope))} ] .")
    if random.random() < 0.1:  # a solution in which this subject is a literal contributes no triple
        triples.append(f"{random.choice(list(scope))} :seen true .")
    return " ".join(triples)


def _draw_graph_wrapper(random: Random) -> str:
    return f"GRAPH {draw_term(random, 'graph')} {{{{ {{}} }}}}" if random.random() < 0.25 else "{}"


def _draw_with_clause(random: Random) -> str:
    return f"WITH {draw_term(random, 'graph')}" if random.random() < 0.15 else ""
