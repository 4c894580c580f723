// The entries of tolerances.toml that make Jena choose as the broker does. Each applies only if its name is enabled.

import java.math.BigDecimal;
import java.math.RoundingMode;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import org.apache.jena.datatypes.xsd.XSDDatatype;
import org.apache.jena.graph.Node;
import org.apache.jena.sparql.SystemARQ;
import org.apache.jena.sparql.expr.*;
import org.apache.jena.sparql.expr.nodevalue.NodeValueOps;

final class Tolerances {
    private static final int DECIMAL_PLACES = 18;
    private static final List<Call.Rule> RULES = List.of(
        new Call.Rule("canonical-literals", Tolerances::lowercaseLanguage),
        new Call.Rule("number-to-string", Tolerances::castNumberToString),
        new Call.Rule("duration-products", Tolerances::multiplyDurations),
        new Call.Rule("number-range", Tolerances::checkRange),
        new Call.Rule("casts-by-digits", Tolerances::castByDigits),
        new Call.Rule("decimal-places", Tolerances::limitDecimalPlaces),
        new Call.Rule("decimal-to-double", Tolerances::convertLongDecimals),
        new Call.Rule("no-order-of-nan", Tolerances::refuseOrderOfNan),
        new Call.Rule("regex-classes", Tolerances::widenRegexClasses),
        new Call.Rule("jena-derived-results", JenaFaults::computeInBaseType),
        new Call.Rule("jena-substring", JenaFaults::startSubstringAtOne),
        new Call.Rule("jena-type-errors", JenaFaults::reportTypeErrors),
        new Call.Rule("jena-parts-of-durations", JenaFaults::refusePartsOfDurations),
        new Call.Rule("jena-large-rounding", JenaFaults::keepLargeNumbersWhenRounding),
        new Call.Rule("jena-float-casts", JenaFaults::widenFloat),
        new Call.Rule("jena-cast-spaces", JenaFaults::trimBeforeCast),
        new Call.Rule("jena-negative-zero", JenaFaults::keepSignOfZero),
        new Call.Rule("jena-order-of-zeros", JenaFaults::compareZerosAsEqual),
        new Call.Rule("jena-long-fractions", JenaFaults::checkFractionOfSecond),
        new Call.Rule("jena-duration-sums", JenaFaults::addDurations),
        new Call.Rule("jena-time-order", JenaFaults::compareAsDateTimes),
        new Call.Rule("jena-timestamps", JenaFaults::compareTimestampsAsDateTimes),
        new Call.Rule("no-implicit-timezone", Tolerances::distinguishLocalTimes),
        new Call.Rule("time-arithmetic", Tolerances::addTimes));

    private static Set<String> names = Set.of();

    /** The enabled rules. */
    static List<Call.Rule> rules = List.of();

    /** Whether the standard allows several results for the current request. */
    static boolean isUndetermined;

    static void enable(Set<String> tolerances) {
        names = tolerances;
        rules = RULES.stream().filter(rule -> allows(rule.name())).toList();
        SystemARQ.ValueExtensions = allows("more-comparisons");
        SystemARQ.StrictDateTimeFO = !allows("no-implicit-timezone");
    }

    static boolean allows(String name) {
        return names.contains(name);
    }

    /** Converts a constant, or the result of an expression, to the term that the broker's store has for it. */
    static Node store(Node term) {
        if (!term.isLiteral() || !allows("canonical-literals")) return term;
        NodeValue value = NodeValue.makeNode(term);
        if (allows("decimal-places") && isDecimal(value)) {
            value = NodeValue.makeDecimal(value.getDecimal().setScale(DECIMAL_PLACES, RoundingMode.DOWN));
        }
        return CanonicalForm.of(value);
    }

    /** Raises an error for a value that has no effective boolean value in the broker. */
    static void checkCondition(NodeValue value) {
        if (allows("no-truth-of-labels") && value.isLangString()) throw new ExprEvalException("not a condition");
    }

