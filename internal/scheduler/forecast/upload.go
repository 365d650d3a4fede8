package forecast

import (
	"errors"
	"slices"
	"time"

	"github.com/gangd/gangd/internal/scheduler"
)

// overdueUpload is how much longer an upload is expected to take if its time has passed, or is unknown.
const overdueUpload = 10 * time.Second

// upload is the upload of a queued gang's checkpoint.
type upload struct {
	gang *scheduler.Gang
	end  time.Time
}

// expectUpload schedules the end of a queued gang's upload, if it has one.
func (s *simulation) expectUpload(g *scheduler.Gang, began time.Time) {
	if g.Upload == scheduler.UploadDone {
		return
	}
	end := began.Add(g.UploadTime)
	if !end.After(s.now) {
		end = s.now.Add(overdueUpload)
	}
	at, _ := slices.BinarySearchFunc(s.uploads, end, func(u upload, end time.Time) int { return u.end.Compare(end) })
	s.uploads = slices.Insert(s.uploads, at, upload{g, end})
}

// finishUploads reports the uploads that are due, unless their gangs have started meanwhile.
func (s *simulation) finishUploads() (err error) {
	for len(s.uploads) > 0 && !s.uploads[0].end.After(s.now) {
		g := s.uploads[0].gang
		s.uploads = s.uploads[1:]
		if s.queued[g.ID] == g {
			err = errors.Join(err, s.engine.Ingest(scheduler.CheckpointSet{ID: g.ID, Home: g.Home, Done: g.Done}, s.now))
		}
	}
	return err
}

// checkpoint returns the location and upload state of a stopped run's checkpoint. It assumes that each member reads
// only its own files.
func (r *run) checkpoint() (home []string, state scheduler.Upload) {
	if r.gang.UploadTime == 0 {
		return nil, scheduler.UploadDone
	}
	for _, m := range r.place {
		home = append(home, m.Node)
	}
	if r.stop.Mode == scheduler.Graceful && !r.stop.Cause.Evacuates() {
		return home, scheduler.UploadAtHome
	}
	return home, scheduler.UploadDone
}
