"""The readings that a rule's query compares, and where the dataset has their times.

A *reading* is a node with a value that decides whether a row meets the conditions. If the query reads such a value with
`ex:value`, in any namespace, the readings are the nodes with that property, and other values are limits. In any other
vocabulary, each node with a deciding value may be a reading. All readings have their time in the same property as the
rule's `time`.

A row is as new as the newest of its readings. So the query of a rule with several readings is rewritten to give that
time, and an ID by which the transitions tell the rows of one key apart.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from triplewire.broker.sparql import tree
from triplewire.broker.sparql.parser import ParsedSparql, SparqlTextRewriter, unused_variable_names

_VALUE_PROPERTY_PATTERN = re.compile(r"<.*[/#:]value>")
_TIME_PROPERTY_PATTERN = re.compile(r"<.*[/#:](?:[^/#:]*(?:[Tt]ime|[Tt]imestamp|[Ss]een|[a-z]At|_at)|at)>")


class Pattern(NamedTuple):
    """A triple pattern as SPARQL text, in which each blank node has become a variable."""

    subject: str
    predicate: str
    object: str


class SingleReading(NamedTuple):
    """The patterns of a rule's only reading.

    Attributes:
        link: The pattern from the key to the reading, or None if the key itself has the value.
        constants: The patterns that select the reading, such as its quantity.
    """

    value: Pattern
    time: Pattern
    link: Pattern | None
    constants: Sequence[Pattern]


class ExtendedQuery(NamedTuple):
    """The text of a query with further columns, and the variables of a row's time and of its ID."""

    text: str
    time: str
    row_id: str


class QueryPatterns:
    """The triple patterns of a query.

    Attributes:
        own: The patterns whose variables the query can select.
        nested: Those in EXISTS, MINUS and sub-SELECTs, and in the `conditions`.
    """

    def __init__(self, parsed: ParsedSparql[tree.Select], conditions: Sequence[ParsedSparql[tree.Select]] = ()) -> None:
        used_names = [name for each in (parsed, *conditions) for name in each.variable_names()]
        self.new_names = unused_variable_names("node", used_names)
        self._names_by_label: dict[str, str] = defaultdict(lambda: next(self.new_names))
        self._labels = tree.unused_blank_nodes()
        own_blocks = list(_iter_own_blocks(parsed.syntax_tree.where))
        self.by_block = [(block, list(self._convert(block))) for block in own_blocks]
        self.own = [pattern for _, patterns in self.by_block for pattern in patterns]
        self.nested = [
            pattern
            for each in (parsed, *conditions)
            for node in tree.walk(each.syntax_tree)
            if isinstance(node, tree.TriplesBlock) and not any(node is block for block in own_blocks)
            for pattern in self._convert(node)
        ]

    def _convert(self, block: tree.TriplesBlock) -> Iterator[Pattern]:
        for triple, path_text in zip(block.triple_patterns, block.predicate_texts, strict=True):
            if not tree.is_predicate_chain(triple[1]):
                yield Pattern(self._format(triple[0]), path_text, self._format(triple[2]))
                continue
            for subject, path, object_ in tree.split_sequence_path(triple, self._labels):
                assert isinstance(path, tree.PredicatePath)
                yield Pattern(self._format(subject), self._format(path.predicate), self._format(object_))

    def _format(self, node: tree.SubjectOrObject) -> str:
        if isinstance(node, tree.TripleTerm):
            return ""  # such a query is not rewritten
        if isinstance(node, tree.Constant):
            return node.text
        return f"?{self._names_by_label[node] if node.startswith('_:') else node}"