    /** Notes whether the standard leaves the order of two different sort keys open. */
    static void checkOrder(NodeValue first, NodeValue second) {
        if (!allows("open-order")) return;
        if (first.isBlank() && second.isBlank()) isUndetermined = true;
        if (first.isLiteral() && second.isLiteral()) {
            try {
                int order = NodeValue.compare(JenaFaults.toDateTime(first), JenaFaults.toDateTime(second));
                boolean isStrict = Math.abs(order) == 1 && order == NodeValue.compare(first, second);
                boolean areZeros = JenaFaults.isZero(first) && JenaFaults.isZero(second);
                if (first.isLangString() || areZeros || !isStrict) isUndetermined = true;
            } catch (ExprEvalException error) {
                isUndetermined = true;
            }
        }
    }

    private static NodeValue lowercaseLanguage(Call call) {
        NodeValue result = call.proceed();
        return call.is("lang") ? NodeValue.makeString(result.getString().toLowerCase(Locale.ROOT)) : result;
    }

    private static NodeValue castNumberToString(Call call) {
        if (!call.is("xsd:string") || !call.first().isNumber() || call.first().isDecimal()) return call.proceed();
        return NodeValue.makeString(call.first().asNode().getLiteralLexicalForm());
    }

    private static NodeValue checkRange(Call call) {
        NodeValue result = call.proceed();
        boolean overflows = result.isInteger()
            ? result.getInteger().bitLength() > 63
            : result.isDecimal() && result.getDecimal().movePointRight(DECIMAL_PLACES).toBigInteger().bitLength() > 127;
        if (overflows) throw new ExprEvalException("overflow");
        return result;
    }

    private static NodeValue castByDigits(Call call) {
        NodeValue number = call.first();
        boolean isFloatingPoint = number.isNumber() && !number.isDecimal() && Double.isFinite(number.getDouble());
        if (!call.is("xsd:decimal") || !isFloatingPoint) return call.proceed();
        var digits = new BigDecimal(number.asString());
        if (digits.scale() > DECIMAL_PLACES) {
            digits = new BigDecimal(number.getDouble()).setScale(DECIMAL_PLACES, RoundingMode.HALF_DOWN);
        }
        return call.with(0, NodeValue.makeDecimal(digits)).proceed();
    }

    private static NodeValue limitDecimalPlaces(Call call) {
        NodeValue result = call.proceed();
        if (!call.is("*", "/") || !isDecimal(result)) return result;
        return NodeValue.makeDecimal(call.is("*")
            ? result.getDecimal().setScale(DECIMAL_PLACES, RoundingMode.HALF_EVEN)
            : call.first().getDecimal().divide(call.last().getDecimal(), DECIMAL_PLACES, RoundingMode.DOWN));
    }

    private static NodeValue convertLongDecimals(Call call) {
        boolean hasDouble = call.arguments().stream().anyMatch(value -> value.isDouble() && !value.isFloat());
        boolean promotes = hasDouble && (call.is("+", "-", "*", "/") || call.isComparison());
        if (!promotes && !call.is("xsd:double")) return call.proceed();
        return call.map(value -> {
            if (!isDecimal(value) || value.getDecimal().precision() <= 15) return value;
            BigDecimal number = value.getDecimal();
            return NodeValue.makeDouble(number.unscaledValue().doubleValue() / Math.pow(10, number.scale()));
        }).proceed();
    }

    private static NodeValue refuseOrderOfNan(Call call) {
        boolean hasNan = call.arguments().stream().anyMatch(v -> v.isNumber() && Double.isNaN(v.getDouble()));
        if (hasNan && call.is("<", "<=", ">", ">=") && !call.first().equals(call.last())) {
            throw new ExprEvalException("NaN has no order");
        }
        return call.proceed();
    }

    private static NodeValue widenRegexClasses(Call call) {
        if (!call.is("regex", "replace") || !call.arguments().get(1).isString()) return call.proceed();
        String pattern = call.arguments().get(1).getString();
        pattern = pattern.replace("\\w", "[\\p{L}\\p{Nd}_]").replace("\\W", "[^\\p{L}\\p{Nd}_]");
        boolean hasFlags = call.arguments().size() == (call.is("regex") ? 3 : 4);
        if (hasFlags && call.last().asString().contains("i")) pattern = pattern.replace("\\p{Lu}", "[\\p{Lu}\\p{Ll}]");
        return call.with(1, NodeValue.makeString(pattern)).proceed();
    }

