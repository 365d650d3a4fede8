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
	// maxKinds is the maximum number of entries in a mix. A kind is a combination of classKey and tier.
	maxKinds = 256
	// calibrationDecay is the factor by which forecast.used and forecast.estimated decay with each bucket.
	calibrationDecay = 0.97
)

// forecast predicts the GPUs that future arrivals will hold one boot time from now.
type forecast struct {
	gangs        map[gang.ID]*observation
	lastObserved time.Time
	bucketStart  time.Time
	current      bucket
	buckets      []bucket
	// used and estimated are the GPU-seconds that ended gangs used and were estimated to use, as decaying sums. Their
	// ratio corrects the forecast for wrong estimates, loading and repeated work.
	used, estimated float64
	prediction      prediction
}

// prediction is the forecast's result, in GPUs at speed 1.
type prediction struct {
	gpus, headroom float64
	// tolerance is the number of surplus GPUs that may be due to noise in the forecast. The planner keeps them.
	tolerance float64
	// mix divides the demand among kinds of gangs. Its amounts add up to 1.
	mix mix
}

// observation tracks one gang. used and estimated are its work in GPU-seconds, counted only up to the horizon.
type observation struct {
	firstSeen, lastSeen time.Time
	used, estimated     float64
}

// bucket holds the work that arrived in one period. work is the sum of the gangs' GPU-seconds, and squares is the sum
// of their squares.
type bucket struct {
	seconds       float64
	work, squares float64
	mix           mix
}

// mix divides an amount among kinds of gangs.
type mix []portion

// portion is the part of a mix that one kind of gang has. sample is the newest such gang.
type portion struct {
	key    classKey
	sample *scheduler.GangDemand
	amount float64
}

func (m mix) plus(p portion) mix {
	for i := range m {
		if m[i].key == p.key && m[i].sample.Spec.Tier == p.sample.Spec.Tier {
			m[i].sample = p.sample
			m[i].amount += p.amount
			return m
		}
	}
	if len(m) == maxKinds {
		m[maxKinds-1].amount += p.amount
		return m
	}
	return append(m, p)
}

// throughput returns a running gang's GPUs, converted to GPUs at speed 1.
func throughput(g *scheduler.GangDemand, c *cluster.Cluster) float64 {
	for _, m := range g.Placement {
		if n := c.Node(m.Node); n != nil {
			return float64(g.GPUs) * speedOn(g, n.Model)
		}
	}
	return 0
}

// settled reports whether the forecast has observed the arrivals of at least one boot time.
func (f *forecast) settled() bool { return len(f.buckets) >= bucketsPerBoot }

func (f *forecast) waited(id gang.ID, now time.Time) time.Duration {
	return now.Sub(f.gangs[id].firstSeen)
}

// observe counts a gang as an arrival when it first appears in the demand. The demand omits gangs over a quota, so
// those arrive at the rate that the quota allows.
func (f *forecast) observe(now time.Time, d scheduler.Demand, horizon time.Duration) {
	if f.gangs == nil {
		f.gangs = make(map[gang.ID]*observation)
		f.lastObserved = now
		f.bucketStart = now
	}
	for _, gangs := range [][]scheduler.GangDemand{d.Running, d.Pending} {
		for i := range gangs {
			g := &gangs[i]
			obs := f.observeGang(now, g, horizon)
			obs.used = min(obs.used+throughput(g, d.Cluster)*max(0, now.Sub(f.lastObserved).Seconds()), float64(g.GPUs)*horizon.Seconds())
		}
	}
	f.lastObserved = now
	f.dropEnded()
	if age := now.Sub(f.bucketStart); age >= horizon/bucketsPerBoot {
		f.current.seconds = age.Seconds()
		f.buckets = append(f.buckets[max(0, len(f.buckets)-maxBuckets+1):], f.current)
		f.current = bucket{}
		f.bucketStart = now
		f.used = f.used * calibrationDecay
		f.estimated = f.estimated * calibrationDecay
		f.prediction = f.predict(horizon)
	}
}

