package fairshare_test

import (
	"testing"
	"time"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestGuarantee_ShrinksInProportionAndComesBack(t *testing.T) {
	for _, kind := range []string{"tenant", "organization"} {
		t.Run(kind, func(t *testing.T) {
			s := OnNodes(8)
			s.Block(kind+" red", "guaranteed = 48")
			s.Block(kind+" blue", "guaranteed = 16")
			red := "red"
			blue := "blue"
			if kind == "organization" {
				red = "research"
				blue = "product"
				s.Block("tenant research", `organization = "red"`)
				s.Block("tenant product", `organization = "blue"`)
			}
			// Only its guarantee keeps red's lower tier running. Blue arrives when red has all healthy GPUs.
			s.Gang("training", red, 8, 0, Week, Series(8, 0), Background, SavesIn30s)
			s.Gang("render", blue, 8, 2*time.Hour, Week, Series(8, 0), SavesIn30s)
			s.Outage(time.Hour, 10*time.Hour, "n-4", "n-5", "n-6", "n-7")
			h := s.Run(t, 12*time.Hour)
			h.Holds(red, 2*time.Hour+MaxWait, 24)
			h.Holds(blue, 2*time.Hour+MaxWait, 8)
			h.Holds(red, 10*time.Hour+MaxWait, 48)
			h.Holds(blue, 10*time.Hour+MaxWait, 16)
		})
	}
}
