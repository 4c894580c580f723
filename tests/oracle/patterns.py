"""Random graph patterns and SELECT queries about the building.

Each pattern is connected to the earlier ones, so that results are neither empty nor huge. A query with LIMIT sorts by
all its columns, because the standard would otherwise leave open which rows it returns.
"""

from __future__ import annotations

from dataclasses import dataclass
from itertools import count
from random import Random

from oracle.building import PROPERTIES, RESOURCES, draw_term
from oracle.expressions import Scope, draw_computation, draw_expression, find_variables, is_resource

# The comparison recognizes by these names the columns whose value depends on the order of a group's rows.
DOUBLE_SUM_COLUMN = "?doubleSum"
LIST_COLUMN = "?list"
LIST_SEPARATOR = "|"

_PATHS = [
    *[("sensor", path, "sensor") for path in [":feeds+", ":feeds*", ":feeds?", "(:feeds|^:feeds)+", ":in/^:in"]],
    *[("sensor", path, "sensor") for path in [":feeds/:feeds", "(:feeds/:feeds)*", "^:feeds*", ":feeds|^:feeds"]],
    *[("room", path, "room") for path in [":adjacentTo+", ":adjacentTo*", "(:adjacentTo|^:adjacentTo)?"]],
    *[("room", path, "room") for path in [":partOf/^:partOf", "(^:in/:feeds/:in)+"]],
    ("sensor", "a/rdfs:subClassOf*", "class"),
    ("class", "rdfs:subClassOf*", "class"),
    ("class", "rdfs:subClassOf+", "class"),
    ("sensor", ":in/:partOf", "floor"),
    ("sensor", ":feeds*/:in", "room"),
    ("sensor", ":calibration/:offset", "decimal"),
    ("observation", ":by/:in", "room"),
    ("observation", ":by/:in/:adjacentTo?", "room"),
    ("observation", ":celsius|:pulses", "reading"),
    ("room", "^:in/^:by/:celsius", "decimal"),
    ("room", "!(:adjacentTo|^:in)", "unknown"),
    ("floor", "!:level|^:partOf", "unknown"),
    ("class", "!^a", "unknown"),
    # Paths that often link two nodes by several routes
    *[("sensor", path, "sensor") for path in [":feeds|:feeds+", ":feeds?|^:feeds*", "!:in", "!(:in|^:by)", "!^:by"]],
    *[("sensor", path, "room") for path in [":in|:feeds/:in", "(:feeds|^:feeds)/:in", ":in/(:adjacentTo*|!:partOf)"]],
    *[("room", path, "room") for path in ["^(:adjacentTo|^:adjacentTo)", ":adjacentTo|(:adjacentTo|^:in/:in)"]],
    ("observation", ":pulses|:value|:pulses", "reading"),
    ("room", ":area|:partOf/:level|:area", "reading"),
]
_LINKS = [(property_.subject, property_.name, property_.object) for property_ in PROPERTIES]
_SORTABLE = ["number", "string", "dateTime", "date", "time", "dayTimeDuration", "boolean", "resource"]


@dataclass
class Select:
    """SELECT query or sub-SELECT. `columns` has the kinds of its variables."""

    text: str
    columns: Scope
    is_ordered: bool


