package videoapi

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/video"
)

var (
	secondUnits = []string{"s", "sec", "secs", "second", "seconds"}
	// numberPattern captures the whole number, its integer part, a fraction without its leading
	// zeros together with any exponent, and the unit.
	numberPattern = regexp.MustCompile(`^(([+-]?\d+)(?:\.0*)?(\d*(?:e[+-]?\d+)?))\s*([a-z]*)$`)
	sizePattern   = regexp.MustCompile(`^(\d+)\s*[x×*]\s*(\d+)\s*(?:px)?$`)
)

// randomSeed is the seed with which diffusion tools request a random one.
const randomSeed = -1

// parseRequest interprets the fields of a request to create a video.
func (b *videoBody) parseRequest() (r video.Request, tenant string, err error) {
	err = cmp.Or(
		b.decode("prompt", &r.Prompt), b.decode("negative_prompt", &r.Negative), b.decode("model", &r.Model),
		b.decode("tier", &r.Tier), b.decode("tenant", &tenant), b.decode("metadata", &r.Metadata),
		b.decode("webhook_url", &r.Webhook), b.readCount("deadline_seconds", &r.DeadlineSeconds, secondUnits...),
		b.readSeconds(&r), b.readSeed(&r), b.readSize(&r),
	)
	if err == nil {
		err = b.readModelFields(&r)
	}
	return r, tenant, err
}

// decode unmarshals a field, if it is present.
func (b *videoBody) decode(name string, into any) error {
	if b.values[name] == nil {
		return nil
	}
	err := json.Unmarshal(b.values[name], into)
	if mistyped, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		if name == "metadata" {
			return rest.Invalid(name, "metadata must be an object with string values, got %s", mistyped.Value)
		}
		return rest.Invalid(name, "%s must be a string, got %s", name, mistyped.Value)
	}
	return bodyProblem(err)
}

// text returns a field without quotes or surrounding space, in lowercase.
func (b *videoBody) text(name string) string {
	var text string
	if json.Unmarshal(b.values[name], &text) != nil {
		text = string(b.values[name])
	}
	return strings.ToLower(strings.TrimSpace(text))
}

// readInteger reads a whole number written as 4, 4.0, "4" or with one of the units. It returns nil if the field is
// absent, null or empty.
func (b *videoBody) readInteger(name string, units ...string) (*int64, error) {
	text := b.text(name)
	if text == "" || text == "null" {
		return nil, nil
	}
	if m := numberPattern.FindStringSubmatch(text); m != nil && (m[4] == "" || slices.Contains(units, m[4])) {
		if n, err := strconv.ParseInt(m[2], 10, 64); err == nil && m[3] == "" {
			return &n, nil
		}
		f, _ := strconv.ParseFloat(m[1], 64) // infinite on overflow
		if math.Abs(f) >= 1<<53 {
			return nil, rest.Invalid(name, "%s is out of range: %.40s", name, text)
		}
		if f == math.Trunc(f) {
			return new(int64(f)), nil
		}
	}
	return nil, rest.Invalid(name, "%s must be an integer, got %.40s", name, b.values[name])
}

// readCount reads an integer for which 0 means the default.
func (b *videoBody) readCount(name string, into *int, units ...string) error {
	n, err := b.readInteger(name, units...)
	if n != nil {
		*into = int(*n)
	}
	return err
}

func (b *videoBody) readSeconds(r *video.Request) error {
	var duration int
	if err := cmp.Or(b.readCount("seconds", &r.Seconds, secondUnits...), b.readCount("duration", &duration, secondUnits...)); err != nil {
		return err
	}
	r.Seconds = cmp.Or(r.Seconds, duration)
	if duration != 0 && duration != r.Seconds {
		return rest.Invalid("seconds", "seconds (%d) conflicts with duration (%d): send only seconds", r.Seconds, duration)
	}
	return nil
}

// readSeed reads the seed, which may be any signed or unsigned 64-bit integer.
func (b *videoBody) readSeed(r *video.Request) error {
	if m := numberPattern.FindStringSubmatch(b.text("seed")); m != nil && m[3]+m[4] == "" {
		if n, err := strconv.ParseUint(strings.TrimPrefix(m[2], "+"), 10, 64); err == nil && n > math.MaxInt64 {
			r.Seed = new(int64(n))
			r.UnsignedSeed = true
			return nil
		}
	}
	seed, err := b.readInteger("seed")
	if seed != nil && *seed != randomSeed {
		r.Seed = seed
	}
	return err
}

// readSize sets r.Size from the fields size, width and height, which must agree. r.Model must be set.
func (b *videoBody) readSize(r *video.Request) error {
	var edges video.Size
	if err := cmp.Or(b.decode("size", &r.Size), b.readCount("width", &edges.Width, "px"), b.readCount("height", &edges.Height, "px")); err != nil {
		return err
	}
	var offered []video.Size
	if model, err := b.catalog.Find(r.Model); err == nil { // planning reports an unknown model or size
		offered = model.Sizes
	}
	r.Size = canonicalSize(r.Size, offered)
	size, _ := video.ParseSize(r.Size)
	switch {
	case edges == video.Size{}:
	case r.Size == "" && (edges.Width == 0 || edges.Height == 0):
		return rest.Invalid("size", "width and height must be sent together, or as size, such as 1280x720")
	case r.Size == "":
		r.Size = edges.String()
	case edges.Width != 0 && edges.Width != size.Width:
		return rest.Invalid("size", "size (%.40s) conflicts with width (%d): send only size", r.Size, edges.Width)
	case edges.Height != 0 && edges.Height != size.Height:
		return rest.Invalid("size", "size (%.40s) conflicts with height (%d): send only size", r.Size, edges.Height)
	}
	return nil
}

// canonicalSize rewrites a spelling such as "1280*720" or "720p" as "1280x720", and "auto" as "".
// Anything unrecognized or ambiguous is returned unchanged.
func canonicalSize(size string, offered []video.Size) string {
	text := strings.ToLower(strings.TrimSpace(size))
	if text == "" || text == "auto" {
		return ""
	}
	if m := sizePattern.FindStringSubmatch(text); m != nil {
		return m[1] + "x" + m[2]
	}
	matches := slices.DeleteFunc(slices.Clone(offered), func(s video.Size) bool { return text != fmt.Sprintf("%dp", s.Height) })
	if len(matches) == 1 {
		return matches[0].String()
	}
	return size
}
