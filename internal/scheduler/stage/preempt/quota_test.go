package preempt_test

import (
	"testing"
	"time"

	. "github.com/gangd/gangd/internal/sim/scenariotest"
)

func TestQuota_PreemptsBehindABlockedGang(t *testing.T) {
	s := OnNodes(4)
	s.Block("tenant red", "max_gpus = 16")
	s.Gang("obstacle", "red", 8, 0, Week)
	s.Gang("training", "red", 8, 0, Week, Background, Saves)
	s.Gang("wide", "red", 16, time.Hour, time.Hour)
	s.Gang("short", "red", 1, 2*time.Hour, 30*time.Second)
	s.Run(t, 3*time.Hour).StartsWithin("short", Grace)
}

func TestQuota_ShortGangPreemptsBehindALongOneOfItsShape(t *testing.T) {
	s := OnNodes(4)
	s.Block("tenant red", "max_gpus = 8")
	s.Gang("obstacle", "blue", 16, 0, Day, Interactive)
	s.Gang("training", "red", 8, 0, Day, Background, Saves)
	s.Gang("wide", "blue", 32, time.Hour, time.Hour, Interactive)
	s.Gang("long", "red", 8, 2*time.Hour, Week)
	s.Gang("short", "red", 8, 3*time.Hour, time.Minute)
	s.Run(t, 4*time.Hour).StartsWithin("short", Grace)
}
