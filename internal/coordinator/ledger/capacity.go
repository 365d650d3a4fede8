package ledger

import (
	"errors"
	"time"

	"github.com/gangd/gangd/internal/coordinator/writeset"
	"github.com/gangd/gangd/internal/gang"
)

const (
	// CapacityPrefix starts the keys of Capacity records in Consul.
	CapacityPrefix = "capacity/"

	// A changed GPUCount is stored at most every minCapacityInterval. An unchanged one is stored every
	// maxCapacityInterval, so that a new leader can tell how long the cluster had none.
	minCapacityInterval = time.Second
	maxCapacityInterval = 5 * time.Minute
)

// GPUCount counts the GPUs of all nodes. Unavailable are those that no gang holds, and that none could get.
type GPUCount struct {
	GPUs        int `json:"gpus"`
	Unavailable int `json:"unavailable,omitempty"`
}

// Capacity holds the cluster's GPU time on each UTC day of a month. Snapshots share it, so a change replaces it with a
// copy.
type Capacity struct {
	Version           int    `json:"v"`
	Month             string `json:"month"`
	GPUMillis         byDay  `json:"gpu_ms_by_day"`
	UnavailableMillis byDay  `json:"unavailable_by_day,omitzero"`
	// From and Until delimit the time that the record covers, in Unix milliseconds. Count applies from Until on.
	From  int64    `json:"from"`
	Until int64    `json:"until"`
	Count GPUCount `json:"count"`
}

func capacityKey(month string) string { return CapacityPrefix + month }

// DecodeCapacity reads a stored Capacity.
func DecodeCapacity(key string, value []byte) (*Capacity, error) {
	c := new(Capacity)
	return c, gang.Decode(key, value, c, func(key string) error {
		switch {
		case key != capacityKey(c.Month):
			return errKeyMismatch
		case c.Count.Unavailable < 0 || c.Count.Unavailable > c.Count.GPUs:
			return errors.New("invalid number of GPUs")
		}
		return checkMonth(c.Month, &c.GPUMillis, &c.UnavailableMillis)
	})
}

// capacity integrates the number of GPUs over time. The records cover the time up to newest.Until without a gap or an
// overlap, so a new leader continues where the last write ended.
type capacity struct {
	months *writeset.Table[*Capacity]
	newest *Capacity // nil until the cluster has had a GPU
}

func newCapacity(writes *writeset.Set) *capacity {
	return &capacity{months: writeset.NewTable[*Capacity](writes, writeset.Capacity, capacityKey)}
}

// RestoreCapacity loads the stored capacity. heldGPUs is the number of GPUs in lanes that are not charged yet.
//
// If the last write is overdue, the cluster has had no leader since then. No gang could start in that time, so all
// GPUs but the held ones were unavailable.
func (l *Ledger) RestoreCapacity(months []*Capacity, now time.Time, heldGPUs int) {
	c := l.capacity
	for _, m := range months {
		c.months.Load(m.Month, m)
		if c.newest == nil || m.Until > c.newest.Until {
			c.newest = m
		}
	}
	if c.newest == nil {
		return
	}
	if due := time.UnixMilli(c.newest.Until).Add(maxCapacityInterval); due.Before(now) {
		gpus := max(c.newest.Count.GPUs, heldGPUs)
		leaderless := GPUCount{GPUs: gpus, Unavailable: gpus - heldGPUs}
		c.advance(due, leaderless)
		c.advance(now, leaderless)
	}
}

// SampleCapacity records the current number of GPUs. uncharged returns the use that is still in progress.
func (l *Ledger) SampleCapacity(now time.Time, count GPUCount, uncharged func() []Use) {
	c := l.capacity
	if c.newest == nil {
		if count.GPUs > 0 {
			c.begin(now, count, l.Snapshot(now, uncharged()).heldToday())
		}
		return
	}
	age := now.Sub(time.UnixMilli(c.newest.Until))
	if age >= maxCapacityInterval || age >= minCapacityInterval && count != c.newest.Count {
		c.advance(now, count)
	}
}

// begin stores the first record. The day's capacity starts at what gangs have already held on it, which would
// otherwise be deducted from the idle time that follows.
func (c *capacity) begin(now time.Time, count GPUCount, heldMillis int64) {
	first := c.recordFor(now.UTC(), gang.Millis(now))
	first.GPUMillis[now.UTC().Day()-1] = heldMillis
	first.Count = count
	c.put(first)
}

// advance accounts for the time up to now with the previous count, and then replaces the count.
func (c *capacity) advance(now time.Time, next GPUCount) {
	count := c.newest.Count
	for date, part := range (interval{c.newest.Until, gang.Millis(now)}).days() {
		m := c.recordFor(date, part.from)
		m.GPUMillis[date.Day()-1] += int64(count.GPUs) * part.millis()
		m.UnavailableMillis[date.Day()-1] += int64(count.Unavailable) * part.millis()
		m.Until = part.until
		m.Count = count
		c.put(m)
	}
	last := *c.newest
	last.Count = next
	c.put(last)
}

// recordFor returns a copy of the record for a date's month, or else a new one that begins at from.
func (c *capacity) recordFor(date time.Time, from int64) Capacity {
	month := date.Format(monthLayout)
	if m, ok := c.months.Get(month); ok {
		return *m
	}
	return Capacity{Version: gang.SchemaVersion, Month: month, From: from, Until: from}
}

func (c *capacity) put(m Capacity) {
	c.newest = &m
	c.months.Put(m.Month, &m)
}

func (c *capacity) expire(now time.Time) {
	oldest := historyStart(now).Format(monthLayout)
	c.months.DeleteFunc(func(m *Capacity) bool { return m.Month < oldest && m != c.newest })
}
