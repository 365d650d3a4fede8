// Package timespan parses the durations and past times that users write: Go's syntax, extended with days.
package timespan

import (
	"errors"
	"flag"
	"fmt"
	"math"
	"regexp"
	"time"
)

// withDays captures a sign, a number of days, and the smaller units that follow.
var withDays = regexp.MustCompile(`^([-+]?)([0-9.]+)d([0-9.].*[^0-9])?$`)

// Parse accepts everything that time.ParseDuration does, plus a leading number of 24-hour days: "7d", "1d12h", "0.5d".
func Parse(text string) (time.Duration, error) {
	m := withDays.FindStringSubmatch(text)
	if m == nil {
		return time.ParseDuration(text)
	}
	hours, err := time.ParseDuration(m[2] + "h")
	var rest time.Duration
	if err == nil && m[3] != "" {
		rest, err = time.ParseDuration(m[3])
	}
	if err != nil || hours > (math.MaxInt64-rest)/24 {
		return 0, fmt.Errorf("invalid duration %q", text)
	}
	if m[1] == "-" {
		return -(24*hours + rest), nil
	}
	return 24*hours + rest, nil
}

// Var is like flag.FlagSet.DurationVar, but accepts the syntax of Parse.
func Var(flags *flag.FlagSet, target *time.Duration, name string, defaultValue time.Duration, usage string) {
	*target = defaultValue
	flags.Var((*value)(target), name, usage)
}

type value time.Duration

func (v *value) String() string { return time.Duration(*v).String() }

func (v *value) Set(text string) error {
	d, err := Parse(text)
	if err != nil {
		return errors.New("expected a duration such as 90s, 1h30m or 7d")
	}
	*v = value(d)
	return nil
}
