package gang

import "time"

const (
	// SampleInterval is how often a node reports its GPUs' telemetry.
	SampleInterval = 10 * time.Second
	// MinIdleTimeout covers three samples. A gang is shown as idle after this long.
	MinIdleTimeout = 3 * SampleInterval
)

// Utilization holds how much GPU time was measured, and how much of it was busy, in milliseconds. Time without
// samples counts in neither field. The zero value therefore means unknown, not idle.
type Utilization struct {
	MeasuredMillis int64 `json:"measured_gpu_ms"`
	// BusyMillis is the part of MeasuredMillis in which a kernel ran.
	BusyMillis int64 `json:"busy_gpu_ms"`
}

// Plus returns the sum.
func (u Utilization) Plus(o Utilization) Utilization {
	return Utilization{u.MeasuredMillis + o.MeasuredMillis, u.BusyMillis + o.BusyMillis}
}
