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