class RuleShape:
    """The readings of the rule that has this query and these conditions. `key` and `time` include the `?`.

    Attributes:
        has_one_reading: Whether each key has one reading, so that the order among sensors does not matter.
        quantities: The IRIs that the readings have as `ex:property`, or nothing if one of them can have any.
        ignores_a_time: Whether the query seems to have a reading whose time is not part of a row's time.
    """

    def __init__(
        self, parsed: ParsedSparql[tree.Select], conditions: Sequence[ParsedSparql[tree.Select]], key: str, time: str
    ) -> None:
        self._parsed = parsed
        self._key = key
        self._time = time
        self._patterns = QueryPatterns(parsed, conditions)
        select = parsed.syntax_tree
        self._can_rewrite = not (
            select.is_aggregate or parsed.syntax_extensions or (select.distinct and select.has_limit_or_offset)
        )
        nodes = [node for each in (parsed, *conditions) for node in tree.walk(each.syntax_tree)]
        self._all_patterns = [*self._patterns.own, *self._patterns.nested]
        time_sources = _find_sources(nodes, {time[1:]})
        self._times = [pattern for pattern in self._all_patterns if pattern.object in time_sources]
        self._values = self._find_values(_find_sources(nodes, _list_tested_variables(nodes)))
        self._readings = list(dict.fromkeys(pattern.subject for pattern in self._values))
        self.has_one_reading = self._check_for_one_reading()
        self.quantities = self._find_quantities()
        self._untimed_readings = self._list_untimed_readings()
        self.ignores_a_time = self._check_for_ignored_time()

    def _find_values(self, deciding_variables: Collection[str]) -> list[Pattern]:
        """Return the patterns of the readings' values."""
        links = {self._key, *(pattern.subject for pattern in self._all_patterns)}
        deciding = [
            pattern
            for pattern in self._all_patterns
            if pattern.object in deciding_variables and pattern.object not in links and not self._is_time(pattern)
        ]
        constants = [pattern for pattern in self._all_patterns if not pattern.object.startswith("?")]
        if values := [each for each in (*deciding, *constants) if _VALUE_PROPERTY_PATTERN.fullmatch(each.predicate)]:
            timed_nodes = {pattern.subject for pattern in self._all_patterns if self._has_time_property(pattern)}
            timed_nodes.difference_update(pattern.subject for pattern in values)
            return values + [pattern for pattern in deciding if pattern.subject in timed_nodes]
        # A nested pattern with another property is more likely a mute or a class than a reading.
        predicates = {pattern.predicate for pattern in deciding if pattern in self._patterns.own}
        return [pattern for pattern in deciding if pattern.predicate in predicates or not predicates]

    def _has_time_property(self, pattern: Pattern) -> bool:
        return any(pattern.predicate == time.predicate for time in self._times)

    def _is_time(self, pattern: Pattern) -> bool:
        return self._has_time_property(pattern) or bool(_TIME_PROPERTY_PATTERN.fullmatch(pattern.predicate))

    def _check_for_one_reading(self) -> bool:
        if len(self._readings) != 1 or self._parsed.syntax_tree.is_aggregate:
            return False
        if not set(self._values).issubset(self._patterns.own):
            return False
        (reading,) = self._readings
        return reading == self._key or bool(self._find_link(reading) and self._list_constants(reading))

    def _find_quantities(self) -> set[str]:
        named = [
            each for each in self._all_patterns if each.object.startswith("<") and is_quantity(each.predicate[1:-1])
        ]
        if not {pattern.subject for pattern in named}.issuperset(self._readings):
            return set()
        return {pattern.object[1:-1] for pattern in named}

    def _find_link(self, reading: str) -> Pattern | None:
        return next((each for each in self._patterns.own if (each.subject, each.object) == (self._key, reading)), None)

    def _list_constants(self, reading: str) -> list[Pattern]:
        return [each for each in self._patterns.own if each.subject == reading and not each.object.startswith("?")]

    def _list_untimed_readings(self) -> list[str]:
        """Return the readings whose times the rule's `time` does not come from, if there are several readings."""
        if len(self._readings) < 2 or not self._times:
            return []
        timed_readings = {pattern.subject for pattern in self._times}
        return [reading for reading in self._readings if reading not in timed_readings]

    def _check_for_ignored_time(self) -> bool:
        if not self._times:
            return False
        own_readings = {pattern.subject for pattern in self._patterns.own} if self._can_rewrite else set()
        if not own_readings.issuperset(self._untimed_readings):
            return True
        other_times = [each for each in self._patterns.own if self._is_time(each) and not self._has_time_property(each)]
        return len(self._values) > 1 and any(pattern.subject in self._readings for pattern in other_times)

    def find_single_reading(self) -> SingleReading | None:
        """Return the patterns of the reading, if the rule compares one value whose time is the rule's `time`."""
        if not (self.has_one_reading and self._can_rewrite and len(self._times) == 1):
            return None
        (time,) = self._times
        reading = self._readings[0]
        if time.subject != reading or time.object != self._time or time not in self._patterns.own:
            return None
        if len(self._values) != 1 or not self._values[0].object.startswith("?"):
            return None
        return SingleReading(self._values[0], time, self._find_link(reading), self._list_constants(reading))

    def replace_reading(self, reading: SingleReading, replacement: str) -> str:
        """Return the query with a graph pattern that binds the value and the time of its only reading."""
        rewriter = SparqlTextRewriter(self._parsed)
        for block, patterns in self._patterns.by_block:
            text = _format_patterns(pattern for pattern in patterns if pattern not in {reading.value, reading.time})
            start = f"{replacement} " if reading.value in patterns else ""
            rewriter.replace(block.start_offset, block.end_offset, f"{start}{{ {text} }}")
        return rewriter.text()

    def extend_query(self, columns: Sequence[str]) -> ExtendedQuery | None:
        """Return the query with the names in `columns`, a row's time and its ID, or None if the rule needs neither."""
        own_subjects = {pattern.subject for pattern in self._patterns.own}
        nodes = [*self._readings, *(pattern.subject for pattern in self._times)]
        nodes = [node for node in dict.fromkeys(nodes) if node in own_subjects]
        if self.has_one_reading or not (self._times and self._can_rewrite and nodes):
            return None
        rewriter = SparqlTextRewriter(self._parsed)
        new_columns = []
        row_time = self._time
        for time in self._add_time_patterns(rewriter):
            newer_time = self._create_variable()
            new_columns.append(f"(IF(COALESCE({time} > {row_time}, false), {time}, {row_time}) AS {newer_time})")
            row_time = newer_time
        row_id = self._create_variable()
        names = [f'IF(BOUND({node}), STR({node}), ""), " "' for node in nodes if node.startswith("?")]
        new_columns.append(f"(CONCAT({', '.join(names)}) AS {row_id})")
        select = self._parsed.syntax_tree
        if select.star_text_span is None:
            span = select.columns[0].start_offset, select.columns[-1].end_offset
            old_columns = rewriter.text_between(*span)
        else:
            span = select.star_text_span
            old_columns = " ".join(f"?{name}" for name in columns)
        rewriter.replace(*span, " ".join([old_columns, *new_columns]))
        return ExtendedQuery(rewriter.text(), row_time, row_id)

    def _add_time_patterns(self, rewriter: SparqlTextRewriter) -> list[str]:
        """Name the blank nodes, and return a variable with the time of each further reading."""
        time_property = self._times[0].predicate
        times = {each.subject: each.object for each in self._patterns.own if each.predicate == time_property}
        for block, patterns in self._patterns.by_block:
            text = _format_patterns(patterns)
            for subject, _, _ in patterns:
                if subject in self._untimed_readings and subject not in times:
                    times[subject] = self._create_variable()
                    text += f" OPTIONAL {{ {subject} {time_property} {times[subject]} }}"
            rewriter.replace(block.start_offset, block.end_offset, text)
        return [times[reading] for reading in self._untimed_readings if reading in times]

    def _create_variable(self) -> str:
        return f"?{next(self._patterns.new_names)}"