    private static NodeValue distinguishLocalTimes(Call call) {
        boolean isOpen = call.is("=", "!=") && call.first().isDateTime() && call.last().isDateTime()
            && call.first().getDateTime().compare(call.last().getDateTime()) == Expr.CMP_INDETERMINATE;
        return isOpen ? NodeValue.booleanReturn(call.is("!=")) : call.proceed();
    }

    private static NodeValue addTimes(Call call) {
        if (call.function() instanceof E_UnaryMinus && call.first().isDuration()) {
            String text = call.first().asString();
            String negated = text.startsWith("-") ? text.substring(1) : "-" + text;
            return NodeValue.makeNode(negated, null, call.first().getDatatypeURI());
        }
        boolean isTemporal = call.first().hasDateTime() || call.first().isDuration();
        if (!isTemporal || !call.is("+", "-") || call.arguments().size() != 2) return call.proceed();
        if (call.is("+") && call.first().isDuration() && call.last().hasDateTime()) {
            return addTimes(call.with(0, call.last()).with(1, call.first()));
        }
        if (call.first().isTime() && call.last().isYearMonthDuration()) throw new ExprEvalException("no months");
        if (call.last().hasDateTime() && call.first().isTime() != call.last().isTime()) {
            throw new ExprEvalException("a time of day and a date have no difference");
        }
        NodeValue result;
        try {
            result = call.is("+")
                ? NodeValueOps.additionNV(call.first(), call.last())
                : NodeValueOps.subtractionNV(call.first(), call.last());
        } catch (IllegalStateException error) {
            throw new ExprEvalException("a duration cannot have months and days of opposite signs");
        }
        if (call.last().isDuration()) return result;
        return NodeValue.makeNode(result.asString(), XSDDatatype.XSDdayTimeDuration);
    }

    /** Multiplies and divides durations of days and time. The generated requests have no others in a product. */
    private static NodeValue multiplyDurations(Call call) {
        if (!call.is("*", "/") || call.arguments().stream().noneMatch(JenaFaults::hasOnlyDaysAndTime)) {
            return call.proceed();
        }
        if (call.is("*") && call.first().isNumber()) {
            return multiplyDurations(call.with(0, call.last()).with(1, call.first()));
        }
        boolean isRatio = call.is("/") && JenaFaults.hasOnlyDaysAndTime(call.last());
        boolean isScaled = call.last().isNumber() && Double.isFinite(call.last().getDouble());
        if (!JenaFaults.hasOnlyDaysAndTime(call.first()) || !(isRatio || isScaled)) {
            throw new ExprEvalException("the operator is not defined for these values");
        }
        BigDecimal left = countSeconds(call.first());
        BigDecimal right = isRatio ? countSeconds(call.last()) : new BigDecimal(call.last().asString());
        if (call.is("/") && right.signum() == 0) throw new ExprEvalException("division by zero");
        if (isRatio) return NodeValue.makeDecimal(left.divide(right, DECIMAL_PLACES, RoundingMode.DOWN));
        BigDecimal seconds = call.is("*")
            ? left.multiply(right).setScale(DECIMAL_PLACES, RoundingMode.HALF_EVEN)
            : left.divide(right, DECIMAL_PLACES, RoundingMode.HALF_EVEN);
        String text = (seconds.signum() < 0 ? "-PT" : "PT") + seconds.abs().stripTrailingZeros().toPlainString() + "S";
        return NodeValue.makeNode(text, null, call.first().getDatatypeURI());
    }

    private static BigDecimal countSeconds(NodeValue value) {
        var duration = java.time.Duration.parse(value.asString());
        return BigDecimal.valueOf(duration.getSeconds()).add(BigDecimal.valueOf(duration.getNano(), 9));
    }

    // In Jena, a number also has the types to which it can be promoted.
    private static boolean isDecimal(NodeValue value) {
        return value.isDecimal() && !value.isInteger();
    }
}
