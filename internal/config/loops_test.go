package config

import (
	"fmt"
	"strings"
	"testing"
)

// expandAsParam evaluates an expression as the parameter "a" of a gang, and returns the gang's parameters as JSON. The
// file is named "f", and the expression is on line 10, so a diagnostic about it starts with "f:10:".
func expandAsParam(value string) (string, error) {
	spec, err := expandGang("f", `locals {
  k      = range(1000)
  grid   = [for i in local.k : [for j in local.k : j] if false]
  ragged = [for i in local.k : range(i == 0 ? 1000 : 0)]
  text   = join("", [for i in local.k : "0123456789"])
}
`+gangWithAttributes("params = { a = "+value+" }"), VariableInputs{})
	return string(spec.Params), err
}

func TestExpandVariables_RefusesLargeLoops(t *testing.T) {
	const million, billion = "at least 1000000 iterations", "at least 1000000000 iterations"
	for value, want := range map[string]string{
		`[for i in range(1000) : [for j in range(1000) : i * j]]`:                       million,
		`{ for i in local.k : i => { for j in local.k : j => j } }`:                     million,
		`flatten([for i in local.k : [for j in local.k : "${i}-${j}"]])`:                million,
		`"%{ for i in local.k }%{ for j in local.k }${j}%{ endfor }%{ endfor }"`:        million,
		`[for i in range(100) : [for j in range(100) : [for k in range(100) : 1]]]`:     million,
		`setproduct(local.k, local.k)`:                                                  million,
		`[for pair in setproduct([local.k, local.k]...) : pair[0]]`:                     million,
		`[for i in local.k : setproduct(range(10), range(100))]`:                        million,
		`try(length(setproduct(local.k, local.k, local.k)), 0)`:                         billion,
		`length([for i in local.k : [for j in local.k : [for k in local.k : k if k]]])`: billion,
		`[for i in local.k : local.text]`:                                               "f:10: Expression result too large",
		`[for i in local.k : local.k]`:                                                  "f:10: Expression result too large",
	} {
		if _, err := expandAsParam(value); !strings.Contains(fmt.Sprint(err), want) || strings.Count(err.Error(), "f:10:") != 1 {
			t.Errorf("%s: got %v, want exactly one diagnostic, containing %q", value, err, want)
		}
	}
}

func TestExpandVariables_RefusesLargeLoopsInLocals(t *testing.T) {
	src := "locals {\n a = [for i in range(1000) : [for j in range(1000) : j]]\n b = concat(local.a, [])\n}\n" + gangWithAttributes("params = { a = local.b }")
	if _, err := expandGang("f", src, VariableInputs{}); !strings.HasPrefix(fmt.Sprint(err), "f:2: Too many loop iterations") {
		t.Errorf("got %v, want an error about too many loop iterations at line 2", err)
	}
}

// Loops whose results are filtered or reduced may exceed maxOutputIterations. 730 * 730 is just above that limit.
func TestExpandVariables_AcceptsLoopsWithSmallResults(t *testing.T) {
	for value, want := range map[string]string{
		`local.grid`: "[]",
		`flatten([for i in range(730) : [for j in range(730) : j if false]])`:                              "[]",
		`"%{ for i in range(730) }%{ for j in range(730) }%{ if false }x%{ endif }%{ endfor }%{ endfor }"`: `""`,
		`length([for i in range(730) : [for j in range(730) : j]])`:                                        "730",
		`flatten([for row in local.ragged : [for j in row : 1]])`:                                          "[" + strings.Repeat("1,", 999) + "1]",
		`setproduct(local.k, local.k, [])`:                                                                 "[]",
		`setproduct([1, 2], ["a"])`:                                                                        `[[1,"a"],[2,"a"]]`,
	} {
		if got, err := expandAsParam(value); err != nil || got != `{"a":`+want+`}` {
			t.Errorf("%s: got %.80s, %v; want a = %.80s and no error", value, got, err, want)
		}
	}
}
