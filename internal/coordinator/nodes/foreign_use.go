package nodes

import (
	"fmt"
	"slices"
	"time"
)

// WithholdPeriod is how long GPUs take no gangs after a keeper has found them in use. The period ends early if the
// device plugin reports the cause.
const WithholdPeriod = time.Minute

// withholding is a keeper's report that the GPUs of its lane were not free.
type withholding struct {
	laneGPUs []string // the UUIDs of all of the lane's GPUs
	why      string
	until    time.Time
}

// foreignUse returns why a healthy GPU that no Nomad job holds takes no gangs, or "".
func (r *Registry) foreignUse(g GPU) string {
	if g.ForeignUse != "" && (g.ForeignUseCertain || r.hooks.Holder(g.UUID) == nil) {
		return g.ForeignUse
	}
	return r.withheld[g.UUID].why
}

// Withhold keeps gangs off the GPUs of a lane whose keeper found them in use. That covers what the
// device plugin cannot see, such as a process that has outlived its Nomad task.
func (r *Registry) Withhold(uuids []string, why string) {
	w := withholding{laneGPUs: uuids, until: r.hooks.Now().Add(WithholdPeriod)}
	w.why = fmt.Sprintf("%s. Check nvidia-smi on the node; gangd tries the GPU again at %s.", why, w.until.UTC().Format("15:04:05 UTC"))
	for _, u := range uuids {
		r.withheld[u] = w
	}
	r.releaseExplained(uuids)
	r.Refresh(uuids)
}

// releaseExplained ends a withholding once the device plugin names the GPU that caused it. The plugin's report is
// exact, and is cleared as soon as the cause is gone.
func (r *Registry) releaseExplained(uuids []string) {
	for _, u := range uuids {
		w, withheld := r.withheld[u]
		if h := r.hosts[u]; withheld && h != nil && slices.ContainsFunc(h.gpus, w.explainedBy) {
			delete(r.withheld, u)
		}
	}
}

func (w withholding) explainedBy(g GPU) bool {
	return (g.ForeignUse != "" || !g.Healthy) && slices.Contains(w.laneGPUs, g.UUID)
}

// ExpireWithheld returns GPUs to service once they have been withheld for WithholdPeriod.
func (r *Registry) ExpireWithheld() {
	var expired []string
	for u, w := range r.withheld {
		if !r.hooks.Now().Before(w.until) {
			delete(r.withheld, u)
			expired = append(expired, u)
		}
	}
	r.Refresh(expired) // Refresh sorts the nodes, so map order does not matter
}
