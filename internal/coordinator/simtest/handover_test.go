package simtest

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/agent/handover"
)

// nomadSilence and storeSilence are how long an agent takes to notice that it cannot reach Nomad's event stream or
// the blob store.
const (
	nomadSilence = 75 * time.Second
	storeSilence = 8 * time.Second
)

// handOverInOutages simulates the agent's loop of the same name.
func (a *agent) handOverInOutages(timer *handover.Timer) {
	a.after(handover.Poll, func() { a.handOverInOutages(timer) })
	if a.reaches(atNomad) && !a.w.nomad.down {
		a.reachedNomad = a.w.now
	}
	if a.reaches(atBlobs) && !a.w.blobs.down {
		a.reachedStore = a.w.now
	}
	var successors []handover.Outages
	for _, other := range a.w.agents {
		if a.term != nil && other != a && other.session != "" {
			successors = append(successors, other.outages())
		}
	}
	if timer.Due(a.w.now, a.outages(), successors) {
		a.w.counts["handovers"]++
		a.term.end(fmt.Errorf("it cannot use %s", a.outages()))
	}
}

func (a *agent) outages() handover.Outages {
	return handover.Outages{BlobStore: a.w.now.Sub(a.reachedStore) > storeSilence, Nomad: a.w.now.Sub(a.reachedNomad) > nomadSilence}
}

func (a *agent) reaches(p place) bool { return !a.w.net.cut[a.place][p] && !a.w.net.cut[p][a.place] }
