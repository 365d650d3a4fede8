package staging

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// maxProgressed is the maximum number of gangs per backlog whose watchers are notified of progress. A backlog is a
// group of queued gangs that the Stager handles together: see scheduler.Backlog.
const maxProgressed = 64

// obstacle is the reason why downloads cannot help a gang to start.
type obstacle int

const (
	noObstacle obstacle = iota
	noCache             // too few suitable nodes can store the files
	notWeights          // the gang would wait even if every node had the files
)

// Delays reports whether a gang is waiting for its weights or its image. code is the engine's reason for the wait.
func (s *Stager) Delays(id gang.ID, code client.WaitCode) bool {
	g := s.gangs[id]
	return g != nil && g.obstacle != notWeights && code == client.WaitConstraint
}

// Explain adds the state of a gang's downloads to the engine's reason for its wait.
func (s *Stager) Explain(id gang.ID, reason *ganginfo.WaitReason) {
	g := s.gangs[id]
	if g == nil {
		return
	}
	if slices.ContainsFunc(g.pins, func(p gang.Pin) bool { return s.versions[p.Digest].withheld }) {
		reason.Detail = "some nodes are freeing their full caches for an earlier gang; " + reason.Detail
	}
	if g.obstacle == notWeights {
		return
	}
	var parts, problems []string
	for _, pin := range g.pins {
		v := s.versions[pin.Digest]
		if v.summary.Downloading > 0 {
			parts = append(parts, s.progress(pin, v))
		}
		if v.summary.Problem != "" {
			problems = append(problems, v.summary.Problem)
		}
	}
	switch {
	case !s.Delays(id, reason.Code):
		reason.Detail = strings.Join(append([]string{reason.Detail}, parts...), "; ")
		return
	case g.obstacle == noCache:
		parts = []string{fmt.Sprintf("too few nodes can store %s (%s)", g.pins, weights.FormatBytes(g.pins.Bytes()))}
		if len(problems) == 0 {
			problems = []string{"increase their weights_max_mib"}
		}
	case len(parts) == 0:
		parts = []string{fmt.Sprintf("waiting to download %s", g.pins)}
	}
	reason.Code = client.WaitWeights
	reason.Detail = strings.Join(append(parts, slices.Compact(problems)...), "; ")
}

func (s *Stager) progress(pin gang.Pin, v *version) string {
	nodes := "nodes"
	if v.summary.Downloading == 1 {
		nodes = "node"
	}
	// The progress shown is the mean over the nodes.
	sum := v.summary
	n := int64(v.summary.Downloading)
	if sum.Unpacking == sum.Downloading {
		return fmt.Sprintf("unpacking %s on %d %s: %s", pin, n, nodes, weights.FormatProgress(sum.UnpackBytes/n, sum.UnpackTotal/n))
	}
	text := fmt.Sprintf("downloading %s (%s) to %d %s: %d%% (%s)", pin, weights.FormatBytes(pin.Bytes), n, nodes, v.percent(), weights.FormatBytes(sum.Bytes/n))
	if sum.Unpacking > 0 {
		text += fmt.Sprintf(", %d unpacking", sum.Unpacking)
	}
	if remaining := v.summary.Remaining.Round(time.Second); remaining > 0 && v.summary.Problem == "" {
		text += fmt.Sprintf(", about %s left", remaining)
	}
	return text
}

// milestone returns a value that changes when watchers need a progress update.
func (v *version) milestone() [3]int64 {
	return [3]int64{v.percent() / 10, min(1, v.summary.UnpackTotal), 10 * v.summary.UnpackBytes / max(1, v.summary.UnpackTotal)}
}

// percent returns the combined progress of all downloads of the version.
func (v *version) percent() int64 {
	return min(100, 100*v.summary.Bytes/max(1, v.pin.Bytes*int64(v.summary.Downloading)))
}

// Conditions lists the problems of the versions that gangs use.
func (s *Stager) Conditions() (out []ganginfo.Condition) {
	for _, digest := range slices.Sorted(maps.Keys(s.versions)) {
		if v := s.versions[digest]; v.gpus > 0 && v.summary.Problem != "" {
			out = append(out, ganginfo.Condition{
				Where:   "gangd",
				Problem: fmt.Sprintf("download of %s: %s", v.pin, v.summary.Problem),
				Remedy:  "fix the cause; the download is retried while gangs wait for it",
			})
		}
	}
	return out
}
