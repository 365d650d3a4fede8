package bank

import "math"

// aspect is the width of a frame, whose height is 1. The x axis points to the right, and the y axis points down.
const aspect = 16.0 / 9

// pose is an actor's position and orientation at one time.
type pose struct {
	x, y         float64 // the position of the actor's center
	size         float64 // half the actor's height
	rotation     float64 // rotation, clockwise, in radians
	squash       float64 // height relative to the height at rest; the width grows as it shrinks
	flapPhase    float64 // phase of wings and fins, in radians
	facing       float64 // 1 for right, -1 for left
	height       float64 // distance from the ground line up to the actor's lowest point; negative below the line
	sinceContact float64 // time since the actor touched the ground, as a fraction of the clip; negative if it never has
}

// ground is the y coordinate on which actors stand.
const ground = 0.80

// poseAt returns the actor's pose at time t, which runs from 0 to 1 over a clip.
func (c Clip) poseAt(t float64) pose {
	p := pose{size: 0.135, squash: 1, facing: 1, sinceContact: -1, flapPhase: 2 * math.Pi * 3 * t}
	phase := 0.0
	if c.isSmall() {
		p.size = 0.105
		phase = 0.35
	}
	if c.Shape == Boat || c.Shape == Balloon || c.Shape == Rocket {
		p.size *= 1.35
	}
	switch c.Motion {
	case Bounce:
		p.bounce(t, phase)
	case Roll:
		p.x = lerp(0.14, aspect-0.14, t)
		p.y = ground - p.size
		p.rotation = (p.x - aspect/2) / p.size
		p.sinceContact = 0
	case Fly:
		p.x = lerp(0.02, aspect-0.02, t)
		p.y = 0.33 + 0.07*math.Sin(2*math.Pi*(t+phase))
		p.rotation = 0.25 * math.Cos(2*math.Pi*(t+phase))
	case Drift:
		p.drift(t, phase, c.Scene)
	case Orbit:
		a := 2 * math.Pi * (t + phase)
		p.x = aspect/2 + 0.5*math.Cos(a)
		p.y = 0.45 + 0.22*math.Sin(a)
		p.size *= 1 + 0.3*math.Sin(a)
		p.rotation = 0.3 * math.Sin(a)
	case Rise:
		p.x = aspect/2 + 0.25*(phase-0.15) + 0.03*math.Sin(2*math.Pi*(t+phase))
		p.y = lerp(ground-p.size, 0.12, ramp(0, 1.15, t))
	case Fall:
		p.x = aspect/2 + 0.25*(phase-0.15) + 0.08*math.Sin(2*math.Pi*(1.5*t+phase))
		p.y = lerp(0.05, ground-p.size, t*t)
		p.rotation = 0.5 * math.Sin(2*math.Pi*(1.5*t+phase))
	case Spin:
		p.x = aspect/2 + 0.25*(phase-0.15)
		p.y = 0.5 + 0.02*math.Sin(2*math.Pi*t)
		p.rotation = 2 * math.Pi * (t + phase)
	}
	p.height = ground - (p.y + p.size*p.squash)
	if c.movesLeft() {
		p.x = aspect - p.x
		p.rotation = -p.rotation
		p.facing = -1
	}
	return p
}

// bounce moves the actor across the frame in three parabolas. Near the ground, the actor is squashed.
func (p *pose) bounce(t, phase float64) {
	const bounces, top = 3.0, 0.46
	s := bounces*t + 0.5 + phase
	b := fract(s)
	p.x = lerp(0.17, aspect-0.17, t)
	p.rotation = 1.1 * (p.x - aspect/2) / p.size
	rise := 4 * b * (1 - b) * top
	p.squash = 1 - 0.30*ramp(0.075, 0, rise) + 0.07*ramp(0.06, 0.2, rise)*ramp(0.42, 0.25, rise)
	p.y = ground - rise - p.size*p.squash
	p.sinceContact = b / bounces
	if s < 1 {
		p.sinceContact = -1
	}
}

// drift moves the actor slowly: on the water in a sea scene, and in the air otherwise.
func (p *pose) drift(t, phase float64, scene Scene) {
	sway := 2 * math.Pi * (t + phase)
	p.x = lerp(0.36*aspect, 0.64*aspect, t)
	p.rotation = 0.07 * math.Sin(sway)
	p.y = 0.46 + 0.04*math.Sin(sway)
	if scene == Sea {
		p.y = ground - 0.86*p.size + 0.012*math.Sin(2*sway)
		p.sinceContact = 0
	}
}
