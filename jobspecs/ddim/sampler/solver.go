package sampler

import "math"

// stepWeights describes one solver step as a weighted sum: x' = keep*x + fresh*D + change*(D - D_previous) + noise*n.
// D is the denoised frame, and n is standard normal noise.
type stepWeights struct {
	keep, fresh, change, noise float64
}

// coefficients returns the weights for the step that follows the given number of completed steps. With t = -log
// sigma, h is the step's width in t, and r is the ratio of the previous width to it. exp(-h) is the ratio of the
// noise scales.
func (s *Sampler) coefficients(step int) stepWeights {
	now := s.Sigmas[step]
	next := s.Sigmas[step+1]
	if next == 0 {
		return stepWeights{fresh: 1} // the last step of both solvers returns the denoised clip itself
	}
	ratio := next / now
	h := math.Log(now / next)
	inverseR := 0.0 // without a previous step, take a first-order step
	if step > 0 {
		inverseR = h / math.Log(s.Sigmas[step-1]/now)
	}
	if s.Solver != DPMpp2MSDE {
		return stepWeights{keep: ratio, fresh: 1 - ratio, change: (1 - ratio) * inverseR / 2}
	}
	decay := math.Exp(-s.Eta * h)
	fresh := 1 - float64(ratio*decay)
	return stepWeights{
		keep:   ratio * decay,
		fresh:  fresh,
		change: fresh * inverseR / 2,
		noise:  next * math.Sqrt(math.Max(0, 1-float64(decay*decay))),
	}
}

// advance moves one frame, x, to the next noise scale.
func (s *Sampler) advance(x, denoised, previous []float32, m stepWeights, step, frame int) {
	var noise []float32
	if m.noise > 0 {
		noise = make([]float32, len(x))
		gaussian(noise, s.Seed, step+1, frame)
	}
	for i := range x {
		d := float64(denoised[i])
		v := float64(m.keep*float64(x[i])) + float64(m.fresh*d)
		if previous != nil {
			v += float64(m.change * (d - float64(previous[i])))
		}
		if noise != nil {
			v += float64(m.noise * float64(noise[i]))
		}
		x[i] = float32(v)
	}
}
