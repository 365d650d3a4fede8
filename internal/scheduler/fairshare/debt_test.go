package fairshare

import (
	"math"
	"testing"
	"time"
)

func TestSettle_TenantsThatTakeTurnsOweAsMuchAsOne(t *testing.T) {
	debt := func(held int, turns ...string) float64 {
		l := NewLedger([]Organization{{Name: "o"}}, []Tenant{{Name: "a", Organization: "o"}, {Name: "b", Organization: "o"}}, time.Hour)
		for _, name := range turns {
			l.Settle(time.Hour, 0, []Contest{{l.Account(name): {held, 32, 8}, l.Account("other"): {32 - held, 32, 8}}})
		}
		return l.Organizations()[0].Debt().GPUSeconds
	}
	for _, held := range []int{8, 24} {
		if got, want := debt(held, "a", "b", "a", "b"), debt(held, "a", "a", "a", "a"); want == 0 || math.Abs(got-want) > 1 {
			t.Errorf("with %d of 32 GPUs, two tenants owe %.0f GPU-seconds, and one %.0f", held, got, want)
		}
	}
}

func TestSettle_SiblingsInheritNoDebt(t *testing.T) {
	for rival, want := range map[string]float64{"outsider": 1000, "c": 500} {
		tenants := []Tenant{{Name: "a", Organization: "o"}, {Name: "b", Organization: "o"}, {Name: "c", Organization: "o"}}
		l := NewLedger([]Organization{{Name: "o"}}, tenants, time.Hour)
		l.Account("a").SetDebt(Debt{1000, 64})
		l.Settle(time.Hour, 0, []Contest{{l.Account("b"): {4, 8, 1}, l.Account(rival): {4, 8, 1}}})
		if a, b := l.Account("a").Debt().GPUSeconds, l.Account("b").Debt().GPUSeconds; a != want || b != 0 {
			t.Errorf("against %s, the idle tenant owes %g and its sibling %g, want %g and 0", rival, a, b, want)
		}
	}
}
