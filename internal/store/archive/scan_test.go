package archive

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestScan_VisitsEachGangInSelectedHoursOnce(t *testing.T) {
	a := openArchive(t)
	noon := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
	scan := func() (names []string) {
		isAfterNoon := func(hour time.Time) bool { return hour.After(noon) }
		err := a.Scan(t.Context(), isAfterNoon, func(g ganginfo.Status) error {
			names = append(names, g.Spec.Name)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return names
	}
	if got := scan(); got != nil {
		t.Errorf("Scan of an empty archive visited %v, want nothing", got)
	}
	for hour, name := range []string{"early", "sea", "lake", "sea"} {
		endedAt := noon.Add(time.Duration(hour) * time.Hour)
		g := a.newGangWithResult(t, name, endedAt, name)
		if err := a.Keep(t.Context(), g); err != nil {
			t.Fatal(err)
		}
	}
	if got := scan(); !slices.Equal(got, []string{"sea", "lake"}) {
		t.Errorf("Scan visited %v, want [sea lake]", got)
	}
}

func TestCount_CountsSelectedHoursUntilTheLimitIsExceeded(t *testing.T) {
	a := openArchive(t)
	noon := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
	for hour, name := range []string{"early", "sea", "lake", "pond"} {
		g := a.newGangWithResult(t, name, noon.Add(time.Duration(hour)*time.Hour), name)
		if err := a.Keep(t.Context(), g); err != nil {
			t.Fatal(err)
		}
	}
	isAfterNoon := func(hour time.Time) bool { return hour.After(noon) }
	for limit, want := range map[int]int{10: 3, 1: 2} {
		if got, err := a.Count(t.Context(), isAfterNoon, limit); err != nil || got != want {
			t.Errorf("Count with the limit %d returned %d, %v; want %d", limit, got, err, want)
		}
	}
}
