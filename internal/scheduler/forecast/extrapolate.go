package forecast

import (
	"container/heap"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

// minThroughput is the share of the cluster that a tier is assumed to get, whatever arrives above it.
const minThroughput = 0.1

// extrapolate predicts the gangs that the simulation did not reach. They start in queue order as
// GPUs become free, regardless of topology, model loads and preemption.
func (q *queueForecast) extrapolate(rules scheduler.Config) {
	shares := q.engine.Shares(q.now)
	throughput := q.throughput(rules.Tiers, shares.Capacity)
	cluster := newGPUPool(q.now, shares.Capacity)
	quotas := quotaPools(rules, q.now)
	for _, r := range q.ends {
		cluster.hold(r.place.GPUs(), r.end)
		for _, quota := range quotas[r.gang.Spec.Tenant] {
			quota.hold(r.place.GPUs(), r.end)
		}
	}
	for _, p := range q.pending {
		gpus := sizeWithin(p.Spec, cluster, quotas[p.Spec.Tenant])
		if !q.unstarted[p.ID] || !p.predictable || gpus == 0 {
			continue
		}
		run := scale(max(p.remaining, time.Second), 1/p.Spec.SpeedAt(gpus))
		start := latest(cluster.now, p.NotBefore)
		for _, quota := range quotas[p.Spec.Tenant] {
			start = latest(start, quota.await(gpus))
		}
		if !start.After(cluster.now) { // A gang that waits for its quota or backs off delays no other tenant.
			start = cluster.await(gpus)
			cluster.hold(gpus, start.Add(scale(run, 1/max(throughput[p.Spec.Tier], minThroughput))))
		}
		for _, quota := range quotas[p.Spec.Tenant] {
			quota.hold(gpus, start.Add(run))
		}
		if start.Sub(q.result.at) <= horizon {
			q.result.gangs[p.ID] = Times{Attempt: p.Attempt, Start: start, End: start.Add(run)}
			q.result.Extrapolated++
		}
	}
}

// quotaPools maps each tenant to the GPU pools that model its quota and its organization's quota.
func quotaPools(rules scheduler.Config, now time.Time) map[string][]*gpuPool {
	shared := make(map[string]*gpuPool)
	out := make(map[string][]*gpuPool)
	for _, o := range rules.Organizations {
		if o.MaxGPUs > 0 {
			shared[o.Name] = newGPUPool(now, o.MaxGPUs)
		}
	}
	for _, t := range rules.Tenants {
		if t.MaxGPUs > 0 {
			out[t.Name] = []*gpuPool{newGPUPool(now, t.MaxGPUs)}
		}
		if quota := shared[t.Organization]; quota != nil {
			out[t.Name] = append(out[t.Name], quota)
		}
	}
	return out
}

// throughput returns the fraction of the cluster that arrivals in higher tiers leave to each tier.
func (q *queueForecast) throughput(tiers []scheduler.Tier, capacity int) map[string]float64 {
	gpus := make(map[string]float64) // the mean GPUs in use, keyed by tier
	for _, a := range q.recent {
		gpus[a.gang.Spec.Tier] += float64(a.gang.Spec.GPUs) * a.gang.Remaining().Seconds() / period.Seconds()
	}
	out := make(map[string]float64)
	for _, t := range tiers {
		left := 1.0
		for _, other := range tiers {
			if other.Priority > t.Priority {
				left -= gpus[other.Name] / float64(max(capacity, 1))
			}
		}
		out[t.Name] = max(left, t.MinShare)
	}
	return out
}

// sizeWithin returns the preferred size if it fits the pools, or else the largest size that does, or else 0.
func sizeWithin(s *gang.Spec, cluster *gpuPool, quotas []*gpuPool) (gpus int) {
	limit := cluster.size
	for _, quota := range quotas {
		limit = min(limit, quota.size)
	}
	if s.GPUs <= limit {
		return s.GPUs
	}
	for _, size := range s.Elastic {
		if size.GPUs <= limit {
			gpus = max(gpus, size.GPUs)
		}
	}
	return gpus
}

func scale(d time.Duration, by float64) time.Duration {
	return time.Duration(min(float64(d)*by, float64(gang.MaxDuration)))
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// gpuPool models a number of interchangeable GPUs. Its clock only advances.
type gpuPool struct {
	now        time.Time
	size, free int
	held       holdHeap
}

func newGPUPool(now time.Time, size int) *gpuPool { return &gpuPool{now: now, size: size, free: size} }

func (p *gpuPool) hold(gpus int, until time.Time) {
	p.free -= gpus
	heap.Push(&p.held, hold{gpus, until})
}

// await advances the clock until gpus GPUs are free, and returns that time. gpus must not exceed the pool's size.
func (p *gpuPool) await(gpus int) time.Time {
	for p.free < gpus {
		h := heap.Pop(&p.held).(hold)
		p.now = latest(p.now, h.until)
		p.free += h.gpus
	}
	return p.now
}

type hold struct {
	gpus  int
	until time.Time
}

type holdHeap []hold

func (h holdHeap) Len() int           { return len(h) }
func (h holdHeap) Less(i, j int) bool { return h[i].until.Before(h[j].until) }
func (h holdHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *holdHeap) Push(x any)        { *h = append(*h, x.(hold)) }

func (h *holdHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
