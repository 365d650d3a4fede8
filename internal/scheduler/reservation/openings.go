package reservation

import (
	"cmp"
	"slices"

	"github.com/gangd/gangd/internal/scheduler/cluster"
	"github.com/gangd/gangd/internal/scheduler/placement"
)

// Opening is a time in which a warm lane is expected to be free. Until is when a reservation or an ordinary window
// takes the lane, or Never.
type Opening struct {
	Hold
	From, Until int64
}

// Openings lists the lanes that have a model loaded, suit a request, and are expected to be free by limit. They are
// sorted by From. A reservation that begins by limit delays a lane's opening, and a later one ends it.
func (cal *Calendar) Openings(model string, r placement.Request, limit int64) (out []Opening) {
	if r.PerNode == 0 || r.Missing != "" {
		return nil
	}
	r = cal.placer.RelaxAvoid(r)
	gpuModels := cal.placer.ModelsFor(r)
	pool := cluster.Lanes{Pool: cluster.Pool{Model: model, Width: r.PerNode}}
	var buffer [8]cluster.Mask
	for index := range cal.cluster.PoolNodes(pool, cluster.Usable) {
		tl := cal.timelines[index]
		opt := option{Request: r, model: tl.Node.Model}
		if !slices.Contains(gpuModels, opt.model) || !opt.accepts(tl.Node) {
			continue
		}
		var listed cluster.Mask // Declared lanes can overlap.
		for _, gpus := range tl.Node.AppendLanes(buffer[:0], pool) {
			if o := tl.opening(gpus, cal.now.UnixNano(), limit); o.From <= limit && gpus&listed == 0 {
				out = append(out, o)
			}
			listed |= gpus
		}
	}
	slices.SortStableFunc(out, func(a, b Opening) int { return cmp.Compare(a.From, b.From) })
	return out
}

// opening returns when some GPUs are free of their holders and of the reservations that begin by limit.
func (tl *Timeline) opening(gpus cluster.Mask, now, limit int64) Opening {
	o := Opening{Hold: Hold{tl, gpus}, From: now, Until: tl.NextMaintenance()}
	for m := gpus; m != 0; m &= m - 1 {
		o.From = max(o.From, tl.busyUntil[m.First()])
	}
	for _, b := range tl.bookings {
		switch {
		case b.gpus&gpus == 0:
		case b.reservation.From <= limit:
			o.From = max(o.From, b.reservation.Until)
		default:
			o.Until = min(o.Until, b.reservation.From)
		}
	}
	return o
}

// Has reports whether r, which may be nil, is a reservation of the current pass.
func (cal *Calendar) Has(r *Reservation) bool {
	return r != nil && r.index < len(cal.reservations) && cal.reservations[r.index] == r
}
