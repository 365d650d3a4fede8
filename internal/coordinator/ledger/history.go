package ledger

import (
	"math"
	"time"

	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// historyMonths is how many months are kept before the current one.
	historyMonths = 12
	// These constants limit the number of Month records, because model names are free text. Further models share the
	// record of OtherModels once a tenant has maxTenantMonths records in one month, or all tenants have half of
	// maxMonths. Beyond maxMonths records, a charge is added only to the account, and is reported as undated.
	maxTenantMonths = 200
	maxMonths       = 50_000

	// OtherModels groups all further models. It is not a valid model name.
	OtherModels = "(other)"
)

func historyStart(now time.Time) time.Time {
	year, month, _ := now.UTC().Date()
	return time.Date(year, month-historyMonths, 1, 0, 0, 0, 0, time.UTC)
}

// history itemizes the accounts. Its records are committed in the same transaction as the accounts.
type history struct {
	months *writeset.Table[*Month]
	counts map[tenantMonth]int
}

type tenantMonth struct{ tenant, month string }

func newHistory(writes *writeset.Set) *history {
	return &history{writeset.NewTable[*Month](writes, writeset.Account, monthKey), make(map[tenantMonth]int)}
}

func (h *history) restore(months []*Month) {
	for _, m := range months {
		h.months.Load(monthID(m.Month, m.UsageKey), m)
		h.counts[tenantMonth{m.Tenant, m.Month}]++
	}
}

func (h *history) add(u Use) {
	microsPerMilli := u.GPUHourPrice * 1e6 / float64(time.Hour.Milliseconds())
	for date, millis := range u.days() {
		if m, ok := h.recordFor(date.Format(monthLayout), u.UsageKey); ok {
			m.GPUMillis[date.Day()-1] += millis
			m.CostMicros[date.Day()-1] += int64(math.Round(float64(millis) * microsPerMilli))
			m.MeasuredMillis[date.Day()-1] += u.prorate(u.Utilization.MeasuredMillis, millis)
			m.BusyMillis[date.Day()-1] += u.prorate(u.Utilization.BusyMillis, millis)
			h.months.Put(monthID(m.Month, m.UsageKey), &m)
		}
	}
}

// recordFor returns a copy of the Month to which a charge is added, which may be a new one. It returns false if the
// history is full.
func (h *history) recordFor(month string, key gang.UsageKey) (Month, bool) {
	if m, ok := h.months.Get(monthID(month, key)); ok {
		return *m, true
	}
	owner := tenantMonth{key.Tenant, month}
	if key.Model != OtherModels && (h.counts[owner] >= maxTenantMonths || h.months.Len() >= maxMonths/2) {
		key.Model = OtherModels
		return h.recordFor(month, key)
	}
	if h.months.Len() >= maxMonths {
		return Month{}, false
	}
	h.counts[owner]++
	return Month{Version: gang.SchemaVersion, Month: month, UsageKey: key}, true
}

// expire deletes old months, and all months of tenants that are gone.
func (h *history) expire(now time.Time, gone func(tenant string) bool) {
	oldest := historyStart(now).Format(monthLayout)
	before := len(h.counts)
	for owner := range h.counts {
		if owner.month < oldest || gone(owner.tenant) {
			delete(h.counts, owner)
		}
	}
	if len(h.counts) < before {
		h.months.DeleteFunc(func(m *Month) bool { return h.counts[tenantMonth{m.Tenant, m.Month}] == 0 })
	}
}
