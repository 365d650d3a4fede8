package video

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Money is an amount in millionths of the configured currency, so that sums are exact.
type Money int64

const moneyUnit = 1_000_000

// MaxMoney is the largest valid price or budget.
const MaxMoney Money = 1_000_000_000 * moneyUnit

// ParseMoney reads an amount such as "0.0125".
func ParseMoney(text string) (Money, error) {
	whole, fraction, _ := strings.Cut(text, ".")
	if len(fraction) > 6 || whole == "" || strings.ContainsAny(text, "+-_eExX ") || strings.HasSuffix(text, ".") {
		return 0, fmt.Errorf("amount %q: want a number with up to 6 decimals, such as 0.0125", text)
	}
	units, err := strconv.ParseInt(whole+fraction+strings.Repeat("0", 6-len(fraction)), 10, 64)
	if err != nil || Money(units) > MaxMoney {
		return 0, fmt.Errorf("amount %q: want a number up to %s, such as 0.0125", text, MaxMoney)
	}
	return Money(units), nil
}

// String formats the amount with at least two decimals, and no further trailing zeros.
func (m Money) String() string {
	sign := ""
	if m < 0 {
		sign = "-"
		m = -m
	}
	fraction := strings.TrimRight(fmt.Sprintf("%06d", m%moneyUnit), "0")
	return fmt.Sprintf("%s%d.%s%s", sign, m/moneyUnit, fraction, strings.Repeat("0", max(0, 2-len(fraction))))
}

// times multiplies a price by a quantity. The result is rounded to a millionth, and capped at MaxMoney.
func (m Money) times(amount float64) Money {
	return Money(min(math.Round(float64(m)*amount), float64(MaxMoney)))
}
