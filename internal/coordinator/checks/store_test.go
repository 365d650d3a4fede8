package checks

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// runDueChecks completes checks until none is due, and returns the excluded hosts.
func (s *Store) runDueChecks(t *testing.T, now time.Time, failing ...string) (excluded []string) {
	t.Helper()
	for range 100 {
		checks := s.TakeDue(now)
		for _, c := range checks {
			err := ""
			if slices.Contains(failing, c.UUID) {
				err = "denied"
			}
			s.RecordResult(now, c.UUID, c.ID, err)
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
	t.Fatal("checks are still due after 100 rounds")
	return nil
}

func threeHosts() *Store {
	s := new(Store)
	for _, uuid := range []string{"c", "a", "b"} {
		s.AddHost(uuid)
	}
	return s
}

func TestStore_ExcludesOneHostUntilItPasses(t *testing.T) {
	s := threeHosts()
	if got := s.runDueChecks(t, start, "b"); !slices.Equal(got, []string{"b"}) {
		t.Errorf("excluded hosts = %v, want [b]", got)
	}
	if got := s.runDueChecks(t, start.Add(StoreRecheckEvery)); got != nil {
		t.Errorf("excluded hosts after the repair = %v, want none", got)
	}
}

func TestStore_OutageExcludesNoHost(t *testing.T) {
	s := threeHosts()
	s.runDueChecks(t, start)
	s.CheckSoon("a")
	for i := range 3 {
		if got := s.runDueChecks(t, start.Add(time.Duration(i)*StoreRecheckEvery), "a", "b", "c"); got != nil || len(s.Failures()) != 3 {
			t.Fatalf("excluded hosts = %v, failures = %v; want three failures and no exclusion", got, s.Failures())
		}
	}
	s.runDueChecks(t, start.Add(3*StoreRecheckEvery))
	if s.Failures() != nil {
		t.Errorf("failures after the outage = %v, want none", s.Failures())
	}
}

func TestStore_PacesChecks(t *testing.T) {
	s := new(Store)
	for i := range 100 {
		s.AddHost(fmt.Sprint(i))
	}
	if got := len(s.TakeDue(start)); got != storeBatch {
		t.Errorf("Due() returned %d checks, want storeBatch", got)
	}
	s.runDueChecks(t, start.Add(storeAnswerTimeout)) // this also repeats the unanswered checks
	s.AddHost("0")
	if got := s.TakeDue(start.Add(StoreCheckEvery)); got != nil {
		t.Errorf("Due() = %v before the interval has passed, want none", got)
	}
}
