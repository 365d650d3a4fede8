package video

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/internal/gang"
)

// aspectTolerance is the relative difference up to which aspect ratios are equal. Models round
// their edges to multiples of 16 or 32, so 832x480 and 1280x704 both stand for 16:9.
const aspectTolerance = 0.05

// aspect is the logarithm of width divided by height, so that landscape and portrait are symmetric.
type aspect float64

func (s Size) aspect() aspect {
	return aspect(math.Log(float64(s.Width)) - math.Log(float64(s.Height)))
}

func (a aspect) distance(s Size) float64 { return math.Abs(float64(a - s.aspect())) }

func (a aspect) matches(s Size) bool { return a.distance(s) <= aspectTolerance }

// nearest returns the size with the closest aspect ratio. The first one wins a tie.
func (a aspect) nearest(sizes []Size) Size {
	return slices.MinFunc(sizes, func(x, y Size) int { return cmp.Compare(a.distance(x), a.distance(y)) })
}

var aspectPattern = regexp.MustCompile(`^(\d{1,5}(?:\.\d{1,5})?)[:/x](\d{1,5}(?:\.\d{1,5})?)$`)

// parseAspect reads a ratio such as "16:9" or "2.39:1".
func parseAspect(text string) (aspect, bool) {
	m := aspectPattern.FindStringSubmatch(strings.ReplaceAll(text, " ", ""))
	if m == nil {
		return 0, false
	}
	width, _ := strconv.ParseFloat(m[1], 64)
	height, _ := strconv.ParseFloat(m[2], 64)
	return aspect(math.Log(width) - math.Log(height)), width > 0 && height > 0
}

var commonRatios = []Size{{1, 1}, {5, 4}, {4, 5}, {4, 3}, {3, 4}, {3, 2}, {2, 3}, {16, 9}, {9, 16}, {2, 1}, {1, 2}, {21, 9}, {9, 21}}

// ratio returns the aspect ratio as "width:height". It uses a common ratio, such as 16:9, if one matches.
func (s Size) ratio() string {
	if common := s.aspect().nearest(commonRatios); s.aspect().matches(common) {
		s = common
	}
	return fmt.Sprintf("%d:%d", s.Width, s.Height)
}

// AspectRatios lists the distinct aspect ratios of the model's sizes.
func (m *Model) AspectRatios() []string {
	var ratios []string
	for _, size := range m.Sizes {
		if !slices.Contains(ratios, size.ratio()) {
			ratios = append(ratios, size.ratio())
		}
	}
	return ratios
}

// chooseSize returns the size of the requested video. The request's size takes precedence, then its aspect_ratio, and
// then the shape of its first frame.
func (m *Model) chooseSize(r *Request) (Size, error) {
	sizes := m.Sizes
	if r.Size != "" {
		size, err := ParseSize(r.Size)
		if err != nil || !slices.Contains(sizes, size) {
			return Size{}, gang.RefuseField("size", "%s does not support size %.40q; available: %s", m.Name, r.Size, join(sizes, Size.String))
		}
		sizes = []Size{size}
	}
	want := sizes[0].aspect()
	valid := true
	switch {
	case r.AspectRatio != "":
		want, valid = parseAspect(r.AspectRatio)
	case r.ImageSize.Width > 0 && r.ImageSize.Height > 0:
		// Only the ratio of the nearest size is used, so that the first listed size with that ratio wins. Otherwise,
		// a 4:3 photo would get 832x480 instead of 1280x720.
		want = r.ImageSize.aspect().nearest(sizes).aspect()
	}
	switch i := slices.IndexFunc(sizes, want.matches); {
	case valid && i >= 0:
		return sizes[i], nil
	case valid && r.Size != "":
		return Size{}, gang.RefuseField("aspect_ratio", "%.40q conflicts with size %s, which is %s: send only one", r.AspectRatio, r.Size, sizes[0].ratio())
	}
	return Size{}, gang.RefuseField("aspect_ratio", "%s does not support %.40q; available: %s", m.Name, r.AspectRatio, strings.Join(m.AspectRatios(), ", "))
}
