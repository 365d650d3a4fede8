package sampler

import "math"

// maxSigma and minSigma are the ends of the noise schedule, in units of linear light. The distance between two of the
// bank's clips is a few hundred, so all clips are equally likely at maxSigma. At minSigma, the nearest clip has all
// the weight, and pixels are off by less than one 8-bit level. rho is the exponent of the Karras schedule.
const (
	maxSigma = 2000.0
	minSigma = 0.004
	rho      = 7.0
)

// Schedule returns the steps+1 noise scales of a run, in descending order and ending with 0.
func Schedule(steps int) []float64 {
	sigmas := make([]float64, steps+1)
	high, low := math.Pow(maxSigma, 1/rho), math.Pow(minSigma, 1/rho)
	for i := range steps {
		ramp := 0.0
		if steps > 1 {
			ramp = float64(i) / float64(steps-1)
		}
		sigmas[i] = math.Pow(high+float64(ramp*(low-high)), rho)
	}
	return sigmas
}
