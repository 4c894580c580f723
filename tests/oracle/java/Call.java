import java.util.List;
import java.util.function.Function;
import org.apache.jena.datatypes.xsd.XSDDatatype;
import org.apache.jena.sparql.engine.binding.Binding;
import org.apache.jena.sparql.expr.*;
import org.apache.jena.sparql.expr.nodevalue.NodeValueOps;
import org.apache.jena.sparql.function.FunctionEnv;

/** Call of a function or an operator with the values of its arguments, on its way through a list of rules to Jena. */
record Call(ExprFunction function, List<NodeValue> arguments, List<Rule> rules, FunctionEnv environment) {
    /** Tolerance that either computes the result of a call, or lets the call proceed. */
    record Rule(String name, Function<Call, NodeValue> evaluate) {}

    /** Returns whether this calls one of the named operators, functions or casts, such as "+" or "xsd:date". */
    boolean is(String... names) {
        String name = function.getOpName() != null ? function.getOpName() : function.getFunctionSymbol().getSymbol();
        if (function instanceof E_Function cast) name = cast.getFunctionIRI().replace(XSDDatatype.XSD + "#", "xsd:");
        return List.of(names).contains(name);
    }

    boolean isComparison() {
        return is("<", "<=", "=", "!=", ">=", ">");
    }

    NodeValue first() {
        return arguments.get(0);
    }

    NodeValue last() {
        return arguments.get(arguments.size() - 1);
    }

    /** Returns the same call with another value for one argument. */
    Call with(int index, NodeValue value) {
        NodeValue[] values = arguments.toArray(NodeValue[]::new);
        values[index] = value;
        return new Call(function, List.of(values), rules, environment);
    }

    /** Returns the same call with converted arguments. */
    Call map(Function<NodeValue, NodeValue> convert) {
        return new Call(function, arguments.stream().map(convert).toList(), rules, environment);
    }

    /** Returns the result of the next rule, or after the last rule that of Jena. */
    NodeValue proceed() {
        if (!rules.isEmpty()) {
            var rest = new Call(function, arguments, rules.subList(1, rules.size()), environment);
            return rules.get(0).evaluate().apply(rest);
        }
        // The driver's strict mode turns off Jena's own `+` for strings.
        if (function instanceof E_Add && first().isString() && last().isString()) {
            return NodeValueOps.additionNV(first(), last());
        }
        Expr call;
        if (function instanceof ExprFunction1 unary) call = unary.copy(first());
        else if (function instanceof ExprFunction2 binary) call = binary.copy(first(), last());
        else call = ((ExprFunctionN) function).copy(new ExprList(List.<Expr>copyOf(arguments)));
        return call.eval(Binding.builder().build(), environment);
    }
}
