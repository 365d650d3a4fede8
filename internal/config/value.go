package config

import (
	"fmt"
	"time"

	"github.com/zclconf/go-cty/cty"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
)

const (
	maxCount    = decode.MaxCount
	maxDuration = gang.MaxDuration
	// maxTimeout is longer than any timeout that an operator could intend.
	maxTimeout = 24 * time.Hour
)

// multiplier decodes a factor, a speed or a weight.
var multiplier = decode.Between(decode.Float, 1e-3, 1e6)

// These functions are shorthands for the most common setters.

func text(into *string) decode.Setter            { return decode.Into(into, decode.Text) }
func nonEmptyText(into *string) decode.Setter    { return decode.Into(into, decode.NonEmpty) }
func texts(into *[]string) decode.Setter         { return decode.Into(into, decode.Texts) }
func boolean(into *bool) decode.Setter           { return decode.Into(into, decode.Bool) }
func size(intoMiB *int) decode.Setter            { return decode.Into(intoMiB, decode.Size) }
func factor(into *float64) decode.Setter         { return decode.Into(into, multiplier) }
func duration(into *time.Duration) decode.Setter { return decode.Into(into, decode.Duration) }
func timeout(into *time.Duration) decode.Setter {
	return durationBetween(into, time.Second, maxTimeout)
}

// explicitDuration is like duration, but also sets *given, so that the caller can tell an explicit value from the default.
func explicitDuration(into *time.Duration, given *bool) decode.Setter {
	return decode.Into(into, decode.Then(decode.Duration, func(d time.Duration) (time.Duration, error) {
		*given = true
		return d, nil
	}))
}

func oneOf(into *string, choices ...string) decode.Setter {
	return decode.Into(into, decode.OneOf(choices...))
}

func intBetween(into *int, low, high int) decode.Setter {
	return decode.Into(into, decode.Between(decode.Int, low, high))
}

func floatBetween(into *float64, low, high float64) decode.Setter {
	return decode.Into(into, decode.Between(decode.Float, low, high))
}

func durationBetween(into *time.Duration, low, high time.Duration) decode.Setter {
	return decode.Into(into, decode.Between(decode.Duration, low, high))
}

// durationOrUnlimited decodes a duration, or "unlimited" as gang.UnlimitedWait.
func durationOrUnlimited(value any) (time.Duration, error) {
	if value == "unlimited" {
		return gang.UnlimitedWait, nil
	}
	d, err := decode.Duration(value)
	if err != nil {
		return 0, fmt.Errorf(`%w; "unlimited" is also valid`, err)
	}
	return d, nil
}

// plainValue converts a literal HCL value to the plain Go value that package decode expects. Any other value becomes nil.
func plainValue(v cty.Value) any {
	switch t := v.Type(); {
	case v.IsNull() || !v.IsKnown():
	case t == cty.String:
		return v.AsString()
	case t == cty.Bool:
		return v.True()
	case t == cty.Number:
		return v.AsBigFloat()
	case t.IsTupleType():
		var list []any
		for _, element := range v.AsValueSlice() {
			list = append(list, plainValue(element))
		}
		return list
	case t.IsObjectType():
		object := make(map[string]any)
		for key := range t.AttributeTypes() {
			object[key] = plainValue(v.GetAttr(key))
		}
		return object
	}
	return nil
}