def is_quantity(predicate: str) -> bool:
    """Check whether the IRI of a predicate is that of `ex:property`, in any namespace."""
    return predicate.endswith(("/property", "#property", ":property"))


def _format_patterns(patterns: Iterable[Pattern]) -> str:
    return " . ".join(map(" ".join, patterns))


def _iter_own_blocks(group: tree.GroupGraphPattern) -> Iterator[tree.TriplesBlock]:
    for element in group.elements:
        match element:
            case tree.TriplesBlock():
                yield element
            case tree.OptionalPattern() | tree.NamedGraphPattern():
                yield from _iter_own_blocks(element.group_pattern)
            case tree.UnionPattern(branches):
                for branch in branches:
                    yield from _iter_own_blocks(branch)


def _list_tested_variables(nodes: Iterable[tree.TreeNode]) -> set[str]:
    """Return the names in FILTER and HAVING. A rule's conditions are parsed as FILTERs."""
    names: set[str] = set()
    for node in nodes:
        if isinstance(node, tree.Filter):
            names |= node.expression.variables
        elif isinstance(node, tree.Select):
            names.update(*(condition.variables for condition in node.having))
    return names


def _find_sources(nodes: Sequence[tree.TreeNode], names: set[str]) -> set[str]:
    """Return some variables and all from which they are computed, each with its `?`."""
    assignments: list[tree.Bind | tree.Column] = [node for node in nodes if isinstance(node, tree.Bind)]
    for node in nodes:
        if isinstance(node, tree.Select):
            assignments += node.columns_and_named_group_keys
    sources: set[str] = set()
    while names:
        sources |= names
        expressions = [each.expression for each in assignments if each.variable in names and each.expression]
        names = {name for expression in expressions for name in expression.variables} - sources
    return {f"?{name}" for name in sources}
