"""What a reader process is asked, and who hears the answer."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Protocol, TypeAlias

from pyoxigraph import DefaultGraph, NamedNode

from triplewire.broker.model import Given, QueryForm
from triplewire.broker.sparql.texts import query_form
from triplewire.broker.sparql.translation import TranslatedQuery
from triplewire.broker.wire.media import CSV, AnswerFormat

Choose: TypeAlias = Callable[[QueryForm], AnswerFormat]
# Raises where the answer is not wanted any more, or takes too long.
Check: TypeAlias = Callable[[], None]


class Sink(Protocol):
    """Where the bytes of an answer go; may block where they are taken slowly, and raise where nobody wants them."""

    def start(self, form: QueryForm, format_: AnswerFormat) -> None:
        """The answer's form is known and its format chosen; bytes follow."""

    def write(self, data: bytes) -> int:
        """Take some bytes."""


@dataclass(frozen=True, slots=True)
class Question:
    """A query as Oxigraph takes it: `text` has been measured and made ready.

    The graphs are None where the dataset is the store's own.
    """

    text: str
    base_iri: str | None = None
    prefixes: dict[str, str] = field(default_factory=dict)
    default_graphs: tuple[NamedNode | DefaultGraph, ...] | None = None
    named_graphs: tuple[NamedNode, ...] | None = None
    union_default_graph: bool = False
    form: str = ""  # what it has in common with those that differ in constants
    cpu_s: float = 0.0  # processor time that the answer may take; 0 for any
    given: Given | None = None  # terms that variables are to have
    dataset: Mapping[str, Any] | None = None  # in Oxigraph's own words, instead of the graphs above
    is_rehearsal: bool = False  # the text is an update, for `rehearsal.rehearsed`
    translated: TranslatedQuery | None = None  # what `text` was built from
    source: str = ""  # the client's own text, in which errors are located
    now: int = 0  # what NOW() is, in ns since 1970; 0: what the clock says

    def restricted(self, given: Given) -> Question:
        """The same with these terms."""
        return replace(self, given=given)

    def as_of_now(self, values: str = "") -> Question:
        """Put `now` in the place of NOW(), and a VALUES block at the start of the WHERE clause."""
        if self.translated is None or not (self.now or values):
            return self
        return self.reworded(self.translated.text(self.now, values))

    def reworded(self, text: str) -> Question:
        """The same in other words."""
        return replace(self, text=text)

    def options(self) -> dict[str, Any]:
        """The arguments of Oxigraph's `Store.query` beside the text."""
        options: dict[str, Any] = {"base_iri": self.base_iri, "prefixes": self.prefixes}
        if self.default_graphs is not None or self.named_graphs is not None:
            options["default_graph"] = list(self.default_graphs or ())
            options["named_graphs"] = list(self.named_graphs or ())
        elif self.union_default_graph:
            options["use_default_graph_as_union"] = True
        if self.dataset is not None:
            options.update(self.dataset)
        if self.given is not None:
            options["substitutions"] = dict(self.given)
        return options

    def likely_form(self) -> QueryForm:
        """Return the form of the query by its first keyword, or SELECT if it has none."""
        form = query_form(self.text) or QueryForm.SELECT
        return QueryForm.CONSTRUCT if form.is_graph else form


class Boolean:
    """A sink for the answer to an ASK."""

    def __init__(self) -> None:
        self.data = b""

    def choose(self, form: QueryForm) -> AnswerFormat:
        """Raises ValueError where the query is no ASK."""
        if form is not QueryForm.ASK:
            raise ValueError(f"the query is not an ASK but a {form.value}")
        return CSV

    def start(self, form: QueryForm, format_: AnswerFormat) -> None:
        """See `Sink`."""

    def write(self, data: bytes) -> int:
        """See `Sink`."""
        self.data += data
        return len(data)
