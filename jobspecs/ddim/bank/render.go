package bank

import "math"

// Width and Height are the size of a rendered frame in pixels. The model's latents have the same size.
const (
	Width  = 160
	Height = 90

	// Channels is the number of values in a pixel: red, green and blue, in linear light with sRGB primaries.
	Channels = 3
)

// Renderer draws the same frame of many clips. It caches backdrops, which clips of the same scene share. It is not
// safe for concurrent use.
type Renderer struct {
	t         float64
	backdrops map[Clip][]rgb
}

// NewRenderer returns a renderer for one frame of clips that have the given number of frames.
func NewRenderer(frame, frames int) *Renderer {
	return &Renderer{t: (float64(frame) + 0.5) / float64(frames), backdrops: map[Clip][]rgb{}}
}

// Draw returns the clip's frame as Width*Height*Channels numbers, in rows from the top.
func (r *Renderer) Draw(c Clip) []float32 {
	const pixel = 1.0 / Height
	s := newStage(c, r.t, pixel)
	a := newActor(c, &s)
	key := Clip{Scene: c.Scene, Light: c.Light, Tint: c.Tint, Variant: c.weather()}
	backdrop, drawn := r.backdrops[key]
	if !drawn {
		backdrop = make([]rgb, Width*Height)
		for i := range backdrop {
			backdrop[i] = s.backdrop((float64(i%Width)+0.5)*pixel, (float64(i/Width)+0.5)*pixel)
		}
		r.backdrops[key] = backdrop
	}
	out := make([]float32, 0, len(backdrop)*Channels)
	for i, c := range backdrop {
		c = a.paint(c, (float64(i%Width)+0.5)*pixel, (float64(i/Width)+0.5)*pixel)
		out = append(out, float32(c.r), float32(c.g), float32(c.b))
	}
	return out
}

// actor is the clip's shape, placed in its scene.
type actor struct {
	pose
	*stage
	draw     func(x, y float64, b brush) surface
	brush    brush
	sin, cos float64
	radius   float64 // the actor paints nothing farther than this from its center
}

func newActor(c Clip, s *stage) *actor {
	p := c.poseAt(s.t)
	a := &actor{pose: p, stage: s, draw: shapes[c.Shape]}
	a.brush = brush{ink: inks[c.Color], flap: p.flapPhase, pixel: s.pixel / p.size}
	a.sin, a.cos = math.Sincos(p.rotation)
	a.radius = 1.5 * p.size / math.Min(p.squash, 1)
	return a
}

// paint adds the actor, its shadow or its reflection to a pixel of the backdrop.
func (a *actor) paint(c rgb, x, y float64) rgb {
	switch a.scene {
	case Sea:
		c = a.reflection(c, x, y)
	case Sky, Space:
	default:
		c = a.shadow(c, x, y)
	}
	ink, cover := a.colorAt(x, y)
	return blend(c, ink, cover)
}

// colorAt returns the actor's color at a point of the frame, and how much of the pixel it covers.
func (a *actor) colorAt(x, y float64) (rgb, float64) {
	if math.Abs(x-a.x) > a.radius || math.Abs(y-a.y) > a.radius {
		return rgb{}, 0
	}
	u, v := a.toShapeCoordinates(x, y)
	top := a.draw(u, v, a.brush)
	cover := ramp(a.brush.pixel*0.9, -a.brush.pixel*0.9, top.d)
	if cover == 0 {
		return rgb{}, 0
	}
	return a.shade(top, u, v), cover
}

// toShapeCoordinates converts a point of the frame to the shape's coordinates.
func (a *actor) toShapeCoordinates(x, y float64) (u, v float64) {
	dx := (x - a.x) / a.size * math.Sqrt(a.squash)
	dy := (a.y - y) / a.size / a.squash
	u = dx*a.cos - dy*a.sin
	v = dx*a.sin + dy*a.cos
	return u * a.facing, v
}

