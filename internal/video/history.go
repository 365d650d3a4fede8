package video

// Status is a state as the API reports it.
type Status string

// The statuses of OpenAI's API.
const (
	StatusQueued     Status = "queued"
	StatusInProgress Status = "in_progress"
	StatusCompleted  Status = "completed"
	StatusFailed     Status = "failed"
)

// Statuses returns the valid statuses.
func Statuses() []Status {
	return []Status{StatusQueued, StatusInProgress, StatusCompleted, StatusFailed}
}

// Status returns the API status. It stays in progress once the video has started, even while its gang waits for GPUs again.
func (r *Record) Status() Status {
	switch {
	case r.State == Succeeded:
		return StatusCompleted
	case r.State.Terminal():
		return StatusFailed
	case r.Started > 0:
		return StatusInProgress
	}
	return StatusQueued
}

// ArchivePage is a page of archived videos.
type ArchivePage struct {
	Videos []Record
	// Last and LastSeq are where the search stopped. They are zero if no match follows the page.
	Last    ID
	LastSeq uint64
	// Indexing is set while the archive's index is incomplete. Videos that an earlier release archived may then be missing.
	Indexing bool
}

// IsDeleted reports whether a video is deleted, although the archive may still have it.
func (m *StateMachine) IsDeleted(id ID) bool { return m.videos[id] != nil && m.videos[id].rec.Deleted }
