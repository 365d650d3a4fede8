package display

import (
	"testing"
	"time"
)

func TestRanges_JoinsConsecutiveIndexes(t *testing.T) {
	for _, c := range []struct {
		indexes []int
		want    string
	}{
		{nil, ""}, {[]int{3}, "3"}, {[]int{0, 1, 2, 3, 4, 5, 6, 7}, "0-7"}, {[]int{0, 2, 3, 7}, "0,2-3,7"}, {[]int{4, 5, 0, 1}, "4-5,0-1"},
	} {
		if got := Ranges(c.indexes); got != c.want {
			t.Errorf("%v: got %q, want %q", c.indexes, got, c.want)
		}
	}
}

func TestDuration_ChoosesUnits(t *testing.T) {
	for d, want := range map[time.Duration]string{
		-time.Second: "0.0s", 1234 * time.Millisecond: "1.2s", 9999 * time.Millisecond: "9.9s", 59 * time.Second: "59s",
		61 * time.Second: "1m01s", 25 * time.Hour: "1d01h", 3*time.Hour + 4*time.Minute: "3h04m",
	} {
		if got := Duration(d); got != want {
			t.Errorf("%v: got %q, want %q", d, got, want)
		}
	}
}
