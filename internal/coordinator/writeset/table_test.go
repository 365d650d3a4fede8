package writeset

import (
	"slices"
	"strings"
	"testing"
)

// drain returns the pending changes as "key=value"; a delete has no value.
func drain(s *Set) (out []string) {
	for _, r := range s.Take() {
		for _, c := range r.Changes() {
			out = append(out, c.Key+"="+string(c.Value))
		}
	}
	return out
}

func TestTable_WritesEachModification(t *testing.T) {
	for name, c := range map[string]struct {
		modify func(*Table[int])
		want   []string
	}{
		"loading writes nothing":  {func(*Table[int]) {}, nil},
		"the last put wins":       {func(t *Table[int]) { t.Put("a", 2); t.Put("a", 3) }, []string{"a=3"}},
		"put, then delete":        {func(t *Table[int]) { t.Put("a", 2); t.Delete("a") }, []string{"a="}},
		"delete, then put":        {func(t *Table[int]) { t.Delete("a"); t.Put("a", 2) }, []string{"a=", "a=2"}},
		"delete of an unknown ID": {func(t *Table[int]) { t.Delete("x") }, nil},
		"deletes are sorted":      {func(t *Table[int]) { t.DeleteFunc(func(int) bool { return true }) }, []string{"a=", "b="}},
	} {
		var writes Set
		table := NewTable[int](&writes, Account, strings.Clone)
		table.Load("b", 1)
		table.Load("a", 1)
		c.modify(table)
		if got := drain(&writes); !slices.Equal(got, c.want) || writes.Len() != 0 {
			t.Errorf("%s: wrote %v with %d left, want %v", name, got, writes.Len(), c.want)
		}
	}
}

func TestTake_ReturnsGangsBeforeLanes(t *testing.T) {
	var writes Set
	NewTable[int](&writes, Lane, strings.Clone).Put("lane", 1)
	NewTable[int](&writes, Gang, strings.Clone).Put("gang", 1)
	if got, want := drain(&writes), []string{"gang=1", "lane=1"}; !slices.Equal(got, want) {
		t.Errorf("wrote %v, want %v", got, want)
	}
}
