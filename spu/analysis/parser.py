"""From a query's terminals to its parts; see `syntax`.

Oxigraph wants no space between a keyword and a name (`a:b` is `a :b` where the prefix `a:` is not declared) and reads
`?x<?y&&?z>?q` as comparisons.  Where a terminal could be read so, it is not understood.
"""

from __future__ import annotations

from .syntax import (
    TURNED,
    Bind,
    Comparison,
    Expression,
    Filter,
    Group,
    InGraph,
    Item,
    Minus,
    NotUnderstood,
    Optional,
    Select,
    Service,
    SubSelect,
    Triples,
    Union,
    Values,
)
from .triples import BOOLEANS, END, TripleParser

_OPERANDS = frozenset({"variable", "number", "string", "lang", "iri", "pname", "bnode"})
_WORDS = """
    ABS AVG BNODE BOUND CEIL COALESCE CONCAT CONTAINS COUNT DATATYPE DAY DISTINCT ENCODE_FOR_URI FALSE FLOOR
    GROUP_CONCAT HASLANG HASLANGDIR HOURS IF IN IRI ISBLANK ISIRI ISLITERAL ISNUMERIC ISTRIPLE ISURI LANG LANGDIR
    LANGMATCHES LCASE MAX MD5 MIN MINUTES MONTH NOT NOW OBJECT PREDICATE RAND REGEX REPLACE ROUND SAMETERM SAMPLE
    SECONDS SEPARATOR SHA1 SHA256 SHA384 SHA512 STR STRAFTER STRBEFORE STRDT STRENDS STRLANG STRLANGDIR STRLEN
    STRSTARTS STRUUID SUBJECT SUBSTR SUM TIMEZONE TRIPLE TRUE TZ UCASE URI UUID YEAR
"""
_FUNCTIONS = frozenset(_WORDS.split())
_MODIFIERS = ("GROUP", "HAVING", "ORDER", "LIMIT", "OFFSET", "VALUES")


