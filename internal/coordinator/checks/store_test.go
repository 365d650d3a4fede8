package checks

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// settle completes checks until none is due, and returns the excluded hosts.
func (s *Store) settle(t *testing.T, now time.Time, failing ...string) (excluded []string) {
	t.Helper()
	for range 100 {
		checks := s.Due(now)
		for _, c := range checks {
			err := ""
			if slices.Contains(failing, c.UUID) {
				err = "denied"
			}
			s.Answer(now, c.UUID, c.ID, err)
		}
		if len(checks) > 0 {
			continue
		}
		for _, f := range s.Failures() {
			if f.Excluded {
				excluded = append(excluded, f.UUID)
			}
		}
		return excluded
	}
	t.Fatal("the checks never pause")
	return nil
}

func threeHosts() *Store {
	s := new(Store)
	for _, uuid := range []string{"c", "a", "b"} {
		s.Connected(uuid)
	}
	return s
}

func TestStore_ExcludesOneHostUntilItPasses(t *testing.T) {
	s := threeHosts()
	if got := s.settle(t, start, "b"); !slices.Equal(got, []string{"b"}) {
		t.Errorf("excluded %v", got)
	}
	if got := s.settle(t, start.Add(StoreRecheckEvery)); got != nil {
		t.Errorf("after the repair: excluded %v", got)
	}
}

func TestStore_OutageExcludesNoHost(t *testing.T) {
	s := threeHosts()
	s.settle(t, start)
	s.Suspect("a")
	for i := range 3 {
		if got := s.settle(t, start.Add(time.Duration(i)*StoreRecheckEvery), "a", "b", "c"); got != nil || len(s.Failures()) != 3 {
			t.Fatalf("excluded %v of %v", got, s.Failures())
		}
	}
	s.settle(t, start.Add(3*StoreRecheckEvery))
	if s.Failures() != nil {
		t.Errorf("after the outage: %v", s.Failures())
	}
}

func TestStore_PacesChecks(t *testing.T) {
	s := new(Store)
	for i := range 100 {
		s.Connected(fmt.Sprint(i))
	}
	if got := len(s.Due(start)); got != storeBatch {
		t.Errorf("%d checks at once", got)
	}
	s.settle(t, start.Add(storeAnswerTimeout)) // also repeats the unanswered ones
	s.Connected("0")
	if got := s.Due(start.Add(StoreCheckEvery)); got != nil {
		t.Errorf("checked too early: %v", got)
	}
}
