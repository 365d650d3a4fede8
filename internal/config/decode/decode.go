// Package decode converts the values of HCL and JSON attributes to checked Go values.
//
// An input is nil, a string, a bool, a *big.Float, a []any or a map[string]any, so the package needs no
// parser. An error completes a sentence that starts with the attribute's name: "must be true or false".
package decode

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// Func decodes a value. Its result is meaningless if it returns an error.
type Func[T any] = func(value any) (T, error)

// Setter decodes a value and stores it.
type Setter = func(value any) error

// Into returns a setter that stores the result of f in destination. An invalid value leaves the destination unchanged.
func Into[T any](destination *T, f Func[T]) Setter {
	return func(v any) error {
		result, err := f(v)
		if err == nil {
			*destination = result
		}
		return err
	}
}

// Then returns a decoder that passes the result of f through convert.
func Then[T, U any](f Func[T], convert func(T) (U, error)) Func[U] {
	return func(v any) (zero U, _ error) {
		result, err := f(v)
		if err != nil {
			return zero, err
		}
		return convert(result)
	}
}

// Check returns a decoder that validates the result of f with check.
func Check[T any](f Func[T], check func(T) error) Func[T] {
	return Then(f, func(result T) (T, error) { return result, check(result) })
}

// Where returns a decoder that fails unless the result of f satisfies valid. The error's format has one verb, for the result.
func Where[T any](f Func[T], valid func(T) bool, format string) Func[T] {
	return Check(f, func(result T) error {
		if !valid(result) {
			return fmt.Errorf(format, result)
		}
		return nil
	})
}

// Expect returns a decoder that replaces every error of f with message.
func Expect[T any](f Func[T], message string) Func[T] {
	return func(v any) (T, error) {
		result, err := f(v)
		if err != nil {
			err = errors.New(message)
		}
		return result, err
	}
}

// Pointer returns a decoder that yields a pointer to the result of f. It is for attributes whose zero value differs
// from their absence.
func Pointer[T any](f Func[T]) Func[*T] {
	return Then(f, func(result T) (*T, error) { return &result, nil })
}

// List decodes each element of a list. The message is the error for any other value. An empty list gives nil.
func List[T any](element Func[T], message string) Func[[]T] {
	return Then(ofType[[]any](message), func(values []any) (list []T, _ error) {
		for _, v := range values {
			one, err := element(v)
			if err != nil {
				return nil, err
			}
			list = append(list, one)
		}
		return list, nil
	})
}

// Map decodes each value of an object.
func Map[T any](element Func[T], example string) Func[map[string]T] {
	return Entries(func(_ string, v any) (T, error) { return element(v) }, example)
}

// Entries is like Map, but also passes each key. It reports the first invalid entry in key order.
func Entries[T any](entry func(key string, value any) (T, error), example string) Func[map[string]T] {
	return func(v any) (_ map[string]T, err error) {
		object, ok := v.(map[string]any)
		if !ok {
			return nil, fmt.Errorf("must be an object, such as %s", example)
		}
		result := make(map[string]T, len(object))
		for _, key := range slices.Sorted(maps.Keys(object)) {
			result[key], err = entry(key, object[key])
			if err != nil {
				return nil, fmt.Errorf("contains %q, which %w", key, err)
			}
		}
		return result, nil
	}
}

// ofType returns a decoder that accepts only values of type T, and fails with message for any other.
func ofType[T any](message string) Func[T] {
	return func(v any) (T, error) {
		result, ok := v.(T)
		if !ok {
			return result, errors.New(message)
		}
		return result, nil
	}
}
