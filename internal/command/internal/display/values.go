package display

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Count returns a number and its noun, such as "1 node" or "2 nodes".
func Count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// Percent formats a fraction as a percentage.
func Percent(share float64) string { return fmt.Sprintf("%.1f %%", 100*share) }

// GPUTime formats GPU-milliseconds as GPU-seconds, or as GPU-hours from one hour on. It returns "" for 0.
func GPUTime(ms int64) string {
	switch {
	case ms == 0:
		return ""
	case ms < 10_000:
		return fmt.Sprintf("%.1f GPU-s", float64(ms)/1000)
	case ms < 3_600_000:
		return fmt.Sprintf("%.0f GPU-s", float64(ms)/1000)
	default:
		return fmt.Sprintf("%.1f GPU-h", float64(ms)/3_600_000)
	}
}

// Labels formats labels as KEY=VALUE pairs, sorted by key.
func Labels(labels map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		pairs = append(pairs, key+"="+labels[key])
	}
	return strings.Join(pairs, ", ")
}

// NonZero formats n, or returns "" for 0, so that Table can omit a column of zeros.
func NonZero(n int) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprint(n)
}

// Duration formats d with at most two units, such as "1.2s" or "3h04m". A negative duration is shown as zero.
func Duration(d time.Duration) string {
	d = max(d, 0)
	switch {
	case d < 10*time.Second:
		return strconv.FormatFloat(d.Truncate(100*time.Millisecond).Seconds(), 'f', 1, 64) + "s"
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm%02ds", int(d.Minutes()), int(d.Seconds())%60)
	case d < 24*time.Hour:
		return fmt.Sprintf("%dh%02dm", int(d.Hours()), int(d.Minutes())%60)
	}
	return fmt.Sprintf("%dd%02dh", int(d.Hours())/24, int(d.Hours())%24)
}

// UnixMilli converts an API timestamp to UTC. It returns the zero time for 0, which means that the timestamp is unset.
func UnixMilli(unixMilli int64) time.Time {
	if unixMilli == 0 {
		return time.Time{}
	}
	return time.UnixMilli(unixMilli).UTC()
}

// Ranges formats indexes in the given order, and joins consecutive ones, as in "0-3,6".
func Ranges(indexes []int) string {
	var parts []string
	for i := 0; i < len(indexes); {
		j := i
		for j+1 < len(indexes) && indexes[j+1] == indexes[j]+1 {
			j++
		}
		part := strconv.Itoa(indexes[i])
		if j > i {
			part += "-" + strconv.Itoa(indexes[j])
		}
		parts = append(parts, part)
		i = j + 1
	}
	return strings.Join(parts, ",")
}

// ShortID returns the first 8 characters of an ID, as Nomad shows it.
func ShortID(id string) string { return id[:min(8, len(id))] }

// Bytes formats a size, such as "1.5 GiB".
func Bytes(n int64) string { return gang.FormatBytes(n) }

// Memory formats a size in GiB if it is a whole number of them, and otherwise in MiB.
func Memory(mib int) string {
	if mib%(1<<10) == 0 {
		return fmt.Sprintf("%d GiB", mib>>10)
	}
	return fmt.Sprintf("%d MiB", mib)
}
