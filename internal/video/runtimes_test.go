package video

import (
	"testing"
	"time"
)

// wanRunTimes holds the published run times of Wan2.2-A14B on H100s, for 81 frames at 16 fps.
var wanRunTimes = RunTimeTable{
	{Size{1280, 720}, 5, map[int]time.Duration{1: 1041500 * time.Millisecond, 4: 288700 * time.Millisecond, 8: 155100 * time.Millisecond}},
	{Size{832, 480}, 5, map[int]time.Duration{1: 326900 * time.Millisecond, 4: 91700 * time.Millisecond, 8: 51500 * time.Millisecond}},
}

func TestRunTimeTable_Estimate(t *testing.T) {
	if err := wanRunTimes.Check(); err != nil {
		t.Fatal(err)
	}
	if got := wanRunTimes.Estimate(Size{832, 480}, 5)[8]; got != 51500*time.Millisecond {
		t.Errorf("the estimate for a measured size is %s, want the measured 51.5s", got)
	}
	small := wanRunTimes.Estimate(Size{832, 480}, 5)[4]
	between := wanRunTimes.Estimate(Size{1024, 576}, 5)[4]
	large := wanRunTimes.Estimate(Size{1280, 720}, 5)[4]
	if between <= small || between >= large {
		t.Errorf("%s is not between %s and %s", between, small, large)
	}
	// A video of twice the length takes between two and four times as long.
	if longer := wanRunTimes.Estimate(Size{1280, 720}, 10)[8]; longer < 2*155*time.Second || longer > 4*155*time.Second {
		t.Errorf("the estimate for a 10 s video is %s, want 2 to 4 times that of a 5 s video", longer)
	}
	if less := wanRunTimes.Estimate(Size{640, 360}, 5)[8]; less <= 0 || less >= 51500*time.Millisecond {
		t.Errorf("the estimate for 640x360 is %s, want less than for 832x480", less)
	}
	one := RunTimeTable{{Size{100, 100}, 1, map[int]time.Duration{2: time.Second}}}
	if got := one.Estimate(Size{100, 100}, 3); len(got) != 1 || got[2] != 3*time.Second {
		t.Errorf("the estimate from a single measurement is %v, want 3s on 2 GPUs", got)
	}
}

func TestFewestGPUs_MeetsTheTargetTime(t *testing.T) {
	expected := wanRunTimes.Estimate(Size{1280, 720}, 5)
	for within, want := range map[time.Duration]int{time.Hour: 1, 5 * time.Minute: 4, 4 * time.Minute: 8, time.Minute: 8} {
		if got := fewestGPUs(expected, within); got != want {
			t.Errorf("within %s: %d GPUs, want %d", within, got, want)
		}
	}
	if got := fewestGPUs(map[int]time.Duration{8: time.Minute, 16: time.Minute}, time.Second); got != 8 {
		t.Errorf("got %d GPUs, want 8, which are as fast", got)
	}
}

func TestRunTimeTable_RejectsInvalidMeasurements(t *testing.T) {
	for _, table := range []RunTimeTable{
		nil, {{Size: Size{1, 1}, Seconds: 1}}, {{Size: Size{1, 1}, Took: map[int]time.Duration{1: 1}}},
		{{Size{1, 1}, 1, map[int]time.Duration{0: time.Second}}}, {{Size{1, 1}, 1, map[int]time.Duration{1: 0}}},
	} {
		if table.Check() == nil {
			t.Errorf("%v was accepted", table)
		}
	}
}

func TestParseSize_AcceptsOnlyCanonicalSizes(t *testing.T) {
	if s, err := ParseSize("1280x720"); err != nil || s != (Size{1280, 720}) || s.String() != "1280x720" {
		t.Errorf("ParseSize = %v, %v; want 1280x720", s, err)
	}
	for _, text := range []string{"", "x", "1280", "1280x", "0x720", "+1x2", "01x2", "1280x720x3", "1280X720", "99999x1", " 1x1"} {
		if s, err := ParseSize(text); err == nil {
			t.Errorf("%q was parsed as %v", text, s)
		}
	}
}
