package ledger

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"math"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

const (
	// MonthPrefix starts the keys of Month records in Consul.
	MonthPrefix = "charges/"
	// MaxMonthBytes is an upper bound on the size of a stored Month with its key.
	MaxMonthBytes = 3 << 10

	monthLayout = "2006-01"
	day         = 24 * time.Hour
)

// Month itemizes the charges of one tenant, tier and model by UTC day. Snapshots share it, so
// a charge replaces it with a copy.
type Month struct {
	Version int    `json:"v"`
	Month   string `json:"month"`
	gang.UsageKey
	GPUMillis  [31]int64 `json:"gpu_ms_by_day"`
	CostMicros [31]int64 `json:"cost_by_day,omitzero"`
	// MeasuredMillis and BusyMillis hold the fields of gang.Utilization for each day.
	MeasuredMillis [31]int64 `json:"measured_by_day,omitzero"`
	BusyMillis     [31]int64 `json:"busy_by_day,omitzero"`
}

// monthID returns the ID of a Month. It hashes the names, which may contain slashes.
func monthID(month string, k gang.UsageKey) string {
	sum := sha256.Sum256([]byte(k.Tenant + "|" + k.Tier + "|" + k.Model))
	return fmt.Sprintf("%s/%x", month, sum[:12])
}

func monthKey(id string) string { return MonthPrefix + id }

// DecodeMonth reads a stored Month.
func DecodeMonth(key string, value []byte) (*Month, error) {
	m := new(Month)
	return m, gang.Decode(key, value, m, func(key string) error {
		if key != monthKey(monthID(m.Month, m.UsageKey)) {
			return errors.New("the record does not match its key")
		}
		for i := range m.GPUMillis {
			if min(m.GPUMillis[i], m.CostMicros[i], m.MeasuredMillis[i], m.BusyMillis[i]) < 0 {
				return errors.New("usage must not be negative")
			}
		}
		_, err := time.Parse(monthLayout, m.Month)
		return err
	})
}

// Use is an interval in which GPUs were held.
type Use struct {
	gang.UsageKey
	GPUs        int
	From, Until time.Time
	// GPUHourPrice is 0 if the node has no price.
	GPUHourPrice float64
	// Utilization is divided among the days in proportion to their GPU time.
	Utilization gang.Utilization
}

// prorate returns the part of amount that falls on gpuMillis of the interval's GPU time.
func (u Use) prorate(amount, gpuMillis int64) int64 {
	totalMillis := max(1, int64(u.GPUs)*u.Until.Sub(u.From).Milliseconds())
	return int64(math.Round(float64(max(0, amount)) * float64(gpuMillis) / float64(totalMillis)))
}

// days yields the GPU-milliseconds of each UTC day that the history retains. It takes the interval's length from the
// monotonic clock, as the account does. The history and the account then agree even if the wall clock was set during
// the interval.
func (u Use) days() iter.Seq2[time.Time, int64] {
	return func(yield func(time.Time, int64) bool) {
		end := u.Until.UnixMilli()
		for at := max(end-u.Until.Sub(u.From).Milliseconds(), historyStart(u.Until).UnixMilli()); at < end; {
			midnight := time.UnixMilli(at).UTC().Truncate(day)
			next := min(end, midnight.Add(day).UnixMilli())
			if !yield(midnight, int64(u.GPUs)*(next-at)) {
				return
			}
			at = next
		}
	}
}

// Months returns an upper bound on the number of Month records that charging u writes.
func (u Use) Months() int {
	const shortestMonth = 28 * day
	return min(historyMonths+1, 2+int(max(0, u.Until.Sub(u.From))/shortestMonth))
}
