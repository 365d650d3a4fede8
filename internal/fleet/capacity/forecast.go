package capacity

import (
	"math"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
	"github.com/gangd/gangd/internal/scheduler/cluster"
)

const (
	bucketsPerBoot = 10
	maxBuckets     = 9 * bucketsPerBoot
	// maxKinds bounds the kinds of gangs that a mix tells apart.
	maxKinds = 256
	// calibrationDecay is per bucket.
	calibrationDecay = 0.97
)

// forecast predicts the GPUs that future arrivals will hold one boot time from now.
type forecast struct {
	gangs   map[gang.ID]*sighting
	seen    time.Time
	opened  time.Time
	current bucket
	buckets []bucket
	// used and estimated are decayed GPU-seconds of ended gangs. Their ratio corrects
	// for wrong estimates, loading and repeated work.
	used, estimated float64
	outlook         outlook
}

// outlook is a prediction, in GPUs at speed 1.
type outlook struct {
	gpus, headroom float64
	// tolerance is the surplus that may be noise, and is therefore kept.
	tolerance float64
	// mix adds up to 1.
	mix mix
}

// sighting follows one gang. Work is in GPU-seconds, and counts only up to the horizon.
type sighting struct {
	first, last     time.Time
	used, estimated float64
}

// bucket holds the work that arrived in one period.
type bucket struct {
	seconds       float64
	work, squares float64
	mix           mix
}

// mix divides an amount among kinds of gangs.
type mix []portion

type portion struct {
	key    classKey
	sample *scheduler.GangDemand
	amount float64
}

func (m mix) plus(p portion) mix {
	for i := range m {
		if m[i].key == p.key && m[i].sample.Spec.Tier == p.sample.Spec.Tier {
			m[i].sample = p.sample
			m[i].amount = m[i].amount + p.amount
			return m
		}
	}
	if len(m) == maxKinds {
		m[maxKinds-1].amount += p.amount
		return m
	}
	return append(m, p)
}

// throughput is a running gang's GPUs at speed 1.
func throughput(g *scheduler.GangDemand, c *cluster.Cluster) float64 {
	for _, m := range g.Placement {
		if n := c.Node(m.Node); n != nil {
			return float64(g.GPUs) * speedOn(g, n.Model)
		}
	}
	return 0
}

func (f *forecast) settled() bool { return len(f.buckets) >= bucketsPerBoot }

func (f *forecast) waited(id gang.ID, now time.Time) time.Duration { return now.Sub(f.gangs[id].first) }

// observe counts a gang as an arrival when it first appears in the demand, so gangs
// that a quota holds back arrive at the rate that the quota allows.
func (f *forecast) observe(now time.Time, d scheduler.Demand, horizon time.Duration) {
	if f.gangs == nil {
		f.gangs = make(map[gang.ID]*sighting)
		f.seen = now
		f.opened = now
	}
	for _, gangs := range [][]scheduler.GangDemand{d.Running, d.Pending} {
		for i := range gangs {
			g := &gangs[i]
			s := f.sight(now, g, horizon)
			s.used = min(s.used+throughput(g, d.Cluster)*max(0, now.Sub(f.seen).Seconds()), float64(g.GPUs)*horizon.Seconds())
		}
	}
	f.seen = now
	f.forgetEnded()
	if age := now.Sub(f.opened); age >= horizon/bucketsPerBoot {
		f.current.seconds = age.Seconds()
		f.buckets = append(f.buckets[max(0, len(f.buckets)-maxBuckets+1):], f.current)
		f.current = bucket{}
		f.opened = now
		f.used = f.used * calibrationDecay
		f.estimated = f.estimated * calibrationDecay
		f.outlook = f.predict(horizon)
	}
}

func (f *forecast) sight(now time.Time, g *scheduler.GangDemand, horizon time.Duration) *sighting {
	s := f.gangs[g.ID]
	if s == nil {
		s = &sighting{first: now, estimated: float64(g.GPUs) * max(time.Second, min(g.Work, horizon)).Seconds()}
		f.gangs[g.ID] = s
		if b := &f.current; now.After(f.opened) { // the first round finds gangs, not arrivals
			sample := *g
			sample.Spec = new(*g.Spec.WithoutParams())
			sample.Spec.Overrides = g.Spec.Overrides.Placement()
			b.work = b.work + s.estimated
			b.squares = b.squares + s.estimated*s.estimated
			b.mix = b.mix.plus(portion{keyOf(g), &sample, s.estimated})
		}
	}
	s.last = now
	return s
}

func (f *forecast) forgetEnded() {
	var used, estimated float64 // whole numbers, so that map order cannot change the sums
	for id, s := range f.gangs {
		if s.last.Equal(f.seen) {
			continue
		}
		delete(f.gangs, id)
		if s.used > 0 {
			used = used + math.Ceil(s.used)
			estimated = estimated + math.Ceil(s.estimated)
		}
	}
	f.used = f.used + used
	f.estimated = f.estimated + estimated
}

func (f *forecast) newest(n int) []bucket { return f.buckets[len(f.buckets)-n:] }

// dispersion is the variance of a bucket's rate divided by its mean.
func (f *forecast) dispersion(window int) float64 {
	work := epsilon
	squares := 0.0
	for _, b := range f.newest(window) {
		work = work + b.work
		squares = squares + b.squares/b.seconds
	}
	return squares / work
}

func (f *forecast) predict(horizon time.Duration) (o outlook) {
	rates := make([]float64, len(f.buckets))
	for i, b := range f.buckets {
		rates[i] = b.work / b.seconds
	}
	t := fitTrend(rates, f.dispersion)
	width := f.newest(1)[0].seconds
	o.gpus = t.extrapolate(horizon.Seconds() / width)
	if o.gpus < epsilon {
		return outlook{}
	}
	for _, b := range f.newest(t.samples) {
		for _, p := range b.mix {
			p.amount *= min(b.work/b.seconds, t.ceiling) / b.work / (t.mean * float64(t.samples))
			o.mix = o.mix.plus(p)
		}
	}
	scale := 1.0
	if f.estimated > 0 {
		scale = f.used / f.estimated
	}
	o.gpus *= scale
	gangWork := scale * f.dispersion(t.samples) * width
	noise := math.Sqrt(o.gpus * gangWork / width / maxBuckets)
	o.headroom = o.queueingHeadroom(gangWork)
	o.tolerance = 2 * noise
	return o
}

// queueingHeadroom is the spare capacity with which about 95 % of each tier's gangs start
// within target_wait. In an M/M/c queue, P(wait > t) <= exp(-spare * t / gangWork), and
// two standard deviations of the load make any wait rare. A tier that preempts competes
// only with tiers that are at least as urgent.
func (o *outlook) queueingHeadroom(gangWork float64) float64 {
	size := 0.0
	for _, p := range o.mix {
		size += p.amount * float64(p.sample.GPUs)
	}
	headroom := max(0, size-o.gpus) // less than a whole gang is of no use
	for _, p := range o.mix {
		target := p.sample.TargetWait
		competing := o.gpus
		if target == 0 {
			continue
		}
		for _, q := range o.mix {
			if other := q.sample.TargetWait; p.sample.Preempts && (other == 0 || other > target) {
				competing = max(0, competing-q.amount*o.gpus)
			}
		}
		spare := min(3*gangWork/target.Seconds(), 2*math.Sqrt(competing*size))
		headroom = max(headroom, competing+spare-o.gpus)
	}
	return headroom
}
