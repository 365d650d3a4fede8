package bank

import (
	"math"
	"slices"
)

// ColorsOf returns the dominant colors of a frame in the format of Draw. A color's weight grows with its area and its
// saturation.
func ColorsOf(frame []float32) []Color {
	var weights [colorCount]float64
	for pixel := range slices.Chunk(frame, Channels) {
		c := perceptual(rgb{float64(pixel[0]), float64(pixel[1]), float64(pixel[2])})
		vivid := max(c.r, c.g, c.b) - min(c.r, c.g, c.b)
		weights[nearestColor(c)] += 0.001 + vivid*vivid
	}
	var dominant []Color
	for c, weight := range weights {
		if weight > 0 && weight >= slices.Max(weights[:])/2 {
			dominant = append(dominant, Color(c))
		}
	}
	return dominant
}

// perceptual converts linear light to an approximately perceptual scale.
func perceptual(c rgb) rgb {
	return rgb{math.Sqrt(clamp01(c.r)), math.Sqrt(clamp01(c.g)), math.Sqrt(clamp01(c.b))}
}

// nearestColor returns the Color that is closest to c, which must be on the perceptual scale.
func nearestColor(c rgb) Color {
	best := Color(0)
	least := math.Inf(1)
	for ink := range inks {
		d := c.add(perceptual(inks[ink]).scale(-1))
		if distance := d.r*d.r + d.g*d.g + d.b*d.b; distance < least {
			best = Color(ink)
			least = distance
		}
	}
	return best
}