class Parser(TripleParser):
    """Reads queries, groups and expressions, by recursive descent."""

    def query(self) -> Select:
        """The whole query, after its prologue.

        Raises:
            NotUnderstood: there is something in it that is not read here.
        """
        found = self._select(inner=False)
        if self.here is not END:
            self.fail("the query goes on")
        return found

    def group(self) -> Group:
        """From `{` to `}`."""
        self.expect("{")
        if self.sees("SELECT"):
            found = Group([SubSelect(self._select(inner=True))])
            self.expect("}")
            return found
        found = Group()
        while not self.takes("}"):
            self._element(found)
            self.takes(".")
        return found

    def _element(self, into: Group) -> None:  # noqa: C901 - a case for each kind
        add = into.elements.append
        if self.sees("FILTER"):
            add(self._filter(into))
        elif self.takes("BIND"):
            add(Bind(*self._assignment()))
        elif self.takes("OPTIONAL"):
            word = self.before
            add(Optional(self.group(), word.start, word.end, self.before.end))
        elif self.takes("MINUS"):
            add(Minus(self.group()))
        elif self.takes("GRAPH"):
            name = self.variable() if self.here.kind == "variable" else self.iri()
            add(InGraph(name, self.group()))
        elif self.takes("SERVICE"):
            add(self._service())
        elif self.takes("VALUES"):
            add(self._values())
        elif self.sees("{"):
            groups = [self.group()]
            while self.takes("UNION"):
                groups.append(self.group())
            add(Union(groups))
        elif self.begins_triples():
            add(self.triples())
        else:
            self.fail("no pattern")

    def _filter(self, into: Group) -> Filter:
        last = into.elements[-1] if into.elements else None
        found = Filter(
            Expression(), self.here.start, after_triples=isinstance(last, Triples) and self.before.text != "."
        )
        self.expect("FILTER")
        found.expression = self._call()
        found.end = self.here.end if self.sees(".") else self.before.end
        return found

    def _service(self) -> Service:
        self.takes("SILENT")
        names = set[str]()
        depth = 0
        while True:
            token = self.take()
            if token.kind == "variable":
                names.add(token.text[1:])
            depth += {"{": 1, "}": -1}.get(token.text, 0)
            if token.text == "}" and depth == 0:
                return Service(frozenset(names))

    def _values(self) -> Values:
        """What follows VALUES."""
        if self.takes("("):
            names = []
            while not self.takes(")"):
                names.append(self.variable())
            bracketed = True
        else:
            names, bracketed = [self.variable()], False
        certain = set(names)
        self.expect("{")
        while not self.takes("}"):
            if bracketed:
                self.expect("(")
            for name in names:
                if self.takes("UNDEF"):
                    certain.discard(name)
                else:
                    self.node(Triples())
            if bracketed:
                self.expect(")")
        return Values(frozenset(names), frozenset(certain))

    def _select(self, *, inner: bool) -> Select:
        word = self.take()
        found = Select(form=word.text.upper(), head=(word.start, word.end))
        match found.form:
            case "SELECT":
                self._columns(found)
            case "CONSTRUCT":
                self._template(found)
            case "DESCRIBE":
                while not self._clause_ends("WHERE", "FROM", "{"):
                    if self.takes("*"):
                        found.star = (self.before.start, self.before.end)
                    elif self.here.kind == "variable":
                        found.described.append(self.variable())
                    else:
                        found.described.append(self.iri())
            case "ASK":
                pass
            case _:
                self.fail("no query")
        while not inner and self.takes("FROM"):
            (found.named_graphs if self.takes("NAMED") else found.default_graphs).append(self.iri())
        if self.takes("WHERE") or self.sees("{"):
            found.where_open = self.here.end
            found.where = self.group()
            found.where_end = self.before.end
        self._modifiers(found)
        return found

    def _columns(self, into: Select) -> None:
        if self.takes("DISTINCT"):
            into.distinct = True
        elif self.takes("REDUCED"):
            into.reduced = True
        if self.takes("*"):
            into.star = (self.before.start, self.before.end)
            return
        while self.here.kind == "variable" or self.sees("("):
            into.items.append(self._item())

    def _item(self) -> Item:
        start = self.here.start
        if self.here.kind == "variable":
            return Item(self.variable(), None, start, self.before.end)
        expression, variable = self._assignment()
        return Item(variable, expression, start, self.before.end)

    def _assignment(self) -> tuple[Expression, str]:
        """`(expression AS ?variable)`."""
        expression = self._bracketed(until="AS")
        self.expect("AS")
        variable = self.variable()
        self.expect(")")
        return expression, variable

    def _template(self, into: Select) -> None:
        if not self.takes("{"):
            return
        names: dict[str, None] = {}
        depth = 1
        while depth:
            token = self.take()
            depth += {"{": 1, "}": -1}.get(token.text, 0)
            if token.kind == "variable":
                names[token.text[1:]] = None
            elif token.kind == "pname":
                self.check_name(token)
        into.template = list(names)
        into.head = (into.head[0], self.before.end)

    def _modifiers(self, into: Select) -> None:
        if self.takes("GROUP"):
            self.expect("BY")
            into.grouped = True
            while not self._clause_ends("}"):
                into.group_by.append(self._condition())
            into.group_end = self.before.end
        if self.takes("HAVING"):
            while not self._clause_ends("}"):
                into.having.append(self._call())
        if self.sees("ORDER"):
            start = self.take().start
            self.expect("BY")
            while not self._clause_ends("}"):
                self.takes("ASC", "DESC")
                into.order.append(self._plain(self._condition()))
            into.order_span = (start, self.before.end)
        while self.takes("LIMIT", "OFFSET"):
            into.sliced = True
            if self.take().kind != "number":
                self.fail("no number")
        if self.takes("VALUES"):
            # joined with the whole, so that the filters of the WHERE do not see it
            into.where = Group([Union([into.where]), self._values()])
            into.values_after = True

    def _condition(self) -> Item | Expression:
        start = self.here.start
        if self.here.kind == "variable":
            return self._item()
        if not self.sees("("):
            return self._call()
        expression = self._bracketed(until="AS")
        if self.takes("AS"):
            item = Item(self.variable(), expression, start, 0)
            self.expect(")")
            return item
        self.expect(")")
        return expression

    def _clause_ends(self, *others: str) -> bool:
        return self.here is END or self.sees(*others, *_MODIFIERS)

    def _plain(self, condition: Item | Expression) -> Expression:
        if isinstance(condition, Expression):
            return condition
        if condition.expression is not None:
            self.fail("no order")
        return Expression({condition.variable})

    # --- expressions are scanned, not read: only their variables, keywords and groups matter -------------------------

    def _bracketed(self, *, until: str = ")") -> Expression:
        """From `(` to its `)`, or to AS."""
        self.expect("(")
        found = Expression()
        first, depth = self.place, 1
        while True:
            if depth == 1 and until == "AS" and self.sees("AS"):
                break
            if self.sees(")"):
                depth -= 1
                if depth == 0:
                    break
            elif self.sees("("):
                depth += 1
            self._scan(found)
        self._only(found, first)
        if until == ")" and not found.groups and not found.words:
            found.comparisons = self._comparisons(first)
        if until == ")":
            self.expect(")")
        return found

    def _scan(self, found: Expression) -> None:
        if self.takes("EXISTS"):
            found.groups.append(self.group())
            return
        last, token = self.before, self.take()
        if token.kind == "variable":
            found.variables.add(token.text[1:])
        elif token.kind == "word":
            word = token.text.upper()
            if word not in _FUNCTIONS:
                self.fail("no expression")
            found.words.add(word)
        elif token.kind == "iri":
            if last.kind in _OPERANDS or last.text == ")" or last.is_word(*BOOLEANS):
                self.fail("a comparison or an IRI")
        elif token.kind == "pname":
            self.check_name(token)
        elif token.text in {"{", "}", "{|", "|}", "<<", ">>", "~"} or token.kind in {"other", "bnode"}:
            self.fail("no expression")

    def _only(self, found: Expression, first: int) -> None:
        end = self.place
        if found.groups or found.words - set(BOOLEANS):
            return
        if end - first == 1 and self.found[first].kind == "variable":
            found.only = self.found[first].text[1:]
            return
        self.place = first
        try:
            constant = self.iri() if self.here.kind in {"iri", "pname"} else self.literal()
        except NotUnderstood:
            constant = None
        if constant is not None and self.place == end:
            found.only = constant
        self.place = end

    def _comparisons(self, first: int) -> tuple[Comparison, ...]:
        """Those between `first` and here, where there is nothing else."""
        end, self.place = self.place, first
        try:
            found = self._conjunction()
        except NotUnderstood:
            found = []
        whole, self.place = self.place == end, end
        return tuple(found) if whole else ()

    def _conjunction(self) -> list[Comparison]:
        found: list[Comparison] = []
        while True:
            if self.takes("("):
                found += self._conjunction()
                self.expect(")")
            else:
                found.append(self._comparison())
            if not self.takes("&&"):
                return found

    def _comparison(self) -> Comparison:
        if self.here.kind == "variable":
            name, operator, constant = self.variable(), self.take().text, self.literal()
        else:
            constant, operator, name = self.literal(), self.take().text, self.variable()
            operator = TURNED.get(operator, operator)
        if operator not in TURNED or constant.text[0] not in "+-.0123456789":
            self.fail("no comparison with a number")
        return Comparison(name, operator, constant)

    def _call(self) -> Expression:
        """A bracketed expression, a function's call, or EXISTS: what FILTER and HAVING take."""
        found = Expression()
        if self.takes("NOT"):
            self.expect("EXISTS")
            found.groups.append(self.group())
        elif self.takes("EXISTS"):
            found.groups.append(self.group())
        elif self.sees("("):
            return self._bracketed()
        else:
            token = self.take()
            if token.kind == "pname":
                self.check_name(token)
            elif token.kind not in {"iri", "word"}:
                self.fail("no constraint")
            found = self._bracketed()
            found.only = None
            if token.kind == "word":
                found.words.add(token.text.upper())
        return found
