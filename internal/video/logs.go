package video

// Lifetime holds when a video was accepted and when it ended, in Unix milliseconds. It locates the gang's logs.
type Lifetime struct{ Accepted, Ended int64 }

// logsToRemove locates the logs of a deleted video. It returns nil for other videos, whose logs are kept.
func (r *Record) logsToRemove() *Lifetime {
	if !r.Deleted {
		return nil
	}
	return &Lifetime{r.Accepted, r.Ended}
}
