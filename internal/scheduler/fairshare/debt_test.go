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
		l.Account("a").SetDebt(Debt{1000, 64, turn})
		l.Settle(time.Hour, 0, []Contest{{l.Account("b"): {4, 8, 1}, l.Account(rival): {4, 8, 1}}})
		if a, b := l.Account("a").Debt().GPUSeconds, l.Account("b").Debt().GPUSeconds; a != want || b != 0 {
			t.Errorf("against %s, the idle tenant owes %g and its sibling %g, want %g and 0", rival, a, b, want)
		}
	}
}

func TestSettle_IdleTenantsDebtExpires(t *testing.T) {
	for _, c := range []struct{ siblingWidth, halfLives int }{{1, 4}, {64, 2}} {
		for _, held := range []int{0, 64} {
			l := NewLedger([]Organization{{Name: "o"}}, []Tenant{{Name: "a", Organization: "o"}, {Name: "b", Organization: "o"}}, time.Hour)
			l.Settle(32*time.Hour, 0, []Contest{{l.Account("a"): {held, 64, 64}, l.Account("x"): {64 - held, 64, 1}}})
			want := math.Ldexp(l.Account("a").Debt().GPUSeconds, -c.halfLives)
			for range 4 {
				l.Settle(time.Hour, 0, []Contest{{l.Account("b"): {32, 64, c.siblingWidth}, l.Account("x"): {32, 64, 1}}})
			}
			if got := l.Organizations()[0].Debt().GPUSeconds; want == 0 || math.Abs(got-want) > 1 {
				t.Errorf("beside gangs of %d GPUs, the organization owes %.0f GPU-seconds after four hours, want %.0f", c.siblingWidth, got, want)
			}
		}
	}
}

func TestSettle_DepartedTenantLeavesNoBias(t *testing.T) {
	bias := func(departed Debt) float64 {
		l := NewLedger([]Organization{{Name: "o"}}, []Tenant{{Name: "a", Organization: "o"}, {Name: "b", Organization: "o"}}, time.Hour)
		l.Account("a").SetDebt(departed)
		for range 24 {
			l.Settle(time.Hour, 0, []Contest{{l.Account("b"): {36, 64, 1}, l.Account("x"): {28, 64, 1}}})
		}
		return l.Organizations()[0].Bias()
	}
	if got, want := bias(Debt{1e6, 64, turn}), bias(Debt{}); got != want || want == 0 {
		t.Errorf("the bias is %g GPUs a day after a tenant left, and %g without that tenant", got, want)
	}
}
