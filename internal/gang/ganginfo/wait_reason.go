package ganginfo

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// WaitReason explains why a gang is pending. Only BlockedBy, Victims and Blocker identify
// other gangs, and no field names another tenant.
type WaitReason struct {
	Code client.WaitCode `json:"code"`
	// Detail describes the cause in terms of the gang itself and the cluster.
	Detail string `json:"detail"`
	// BlockedBy is a gang ahead in the queue that would be delayed if this gang started immediately.
	BlockedBy gang.ID `json:"blocked_by,omitempty"`
	// Victims are being preempted for this gang.
	Victims []gang.ID `json:"victims,omitempty"`
	// Moves is set if all the victims continue on other GPUs.
	Moves bool `json:"moves,omitempty"`
	// Model and SavesMillis are set with client.WaitWarmLane. SavesMillis is the time to load Model, which the gang
	// saves by waiting.
	Model       string `json:"model,omitempty"`
	SavesMillis int64  `json:"saves_ms,omitempty"`
	// StartsInMillis is the time to the expected start; 0 if unknown. The scheduler sets the
	// reserved start, which the coordinator replaces with its forecast.
	StartsInMillis int64 `json:"starts_in_ms,omitempty"`
	// PreemptsInMillis is the time until a protected gang becomes preemptible. It is set only if that is no later
	// than the expected start.
	PreemptsInMillis int64 `json:"preempts_in_ms,omitempty"`
	// Blocker is the running gang for which the pending gang has to wait longest, if that is known.
	Blocker Blocker `json:"blocker,omitzero"`
}

// longWait is the shortest wait for which the one-line reason describes the blocker.
const longWait = 5 * time.Minute

// roughWait is the wait beyond which a forecast is labeled as rough. Tenants take turns, which can move such a
// distant start by days.
const roughWait = 6 * time.Hour

// String renders the reason as one line.
func (r WaitReason) String() string {
	text := r.Detail
	if r.BlockedBy != "" {
		text += " (" + string(r.BlockedBy) + ")"
	}
	if len(r.Victims) > 0 {
		names := make([]string, len(r.Victims))
		for i, id := range r.Victims {
			names[i] = string(id)
		}
		verb := "; preempting "
		if r.Moves {
			verb = "; moving "
		}
		text += verb + strings.Join(names, ", ")
	}
	if b := r.Blocker; b.Protection != "" && r.StartsInMillis > longWait.Milliseconds() {
		text += "; blocked by " + cmp.Or(string(b.ID), "a running gang") + ", which " + cmp.Or(b.Explanation, "is protected")
	}
	if r.StartsInMillis > 0 {
		text += fmt.Sprintf("; expected to start in %s", wholeSeconds(r.StartsInMillis))
		if r.startIsGuessed() {
			text += " (a guess: a gang in its way has no estimate, or has exceeded it)"
		} else if r.StartsInMillis > roughWait.Milliseconds() {
			text += " (a rough forecast)"
		}
	}
	if r.PreemptsInMillis > 0 && r.PreemptsInMillis < r.StartsInMillis {
		text += fmt.Sprintf(", or earlier: preemption is possible in %s", wholeSeconds(r.PreemptsInMillis))
	}
	return text
}

// startIsGuessed reports whether the expected start depends on the blocker's guessed end, and not on the end of its
// protection.
func (r WaitReason) startIsGuessed() bool {
	b := r.Blocker
	return b.Guessed && (b.ForMillis == 0 || b.EndsInMillis < b.ForMillis)
}

func wholeSeconds(millis int64) time.Duration {
	return (time.Duration(millis) * time.Millisecond).Round(time.Second)
}

// Gangs lists the other gangs that the reason names.
func (r WaitReason) Gangs() []gang.ID {
	ids := slices.Clone(r.Victims)
	if r.BlockedBy != "" {
		ids = append(ids, r.BlockedBy)
	}
	if r.Blocker.ID != "" {
		ids = append(ids, r.Blocker.ID)
	}
	return ids
}

// Redacted returns a copy without the gangs for which hidden is true.
func (r WaitReason) Redacted(hidden func(gang.ID) bool) WaitReason {
	if r.BlockedBy != "" && hidden(r.BlockedBy) {
		r.BlockedBy = ""
	}
	if r.Blocker.ID != "" && hidden(r.Blocker.ID) {
		r.Blocker.ID = ""
	}
	r.Victims = slices.DeleteFunc(slices.Clone(r.Victims), hidden)
	return r
}
