package forecast

import (
	"cmp"
	"container/heap"
	"slices"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/scheduler"
)

// Opening estimates when gangs with the given spec would start if they were submitted now, without a simulation. It
// treats GPUs as interchangeable, so it ignores topology. occupants must be the result of Explainer.Occupants for the
// gang's tier.
func Opening(spec *gang.Spec, n scheduler.Newcomer, occupants []scheduler.Occupant, now time.Time) ganginfo.SpecForecast {
	out := ganginfo.SpecForecast{Code: n.Code, Position: n.Position}
	cluster, quota := occupy(n, occupants, now)
	if n.GPUs == 0 || n.GPUs > min(cluster.size, quota.size) {
		out.Code = cmp.Or(n.Code, client.WaitConstraint)
		return out
	}
	out.Parallel = min(cluster.size, quota.size) / n.GPUs
	out.Slowdown = 1 / spec.SpeedAt(n.GPUs)
	slots := min(out.Parallel, ganginfo.MaxForecastStarts)
	startRivals(n, scale(scheduler.Gang{Spec: spec}.Remaining(), out.Slowdown), cluster, quota)
	backlog := scale(time.Second, max(n.Backlog/float64(cluster.size), n.QuotaBacklog/float64(quota.size)))
	for i := range slots {
		byCluster, byQuota := cluster.await(n.GPUs), quota.await(n.GPUs)
		cluster.free -= n.GPUs
		quota.free -= n.GPUs
		start := latest(byCluster, byQuota).Add(backlog)
		waits := start.After(now)
		if i == 0 && waits {
			out.Code = client.WaitCapacity
			if byQuota.After(byCluster) {
				out.Code = client.WaitQuota
			}
		}
		if !n.Warm || !waits && !n.IdleWarm {
			start = start.Add(n.Load)
		}
		out.Ready = append(out.Ready, gang.Millis(start))
	}
	slices.Sort(out.Ready)
	return out
}

// occupy returns pools for the GPUs that a newcomer may use and for its quota. Without a quota, the second pool is as
// large as the first.
func occupy(n scheduler.Newcomer, occupants []scheduler.Occupant, now time.Time) (cluster, quota *gpuPool) {
	cluster = newGPUPool(now, n.Free)
	quota = newGPUPool(now, n.Quota)
	for _, o := range occupants {
		if slices.Contains(n.Models, o.Model) {
			cluster.size += o.GPUs
			// The occupants are sorted by time, so this stays a valid heap.
			cluster.held = append(cluster.held, hold{o.GPUs, o.Until})
		}
		if n.Quota > 0 && (o.Tenant == n.QuotaOf || o.Top == n.QuotaOf) {
			quota.hold(o.GPUs, o.Until)
		}
	}
	if n.Quota == 0 {
		quota = newGPUPool(now, cluster.size)
	}
	return cluster, quota
}

// startRivals starts the gangs that are ahead of the newcomer, in order. If a wider gang leaves a gap, the rivals
// that are no wider than the newcomer backfill it first. It returns early if the newcomer is next to backfill.
func startRivals(n scheduler.Newcomer, run time.Duration, cluster, quota *gpuPool) {
	limited := func(r scheduler.Rival) bool { return r.SharesQuota && n.Quota > 0 }
	narrow := func(r scheduler.Rival) bool { return r.GPUs <= n.GPUs }
	rivals := slices.DeleteFunc(slices.Clone(n.Rivals), func(r scheduler.Rival) bool {
		return r.GPUs > cluster.size || limited(r) && r.GPUs > quota.size
	})
	for len(rivals) > 0 {
		next := 0
		if !narrow(rivals[0]) && cluster.leavesGap(n.GPUs, run, rivals[0].GPUs) {
			next = slices.IndexFunc(rivals, narrow)
			if next < 0 {
				return
			}
		}
		r := rivals[next]
		rivals = slices.Delete(rivals, next, next+1)
		start := cluster.await(r.GPUs)
		if limited(r) {
			start = latest(start, quota.await(r.GPUs))
			quota.hold(r.GPUs, start.Add(r.Run))
		}
		cluster.hold(r.GPUs, start.Add(r.Run))
	}
}

// leavesGap advances the clock until gpus GPUs are free, and reports whether a run on them would end before a gang of
// wider GPUs can start.
func (p *gpuPool) leavesGap(gpus int, run time.Duration, wider int) bool {
	end := p.await(gpus).Add(run)
	free := p.free
	var early []hold
	for free < wider && len(p.held) > 0 && p.held[0].until.Before(end) {
		early = append(early, heap.Pop(&p.held).(hold))
		free += early[len(early)-1].gpus
	}
	for _, h := range early {
		heap.Push(&p.held, h)
	}
	return free < wider
}
