package contract_test

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/sim/report"
	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestBaselines_NeitherReclaimNorMove(t *testing.T) {
	for _, name := range []string{"fcfs", "easy", "no-shares", "no-preemption", report.DefaultPolicy} {
		policy, err := report.PolicyNamed(name)
		if err != nil {
			t.Fatal(err)
		}
		s := Scenario{Policy: policy.Rules}
		s.Block("cluster", Mixed, 1)
		s.Block("model video", `speed = { "A100-80GB" = 0.5 }`)
		s.Gang("first", "red", 8, 0, 3*time.Hour, OnH100, NoEstimate)
		s.Gang("moved", "red", 8, time.Minute, 7*Day, `model = "video"`, Saves, NoEstimate)
		s.Gang("second", "red", 8, Day, 7*Day, Saves)
		s.Gang("newcomer", "blue", 1, 2*Day, time.Hour)
		got := s.Run(t, 3*Day).Summary
		want := name == report.DefaultPolicy
		if (got.Moves > 0) != want || (got.Preemptions > got.Moves) != want {
			t.Errorf("%s: %d preemptions, of which %d are moves", name, got.Preemptions, got.Moves)
		}
	}
}
