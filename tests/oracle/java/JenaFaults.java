// The entries of tolerances.toml that correct Jena where it departs from the standard.

import java.time.Duration;
import org.apache.jena.datatypes.xsd.XSDDatatype;
import org.apache.jena.graph.Node;
import org.apache.jena.sparql.algebra.Op;
import org.apache.jena.sparql.expr.E_UnaryPlus;
import org.apache.jena.sparql.expr.Expr;
import org.apache.jena.sparql.expr.ExprEvalException;
import org.apache.jena.sparql.expr.NodeValue;
import org.apache.jena.sparql.expr.aggregate.AggGroupConcatDistinct;
import org.apache.jena.sparql.expr.aggregate.Aggregator;

final class JenaFaults {
    private static final String[] TIME_FUNCTIONS = {
        "year", "month", "day", "hours", "minutes", "seconds", "timezone", "tz"};

    static NodeValue startSubstringAtOne(Call call) {
        boolean startsAtZero = call.is("substr") && call.arguments().size() == 2
            && call.last().equals(NodeValue.nvZERO);
        return (startsAtZero ? call.with(1, NodeValue.nvONE) : call).proceed();
    }

    static NodeValue reportTypeErrors(Call call) {
        if (call.is(TIME_FUNCTIONS) && !call.first().isLiteral()) throw new ExprEvalException("not a literal");
        return call.proceed();
    }

    static NodeValue refusePartsOfDurations(Call call) {
        if (call.is(TIME_FUNCTIONS) && call.first().isDuration()) throw new ExprEvalException("not a time");
        return call.proceed();
    }

    static NodeValue keepLargeNumbersWhenRounding(Call call) {
        boolean isFloatingPoint = call.is("round") && call.first().isNumber() && !call.first().isDecimal();
        return isFloatingPoint && !(Math.abs(call.first().getDouble()) < 0x1p52) ? call.first() : call.proceed();
    }

    static NodeValue widenFloat(Call call) {
        if (!call.is("xsd:double") || !isFloat(call.first())) return call.proceed();
        return NodeValue.makeDouble(call.first().getFloat());
    }

    static NodeValue trimBeforeCast(Call call) {
        boolean isCast = call.is("xsd:boolean", "xsd:dateTime", "xsd:decimal", "xsd:double", "xsd:float", "xsd:integer");
        if (!isCast || !call.first().isString()) return call.proceed();
        return call.with(0, NodeValue.makeString(call.first().getString().trim())).proceed();
    }

    static NodeValue keepSignOfZero(Call call) {
        NodeValue result = call.proceed();
        if (!call.is("round") || result.isDecimal() || result.getDouble() != 0) return result;
        double zero = Math.copySign(0, call.first().getDouble());
        return isFloat(result) ? NodeValue.makeFloat((float) zero) : NodeValue.makeDouble(zero);
    }

    static NodeValue compareZerosAsEqual(Call call) {
        boolean areZeros = call.isComparison() && isZero(call.first()) && isZero(call.last());
        return (areZeros ? call.map(zero -> NodeValue.nvZERO) : call).proceed();
    }

    static NodeValue checkFractionOfSecond(Call call) {
        boolean shiftsTime = call.first().hasDateTime() && call.last().isDuration();
        if (shiftsTime && call.last().asString().matches(".*\\.\\d{10,}S")) {
            Tolerances.isUndetermined = true;
        }
        return call.proceed();
    }

    /** Notes whether the pattern of EXISTS has a sub-SELECT with LIMIT or OFFSET. */
    static void checkLimitInExists(Op pattern) {
        if (Tolerances.allows("jena-limit-in-exists") && pattern.toString().contains("(slice ")) {
            Tolerances.isUndetermined = true;
        }
    }

    static NodeValue addDurations(Call call) {
        boolean isSum = call.is("+", "-") && call.arguments().size() == 2;
        if (!isSum || !call.arguments().stream().allMatch(JenaFaults::hasOnlyDaysAndTime)) return call.proceed();
        Duration left = Duration.parse(call.first().asString());
        Duration right = Duration.parse(call.last().asString());
        Duration sum = call.is("+") ? left.plus(right) : left.minus(right);
        boolean isGeneral = !call.first().getDatatypeURI().equals(call.last().getDatatypeURI());
        String datatype = isGeneral ? XSDDatatype.XSDduration.getURI() : call.first().getDatatypeURI();
        return NodeValue.makeNode((sum.isNegative() ? "-" : "") + sum.abs(), null, datatype);
    }

    static NodeValue compareAsDateTimes(Call call) {
        boolean areDates = call.first().isDate() && call.last().isDate();
        boolean areTimes = call.first().isTime() && call.last().isTime();
        return (call.isComparison() && (areDates || areTimes) ? call.map(JenaFaults::toDateTime) : call).proceed();
    }

    static NodeValue compareTimestampsAsDateTimes(Call call) {
        boolean areDateTimes = call.isComparison() && call.first().isDateTime() && call.last().isDateTime();
        return (areDateTimes ? call.map(JenaFaults::toBaseType) : call).proceed();
    }

    /** Returns the xsd:dateTime by which XPath compares a date or a time. Any other value stays as it is. */
    static NodeValue toDateTime(NodeValue value) {
        if (value.isDate()) return NodeValue.makeDateTime(value.asString().replaceFirst("^.{10}", "$0T00:00:00"));
        return value.isTime() ? NodeValue.makeDateTime("1972-12-31T" + value.asString()) : value;
    }

    static Aggregator concatenateNothingToEmptyString(AggGroupConcatDistinct function) {
        return new AggGroupConcatDistinct(function.getExprList().get(0), function.getSeparator()) {
            @Override
            public Node getValueEmpty() {
                return NodeValue.nvEmptyString.asNode();
            }
        };
    }

    static NodeValue computeInBaseType(Call call) {
        NodeValue result = call.proceed();
        return call.is("+", "-", "abs", "round", "ceil", "floor") ? toBaseType(result) : result;
    }

    static Expr sumToBaseType(Expr sum) {
        if (!Tolerances.allows("jena-derived-results")) return sum;
        class InBaseType extends E_UnaryPlus {
            InBaseType(Expr operand) {
                super(operand);
            }

            @Override
            public NodeValue eval(NodeValue value) {
                return toBaseType(value);
            }

            @Override
            public Expr copy(Expr operand) {
                return new InBaseType(operand);
            }
        }
        return new InBaseType(sum);
    }

    private static NodeValue toBaseType(NodeValue value) {
        if (value.isInteger()) return NodeValue.makeInteger(value.getInteger());
        return value.isDateTime() ? NodeValue.makeDateTime(value.asNode().getLiteralLexicalForm()) : value;
    }

    static boolean isZero(NodeValue value) {
        return value.isNumber() && value.getDouble() == 0;
    }

    private static boolean isFloat(NodeValue value) {
        return value.isFloat() && !value.isDecimal();
    }

    static boolean hasOnlyDaysAndTime(NodeValue value) {
        return value.isDuration() && value.asString().matches("-?P(\\d+D)?(T.*)?");
    }
}
