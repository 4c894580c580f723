"""Pairing the blank nodes of a new version of some graphs with those of the old version.

Theory of operation. Any one-to-one renaming of new blank nodes leaves the same graphs, so a poor pairing only makes a
delta larger. That allows a heuristic in place of a test for isomorphism, which can take exponential time.

Two nodes can be paired if they have the same *content* and the same *place*. The content is a hash of all that can be
reached from the node through blank nodes, such as the rest of a list. The place is a hash of the paths that lead to the
node through blank nodes. So a change gives new labels to the changed node and to the nodes that contain it, while its
siblings and its unchanged parts keep theirs. Each hash takes one pass in topological order, however deep the nesting.

Several nodes can be equal in both, like the parts of two equal lists, and must then be paired consistently. So the
rarest nodes are paired first, and each pair is extended at once to its neighbors. If the blank nodes form trees, as
those of Turtle's brackets and lists do, this always finds that an unchanged graph is unchanged.

Shared nodes and cycles can make nodes differ in ways that neither hash shows. For those, a hash of the connected
component and a few rounds of color refinement describe the surroundings of each node. Nodes with equal surroundings are
paired before the others.

The time is proportional to the number of triples with blank nodes, apart from sorting.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TypeAlias

from triplewire.broker.model import GraphName

Label: TypeAlias = bytes  # such as b"_:b1"
_Links: TypeAlias = dict[Label, list[tuple[int, Label]]]  # the hash of each link, and the node at its other end
_Hashes: TypeAlias = Mapping[Label, int]

_MAX_REFINEMENT_ROUNDS = 6
_MAX_REFINEMENT_STEPS = 2_000_000
_STEPS_PER_PAUSE = 1000
# The group captures a label. The other branches skip the IRIs and literals, which may contain `_:`.
_LABEL_REGEX = re.compile(rb'<(?!<?\()[^>]*+>|"[^"\\]*+(?>\\.[^"\\]*+)*+"|(_:[^ ]++)')


class BlankNodeGraph:
    """The blank nodes in one version of some graphs, and the links between them.

    Args:
        lines_by_graph: The lines that contain `_:`, by their graph.
        pause: A function that is called now and then, to let other threads use the store.

    Attributes:
        keys: A hash of the content and the place of each node.
        children, parents: The links from a node to other blank nodes, and from those to the node.
    """

    def __init__(self, lines_by_graph: Mapping[GraphName, Iterable[bytes]], pause: Callable[[], None]) -> None:
        self.children: _Links = defaultdict(list)
        self.parents: _Links = defaultdict(list)
        # Sums of hashes, because the order of the triples must not matter.
        self._contents: dict[Label, int] = defaultdict(int)
        self._places: dict[Label, int] = defaultdict(int)
        self._pause = pause
        for graph, lines in lines_by_graph.items():
            self._read_lines(hash(graph), lines)
        self._has_cycle = False
        contents = self._add_linked_hashes(self._contents, self.children, self.parents)
        places = self._add_linked_hashes(self._places, self.parents, self.children)
        self.keys = {node: hash((contents.get(node, 0), places.get(node, 0))) for node in {**contents, **places}}

    def _read_lines(self, graph: int, lines: Iterable[bytes]) -> None:
        for number, line in enumerate(lines, 1):
            if not number % _STEPS_PER_PAUSE:
                self._pause()
            subject, labels, shape = _take_out_labels(line)
            if subject is not None and not labels:
                self._contents[subject] += hash((graph, shape))
            for position, label in enumerate(labels):
                link = hash((graph, shape, position))
                if subject is None:
                    self._places[label] += link
                else:
                    self.children[subject].append((link, label))
                    self.parents[label].append((link, subject))

    def _add_linked_hashes(self, hashes: dict[Label, int], links: _Links, reverse_links: _Links) -> dict[Label, int]:
        """Add to the hash of each node those of the nodes that it links to, in topological order."""
        waiting_counts = {node: len(node_links) for node, node_links in links.items()}
        complete = [node for node in reverse_links if node not in waiting_counts]
        while complete:
            node = complete.pop()
            for link, other in reverse_links.get(node, ()):
                hashes[other] += hash((link, hashes[node]))
                waiting_counts[other] -= 1
                if not waiting_counts[other]:
                    complete.append(other)
        # A node that leads to a cycle is never complete. A link to it counts without its hash.
        for node, count in waiting_counts.items():
            if count:
                self._has_cycle = True
                hashes[node] += sum(link for link, other in links[node] if waiting_counts.get(other))
        self._pause()
        return hashes

    @property
    def is_forest(self) -> bool:
        """Whether the links between the blank nodes form trees."""
        return not self._has_cycle and all(len(links) == 1 for links in self.parents.values())

    def count_links(self) -> int:
        """Return the number of links between blank nodes."""
        return sum(map(len, self.children.values()))

    def iter_neighbors(self, node: Label) -> Iterator[tuple[int, Label]]:
        """Yield the links of a node in both directions, with different hashes for the two."""
        yield from self.children.get(node, ())
        for link, parent in self.parents.get(node, ()):
            yield ~link, parent

    def describe_surroundings(self, round_count: int) -> _Hashes:
        """Return a hash for each node that covers its component, and its links up to `round_count` links away."""
        linked_nodes = self.children.keys() | self.parents.keys()
        hashes = dict(self.keys)
        for component in self._iter_components(linked_nodes.copy()):
            component_hash = sum(self.keys[node] for node in component)
            for node in component:
                hashes[node] = hash((hashes[node], component_hash))
        for _ in range(round_count):
            previous, hashes = hashes, dict(hashes)
            for node in linked_nodes:
                neighbors = sum(hash((link, previous[other])) for link, other in self.iter_neighbors(node))
                hashes[node] = hash((previous[node], neighbors))
            self._pause()
        return hashes

    def _iter_components(self, remaining: set[Label]) -> Iterator[list[Label]]:
        """Yield the groups of nodes that links connect, and remove them from `remaining`."""
        while remaining:
            component = [remaining.pop()]
            for node in component:  # the list grows meanwhile
                neighbors = remaining.intersection(other for _, other in self.iter_neighbors(node))
                remaining -= neighbors
                component += neighbors
            yield component


def match_blank_nodes(new: BlankNodeGraph, old: BlankNodeGraph) -> dict[Label, Label]:
    """Return an old label for each new node that has an equal old one. No old label is returned twice."""
    pairing = _Pairing(new, old)
    if not (new.is_forest and old.is_forest):
        link_count = new.count_links() + old.count_links()
        round_count = min(_MAX_REFINEMENT_ROUNDS, _MAX_REFINEMENT_STEPS // link_count)
        pairing.pair_equal_nodes(new.describe_surroundings(round_count), old.describe_surroundings(round_count))
    pairing.pair_equal_nodes(new.keys, old.keys)
    return pairing.old_by_new


class _Pairing:
    """The pairs of a new and an old node that have been found so far."""

    def __init__(self, new: BlankNodeGraph, old: BlankNodeGraph) -> None:
        self.old_by_new: dict[Label, Label] = {}
        self._new = new
        self._old = old
        self._paired_old_nodes: set[Label] = set()

    def pair_equal_nodes(self, new_hashes: _Hashes, old_hashes: _Hashes) -> None:
        """Pair the remaining nodes that have equal hashes: first the neighbors of pairs, and then the rarest."""
        self._pair_neighbors(list(self.old_by_new), new_hashes, old_hashes)
        old_nodes_by_hash = defaultdict(list)
        for node, node_hash in old_hashes.items():
            old_nodes_by_hash[node_hash].append(node)
        candidates = [node for node, node_hash in new_hashes.items() if node_hash in old_nodes_by_hash]
        candidates.sort(key=lambda node: len(old_nodes_by_hash[new_hashes[node]]))
        for node in candidates:
            is_linked = node in self._new.children or node in self._new.parents
            if self._try_pair(node, old_nodes_by_hash[new_hashes[node]]) and is_linked:
                self._pair_neighbors([node], new_hashes, old_hashes)

    def _pair_neighbors(self, pending: list[Label], new_hashes: _Hashes, old_hashes: _Hashes) -> None:
        """Extend the pairs of the `pending` new nodes along equal links, as far as the nodes are equal."""
        while pending:
            node = pending.pop()
            old_neighbors = defaultdict(list)
            for link, other in self._old.iter_neighbors(self.old_by_new[node]):
                old_neighbors[link, old_hashes[other]].append(other)
            for link, other in self._new.iter_neighbors(node):
                if self._try_pair(other, old_neighbors[link, new_hashes[other]]):
                    pending.append(other)

    def _try_pair(self, node: Label, old_nodes: list[Label]) -> bool:
        """Pair a new node with one of `old_nodes` if both are free, and return whether that has happened."""
        while old_nodes and node not in self.old_by_new:
            old_node = old_nodes.pop()
            if old_node not in self._paired_old_nodes:
                self._paired_old_nodes.add(old_node)
                self.old_by_new[node] = old_node
                return True
        return False


def replace_labels(line: bytes, labels: Mapping[Label, Label]) -> bytes:
    """Return a line in which the blank nodes that are keys of `labels` are replaced with their values."""
    terms = _split_plain_line(line)
    if terms is None:
        return _LABEL_REGEX.sub(lambda match: labels.get(match[0], match[0]), line)
    subject, predicate, object_ = terms
    return b" ".join((labels.get(subject, subject), predicate, labels.get(object_, object_)))


def _take_out_labels(line: bytes) -> tuple[Label | None, list[Label], object]:
    """Return the label of a line's subject if it has one, the line's other labels, and what remains without them."""
    terms = _split_plain_line(line)
    if terms is None:
        labels = list(filter(None, _LABEL_REGEX.findall(line)))
        shape = replace_labels(line, dict.fromkeys(labels, b"_:"))
        return (labels[0], labels[1:], shape) if line.startswith(b"_:") else (None, labels, shape)
    subject, predicate, object_ = terms
    if subject.startswith(b"_:"):
        return (subject, [object_], predicate) if object_.startswith(b"_:") else (subject, [], (predicate, object_))
    return None, [object_] if object_.startswith(b"_:") else [], (subject, predicate)


def _split_plain_line(line: bytes) -> list[bytes] | None:
    """Return the three terms of a line, or None if it has a triple term, or an invalid IRI with a space."""
    terms = line.split(b" ", 2)
    predicate = terms[1]
    is_plain = predicate[:1] == b"<" and predicate[-1:] == b">" and terms[2][:2] != b"<<"
    return terms if is_plain else None
