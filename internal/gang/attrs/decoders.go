package attrs

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/gangd/gangd/internal/config/decode"
	"github.com/gangd/gangd/internal/gang"
)

// MaxMemberMiB is 64 TiB, which is more memory than a node has.
const MaxMemberMiB = 64 << 20

var (
	arrayRange  = decode.Expect(decode.NonEmpty, `must be a range of indexes in quotes, such as "0-99", or "0-99%10" to run 10 at a time`)
	hangTimeout = boundedDuration(time.Second, gang.MaxDuration)
	negated     = decode.Then(decode.Bool, func(b bool) (bool, error) { return !b, nil })
	// memberMemory decodes a size in MiB. It never returns 0, which would mean that the attribute is not set.
	memberMemory = decode.Then(decode.MiB(MaxMemberMiB), func(mib int) (int, error) { return max(mib, 1), nil })
	gpuCount     = regexp.MustCompile(`^[1-9][0-9]{0,6}$`)
)

// arguments decodes the attribute args. It never returns nil, because nil would keep the template's arguments.
func arguments(v any) ([]string, error) {
	args, err := decode.Expect(decode.List(decode.Scalar, ""), `must be a list of strings, such as ["train.py", "--epochs", "3"]`)(v)
	return append([]string{}, args...), err
}

func boundedDuration(minimum, maximum time.Duration) decode.Func[time.Duration] {
	return decode.Check(decode.Duration, func(d time.Duration) error {
		switch {
		case d < minimum:
			return fmt.Errorf("must be at least %s", minimum)
		case d > maximum:
			return fmt.Errorf("must be at most %s", maximum)
		}
		return nil
	})
}

// IdleTimeout decodes idle_timeout. It also accepts 0s, with which a tenant block lifts the limit of tenant_defaults.
var IdleTimeout = decode.Check(decode.Duration, func(d time.Duration) error {
	if d != 0 && d < gang.MinIdleTimeout {
		return fmt.Errorf("must be at least %s", gang.MinIdleTimeout)
	}
	return nil
})

// RunTimes decodes run times by GPU count, in ascending order of the count.
func RunTimes(v any) ([]gang.Size, error) {
	const example = `{ "8" = "110s", "16" = "60s" }`
	sizes, err := decode.Entries(func(key string, value any) (gang.Size, error) {
		gpus, err := strconv.Atoi(key)
		if err != nil || !gpuCount.MatchString(key) {
			return gang.Size{}, errors.New("is not a valid GPU count")
		}
		run, err := decode.Duration(value)
		return gang.Size{GPUs: gpus, Run: run}, err
	}, example)(v)
	if err == nil && len(sizes) == 0 {
		err = errors.New("must map GPU counts to run times, such as " + example)
	}
	return slices.SortedFunc(maps.Values(sizes), func(a, b gang.Size) int { return cmp.Compare(a.GPUs, b.GPUs) }), err
}

// fileSources decodes a map from names to sources, or a list of paths that keep their names.
func fileSources(v any) (map[string]string, error) {
	paths, err := decode.Texts(v)
	if err != nil || slices.Contains(paths, "") {
		return decode.Map(decode.NonEmpty, `{ "train.py" = "src/train.py" }, or a list of paths`)(v)
	}
	sources := make(map[string]string)
	for _, p := range paths {
		sources[path.Clean(p)] = p
	}
	return sources, nil
}
