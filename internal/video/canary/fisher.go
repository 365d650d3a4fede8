package canary

import "math"

// chanceOfExcess returns the probability that the candidate would have at least its number of faults, if faults were
// equally likely in both versions. That is the one-sided p-value of Fisher's exact test.
func chanceOfExcess(candidate, current Tally) float64 {
	faults := candidate.Faults + current.Faults
	logAllWays := logChoose(candidate.Renders+current.Renders, faults)
	chance := 0.0
	for k := candidate.Faults; k <= min(faults, candidate.Renders); k++ {
		term := math.Exp(logChoose(candidate.Renders, k) + logChoose(current.Renders, faults-k) - logAllWays)
		if term < chance*1e-9 {
			break // the remaining terms are smaller still
		}
		chance += term
	}
	return chance
}

// logChoose returns the natural logarithm of the binomial coefficient.
func logChoose(n, k int) float64 {
	return logFactorial(n) - logFactorial(k) - logFactorial(n-k)
}

func logFactorial(n int) float64 {
	value, _ := math.Lgamma(float64(n + 1))
	return value
}
