package preempt_test

import (
	"testing"
	"time"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestArrange_ProtectionAndAnotherVictimsSaveShareMaxWait(t *testing.T) {
	s := OnNodes(2)
	s.Block("model slow", `load = "4m"`)
	s.Gang("saver", "red", 8, 0, Week, Background, Checkpoint(Day, 12*time.Minute, time.Minute))
	s.Gang("loader", "red", 8, 5*time.Hour, Week, Background, `model = "slow"`)
	s.Gang("preview", "blue", 16, 5*time.Hour+time.Minute, time.Minute, Interactive)
	s.Run(t, 6*time.Hour).StartsWithin("preview", MaxWait)
}