class PatternGenerator:
    """Generator for the patterns of one request. Methods add the variables that they bind to `scope`."""

    def __init__(self, random: Random) -> None:
        self._random = random
        self._numbers = count()
        self._exists_depth = 0

    def new_variable(self, scope: Scope, kind: str) -> str:
        """Add a variable to `scope`, and return it."""
        variable = f"?{kind}{next(self._numbers)}"
        scope[variable] = kind
        return variable

    def draw_group(self, scope: Scope, depth: int, anchor: Scope | None = None) -> str:
        """Draw the content of a group. It starts at a variable of `anchor`, which belongs to an enclosing group."""
        random = self._random
        resources = [variable for variable, kind in (anchor or {}).items() if is_resource(kind)]
        if resources:
            variable = random.choice(resources)
            scope[variable] = anchor[variable]
        else:
            self.new_variable(scope, random.choice(["observation", "observation", "sensor", "room"]))
        parts = [self._draw_triple(scope) for _ in range(random.randint(1, 2 if anchor else 4))]
        for _ in range(random.choice([0, 0, 1] if anchor else [0, 1, 1, 2, 3])):
            elements = [self._draw_filter, self._draw_filter, self._draw_bind, self._draw_values, self._draw_triple]
            if depth and random.random() < 0.6:
                is_minus = random.random() < 0.1
                parts.append(self._draw_loose_minus(scope) if is_minus else self._draw_nested(scope, depth - 1))
            else:
                parts.append(random.choice(elements)(scope))
        # Engines differ in what an inner group of an EXISTS sees, and the standard is unclear about it.
        outer = {variable: anchor[variable] for variable in resources if variable not in scope}
        if outer and not self._exists_depth and random.random() < 0.3:
            parts.append(self._draw_use_of_outer_variable(scope, outer))
        return " ".join(parts)

    def draw_where(self, scope: Scope, graph_share: float = 0.12) -> str:
        """Draw the content of an outermost group, which is inside GRAPH with the probability `graph_share`."""
        group = self.draw_group(scope, 2)
        return self._wrap_in_graph(scope, group) if self._random.random() < graph_share else group

    def draw_dataset_clause(self, keyword: str) -> str:
        """Draw a series of FROM or USING clauses. A graph can occur twice."""
        random = self._random
        graphs = RESOURCES["graph"]
        default = [f"{keyword} {graph}" for graph in random.choices(graphs, k=random.choice([1, 1, 2, 3]))]
        named = [f"{keyword} NAMED {graph}" for graph in random.choices(graphs, k=random.choice([0, 1, 2, 3]))]
        return " ".join(default + named)

    def draw_query(self, dataset_clause: str) -> Select:
        """Draw an outermost SELECT."""
        scope: Scope = {}
        where = f"{dataset_clause} WHERE {{ {self.draw_where(scope)} }}"
        return self._draw_select(scope, where, None)

    def _draw_triple(self, scope: Scope) -> str:
        random = self._random
        variable = random.choice([variable for variable, kind in scope.items() if is_resource(kind)])
        if random.random() < 0.02:
            return f"{variable} {self.new_variable(scope, 'predicate')} {self.new_variable(scope, 'unknown')} ."
        links = _PATHS if random.random() < 0.15 and scope[variable] != "calibration" else _LINKS
        forward = [(path, end) for start, path, end in links if start == scope[variable]]
        backward = [(path, start) for start, path, end in links if end == scope[variable]]
        if backward and random.random() < 0.2:
            path, kind = random.choice(backward)
            return f"{self._draw_node(scope, kind)} {path} {variable} ."
        path, kind = random.choice(forward)
        return f"{variable} {path} {self._draw_node(scope, kind)} ."

    def _draw_node(self, scope: Scope, kind: str) -> str:
        random = self._random
        chance = random.random()
        if chance < 0.1 and (kind in RESOURCES or kind in {"boolean", "label"}):
            return draw_term(random, kind)
        if chance < 0.14 and is_resource(kind) and (variables := find_variables(scope, kind)):
            return random.choice(variables)
        return "[]" if chance > 0.97 else self.new_variable(scope, kind)

    def _draw_filter(self, scope: Scope) -> str:
        return f"FILTER({draw_computation(self._random, scope, 'boolean')[0]})"

    def _draw_bind(self, scope: Scope) -> str:
        expression, kind = draw_computation(self._random, scope)
        return f"BIND({expression} AS {self.new_variable(scope, kind)})"

    def _draw_values(self, scope: Scope) -> str:
        random = self._random
        columns = {variable: scope[variable] for variable in find_variables(scope, "resource")[:1]}
        self.new_variable(columns, random.choice(["decimal", "integer", "string", "dayTimeDuration"]))
        scope.update(columns)
        rows = [
            " ".join("UNDEF" if random.random() < 0.1 else draw_term(random, kind) for kind in columns.values())
            for _ in range(random.randint(1, 4))
        ]
        return f"VALUES ({' '.join(columns)}) {{ ({') ('.join(rows)}) }}"

    def _draw_use_of_outer_variable(self, scope: Scope, outer: Scope) -> str:
        """Draw an element that mentions a variable of an enclosing group, which has no value in this group."""
        random = self._random
        variable = random.choice(list(outer))
        triple = self._draw_triple({variable: outer[variable]})
        match random.choice(["EXISTS", "EXISTS", "BIND EXISTS", "BIND", "FILTER", "MINUS"]):
            case "EXISTS":
                return f"FILTER {random.choice(['', 'NOT '])}EXISTS {{ {triple} }}"
            case "BIND EXISTS":
                return f"BIND(EXISTS {{ {triple} }} AS {self.new_variable(scope, 'boolean')})"
            case "BIND":
                return f"BIND(BOUND({variable}) AS {self.new_variable(scope, 'boolean')})"
            case "FILTER":
                return f"FILTER(!BOUND({variable}))"
        return f"MINUS {{ {triple} }}"

    def _draw_loose_minus(self, scope: Scope) -> str:
        """Draw a MINUS whose sides share no variable, or only some that either side may leave unbound."""
        random = self._random
        anchors = {variable: kind for variable, kind in scope.items() if is_resource(kind)}
        inner: Scope = {}
        right = self.draw_group(inner, 0) if random.random() < 0.7 else ""
        left = ""
        for _ in range(random.choice([0, 1, 1, 2]) if right else 1):
            anchor = random.choice(list(anchors))
            links = [(path, end) for start, path, end in _LINKS if start == anchors[anchor] and is_resource(end)]
            if links:
                path, kind = random.choice(links)
                shared = self.new_variable(scope, kind)
                left += f" OPTIONAL {{ {anchor} {path} {shared} FILTER({shared} != {draw_term(random, 'room')}) }}"
                right += f" {random.choice(['', 'OPTIONAL'])} {{ {self._draw_triple({shared: kind})} }}"
        return f"{left} MINUS {{ {right} }}"

    def _draw_nested(self, scope: Scope, depth: int) -> str:
        random = self._random
        inner: Scope = {}
        forms = ["OPTIONAL"] * 3 + ["EXISTS", "SELECT"] * 2 + ["MINUS", "UNION", "GRAPH", "BIND EXISTS", "group"]
        form = random.choice(forms)
        self._exists_depth += "EXISTS" in form
        group = self.draw_group(inner, depth, scope)
        self._exists_depth -= "EXISTS" in form
        if form in {"EXISTS", "GRAPH"} and random.random() < 0.15:
            group += " " + self._draw_loose_minus(inner)
        if form in {"OPTIONAL", "EXISTS"} and random.random() < 0.4:
            group += " " + self._draw_filter(scope | inner)
        match form:
            case "MINUS":
                return f"MINUS {{ {group} }}"
            case "EXISTS":
                return f"FILTER {random.choice(['', 'NOT '])}EXISTS {{ {group} }}"
            case "BIND EXISTS":
                return f"BIND(EXISTS {{ {group} }} AS {self.new_variable(scope, 'boolean')})"
            case "OPTIONAL":
                text = f"OPTIONAL {{ {group} }}"
            case "group":
                text = f"{{ {group} }}"
            case "GRAPH":
                text = self._wrap_in_graph(inner, group)
            case "UNION":
                other: Scope = {}
                text = f"{{ {group} }} UNION {{ {self.draw_group(other, depth, scope)} }}"
                inner |= other
            case _:
                select = self._draw_select(inner, f"{{ {group} }}", next(iter(inner)))
                inner = select.columns
                text = f"{random.choice(['', '', 'OPTIONAL '])}{{ {select.text} }}"
        scope.update(inner)
        return text

    def _wrap_in_graph(self, scope: Scope, group: str) -> str:
        name = draw_term(self._random, "graph") if self._random.random() < 0.4 else self.new_variable(scope, "graph")
        return f"GRAPH {name} {{ {group} }}"

    def _draw_select(self, scope: Scope, where: str, link: str | None) -> Select:
        """Draw the clauses around `where`. For a sub-SELECT, `link` is the variable that the enclosing group shares."""
        random = self._random
        columns: Scope = {}
        if random.random() < 0.4:
            projection, grouping = self._draw_aggregation(scope, columns, link)
        else:
            projection, grouping = self._draw_projection(scope, columns, link), ""
        if grouping and not link and random.random() < 0.3:
            projection += " " + self._draw_order_dependent_column(scope)
            return Select(f"SELECT {projection} {where} {grouping}", columns, is_ordered=False)
        distinct = "DISTINCT " if random.random() < 0.2 else ""
        order = self._draw_order(columns) if random.random() < 0.3 else ""
        return Select(f"SELECT {distinct}{projection} {where} {grouping} {order}", columns, bool(order))

    def _draw_projection(self, scope: Scope, columns: Scope, link: str | None) -> str:
        random = self._random
        if random.random() < 0.15:
            columns.update(scope)
            return "*"
        columns.update({name: kind for name, kind in scope.items() if name == link or random.random() < 0.6})
        parts = list(columns)
        for _ in range(random.randint(0 if columns else 1, 3)):
            expression, kind = draw_computation(random, scope | columns)
            parts.append(f"({expression} AS {self.new_variable(columns, kind)})")
        return " ".join(parts)

    def _draw_aggregation(self, scope: Scope, columns: Scope, link: str | None) -> tuple[str, str]:
        """Draw a projection with aggregates, and its GROUP BY and HAVING clauses."""
        random = self._random
        keys = random.sample(list(scope), min(len(scope), random.choice([0, 1, 1, 1, 2])))
        if link and keys:
            keys = [link]
        columns.update({key: scope[key] for key in keys})
        if random.random() < 0.15:
            expression, kind = draw_computation(random, scope)
            keys.append(f"({expression} AS {self.new_variable(columns, kind)})")
        parts = list(columns)
        # Aggregates take the place of variables in the expressions over them.
        aggregates = dict(self._draw_aggregate(scope, columns) for _ in range(random.randint(1, 3)))
        for aggregate, kind in aggregates.items():
            column = draw_computation(random, aggregates) if random.random() < 0.4 else (aggregate, kind)
            parts.append(f"({column[0]} AS {self.new_variable(columns, column[1])})")
        grouping = f"GROUP BY {' '.join(keys)}" if keys else ""
        if random.random() < 0.4:
            operands = random.choice([aggregates, columns, aggregates | columns])
            grouping += f" HAVING({draw_computation(random, operands, 'boolean')[0]})"
        return " ".join(parts), grouping

    def _draw_aggregate(self, scope: Scope, keys: Scope) -> tuple[str, str]:
        random = self._random
        distinct = "DISTINCT " if random.random() < 0.15 else ""
        variable = random.choice(list(scope))
        choices = [(f"COUNT({distinct}{random.choice(['*', variable])})", "integer")]
        if summands := find_variables(scope, "exact") + find_variables(scope, "quarters"):
            summand = random.choice(summands)
            kind = "double" if scope[summand] == "quarters" else "decimal"
            if random.random() < 0.3:
                summand = draw_expression(
                    random, {name: scope[name] for name in find_variables(scope, "exact")}, "exact", 1
                )
                kind = "decimal"
            choices += [(f"{function}({distinct}{summand})", kind) for function in ["SUM", "AVG", "AVG"]]
            choices.append((f"COUNT({distinct}{summand} + 1)", "integer"))
        if variables := find_variables(scope, random.choice(_SORTABLE)) or find_variables(scope, "number"):
            extreme = random.choice(variables)
            choices += [(f"{function}({extreme})", scope[extreme]) for function in ["MIN", "MAX"]]
        if random.random() < 0.3:
            condition = draw_computation(random, scope, "boolean")[0]
            choices.append((f"SUM(IF({condition}, 1, 0))", "integer"))
            choices.append((f"STRLEN(GROUP_CONCAT({distinct}STR({variable})))", "integer"))
            choices += [(f"SAMPLE({key})", kind) for key, kind in keys.items() if key in scope]
        return random.choice(choices)

    def _draw_order_dependent_column(self, scope: Scope) -> str:
        random = self._random
        if doubles := find_variables(scope, "double"):
            return f"({random.choice(['SUM', 'AVG'])}(ABS({random.choice(doubles)})) AS {DOUBLE_SUM_COLUMN})"
        variable = random.choice(find_variables(scope, "text") or list(scope))
        item = random.choice([variable, f"STR({variable})", f"DISTINCT STR({variable})"])
        return f'(GROUP_CONCAT({item}; SEPARATOR="{LIST_SEPARATOR}") AS {LIST_COLUMN})'

    def _draw_order(self, columns: Scope) -> str:
        random = self._random
        keys = random.sample(list(columns), len(columns))
        if random.random() < 0.3:
            keys.insert(0, draw_computation(random, columns)[0])
        conditions = " ".join(f"{random.choice(['ASC', 'DESC'])}({key})" for key in keys)
        limit = random.choice(["", "LIMIT 1", "LIMIT 3", "LIMIT 5", "LIMIT 3 OFFSET 2"])
        return f"ORDER BY {conditions} {limit}"
