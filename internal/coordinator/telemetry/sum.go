package telemetry

import "github.com/gangd/gangd/gangd/client"

// Sum aggregates samples. The zero value is empty.
type Sum struct {
	gpus                            int
	percent, memory, celsius, watts tally
}

// Add includes a sample, which may be nil.
func (s *Sum) Add(t *client.Telemetry) {
	if t == nil {
		return
	}
	s.gpus += t.GPUs
	if t.Percent != nil {
		s.percent = tally{s.percent.value + *t.Percent*t.GPUs, s.percent.gpus + t.GPUs}
	}
	if t.MemoryMiB != nil {
		s.memory = tally{s.memory.value + *t.MemoryMiB, s.memory.gpus + t.GPUs}
	}
	if t.Celsius != nil {
		s.celsius = tally{max(s.celsius.value, *t.Celsius), s.celsius.gpus + t.GPUs}
	}
	if t.Watts != nil {
		s.watts = tally{s.watts.value + *t.Watts, s.watts.gpus + t.GPUs}
	}
}

// Total returns the aggregate, or nil if there was no sample. The mean utilization is rounded to 0 only if every
// GPU's utilization is 0.
func (s Sum) Total() *client.Telemetry {
	if s.gpus == 0 {
		return nil
	}
	if p := &s.percent; p.value > 0 {
		p.value = max(1, (p.value+p.gpus/2)/p.gpus)
	}
	return &client.Telemetry{GPUs: s.gpus, Percent: s.percent.valueOrNil(), MemoryMiB: s.memory.valueOrNil(), Celsius: s.celsius.valueOrNil(), Watts: s.watts.valueOrNil()}
}

// tally is a value, and the number of GPUs that contributed to it.
type tally struct{ value, gpus int }

func (t tally) valueOrNil() *int {
	if t.gpus == 0 {
		return nil
	}
	return &t.value
}

// AddActivity returns the combined activity of two sets of GPUs.
func AddActivity(a, b client.GPUActivity) client.GPUActivity {
	return client.GPUActivity{Measured: a.Measured + b.Measured, Busy: a.Busy + b.Busy, Idle: a.Idle + b.Idle}
}
