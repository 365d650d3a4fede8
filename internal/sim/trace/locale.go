package trace

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Locale resolves ambiguous values, such as 1,234 and 01/02/2024. Such a value is an error if the field that resolves
// it is empty.
type Locale struct {
	Decimal   string // Decimal is "point" or "comma".
	DateOrder string // DateOrder is "dmy" or "mdy".

	// commaSeparated is set for comma-separated and SWF files. Such files are assumed to use a decimal point, unless
	// their values show otherwise.
	commaSeparated bool
}

const (
	decimalPoint, decimalComma = "point", "comma"
	dayFirst, monthFirst       = "dmy", "mdy"
)

func (l Locale) validate() error {
	if !slices.Contains([]string{"", decimalPoint, decimalComma}, l.Decimal) {
		return fmt.Errorf("invalid -decimal %s: must be point or comma", l.Decimal)
	}
	if !slices.Contains([]string{"", dayFirst, monthFirst}, l.DateOrder) {
		return fmt.Errorf("invalid -date-order %s: must be dmy or mdy", l.DateOrder)
	}
	return nil
}

// inferLocale fills in the empty fields of l from the unambiguous values in head.
func inferLocale(l Locale, f format, head string) Locale {
	l.commaSeparated = f.separator == ',' || f.swf
	sample := head[f.offset:]
	if len(head) == headBytes { // the last line is incomplete
		sample = sample[:strings.LastIndexByte(sample, '\n')+1]
	}
	for r := newRows("", strings.NewReader(sample), f, MaxBytes); r.next() == nil; {
		for _, column := range slices.Concat(requiredColumns, auxiliaryColumns, []string{ColumnEstimate, ColumnDeadline}) {
			text := r.text(column)
			l.Decimal = cmp.Or(l.Decimal, decimalOf(text))
			l.DateOrder = cmp.Or(l.DateOrder, dateOrderOf(text))
		}
	}
	return l
}

// ambiguityError is the error for a value that can be read in two ways. Its text explains how to choose one.
type ambiguityError string

func (a ambiguityError) Error() string { return "is ambiguous: " + string(a) }

var errSyntax = errors.New("invalid value")

// problemText returns the text of err if it is an ambiguityError, and expected otherwise.
func problemText(err error, expected string) string {
	if errors.As(err, new(ambiguityError)) {
		return err.Error()
	}
	return expected
}

var (
	pointNumber = regexp.MustCompile(`^\+?(\d*|[1-9]\d{0,2}(,\d\d)*([,'’\p{Zs}]\d{3})+)(\.\d*)?([eE][-+]?\d+)?$`)
	commaNumber = regexp.MustCompile(`^\+?(\d*|[1-9]\d{0,2}([.'’\p{Zs}]\d{3})+)(,\d*)?([eE][-+]?\d+)?$`)
)

// decimalOf returns the only decimal mark with which text is a number, or "".
func decimalOf(text string) string {
	if !strings.ContainsAny(text, ".,") {
		return ""
	}
	switch point, comma := pointNumber.MatchString(text), commaNumber.MatchString(text); {
	case point && !comma:
		return decimalPoint
	case comma && !point:
		return decimalComma
	}
	return ""
}

// number parses a finite, non-negative number, which may have thousands separators.
func (l Locale) number(text string) (float64, error) {
	if n, err := strconv.ParseUint(text, 10, 64); err == nil {
		return float64(n), nil
	}
	decimal := decimalOf(text)
	if decimal == "" && !pointNumber.MatchString(text) {
		return 0, errSyntax
	}
	mark := '.'
	decimal = cmp.Or(decimal, l.Decimal)
	switch {
	case decimal == decimalComma:
		mark = ','
	case decimal == "" && (strings.Contains(text, ",") || strings.Contains(text, ".") && !l.commaSeparated):
		return 0, ambiguityError("set -decimal to point or comma")
	}
	n, err := strconv.ParseFloat(strings.Map(func(r rune) rune {
		switch {
		case r == mark:
			return '.'
		case strings.ContainsRune("0123456789eE+-", r):
			return r
		}
		return -1
	}, text), 64)
	if err != nil {
		return 0, errSyntax
	}
	return n, nil
}
