package video

// Lifetime is when a video was accepted and ended, in Unix milliseconds. It locates its gang's logs.
type Lifetime struct{ Accepted, Ended int64 }

func (r *Record) logsToRemove() *Lifetime {
	if !r.Deleted {
		return nil
	}
	return &Lifetime{r.Accepted, r.Ended}
}