// shade lights a surface as if it were a cushion, which faces the viewer at its center and curves away toward its outline.
func (a *actor) shade(top surface, u, v float64) rgb {
	const e = 0.02
	nx := (a.draw(u+e, v, a.brush).d - top.d) / e
	ny := (a.draw(u, v+e, a.brush).d - top.d) / e
	edge := 1 - clamp01(-top.d/math.Max(top.bevel, 1e-3))
	if length := math.Hypot(nx, ny); length > 1e-6 {
		nx = nx / length * edge
		ny = ny / length * edge
	}
	nz := math.Sqrt(math.Max(0, 1-nx*nx-ny*ny))
	nx *= a.facing // rotate the normal back to the frame's coordinates
	nx, ny = nx*a.cos+ny*a.sin, ny*a.cos-nx*a.sin
	lx := 0.55 * sign(a.sunX-aspect/2)
	ly := 0.62
	lz := 0.56
	facing := nx*lx + ny*ly + nz*lz
	wrap := clamp01(0.22 + 0.78*facing)
	bounceLight := 0.16 * clamp01(-ny) // light reflected from the ground
	c := top.ink.mul(a.ambient.add(a.sun.scale(0.95 * wrap)).add(a.horizon.scale(bounceLight)))
	if top.ink.r > 1.5 { // the surface emits light, like a rocket's flame
		return top.ink
	}
	half := math.Sqrt(math.Max(1e-9, lx*lx+ly*ly+(lz+1)*(lz+1)))
	spec := math.Max(0, (nx*lx+ny*ly+nz*(lz+1))/half)
	return c.add(a.sun.scale(top.gloss * 0.65 * math.Pow(spec, 42)))
}

// shadow darkens the ground below the actor. The shadow is small and dark when the actor is low, and wide and faint
// when it is high.
func (a *actor) shadow(c rgb, x, y float64) rgb {
	high := math.Max(0, a.height)
	width := a.size * (1.0 + 1.1*high)
	flat := 0.26 * a.size * (1 + 0.9*high)
	dx := (x - a.x + 0.25*high*sign(a.sunX-aspect/2)) / width
	dy := (y - ground - 0.004) / flat
	d := dx*dx + dy*dy
	if d > 6 || y < 0.66 {
		return c
	}
	strength := 0.62 / (1 + 4.5*high)
	return c.scale(1 - strength*math.Exp(-1.3*d))
}

// reflection draws the actor's reflection in the water, distorted by the waves, and the ripples where it touched the surface.
func (a *actor) reflection(c rgb, x, y float64) rgb {
	if y < seaHorizon+0.02 {
		return c
	}
	if y > ground-0.03 {
		slope := a.slope(x, y)
		depth := y - ground
		mx := x + (0.012+0.05*math.Max(0, depth))*slope
		my := ground - depth*1.15 - 0.02*slope
		if ink, cover := a.colorAt(mx, my); cover > 0 {
			fade := 0.62 * ramp(0.42, 0.0, depth) * ramp(-0.03, 0.01, depth)
			c = blend(c, blend(ink, c, 0.25), cover*fade)
		}
	}
	return a.ripples(c, x, y)
}

// ripples draws the rings that spread from where the actor touched the water.
func (a *actor) ripples(c rgb, x, y float64) rgb {
	if a.sinceContact < 0 {
		return c
	}
	const flat = 0.24 // perspective flattens the rings
	r := math.Hypot(x-a.touchX(), (y-ground)/flat)
	age := a.sinceContact
	if a.sinceContact == 0 { // a floating actor keeps emitting rings
		age = 0.05 + 0.10*fract(4*a.t)
	}
	front := 0.06 + 1.1*age
	fade := math.Exp(-age/0.14) * ramp(0, 0.02, age)
	outer := (r - front) / 0.035
	inner := (r - 0.6*front) / 0.03
	wave := math.Exp(-outer*outer) + 0.6*math.Exp(-inner*inner)
	return blend(c, a.lit(rgb{0.92, 0.97, 1}, 0.9), clamp01(0.6*wave*fade))
}

// touchX returns the x coordinate at which the actor last touched the water.
func (a *actor) touchX() float64 {
	if a.sinceContact == 0 {
		return a.x
	}
	return a.x - a.facing*(aspect-0.34)*a.sinceContact
}
