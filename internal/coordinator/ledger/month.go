package ledger

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

const (
	// MonthPrefix starts the Consul keys of Month records without a submitter, and SubmitterMonthPrefix those of the
	// others. They differ because release 0.5 would report the others as damaged.
	MonthPrefix          = "charges/"
	SubmitterMonthPrefix = "charges-by/"
	// MaxMonthBytes is an upper bound on the size of a stored Month with its key.
	MaxMonthBytes = 7 << 10
)

// byDay holds one amount for each day of a month.
type byDay = [31]int64

// Month itemizes the charges of one gang.UsageKey by UTC day. Its amounts are those of ganginfo.UsageTotals. Snapshots
// share it, so a charge replaces it with a copy.
type Month struct {
	Version int    `json:"v"`
	Month   string `json:"month"`
	gang.UsageKey
	GPUMillis      byDay `json:"gpu_ms_by_day"`
	WorkMillis     byDay `json:"work_by_day,omitzero"`
	LoadingMillis  byDay `json:"loading_by_day,omitzero"`
	LostMillis     byDay `json:"lost_by_day,omitzero"`
	CostMicros     byDay `json:"cost_by_day,omitzero"`
	MeasuredMillis byDay `json:"measured_by_day,omitzero"`
	BusyMillis     byDay `json:"busy_by_day,omitzero"`
}

// totals returns the usage of the day with index i.
func (m *Month) totals(i int) ganginfo.UsageTotals {
	return ganginfo.UsageTotals{
		GPUMillis: m.GPUMillis[i], WorkMillis: m.WorkMillis[i], LoadingMillis: m.LoadingMillis[i], LostMillis: m.LostMillis[i],
		CostMicros: m.CostMicros[i], Utilization: gang.Utilization{MeasuredMillis: m.MeasuredMillis[i], BusyMillis: m.BusyMillis[i]},
	}
}

// add adds to the usage of the day with index i.
func (m *Month) add(i int, t ganginfo.UsageTotals) {
	m.GPUMillis[i] += t.GPUMillis
	m.WorkMillis[i] += t.WorkMillis
	m.LoadingMillis[i] += t.LoadingMillis
	m.LostMillis[i] += t.LostMillis
	m.CostMicros[i] += t.CostMicros
	m.MeasuredMillis[i] += t.Utilization.MeasuredMillis
	m.BusyMillis[i] += t.Utilization.BusyMillis
}

// monthKey returns the Consul key of a Month. It hashes the names, which may contain slashes.
func monthKey(month string, k gang.UsageKey) string {
	prefix := MonthPrefix
	names := k.Tenant + "|" + k.Tier + "|" + k.Model
	if k.Submitter != "" || k.User != "" {
		prefix = SubmitterMonthPrefix
		names += "|" + k.Submitter + "|" + k.User
	}
	sum := sha256.Sum256([]byte(names))
	return fmt.Sprintf("%s%s/%x", prefix, month, sum[:12])
}

// DecodeMonth reads a stored Month.
func DecodeMonth(key string, value []byte) (*Month, error) {
	m := new(Month)
	return m, gang.Decode(key, value, m, func(key string) error {
		if key != monthKey(m.Month, m.UsageKey) {
			return errKeyMismatch
		}
		return checkMonth(m.Month, &m.GPUMillis, &m.WorkMillis, &m.LoadingMillis, &m.LostMillis, &m.CostMicros, &m.MeasuredMillis, &m.BusyMillis)
	})
}

var errKeyMismatch = errors.New("the record does not match its key")

// checkMonth validates the name and the amounts of a monthly record.
func checkMonth(month string, amounts ...*byDay) error {
	for _, days := range amounts {
		if slices.Min(days[:]) < 0 {
			return errors.New("usage must not be negative")
		}
	}
	_, err := time.Parse(monthLayout, month)
	return err
}
