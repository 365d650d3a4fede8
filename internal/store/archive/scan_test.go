package archive

import (
	"slices"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestScanVisitsEachGangOfItsHoursOnce(t *testing.T) {
	a := open(t)
	noon := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
	scan := func() (names []string) {
		err := a.Scan(t.Context(), noon.Before, func(g ganginfo.Status) error {
			names = append(names, g.Spec.Name)
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return names
	}
	if got := scan(); got != nil {
		t.Errorf("an empty archive has %v", got)
	}
	for hour, name := range []string{"early", "sea", "lake", "sea"} {
		if err := a.Keep(t.Context(), a.ended(t, name, noon.Add(time.Duration(hour)*time.Hour), name)); err != nil {
			t.Fatal(err)
		}
	}
	if got := scan(); !slices.Equal(got, []string{"sea", "lake"}) {
		t.Errorf("visited %v", got)
	}
}
