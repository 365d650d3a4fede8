package bank

import "math"

// lighting holds a scene's light sources and sky colors.
type lighting struct {
	zenith, horizon rgb
	sun             rgb     // light of the sun or the moon
	ambient         rgb     // light from all directions
	sunX, sunY      float64 // the position of the sun or the moon in the frame
	discRadius      float64 // radius of the sun or the moon; 0 if it is outside the frame
	cloud           rgb
	stars           float64 // visibility of the stars
	cloudCover      float64 // fraction of the sky covered by clouds
}

var lightings = [lightCount]lighting{
	Day: {
		zenith: hex(0x2f78d0), horizon: hex(0xbfe0f5), sun: rgb{1.0, 0.95, 0.85}, ambient: rgb{0.42, 0.47, 0.55},
		sunX: 1.42, sunY: 0.15, discRadius: 0.045, cloud: rgb{0.98, 0.98, 1.0}, cloudCover: 0.42,
	},
	Sunset: {
		zenith: hex(0x3b4a86), horizon: hex(0xf7a25c), sun: rgb{1.05, 0.62, 0.32}, ambient: rgb{0.36, 0.30, 0.36},
		sunX: 1.25, sunY: 0.42, discRadius: 0.062, cloud: hex(0xf08f78), stars: 0.05, cloudCover: 0.5,
	},
	Night: {
		zenith: hex(0x060a1e), horizon: hex(0x25345e), sun: rgb{0.42, 0.50, 0.66}, ambient: rgb{0.13, 0.16, 0.26},
		sunX: 1.38, sunY: 0.17, discRadius: 0.048, cloud: hex(0x2a3352), stars: 0.9, cloudCover: 0.35,
	},
}

// stage is one scene under one light and weather. It holds the values that all of its pixels share.
type stage struct {
	lighting
	scene Scene
	tint  *rgb
	salt  uint64
	t     float64 // time, 0 to 1 over the clip
	pixel float64 // the height of a pixel, as a fraction of the frame's height
}

func newStage(c Clip, t, pixel float64) stage {
	s := stage{lighting: lightings[c.Light], scene: c.Scene, salt: uint64(1000 + 100*c.weather()), t: t, pixel: pixel}
	if c.weather() == 1 {
		s.sunX = aspect - s.sunX
		s.cloudCover += 0.10
	}
	if c.Scene == Space {
		s.zenith = hex(0x04040f)
		s.horizon = hex(0x0a0a24)
		s.ambient = rgb{0.22, 0.22, 0.30}
		s.stars = 1
		s.discRadius = 0
		s.cloudCover = 0
		s.sun = rgb{0.95, 0.93, 1.0}
	}
	if c.Tint != NoTint {
		ink := inks[c.Tint-1]
		s.tint = &ink
	}
	return s
}

// tinted blends a color toward the stage's tint, and keeps its brightness.
func (s *stage) tinted(c rgb, strength float64) rgb {
	if s.tint == nil {
		return c
	}
	light := c.luminance() / math.Max(0.08, s.tint.luminance())
	return blend(c, s.tint.scale(math.Min(light, 1.6)), strength)
}

// sky returns the color of the sky above a horizon.
func (s *stage) sky(x, y, horizon float64) rgb {
	c := s.clearSky(x, y, horizon)
	if s.stars > 0 {
		c = c.add(rgb{1, 1, 1.05}.scale(s.stars * s.starlight(x, y)))
	}
	if s.discRadius > 0 {
		c = blend(c, s.sun.scale(1.35), ramp(s.discRadius+s.pixel, s.discRadius-s.pixel, math.Hypot(x-s.sunX, y-s.sunY)))
	}
	if s.cloudCover == 0 {
		return c
	}
	return s.clouds(c, x, y, horizon)
}

// clearSky returns the sky with only the sun's glow, and no clouds, stars or disc. Water reflects it.
func (s *stage) clearSky(x, y, horizon float64) rgb {
	up := clamp01((horizon - y) / horizon)
	c := blend(s.horizon, s.zenith, math.Sqrt(up)*(0.35+0.65*math.Sqrt(up)))
	c = s.tinted(c, 0.6*s.skyTint())
	if s.discRadius == 0 {
		return c
	}
	square := (x-s.sunX)*(x-s.sunX) + (y-s.sunY)*(y-s.sunY)
	return c.add(s.sun.scale(math.Exp(-square/0.045)*0.35 + math.Exp(-math.Sqrt(square)/0.22)*0.18))
}

// skyTint returns how strongly a tint affects the sky. It applies fully if the sky is the scene.
func (s *stage) skyTint() float64 {
	if s.scene == Sky || s.scene == Space {
		return 1
	}
	return 0.15
}

func (s *stage) clouds(c rgb, x, y, horizon float64) rgb {
	depth := 0.25 + (horizon-y)/horizon // clouds look flatter toward the horizon
	u := x*1.5/(0.55+0.45*depth) + 0.22*s.t
	v := y * 3.4
	n := cloudNoise(u, v, 4, s.salt)
	dense := ramp(0.62-0.22*s.cloudCover, 0.82-0.12*s.cloudCover, n) * ramp(1.02, 0.75, y/horizon)
	if dense == 0 {
		return c
	}
	toSun := cloudNoise(u+0.09*sign(s.sunX-x), v-0.16, 2, s.salt)
	lit := clamp01(0.62 + 1.6*(n-toSun))
	body := s.cloud.scale(0.62 + 0.45*lit)
	return blend(c, body, 0.92*dense)
}

// starlight returns the brightness, at a point, of a sparse field of twinkling stars.
func (s *stage) starlight(x, y float64) float64 {
	const cells = 26.0
	ix, iy := math.Floor(x*cells), math.Floor(y*cells)
	i, j := int(ix), int(iy)
	chance := lattice(i, j, 77)
	if chance > 0.34 {
		return 0
	}
	sx := (ix + 0.2 + 0.6*lattice(i, j, 78)) / cells
	sy := (iy + 0.2 + 0.6*lattice(i, j, 79)) / cells
	radius := 0.0035 + 0.005*lattice(i, j, 80)*lattice(i, j, 81)
	twinkle := 0.75 + 0.25*math.Sin(2*math.Pi*(2*s.t+chance*40))
	d := math.Hypot(x-sx, y-sy) / radius
	return math.Exp(-d*d) * twinkle * (0.4 + 0.9*lattice(i, j, 82))
}

func sign(x float64) float64 {
	if x < 0 {
		return -1
	}
	return 1
}
