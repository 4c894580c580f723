"""The readings that a rule's query compares, and where the dataset has their times.

A *reading* is a node with a value that decides whether a row meets the conditions. If the query reads such a value with
`ex:value`, in any namespace, the readings are the nodes with that property, and other values are limits. In any other
vocabulary, each node with a deciding value may be a reading.

A reading's time is the one that the query names on its node, or else on the nearest node above it, as on an observation
whose result has the value. Its property is named like that of the rule's `time`, or is SOSA's `resultTime`. Any value
with such a time of its own is a reading too. Other dates can be those of a review or a booking, so they only cause a
warning. If the query names no time, the reading has it where the rule's `time` is, or in the `ex:time` that belongs to
its `ex:value`.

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
from triplewire.broker.values.reading_vocabulary import find_vocabulary, is_quantity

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
    """A query with further columns, the variables of a row's time and of its ID, and the number of nodes in an ID."""

    text: str
    time: str
    row_id: str
    row_id_size: int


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
        self._nodes = {key, *(pattern.subject for pattern in self._all_patterns)}
        self._own_nodes = {pattern.subject for pattern in self._patterns.own} if self._can_rewrite else set()
        time_sources = _find_sources(nodes, {time[1:]})
        self._times = [pattern for pattern in self._all_patterns if pattern.object in time_sources]
        deciding = self._list_deciding_patterns(_find_sources(nodes, _list_tested_variables(nodes)))
        self._values = self._find_values(deciding)
        self._readings = list(dict.fromkeys(pattern.subject for pattern in self._values))
        self.has_one_reading = self._check_for_one_reading()
        self.quantities = self._find_quantities()
        self._untimed_readings = self._list_untimed_readings()
        self.ignores_a_time = self._check_for_ignored_time(deciding)

    def _list_deciding_patterns(self, deciding_variables: set[str]) -> list[Pattern]:
        variables = deciding_variables - self._nodes
        return [pattern for pattern in self._all_patterns if pattern.object in variables and not self._is_time(pattern)]

    def _find_values(self, deciding: Sequence[Pattern]) -> list[Pattern]:
        """Return the patterns of the readings' values."""
        constants = [pattern for pattern in self._all_patterns if not pattern.object.startswith("?")]
        if values := [each for each in (*deciding, *constants) if find_vocabulary(each.predicate)]:
            timed_nodes = {pattern.subject for pattern in self._all_patterns if self._has_time_property(pattern)}
            timed_nodes.difference_update(pattern.subject for pattern in values)
            for pattern in deciding:
                if any(map(self._is_reading_time, self._find_separate_times(pattern.subject, values))):
                    timed_nodes.add(pattern.subject)
            return values + [pattern for pattern in deciding if pattern.subject in timed_nodes]
        # A nested pattern with another property is more likely a mute or a class than a reading.
        predicates = {pattern.predicate for pattern in deciding if pattern in self._patterns.own}
        return [pattern for pattern in deciding if pattern.predicate in predicates or not predicates]

    def _has_time_property(self, pattern: Pattern) -> bool:
        return any(pattern.predicate == time.predicate for time in self._times)

    def _is_time(self, pattern: Pattern) -> bool:
        return self._has_time_property(pattern) or bool(_TIME_PROPERTY_PATTERN.fullmatch(pattern.predicate))

    def _is_reading_time(self, time: Pattern) -> bool:
        # SOSA's `phenomenonTime` does not count, because that of a forecast is in the future.
        return self._is_named_like_time(time) or _get_local_name(time.predicate) == "resultTime>"

    def _is_named_like_time(self, pattern: Pattern) -> bool:
        return any(_get_local_name(pattern.predicate) == _get_local_name(time.predicate) for time in self._times)

    def _list_links_above(self, node: str) -> list[Pattern]:
        """Return the patterns that lead to a node, from the nearest one up to the key."""
        links: list[Pattern] = []
        while node != self._key:
            link = next((each for each in self._all_patterns if each.object == node and each not in links), None)
            if link is None:
                break
            links.append(link)
            node = link.subject
        return links

    def _list_nodes_upward(self, node: str) -> list[str]:
        return [node, *(link.subject for link in self._list_links_above(node))]

    def _find_times(self, node: str) -> list[Pattern]:
        """Return the times that the query names for a node, or else for the nearest node above it that has any."""
        if not self._times:
            return []
        all_times = [each for each in self._all_patterns if self._is_time(each) and each.object not in self._nodes]
        for subject in self._list_nodes_upward(node):
            if times := [time for time in all_times if time.subject == subject]:
                return list(filter(self._is_named_like_time, times)) or times
        return []

    def _find_separate_times(self, node: str, values: Iterable[Pattern]) -> list[Pattern]:
        """Return the times of a node, except for those of some values and of the sensors that have them."""
        other_nodes = {each for value in values for each in self._list_nodes_upward(value.subject)}
        return [time for time in self._find_times(node) if time.subject not in other_nodes]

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

    def _list_named_times(self) -> list[Pattern]:
        """Return the times that the query names for the readings that lack the rule's `time`."""
        return [time for reading in self._untimed_readings for time in self._find_times(reading)]

    def _list_followed_times(self) -> list[Pattern]:
        return [
            time for time in self._list_named_times() if time.subject in self._own_nodes and self._is_reading_time(time)
        ]

    def _check_for_ignored_time(self, deciding: Collection[Pattern]) -> bool:
        if not self._times:
            return False
        if any(each not in self._own_nodes and not self._is_below_own_time(each) for each in self._untimed_readings):
            return True
        times = self._list_named_times()
        for pattern in self._patterns.own:
            if pattern in deciding:
                times += self._find_separate_times(pattern.subject, self._values)
            elif len(self._values) > 1 and pattern.subject in self._readings and self._is_time(pattern):
                times.append(pattern)  # one node can have a time for each of its values
        return not {*self._times, *self._list_followed_times()}.issuperset(times)

    def _is_below_own_time(self, reading: str) -> bool:
        """Check whether the rule's `time` comes from a node above a reading, which is not another reading."""
        return any(time in self._times and time.subject not in self._readings for time in self._find_times(reading))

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
        nodes = [*self._readings, *(pattern.subject for pattern in self._times)]
        nodes = [node for node in dict.fromkeys(nodes) if node in self._own_nodes]
        if self.has_one_reading or not (self._times and nodes):
            return None
        rewriter = SparqlTextRewriter(self._parsed)
        new_columns = []
        row_time = self._time
        times = self._add_time_patterns(rewriter)
        for time in dict.fromkeys(each.object for each in times):
            newer_time = self._create_variable()
            new_columns.append(f"(IF(COALESCE({time} > {row_time}, false), {time}, {row_time}) AS {newer_time})")
            row_time = newer_time
        row_id = self._create_variable()
        # Version 0.9 did not follow these times. The longer ID shows that its pending alarms need a new start.
        nodes += [
            time.subject
            for time in times
            if time.subject not in self._readings or time.predicate != self._times[0].predicate
        ]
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
        return ExtendedQuery(rewriter.text(), row_time, row_id, len(names))

    def _add_time_patterns(self, rewriter: SparqlTextRewriter) -> list[Pattern]:
        """Name the blank nodes, and return the patterns with the times of the further readings."""
        places = [time[:2] for time in self._list_followed_times()]
        places += [place for reading in self._untimed_readings for place in self._list_time_places(reading)]
        times = [pattern for pattern in self._patterns.own if pattern[:2] in places and pattern not in self._times]
        named_places = {pattern[:2] for pattern in self._patterns.own}
        unnamed_places = [place for place in dict.fromkeys(places) if place not in named_places]
        for block, patterns in self._patterns.by_block:
            text = _format_patterns(patterns)
            subjects = {pattern.subject for pattern in patterns}
            for place in [place for place in unnamed_places if place[0] in subjects]:
                unnamed_places.remove(place)
                times.append(Pattern(*place, self._create_variable()))
                text += f" OPTIONAL {{ {_format_patterns(times[-1:])} }}"
            rewriter.replace(block.start_offset, block.end_offset, text)
        return times

    def _list_time_places(self, reading: str) -> Iterator[tuple[str, str]]:
        """Yield each node and property in which a reading can have a time that the query does not name."""
        own_time = self._times[0]
        yield reading, own_time.predicate
        own_links = {
            link.predicate
            for other in self._readings
            if self._is_below_own_time(other)
            for link in self._list_links_above(other)
            if link.subject == own_time.subject
        }
        for link in self._list_links_above(reading):
            if link.predicate in own_links:
                yield link.subject, own_time.predicate
        own_properties = {value.predicate for value in self._values if value.subject == own_time.subject}
        for subject, predicate, _ in self._values:
            if subject == reading and predicate not in own_properties and (vocabulary := find_vocabulary(predicate)):
                yield reading, f"<{vocabulary.time}>"

    def _create_variable(self) -> str:
        return f"?{next(self._patterns.new_names)}"


def _get_local_name(text: str) -> str:
    """Return the local name of an IRI, with its angle bracket."""
    return text[max(map(text.rfind, "/#:")) + 1 :]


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
