package view

import (
	"cmp"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
)

// CompareNodes orders nodes by datacenter, topology domains and name. Numbers are compared by value, so n-9 precedes
// n-10.
func CompareNodes(a, b client.NodeStatus) int {
	return cmp.Or(compareNatural(a.Datacenter, b.Datacenter), slices.CompareFunc(a.Domains, b.Domains, compareNatural), compareNatural(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
}

// compareNatural compares two strings, treating each run of digits as a number.
func compareNatural(a, b string) int {
	for a != "" && b != "" {
		x, y := leadingRun(a), leadingRun(b)
		if startsWithDigit(x) && startsWithDigit(y) {
			m, n := strings.TrimLeft(x, "0"), strings.TrimLeft(y, "0")
			if c := cmp.Or(cmp.Compare(len(m), len(n)), cmp.Compare(m, n)); c != 0 {
				return c
			}
		} else if c := cmp.Compare(x, y); c != 0 {
			return c
		}
		a = a[len(x):]
		b = b[len(y):]
	}
	return cmp.Compare(len(a), len(b))
}

// leadingRun returns the longest prefix of s that has only digits, or no digits.
func leadingRun(s string) string {
	for i := range s {
		if startsWithDigit(s[i:i+1]) != startsWithDigit(s[:1]) {
			return s[:i]
		}
	}
	return s
}

func startsWithDigit(s string) bool { return s[0] >= '0' && s[0] <= '9' }
