package video

import (
	"image"
	"math"
)

// toneSteps is the resolution of the tone curve's table, from black to the brightest light that is not clipped.
const (
	toneSteps = 4096
	brightest = 2.0
	knee      = 0.80 // light above this level is compressed instead of clipped
)

// lightToSRGB maps light to unrounded sRGB values from 0 to 255. The table is indexed by the square root of the
// light, in which sRGB is nearly linear.
var lightToSRGB = func() (table [toneSteps + 1]float32) {
	for i := range table {
		root := float64(i) / toneSteps
		light := rollOff(root * root * brightest)
		if light <= 0.0031308 {
			table[i] = float32(255 * 12.92 * light)
		} else {
			table[i] = float32(255 * (1.055*math.Pow(light, 1/2.4) - 0.055))
		}
	}
	return table
}()

// rollOff leaves light below the knee unchanged, and compresses the rest so that brightest becomes 1.
func rollOff(light float64) float64 {
	if light <= knee {
		return light
	}
	const headroom = 1 - knee
	x := (light - knee) / (brightest - knee)
	return knee + headroom*x*(brightest-knee)/headroom/(1+x*((brightest-knee)/headroom-1))
}

// sRGBToLight is the inverse of lightToSRGB. It maps an sRGB value to light.
var sRGBToLight = func() (table [256]float32) {
	for i := range table {
		value := float64(i) / 255
		if value <= 0.04045 {
			table[i] = float32(value / 12.92)
		} else {
			table[i] = float32(inverseRollOff(math.Pow((value+0.055)/1.055, 2.4)))
		}
	}
	return table
}()

// inverseRollOff is the inverse of rollOff.
func inverseRollOff(shown float64) float64 {
	if shown <= knee {
		return shown
	}
	const headroom = 1 - knee
	s := (shown - knee) / headroom
	return knee + s*(brightest-knee)/((brightest-knee)/headroom-s*((brightest-knee)/headroom-1))
}

// bayer is the 8x8 ordered dither of Bayer 1973, as thresholds in (0, 1).
var bayer = func() (m [8][8]float32) {
	for y := range 8 {
		for x := range 8 {
			v := 0
			for bit := range 3 {
				v = v<<2 | (x^y)>>bit&1<<1 | y>>bit&1
			}
			m[y][x] = (float32(v) + 0.5) / 64
		}
	}
	return m
}()

// Image converts the frame to opaque 8-bit sRGB. Dithering by half a level keeps smooth skies free of banding.
func (f Frame) Image() *image.RGBA {
	img := image.NewRGBA(image.Rect(0, 0, f.Width, f.Height))
	for i := range f.Width * f.Height {
		dither := bayer[i/f.Width&7][i%f.Width&7]/2 + 0.25
		for c := range channels {
			img.Pix[4*i+c] = tone(f.Pixels[channels*i+c], dither)
		}
		img.Pix[4*i+3] = 255
	}
	return img
}

// tone converts one channel's light to 8-bit sRGB. NaN becomes black.
func tone(light, dither float32) uint8 {
	clamped := max(0, min(1, float64(light)/brightest)) // NaN stays NaN
	if clamped != clamped {
		return 0
	}
	return uint8(min(255, lightToSRGB[int(math.Sqrt(clamped)*toneSteps+0.5)]+dither))
}
