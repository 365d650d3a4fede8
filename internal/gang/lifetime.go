package gang

import (
	"errors"
	"slices"
	"time"
)

// ErrInUse is wrapped if a gang cannot be deleted, because it or a gang that depends on it has not ended.
var ErrInUse = errors.New("the gang is in use")

// CheckpointRetention returns how long the gang's checkpoints outlive it. If limited is false, they
// are kept as long as its record.
func (s *Spec) CheckpointRetention() (retain time.Duration, limited bool) {
	switch {
	case s.Video != "":
		return 0, true
	case s.Checkpoint == nil || s.Checkpoint.Retain == nil:
		return 0, false
	}
	return *s.Checkpoint.Retain, true
}

// KeepsCheckpoints reports whether checkpoints are kept at all once the gang has ended. They are kept even without a
// checkpoint block, because the checkpoint directory may hold a program's only result.
func (s *Spec) KeepsCheckpoints() bool {
	retain, limited := s.CheckpointRetention()
	return !limited || retain > 0
}

// CheckpointsUntil returns when the gang's checkpoints expire, in Unix milliseconds, or 0 for never.
func (r *Record) CheckpointsUntil() int64 {
	if r.Final != nil {
		return r.Final.Until
	}
	return r.RetainedUntil
}

// CheckpointsExpired reports whether the retention period of the gang's checkpoints has passed.
func (r *Record) CheckpointsExpired(now time.Time) bool {
	until := r.CheckpointsUntil()
	return until != 0 && until <= Millis(now)
}

// UploadKeys returns the blob store's keys of the gang's project and files.
func (s *Spec) UploadKeys() (keys []string) {
	if s.Overrides == nil {
		return nil
	}
	for _, part := range s.Overrides.Project {
		keys = append(keys, part.Key)
	}
	for _, file := range s.Overrides.Files {
		keys = append(keys, file.Key)
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}
