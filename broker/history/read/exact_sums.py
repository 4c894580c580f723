"""The decimal sums and means of readings, recovered from the sums of their doubles.

Ten times 0.2 gives 1.9999999999999998 in doubles. Adding decimals instead would cost several times as much, and the
stored totals of days are doubles anyway. But the error of such a sum has a known bound: each number is rounded once
when it is parsed, and once in each addition that it passes through. If the readings have few enough decimal places,
only one number with that many places lies within the bound, and it is the exact sum. For n readings with d decimal
places and absolute values of up to M, that is certain while n * n * M * 10**d is below 10**15, or below 10**12 if they
have both signs.

The smallest and the largest reading serve as a sample. The sum keeps at least their decimal places, so readings that
use all digits of a double are not rounded at all.

If readings of both signs cancel out, the bound can be far above the real error, and above the readings' last place. So
a sum is only moved as far as readings of one sign would explain, or by a thousandth of its new last place.
"""

from __future__ import annotations

from fractions import Fraction
from math import floor, isfinite, log10, ulp

_ROUNDING_ERROR = 2.0**-53  # of one operation, relative to its result
_MAX_EXACT_INTEGER = 2.0**53
_SIGNIFICANT_DIGITS = 14  # of a meter's use
_SCALES = [float(10**places) for places in range(23)]  # the powers of ten that a double has exactly
_EVIDENT_PLACES = 3  # a run of this many zeros or nines is taken to be rounding error
_MIN_USUAL_ERROR = 1 / _SCALES[-1]


def compute_sum_and_mean(
    total: float, count: int, minimum: float, maximum: float, addition_count: int
) -> tuple[float, float | None]:
    """Return the sum and the mean of `count` numbers, given their floating-point `total` and their extremes.

    `addition_count` is the largest number of additions that one number has passed through. If the total has
    overflowed, the mean is None.
    """
    if count == 1:
        return total, total
    if not isfinite(total):
        return total, None
    absolute_total = abs(total)
    if minimum < 0 < maximum:
        absolute_total = count * (maximum if maximum > -minimum else -minimum)  # noqa: FURB136 - a call costs more
    error = absolute_total * _ROUNDING_ERROR * (addition_count + 2)
    if error < 5e-8 and -error <= total - (millionths := round(total * 1e6)) / 1e6 <= error:
        # Most readings have at most six decimal places, and need no search for their number.
        total = millionths / 1e6
        mean = millionths / (10**6 * count)
    elif _MIN_USUAL_ERROR < error < 0.5:
        # This runs for each interval, so it scales the numbers itself: `round` with places is many times slower.
        scale = _SCALES[floor(-log10(2 * error))]
        while (minimum * scale + 0.5) // 1 / scale != minimum or (maximum * scale + 0.5) // 1 / scale != maximum:
            scale *= 10
            if absolute_total * scale > _MAX_EXACT_INTEGER:
                mean = total / count
                break
        else:
            units = round(total * scale)
            if abs(total - units / scale) <= abs(total) * _ROUNDING_ERROR * (addition_count + 2):
                total = units / scale
                mean = units / (int(scale) * count)  # Python rounds the quotient of two integers correctly
            else:
                total, mean = _search_decimal_total(total, count, (minimum, maximum), absolute_total, error)
    else:
        total, mean = _search_decimal_total(total, count, (minimum, maximum), absolute_total, error)
    if mean < minimum:
        return total, minimum
    return total, maximum if mean > maximum else mean  # noqa: FURB136 - a call costs more


def _search_decimal_total(
    total: float, count: int, samples: tuple[float, float], absolute_total: float, error: float
) -> tuple[float, float]:
    """Return the sum and the mean by trying ever more places. This also works where doubles cannot scale exactly."""
    if error and isfinite(error):
        likely_error = error * (max(abs(total), *map(abs, samples)) / absolute_total)
        min_places = floor(-log10(2 * error)) - _EVIDENT_PLACES
        if absolute_total < _MAX_EXACT_INTEGER:
            min_places = max(min_places, 0)
        for places in range(min_places, floor(-log10(ulp(absolute_total))) + 1):
            rounded = round(total, places) + 0.0  # The addition turns -0.0 into 0.0.
            tolerance = min(error, max(likely_error, 10.0 ** -(places + _EVIDENT_PLACES)))
            if abs(total - rounded) <= tolerance and all(round(sample, places) == sample for sample in samples):
                return rounded, float(Fraction(repr(rounded)) / count)
    return total, total / count


def round_use(use: float, reading: float = 0.0) -> float:
    """Remove the floating-point error from a meter's use, as in 50766.376 - 50000 = 766.3759999999966.

    That error grows with the readings, so the precision is relative to `reading`. Whole digits are never rounded.
    """
    if not use % 1 > 0:  # also for infinity and NaN
        return use
    whole_digits = floor(log10(max(abs(use), reading))) + 1
    return round(use, max(0, _SIGNIFICANT_DIGITS - whole_digits)) + 0.0  # The addition turns -0.0 into 0.0.
