package gang

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	// MaxArraySize limits the elements of an array. It equals SeqStep, so that the elements can take consecutive Seqs
	// without reaching the Seq of the next submitted gang.
	MaxArraySize  = SeqStep
	maxArrayBytes = 1024

	indexVariable = "${GANGD_ARRAY_INDEX}"
)

// ArrayElement is a gang's place in an array.
type ArrayElement struct {
	// ID names the array. No gang has this ID.
	ID    ID  `json:"id"`
	Index int `json:"index"`
	Size  int `json:"size"`
	// MaxParallel limits how many elements are scheduled concurrently. 0 means no limit.
	MaxParallel int `json:"max_parallel,omitempty"`
}

// Element returns the ID of an element of this array: draft-3-k3v9qd2m for draft-k3v9qd2m.
func (id ID) Element(index int) ID {
	name := strings.TrimSuffix(string(id), id.Suffix())
	return ID(name + strconv.Itoa(index) + "-" + id.Suffix())
}

// Suffix returns the unique suffix of an ID. An array and its elements have the same suffix, and no other gangs share one.
func (id ID) Suffix() string { return string(id[max(0, len(id)-UniqueLen):]) }

var (
	arrayRule = regexp.MustCompile(`^([^%]+)(?:%\s*([1-9]\d{0,8}))?$`)
	rangeRule = regexp.MustCompile(`^(\d{1,9})(?:-(\d{1,9})(?::([1-9]\d{0,8}))?)?$`)

	errArraySyntax = errors.New(`must list indexes and ascending ranges, with an optional limit, such as "0-99", "1,3,5", "0-30:5" or "0-99%10"`)
)

// ParseArray reads the syntax of Slurm's --array option. The indexes are sorted and distinct.
func ParseArray(text string) (indexes []int, maxParallel int, err error) {
	if len(text) > maxArrayBytes {
		return nil, 0, fmt.Errorf("is longer than %d bytes", maxArrayBytes)
	}
	match := arrayRule.FindStringSubmatch(text)
	if match == nil {
		return nil, 0, errArraySyntax
	}
	for part := range strings.SplitSeq(match[1], ",") {
		m := rangeRule.FindStringSubmatch(strings.TrimSpace(part))
		if m == nil {
			return nil, 0, errArraySyntax
		}
		first := parseDigits(m[1])
		last := parseDigits(cmp.Or(m[2], m[1]))
		step := max(1, parseDigits(m[3]))
		if last < first {
			return nil, 0, errArraySyntax
		}
		for i := first; i <= last; i += step {
			indexes = append(indexes, i)
			if len(indexes) > MaxArraySize {
				return nil, 0, fmt.Errorf("has more than %d elements; split it into several arrays", MaxArraySize)
			}
		}
	}
	slices.Sort(indexes)
	return slices.Compact(indexes), parseDigits(match[2]), nil
}

// parseDigits converts a regular expression's match of up to nine digits to a number. It returns 0 for an empty match.
func parseDigits(match string) int {
	n, _ := strconv.Atoi(match)
	return n
}

// Indexes returns the indexes of the gang's array, or nil if it has no valid array.
func (s *Spec) Indexes() []int {
	indexes, _, _ := ParseArray(s.Array)
	return indexes
}

// Count returns the number of gangs that submitting s creates.
func (s *Spec) Count() int { return max(1, len(s.Indexes())) }

// CountGangs returns the number of gangs that a submission creates.
func CountGangs(specs []Spec) int {
	n := 0
	for i := range specs {
		n += specs[i].Count()
	}
	return n
}

func (s *Spec) validateArray(f *fieldErrors) {
	if s.Array == "" {
		return
	}
	indexes, _, err := ParseArray(s.Array)
	if err != nil {
		f.addInvalid("array", "%v", err)
	} else if maxLen := MaxNameLen - 1 - len(strconv.Itoa(slices.Max(indexes))); len(s.Name) > maxLen {
		f.addInvalid("name", "must have at most %d characters, to leave room for the array index", maxLen)
	}
}

var jsonString = regexp.MustCompile(`"(?:[^"\\]|\\.)*"(?:\s*:)?`)

// ParamsAt returns the params with ${GANGD_ARRAY_INDEX} replaced by index in all string values. A string that
// consists only of that variable becomes a JSON number.
func (s *Spec) ParamsAt(index int) []byte {
	variable := []byte(indexVariable)
	number := []byte(strconv.Itoa(index))
	if !bytes.Contains(s.Params, variable) {
		return s.Params
	}
	return jsonString.ReplaceAllFunc(s.Params, func(quoted []byte) []byte {
		switch {
		case bytes.HasSuffix(quoted, []byte(":")):
			return quoted
		case string(quoted) == `"`+indexVariable+`"`:
			return number
		}
		return bytes.ReplaceAll(quoted, variable, number)
	})
}

// ArrayAction is a change to all elements of an array.
type ArrayAction string

// The actions.
const (
	CancelArray  ArrayAction = "cancel"
	HoldArray    ArrayAction = "hold"
	ReleaseArray ArrayAction = "release"
)
