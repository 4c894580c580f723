"""The parser's layer for graph patterns and queries. See `parser` for the whole."""

from __future__ import annotations

from .expression_parser import CONSTRAINT_STARTS, ExpressionParser
from .term_parser import IRI_STARTS, LITERAL_STARTS
from .tree import (
    Bind,
    Constant,
    Element,
    Expression,
    Feature,
    Filter,
    Group,
    InGraph,
    Item,
    Lateral,
    Minus,
    Optional,
    Select,
    Service,
    SortKey,
    SubSelect,
    Triples,
    Union,
    Values,
)
from .triple_parser import NODE_STARTS

QUERY_KEYWORDS = frozenset({"SELECT", "ASK", "CONSTRUCT", "DESCRIBE"})
UPDATE_KEYWORDS = frozenset(
    {"INSERT", "DELETE", "LOAD", "CLEAR", "DROP", "CREATE", "COPY", "MOVE", "ADD", "WITH"}
)
_CONDITION_STARTS = CONSTRAINT_STARTS | {"variable"}
_MODIFIER_KEYWORDS = frozenset({"GROUP", "HAVING", "ORDER", "LIMIT", "OFFSET"})


class QueryParser(ExpressionParser):
    """The parser layer that reads queries and group graph patterns."""

    def query(self) -> Select:
        """Read a whole query."""
        if self.key in UPDATE_KEYWORDS:
            self.refuse(self.token.start, "this is an update, where a query is expected")
        if self.key not in QUERY_KEYWORDS:
            self.fail("a query: SELECT, ASK, CONSTRUCT or DESCRIBE")
        select = self._select(is_nested=False)
        if self.key in _MODIFIER_KEYWORDS:
            self.refuse(
                self.token.start,
                "the order of clauses is GROUP BY, HAVING, ORDER BY, LIMIT and OFFSET, each once",
            )
        if self.key != "end":
            self.fail("the end of the query")
        return select

    # --- graph patterns ---------------------------------------------------------------------------------------------

    def group(self) -> Group:
        """Read a group graph pattern, with its braces."""
        group = Group(start=self.expect("{").start)
        if self.key == "SELECT":
            group.elements.append(SubSelect(self._select(is_nested=True)))
        else:
            while self.key != "}":
                if self.key in NODE_STARTS:
                    group.elements.append(self.triples())
                else:
                    group.elements.append(self._element(group))
                    self.accept(".")
        group.end = self.expect("}").end
        return group

    def _element(self, group: Group) -> Element:
        start = self.token.start
        if self.key == "FILTER":
            return self._read_filter(group)
        if self.accept("BIND"):
            return Bind(*self._read_assignment())
        if self.accept("OPTIONAL"):
            return Optional(self.group(), start)
        if self.accept("MINUS"):
            return Minus(self.group())
        if self.accept("LATERAL"):
            self.features.add(Feature.LATERAL)
            return Lateral(self.group())
        if self.accept("GRAPH"):
            return InGraph(self.graph_name(), self.group(), start)
        if self.accept("SERVICE"):
            return self._read_service()
        if self.accept("VALUES"):
            return self._values()
        return self._read_union()

    def _read_union(self) -> Union:
        if self.key == "SELECT":
            self.refuse(self.token.start, "a nested SELECT needs braces of its own: { SELECT … }")
        if self.key in _MODIFIER_KEYWORDS and self.token.text.isupper():
            self.refuse(self.token.start, f"{self.key} belongs after the closing }}")
        if self.key != "{":
            self.fail("a variable or an IRI to begin a triple, a keyword such as FILTER, or }")
        groups = [self.group()]
        while self.accept("UNION"):
            groups.append(self.group())
        return Union(groups)

    def _read_filter(self, group: Group) -> Filter:
        after_triples = (
            bool(group.elements) and isinstance(group.elements[-1], Triples) and self.previous.text != "."
        )
        start = self.take().start
        expression = self.constraint()
        return Filter(
            expression, start, self.token.end if self.key == "." else self.previous.end, after_triples
        )

    def _read_assignment(self) -> tuple[Expression, str]:
        """Read `(expression AS ?variable)`."""
        self.expect("(")
        expression = self.expression()
        self.expect("AS", "AS and a variable")
        variable = self.variable()
        self.expect(")")
        return expression, variable

    def _read_service(self) -> Service:
        self.accept("SILENT")
        first_variable = len(self.variables)
        if self.key == "variable":
            self.variable()
        else:
            self.iri()
        group = self.group()
        return Service(frozenset(token.text[1:] for token in self.variables[first_variable:]), group)

    def _values(self) -> Values:
        """Read the variables and rows after the keyword VALUES."""
        has_rows = self.accept("(")
        names = [] if has_rows else [self.variable()]
        while has_rows and not self.accept(")"):
            names.append(self.variable())
        always_bound = set(names)
        self.expect("{")
        while not self.accept("}"):
            row_start = self.expect("(", "( or }").start if has_rows else 0
            for name in names:
                if self.key == ")" and has_rows:
                    self.refuse(
                        row_start, f"this row has fewer values than the {len(names)} variables of VALUES"
                    )
                if not self._value():
                    always_bound.discard(name)
            if has_rows:
                self.expect(")", f") after the row's {len(names)} value{'s' * (len(names) != 1)}")
        return Values(frozenset(names), frozenset(always_bound))

    def _value(self) -> bool:
        """Read one value of VALUES. Return False for UNDEF."""
        if self.accept("UNDEF"):
            return False
        if self.key in IRI_STARTS:
            self.iri()
        elif self.key in LITERAL_STARTS:
            self.literal()
        elif self.key == "<<(":
            self.triple_term()
        else:
            self.fail("an IRI, a literal or UNDEF")
        return True

    # --- query forms ------------------------------------------------------------------------------------------------

    def _select(self, *, is_nested: bool) -> Select:
        select = Select(form=self.key, head=(self.token.start, self.token.end))
        self.take()
        if select.form == "SELECT":
            self._read_columns(select)
        elif select.form == "DESCRIBE":
            self._read_describe_targets(select)
        elif select.form == "CONSTRUCT" and self.key == "{":
            select.template = self._read_construct_template()
            select.head = (select.head[0], self.previous.end)
        while not is_nested and self.accept("FROM"):
            graphs = select.named_graphs if self.accept("NAMED") else select.default_graphs
            graphs.append(self.iri())
        self._read_where_clause(select)
        self._read_group_by_and_having(select)
        self._read_order_and_slice(select)
        if self.accept("VALUES"):
            # Joined with the whole, so that the filters of the WHERE clause do not see it.
            select.where = Group([Union([select.where]), self._values()])
            select.values_after = True
        return select

    def _read_where_clause(self, select: Select) -> None:
        if select.form == "CONSTRUCT" and select.template is None:
            self.expect("WHERE", "a template in braces, or WHERE")
            select.where = select.template = self._read_construct_template()
        elif self.accept("WHERE") or self.key == "{":
            select.where = self.group()
        elif select.form == "DESCRIBE":
            return
        else:
            self.fail("WHERE and a pattern in braces")
        select.where_open, select.where_end = select.where.start + 1, select.where.end

    def _read_columns(self, select: Select) -> None:
        select.distinct = self.accept("DISTINCT")
        select.reduced = not select.distinct and self.accept("REDUCED")
        if self.accept("*"):
            select.star = (self.previous.start, self.previous.end)
            return
        while self.key in {"variable", "("}:
            start = self.token.start
            expression, name = self._read_assignment() if self.key == "(" else (None, self.variable())
            select.items.append(Item(name, expression, start, self.previous.end))
        if self.key == ",":
            self.refuse(self.token.start, "columns are separated by spaces, not commas")
        if self.key in CONSTRAINT_STARTS and self.text.startswith("(", self.token.end):
            self.refuse(
                self.token.start,
                f"a computed column needs brackets and a name: ({self.token.text:.40}(…) AS ?name)",
            )
        if not select.items:
            self.fail("* or the variables to select")

    def _read_describe_targets(self, select: Select) -> None:
        if self.accept("*"):
            select.star = (self.previous.start, self.previous.end)
            return
        while not select.described or self.key == "variable" or self.key in IRI_STARTS:
            select.described.append(self.variable() if self.key == "variable" else self.iri())

    def _read_construct_template(self) -> Group:
        template = Group(start=self.expect("{").start)
        self.in_template = True
        if self.key in NODE_STARTS:
            template.elements.append(self.triples())
        else:
            self.accept(".")
        self.in_template = False
        template.end = self.expect(
            "}", "a variable or an IRI to begin a triple, or } (a template has only triples)"
        ).end
        return template

    # --- solution modifiers -----------------------------------------------------------------------------------------

    def _read_group_by_and_having(self, select: Select) -> None:
        if self.accept("GROUP"):
            self.expect("BY")
            while not select.group_by or self.key in _CONDITION_STARTS:
                select.group_by.append(self._read_group_key())
            select.group_end = self.previous.end
        if self.accept("HAVING"):
            while not select.having or self.key in CONSTRAINT_STARTS:
                select.having.append(self.constraint())

    def _read_group_key(self) -> Item | Expression:
        start = self.token.start
        if self.key == "variable":
            return Item(self.variable(), None, start, self.previous.end)
        if not self.accept("("):
            return self.constraint()
        expression = self.expression()
        name = self.variable() if self.accept("AS") else None
        end = self.expect(")", "an operator, AS or )").end
        return expression if name is None else Item(name, expression, start, end)

    def _read_order_and_slice(self, select: Select) -> None:
        if self.key == "ORDER":
            start = self.take().start
            self.expect("BY")
            while not select.order or self.key in _CONDITION_STARTS or self.key in {"ASC", "DESC"}:
                select.order.append(self._read_sort_key())
            select.order_span = (start, self.previous.end)
        for _ in range(2):
            if select.limit is None and self.accept("LIMIT"):
                select.limit = self._read_unsigned_integer()
            elif select.offset is None and self.accept("OFFSET"):
                select.offset = self._read_unsigned_integer()

    def _read_sort_key(self) -> SortKey:
        start, descending = self.token.start, self.key == "DESC"
        if self.accept("ASC") or self.accept("DESC"):
            if self.key != "(":
                self.refuse(start, f"write {self.previous.text}(?variable), with the variable in brackets")
        elif self.key == "variable":
            return SortKey(self.variable_expression(), descending=False, start=start)
        return SortKey(self.constraint(), descending, start)

    def _read_unsigned_integer(self) -> Constant:
        if self.key != "number" or not self.token.text.isdecimal():
            self.fail("a whole number")
        return self.literal()
