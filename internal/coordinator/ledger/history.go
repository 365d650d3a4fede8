package ledger

import (
	"strings"
	"time"

	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Other stands for all the submitters or models that have no record of their own. It is not a valid name of a token or
// a model.
const Other = "(other)"

// Users and models are free text, so the number of Month records needs limits. They apply to one tenant in one month,
// so no tenant can use up another's records. Beyond submitterLimit records, further submitters share a record. Beyond
// modelLimit, further models do too.
const (
	submitterLimit = 1000
	modelLimit     = 1200
)

// A new leader must load all records. Once there are crowdedRecords, the limits are therefore divided by crowdedDivisor.
const (
	crowdedRecords = 100_000
	crowdedDivisor = 20
)

// withoutHost reduces a key's user from LOGIN@HOST to LOGIN. Otherwise each pod of a CI system would need a record.
func withoutHost(key gang.UsageKey) gang.UsageKey {
	key.User, _, _ = strings.Cut(key.User, "@")
	return key
}

// history itemizes the accounts. Its records are committed in the same transaction as the accounts.
type history struct {
	months *writeset.Table[*Month]
	counts map[tenantMonth]int
}

type tenantMonth struct{ tenant, month string }

func newHistory(writes *writeset.Set) *history {
	keyIsID := func(id string) string { return id }
	return &history{writeset.NewTable[*Month](writes, writeset.Account, keyIsID), make(map[tenantMonth]int)}
}

func (h *history) restore(months []*Month) {
	for _, m := range months {
		h.months.Load(monthKey(m.Month, m.UsageKey), m)
		h.counts[tenantMonth{m.Tenant, m.Month}]++
	}
}

// add adds to the usage of one key on one day.
func (h *history) add(key gang.UsageKey, date time.Time, usage ganginfo.UsageTotals) {
	m := h.recordFor(date.Format(monthLayout), withoutHost(key))
	m.add(date.Day()-1, usage)
	h.months.Put(monthKey(m.Month, m.UsageKey), &m)
}

// recordFor returns a copy of the Month to which a charge is added, which may be a new one.
func (h *history) recordFor(month string, key gang.UsageKey) Month {
	if m, ok := h.months.Get(monthKey(month, key)); ok {
		return *m
	}
	owner := tenantMonth{key.Tenant, month}
	divisor := 1
	if h.months.Len() >= crowdedRecords {
		divisor = crowdedDivisor
	}
	switch {
	case key.Submitter != Other && h.counts[owner] >= submitterLimit/divisor:
		key.Submitter = Other
		key.User = ""
		return h.recordFor(month, key)
	case key.Model != Other && h.counts[owner] >= modelLimit/divisor:
		key.Model = Other
		return h.recordFor(month, key)
	}
	h.counts[owner]++
	return Month{Version: gang.SchemaVersion, Month: month, UsageKey: key}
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
