package gang

import "time"

// The default time between two requests for a periodic save is within these bounds.
const (
	MinSaveInterval = time.Minute
	MaxSaveInterval = time.Hour
)

// runPerSave is the inverse of the share of its time that a program spends on those requests, which is 2%.
const runPerSave = 50

// SaveInterval returns the default time between two requests to a program that takes so long to write a save.
func SaveInterval(save time.Duration) time.Duration {
	return min(max(runPerSave*save, MinSaveInterval), MaxSaveInterval)
}
