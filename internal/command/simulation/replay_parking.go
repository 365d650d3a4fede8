package simulation

import (
	"fmt"

	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/scheduler"
)

func (l *replayLog) laneText(m gang.Member) string {
	return fmt.Sprintf("%s[%s]", l.nameOf(m.Node), display.Ranges(m.GPUs))
}

func (l *replayLog) parkedText(ev scheduler.Parked) string {
	text := fmt.Sprintf("%s has %d of %d models parked", l.laneText(ev.Place), len(ev.Models), ev.Slots)
	for _, key := range ev.Models {
		text += ", " + gang.ModelOfLaneKey(key)
	}
	if ev.Loading != "" {
		text += "; loading " + gang.ModelOfLaneKey(ev.Loading)
	}
	return text
}

func (l *replayLog) preloadText(d scheduler.Preload) string {
	text := fmt.Sprintf("%s on %s", gang.ModelOfLaneKey(d.Model), l.laneText(d.Place))
	if d.Evict != "" {
		text += ", evicting " + gang.ModelOfLaneKey(d.Evict)
	}
	return text
}
