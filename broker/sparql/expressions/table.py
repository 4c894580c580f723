"""The table of functions: what the broker must know about each, and how it computes those that Oxigraph lacks."""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from typing import Any, NamedTuple

from triplewire.broker.sparql.geometry.calls import NAMES_BY_IRI, rewrite_geometry_call
from triplewire.broker.sparql.tree import VOLATILE_FUNCTIONS, Expression
from triplewire.broker.sparql.workarounds.copies import OperandCopier
from triplewire.broker.sparql.workarounds.now_comparisons import INSTANT_FUNCTION
from triplewire.broker.values.namespaces import XSD

from .mathematics import MATH_FUNCTIONS
from .texts import compute_local_name, compute_namespace, normalize_unicode
from .zones import compute_weekday, rewrite_named_zone


class Cost(Enum):
    """The worst cost of a call, which decides where it may run without a way to interrupt it."""

    CHEAP = auto()  # linear in the arguments; it may run on the core thread
    SLOW = auto()  # limited by the size of the arguments; it may run in a stream's filter, which has a budget
    GROWING = auto()  # the result is longer than the arguments, so nested calls can fill the memory


class Volatility(Enum):
    """What the value of a call depends on, besides its arguments."""

    NONE = auto()
    REQUEST = auto()  # its time or its base IRI
    CALL = auto()  # each call gives another value


class Function(NamedTuple):
    """A row of the table.

    Attributes:
        name: A keyword in upper case, or an IRI in angle brackets.
        implementation: A Python function for an IRI that Oxigraph lacks. It takes terms of any kind, and returns a term
            or None for an error. It is not called if an argument fails.
        arities: The numbers of arguments that `implementation` takes.
        rewrite: A function that translates a call which Oxigraph computes only in part.
        calendar_unit: For a function of a time, the period during which it keeps its value.
        gives_string: Whether the result is always a string, so that `+` concatenates it.
    """

    name: str
    implementation: Callable[..., Any] | None = None
    arities: tuple[int, ...] = (1,)
    rewrite: Callable[[Expression, OperandCopier], None] | None = None
    cost: Cost = Cost.CHEAP
    volatility: Volatility = Volatility.NONE
    calendar_unit: str | None = None
    gives_string: bool = False

    @property
    def is_cheap(self) -> bool:
        """Whether the function is cheap, and depends only on its arguments."""
        return self.cost is Cost.CHEAP and self.volatility is Volatility.NONE

    @property
    def internal_iri(self) -> str:
        """The IRI by which a translation calls `implementation`."""
        return f"<urn:x-triplewire:function:{self.name[1:]}"


_XPATH = "http://www.w3.org/2005/xpath-functions"
_JENA_NAMESPACES = ("http://jena.apache.org/ARQ/function#", "http://jena.hpl.hp.com/ARQ/function#")

# An operator, a cast or a built-in function that is not listed has the defaults.
_ROWS = [
    # SPARQL
    *(Function(name, volatility=Volatility.CALL, gives_string=name == "STRUUID") for name in VOLATILE_FUNCTIONS),
    *(Function(name, volatility=Volatility.REQUEST) for name in ("NOW", "IRI", "URI")),
    *(Function(name, gives_string=True) for name in ("STR", "SUBSTR", "UCASE", "LCASE", "STRBEFORE", "STRAFTER")),
    *(Function(name, gives_string=True) for name in ("LANG", "TZ", "GROUP_CONCAT", f"<{XSD}string>")),
    *(Function(name, gives_string=True) for name in ("MD5", "SHA1", "SHA256", "SHA384", "SHA512")),
    *(Function(name, cost=Cost.GROWING, gives_string=True) for name in ("CONCAT", "REPLACE", "ENCODE_FOR_URI")),
    Function("TRIPLE", cost=Cost.GROWING),
    Function("REGEX", cost=Cost.SLOW),
    Function("ADJUST", rewrite=rewrite_named_zone),
    Function("MINUTES", calendar_unit="minute"),
    Function("HOURS", calendar_unit="hour"),
    *(Function(name, calendar_unit="day") for name in ("DAY", f"<{XSD}date>", f"<{XSD}gMonthDay>", f"<{XSD}gDay>")),
    *(Function(name, calendar_unit="month") for name in ("MONTH", f"<{XSD}gYearMonth>", f"<{XSD}gMonth>")),
    *(Function(name, calendar_unit="year") for name in ("YEAR", f"<{XSD}gYear>")),
    # Extensions
    Function("<urn:triplewire:weekday>", compute_weekday, calendar_unit="day"),
    Function(f"<{_XPATH}#normalize-unicode>", normalize_unicode, (1, 2), cost=Cost.SLOW),
    *(Function(f"<{_XPATH}/math#{name}>", function, (arity,)) for name, arity, function in MATH_FUNCTIONS),
    *(Function(f"<{namespace}localname>", compute_local_name, gives_string=True) for namespace in _JENA_NAMESPACES),
    *(Function(f"<{namespace}namespace>", compute_namespace, gives_string=True) for namespace in _JENA_NAMESPACES),
    *(Function(iri, rewrite=rewrite_geometry_call, cost=Cost.SLOW) for iri in NAMES_BY_IRI),
    Function(INSTANT_FUNCTION),
]
FUNCTIONS = {function.name: function for function in _ROWS}


def get_function(name: str) -> Function:
    """Return the row for a function or an operator. An unknown IRI counts as slow."""
    is_unknown = name.startswith("<") and ":" in name and not name.startswith(f"<{XSD}")
    return FUNCTIONS.get(name) or Function(name, cost=Cost.SLOW if is_unknown else Cost.CHEAP)
