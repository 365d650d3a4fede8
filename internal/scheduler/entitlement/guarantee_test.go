package entitlement_test

import (
	"testing"
	"time"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestGuarantee_OwnerReclaimsOnlyItsPartInAnOutage(t *testing.T) {
	s := OnNodes(8)
	s.Block("tenant red", "guaranteed = 32")
	s.Block("tenant blue", "guaranteed = 32")
	s.Outage(time.Minute, 10*time.Hour, "n-4", "n-5", "n-6", "n-7")
	// The borrower cannot save and is in the owner's tier, so only a guarantee stops it.
	s.Gang("borrower", "green", 8, time.Hour, Week, Series(8, 0))
	s.Gang("owner", "blue", 8, 2*time.Hour, time.Hour, Series(4, 0))
	s.Gang("later", "blue", 8, 11*time.Hour, time.Hour, Series(4, 0))
	h := s.Run(t, 12*time.Hour)
	h.Holds("blue", 2*time.Hour+MaxWait, 16)
	h.Holds("blue", 11*time.Hour+MaxWait, 32)
}

func TestGuarantee_OutageDoesNotPutDraftsBehindBackgroundWork(t *testing.T) {
	s := OnNodes(4)
	s.Block("tenant red", "guaranteed = 16")
	s.Block("tenant app", "guaranteed = 16")
	s.Outage(time.Minute, Day, "n-2", "n-3")
	s.Gang("training", "red", 8, time.Hour, Week, Series(2, 0), Background, SavesIn30s)
	s.Drafts(10, 2*time.Hour, time.Hour)
	s.Run(t, Day).AllStartWithin("draft", 5*time.Minute)
}
