package gang

import (
	"fmt"
	"slices"
)

// MaxSaved is how many checkpoints of a gang are kept: the newest, and the previous one in case the newest is unreadable.
const MaxSaved = 2

// Saved is a gang checkpoint that was committed to the blob store.
type Saved struct {
	// Attempt and Step identify the checkpoint. Step is the number of completed steps, out of Steps.
	Attempt int `json:"n"`
	Step    int `json:"step"`
	Steps   int `json:"steps"`
	// RunMillis is the amount of work in the checkpoint. It is the run time that this work takes at the gang's
	// preferred size, on GPUs with speed 1.
	RunMillis int64 `json:"run_ms"`
	// At is when the step was complete, in Unix milliseconds.
	At int64 `json:"at"`
	// GPUs is the gang's size when it saved, or 0 if that was not recorded.
	GPUs int `json:"gpus,omitempty"`
	// Unrequested means that the program saved it on its own schedule.
	Unrequested bool `json:"unrequested,omitempty"`
	// Evidence is empty for a runner's checkpoint, and for the checkpoints of releases before 0.4.
	Evidence Evidence `json:"evidence,omitempty"`
	// Final means that it is the FinalCheckpoint of a gang that succeeded.
	Final bool `json:"final,omitempty"`
	// FromGang and FromAttempt locate a checkpoint that another gang saved. Attempt is then 0.
	FromGang    ID  `json:"from_gang,omitempty"`
	FromAttempt int `json:"from_attempt,omitempty"`
}

// Evidence says how gangd knows that the files of a checkpoint directory are one complete save.
type Evidence string

const (
	// Declared means that the program wrote its marker file.
	Declared Evidence = "declared"
	// Inferred means that gangd concluded from the program's writes that the save was complete.
	Inferred Evidence = "inferred"
	// Assumed means that gangd took the save as complete only because no file changed for a while. That can be wrong,
	// because a slow rank is indistinguishable from one that never writes.
	Assumed Evidence = "assumed"
)

// Checkpoints returns the final checkpoint if there is one, and otherwise Saved.
func (r *Record) Checkpoints() []Saved {
	if r.Final != nil {
		return []Saved{r.Final.Saved()}
	}
	return r.Saved
}

// AwaitsListing reports whether the blob store may have a newer checkpoint than Checkpoints returns.
func (r *Record) AwaitsListing() bool {
	return r.Unlisted != 0 && r.HasCheckpointData && r.Final == nil
}

// CheckNewestKnown returns an error that wraps ErrNotNow if a newer checkpoint may still be uploaded or found by a listing.
func (r *Record) CheckNewestKnown() error {
	switch {
	case len(r.Local) > 0:
		return fmt.Errorf("the nodes of gang %s are still uploading its last save; retry when gangd status no longer says so: %w", r.ID, ErrNotNow)
	case r.AwaitsListing():
		return fmt.Errorf("the checkpoints of gang %s have not been listed yet: retry, or check the blob store: %w", r.ID, ErrNotNow)
	}
	return nil
}

// Inherit makes the checkpoints of an ended gang the starting point of a new one.
func (r *Record) Inherit(source *Record) {
	for _, s := range slices.Backward(source.Checkpoints()) {
		if s.FromGang == "" {
			s.FromGang = source.ID
			s.FromAttempt = s.Attempt
		}
		s.Attempt = 0
		s.RunMillis = 0 // the new gang's estimate covers only its own work
		r.DropCheckpoint(s.Attempt, s.Step)
		r.Saved = slices.Insert(r.Saved, 0, s)
	}
	r.HasCheckpointData = true
}

// AddCheckpoint records a committed checkpoint. It ignores one that is not the newest, or whose step is known to have
// wrong results. It allocates a new slice, because copies of the record share the old one.
func (r *Record) AddCheckpoint(s Saved) {
	if slices.ContainsFunc(r.Attempts, func(a Attempt) bool { return a.N == s.Attempt && a.WrongFrom > 0 && s.Step >= a.WrongFrom }) {
		return
	}
	if slices.ContainsFunc(r.Saved, func(o Saved) bool { return !o.before(s) }) {
		return
	}
	if len(r.Saved) > 0 { // an attempt has resumed from the previous checkpoint, so any rejection of that one was wrong
		r.dropRejection(r.Saved[0])
	}
	r.DropLocalSaves(func(l LocalSave) bool { return !s.before(l.Saved) })
	r.Saved = append([]Saved{s}, r.Saved[:min(len(r.Saved), MaxSaved-1)]...)
}

// DropCheckpoint removes a checkpoint from the record. The next commit then deletes its data.
func (r *Record) DropCheckpoint(attempt, step int) {
	s := Saved{Attempt: attempt, Step: step}
	r.Saved = slices.DeleteFunc(slices.Clone(r.Saved), s.same)
	r.dropRejection(s)
}

// DropCheckpointsFrom removes an attempt's checkpoints of the given step and all later steps.
func (r *Record) DropCheckpointsFrom(attempt, step int) {
	r.Saved = slices.DeleteFunc(slices.Clone(r.Saved), func(s Saved) bool { return s.Attempt == attempt && s.Step >= step })
}

// NewestCheckpoint returns the checkpoint or local save from which the gang resumes, or nil if it starts over.
func (r *Record) NewestCheckpoint() *Saved {
	if len(r.Local) > 0 {
		return &r.Local[0].Saved
	}
	if len(r.Saved) == 0 {
		return nil
	}
	return &r.Saved[0]
}

// NewestBefore returns the checkpoint from which an attempt resumed, or nil if it started from the beginning.
func (r *Record) NewestBefore(attempt int) *Saved {
	for i := range r.Local {
		if r.Local[i].Attempt < attempt {
			return &r.Local[i].Saved
		}
	}
	for i := range r.Saved {
		if r.Saved[i].Attempt < attempt {
			return &r.Saved[i]
		}
	}
	return nil
}

// before reports whether s is older than o. A later attempt's checkpoint is newer even if its step is lower.
func (s Saved) before(o Saved) bool {
	return s.Attempt < o.Attempt || s.Attempt == o.Attempt && s.Step < o.Step
}

func (s Saved) same(o Saved) bool { return s.Attempt == o.Attempt && s.Step == o.Step }
