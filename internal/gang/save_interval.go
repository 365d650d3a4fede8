package gang

import "time"

// The default time between two requests for a periodic save is within these bounds.
const (
	MinSaveInterval = time.Minute
	MaxSaveInterval = time.Hour
)

// runPerSave is the ratio of run time to save time, so that a program spends 2% of its time on periodic saves.
const runPerSave = 50

// SaveInterval returns the default time between two periodic save requests, given the duration of one save.
func SaveInterval(save time.Duration) time.Duration {
	return min(max(runPerSave*save, MinSaveInterval), MaxSaveInterval)
}
