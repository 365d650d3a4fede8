package gang

import (
	"fmt"
	"regexp"
	"strconv"
)

var byteSizeRule = regexp.MustCompile(`^([0-9]{1,9}(?:\.[0-9]{1,9})?) ?(MiB|GiB|TiB|MB|GB|TB)$`)

var byteSizeUnits = map[string]float64{
	"MiB": 1 << 20, "GiB": 1 << 30, "TiB": 1 << 40,
	"MB": 1e6, "GB": 1e9, "TB": 1e12,
}

// ParseMiB converts a size such as "60GiB" or "1.5TB" to MiB. The caller must check the range of the result, and round it.
func ParseMiB(text string) (mib float64, ok bool) {
	m := byteSizeRule.FindStringSubmatch(text)
	if m == nil {
		return 0, false
	}
	n, err := strconv.ParseFloat(m[1], 64)
	return n * byteSizeUnits[m[2]] / (1 << 20), err == nil
}

// FormatBytes returns a human-readable size, such as "1.5 GiB".
func FormatBytes(n int64) string {
	switch {
	case n < 1<<10:
		return fmt.Sprintf("%d B", n)
	case n < 1<<20:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	case n < 1<<30:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	}
	return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
}