func (f *forecast) observeGang(now time.Time, g *scheduler.GangDemand, horizon time.Duration) *observation {
	obs := f.gangs[g.ID]
	if obs == nil {
		obs = &observation{firstSeen: now, estimated: float64(g.GPUs) * max(time.Second, min(g.Work, horizon)).Seconds()}
		f.gangs[g.ID] = obs
		if b := &f.current; now.After(f.bucketStart) { // Gangs that the first round sees are not new arrivals.
			sample := *g
			sample.Spec = new(*g.Spec.WithoutParams())
			sample.Spec.Overrides = g.Spec.Overrides.Placement()
			b.work += obs.estimated
			b.squares += obs.estimated * obs.estimated
			b.mix = b.mix.plus(portion{keyOf(g), &sample, obs.estimated})
		}
	}
	obs.lastSeen = now
	return obs
}

func (f *forecast) dropEnded() {
	var used, estimated float64 // The sums are of whole numbers, so that map order cannot change them.
	for id, obs := range f.gangs {
		if obs.lastSeen.Equal(f.lastObserved) {
			continue
		}
		delete(f.gangs, id)
		if obs.used > 0 {
			used += math.Ceil(obs.used)
			estimated += math.Ceil(obs.estimated)
		}
	}
	f.used += used
	f.estimated += estimated
}

func (f *forecast) newest(n int) []bucket { return f.buckets[len(f.buckets)-n:] }

// dispersion returns the variance of a bucket's rate divided by its mean, over the newest window buckets.
func (f *forecast) dispersion(window int) float64 {
	work := epsilon
	squares := 0.0
	for _, b := range f.newest(window) {
		work += b.work
		squares += b.squares / b.seconds
	}
	return squares / work
}

func (f *forecast) predict(horizon time.Duration) (result prediction) {
	rates := make([]float64, len(f.buckets))
	for i, b := range f.buckets {
		rates[i] = b.work / b.seconds
	}
	t := fitTrend(rates, f.dispersion)
	width := f.newest(1)[0].seconds
	result.gpus = t.extrapolate(horizon.Seconds() / width)
	if result.gpus < epsilon {
		return prediction{}
	}
	for _, b := range f.newest(t.samples) {
		for _, p := range b.mix {
			p.amount *= min(b.work/b.seconds, t.ceiling) / b.work / (t.mean * float64(t.samples))
			result.mix = result.mix.plus(p)
		}
	}
	scale := 1.0
	if f.estimated > 0 {
		scale = f.used / f.estimated
	}
	result.gpus *= scale
	gangWork := scale * f.dispersion(t.samples) * width
	noise := math.Sqrt(result.gpus * gangWork / width / maxBuckets)
	result.headroom = result.queueingHeadroom(gangWork)
	result.tolerance = 2 * noise
	return result
}

// queueingHeadroom returns the spare GPUs with which about 95 % of each tier's gangs start within target_wait.
// gangWork is the GPU-seconds of a typical gang.
//
// In an M/M/c queue, P(wait > t) <= exp(-spare * t / gangWork). The result is capped at two standard deviations of
// the load, which make any wait rare. A tier that preempts competes only with tiers that are at least as urgent.
func (result *prediction) queueingHeadroom(gangWork float64) float64 {
	size := 0.0
	for _, p := range result.mix {
		size += p.amount * float64(p.sample.GPUs)
	}
	headroom := max(0, size-result.gpus) // Capacity for less than a whole gang is useless.
	for _, p := range result.mix {
		target := p.sample.TargetWait
		competing := result.gpus
		if target == 0 {
			continue
		}
		for _, q := range result.mix {
			if other := q.sample.TargetWait; p.sample.Preempts && (other == 0 || other > target) {
				competing = max(0, competing-q.amount*result.gpus)
			}
		}
		spare := min(3*gangWork/target.Seconds(), 2*math.Sqrt(competing*size))
		headroom = max(headroom, competing+spare-result.gpus)
	}
	return headroom
}
