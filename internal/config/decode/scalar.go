package decode

import (
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/timespan"
)

// MaxCount is the limit for counts that have no more specific one.
const MaxCount = 1_000_000

// These functions decode the basic types. They never convert between types, so "1" is not a number.
var (
	Text   = ofType[string]("must be a string in quotes")
	Texts  = Expect(List(Text, ""), `must be a list of strings, such as ["a", "b"]`)
	Bool   = ofType[bool]("must be true or false")
	number = ofType[*big.Float]("must be a number, without quotes")
)

// NonEmpty decodes a string. It rejects the empty string, which would be mistaken for an absent attribute.
func NonEmpty(v any) (string, error) {
	if v == "" {
		return "", errors.New("must not be empty")
	}
	return Text(v)
}

// OneOf decodes one of the given strings.
func OneOf(choices ...string) Func[string] {
	return func(v any) (string, error) {
		s, err := Text(v)
		if err == nil && !slices.Contains(choices, s) {
			err = fmt.Errorf(`is %q, but must be one of "%s"`, s, strings.Join(choices, `", "`))
		}
		return s, err
	}
}

// Parsed parses the string from f. The format of the error has one verb, for the string.
func Parsed[T any](f Func[string], parse func(string) (T, error), format string) Func[T] {
	return Then(f, func(s string) (T, error) {
		result, err := parse(s)
		if err != nil {
			err = fmt.Errorf(format, s)
		}
		return result, err
	})
}

// Scalar converts a string, number or boolean to a string, as Nomad does for args and env.
func Scalar(v any) (string, error) {
	switch v := v.(type) {
	case string:
		return v, nil
	case bool, *big.Float:
		encoded, err := JSON(v)
		return string(encoded), err
	}
	return "", errors.New("must be a string")
}

// Int decodes an integer that fits in 32 bits.
var Int = Then(number, func(f *big.Float) (int, error) {
	n, accuracy := f.Int64()
	switch {
	case !f.IsInt():
		return 0, errors.New("must be a whole number")
	case accuracy != big.Exact || n != int64(int32(n)):
		return 0, errors.New("is too large")
	}
	return int(n), nil
})

// Float decodes any number.
var Float = Then(number, func(f *big.Float) (float64, error) {
	x, _ := f.Float64()
	return x, nil
})

// Between limits the result of f to an inclusive range.
func Between[T int | float64 | time.Duration](f Func[T], low, high T) Func[T] {
	return Check(f, func(n T) error {
		if n < low || n > high {
			return fmt.Errorf("is %v, but must be between %v and %v", n, low, high)
		}
		return nil
	})
}

// Duration decodes a duration from 0 to gang.MaxDuration, so that a sum of several cannot overflow.
func Duration(v any) (time.Duration, error) {
	s, ok := v.(string)
	d, err := timespan.Parse(s)
	switch {
	case !ok:
		err = errors.New(`must be a duration in quotes, such as "90s", "1h30m" or "7d"`)
	case err != nil:
		err = fmt.Errorf(`is %q, but must be a duration, such as "90s", "1h30m" or "7d"`, s)
	case d < 0:
		err = fmt.Errorf("is %q, but must not be negative", s)
	case d > gang.MaxDuration:
		err = fmt.Errorf("is %q, but must be at most 10 years, 3650d", s)
	}
	return d, err
}

// MiB decodes a size in MiB. It rounds down, so that "80GB" does not request more than an 80 GB card has.
func MiB(limit int) Func[int] {
	return Then(ofType[string](`must be a size in quotes, such as "60GiB" or "80GB"`), func(s string) (int, error) {
		mib, ok := gang.ParseMiB(s)
		switch {
		case !ok:
			return 0, fmt.Errorf(`is %q, but must be a size, such as "60GiB" or "80GB"`, s)
		case mib > float64(limit):
			return 0, fmt.Errorf("is %q, but must be at most %dTiB", s, limit>>20)
		}
		return int(mib), nil
	})
}

// Size decodes a size of up to 1 TiB, and returns it in MiB.
var Size = MiB(1 << 20)
