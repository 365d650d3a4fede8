package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/scheduler"
)

func (w *world) reloadPools() {
	c := w.core.cfg
	w.send(msg.Reconfigure{Rules: c.Rules, Policy: w.policy, Capacity: w.capacity, MaxQueue: c.MaxQueue, MaxOpening: c.MaxOpening, ReadyTimeout: c.ReadyTimeout, BlobOutageTimeout: c.BlobOutageTimeout})
}

func TestReconfigure_LoadTimeOverridesTheLearnedOneWhileSet(t *testing.T) {
	w := modelWorld(t, 1)
	w.startCold(simSpec(8, 8))
	load := func(models ...scheduler.Model) time.Duration {
		rules := w.core.View().Rules()
		rules.Models = models
		w.send(msg.Reconfigure{Rules: rules, MaxQueue: 10, ReadyTimeout: time.Minute})
		return w.core.engine.Load("ddim")
	}
	if got := load(scheduler.Model{Name: "ddim", Load: time.Hour}); got != time.Hour {
		t.Errorf("configured load is %s", got)
	}
	if got := load(); !isAbout(got, testLoad) {
		t.Errorf("learned load is %s", got)
	}
}
