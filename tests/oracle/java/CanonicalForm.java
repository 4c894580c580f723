// The spelling in which the broker's store keeps each value. It never changes the value.

import java.math.BigDecimal;
import java.math.MathContext;
import java.util.function.Predicate;
import javax.xml.datatype.DatatypeConstants;
import javax.xml.datatype.Duration;
import org.apache.jena.graph.Node;
import org.apache.jena.graph.NodeFactory;
import org.apache.jena.sparql.expr.NodeValue;

final class CanonicalForm {
    static Node of(NodeValue value) {
        Node term = value.asNode();
        String text = spell(value);
        return text == null ? term : NodeFactory.createLiteralDT(text, term.getLiteralDatatype());
    }

    private static String spell(NodeValue value) {
        if (value.isDecimal()) return spell(value.getDecimal()); // also an integer
        if (value.isFloat()) return spell(value.getFloat(), digits -> digits.floatValue() == value.getFloat());
        if (value.isDouble()) return spell(value.getDouble(), digits -> digits.doubleValue() == value.getDouble());
        if (value.isBoolean()) return String.valueOf(value.getBoolean());
        if (value.isDuration()) return spell(value.getDuration(), value.getDatatypeURI().endsWith("yearMonthDuration"));
        if (value.hasDateTime()) {
            String text = value.asNode().getLiteralLexicalForm();
            return text.replaceFirst("[+-]00:00$", "Z").replaceFirst("(\\.\\d*[1-9])0*|\\.0+", "$1");
        }
        return null;
    }

    private static String spell(BigDecimal number) {
        return number.stripTrailingZeros().toPlainString();
    }

    /** Writes the fewest digits that identify a floating-point number, without an exponent. */
    private static String spell(double number, Predicate<BigDecimal> identifies) {
        if (Double.isNaN(number)) return "NaN";
        if (Double.isInfinite(number)) return number > 0 ? "INF" : "-INF";
        if (number == 0) return 1 / number > 0 ? "0" : "-0";
        for (int precision = 1; ; precision++) {
            BigDecimal digits = new BigDecimal(number).round(new MathContext(precision));
            if (identifies.test(digits)) return spell(digits);
        }
    }

    private static String spell(Duration duration, boolean isYearMonth) {
        long months = 12L * duration.getYears() + duration.getMonths();
        long minutes = (24L * duration.getDays() + duration.getHours()) * 60 + duration.getMinutes();
        var seconds = (BigDecimal) duration.getField(DatatypeConstants.SECONDS);
        BigDecimal[] parts = (seconds == null ? BigDecimal.ZERO : seconds).divideAndRemainder(BigDecimal.valueOf(60));
        minutes += parts[0].longValueExact();
        String date = part(months / 12, "Y") + part(months % 12, "M") + part(minutes / 1440, "D");
        String time = part(minutes / 60 % 24, "H") + part(minutes % 60, "M");
        if (parts[1].signum() != 0) time += spell(parts[1]) + "S";
        if (date.isEmpty() && time.isEmpty()) return isYearMonth ? "P0M" : "PT0S";
        return (duration.getSign() < 0 ? "-P" : "P") + date + (time.isEmpty() ? "" : "T" + time);
    }

    private static String part(long count, String unit) {
        return count == 0 ? "" : count + unit;
    }
}
