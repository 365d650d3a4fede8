package videoapi

import (
	"cmp"
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/video"
)

func (s *API) waitOf(r *http.Request, v *video.View) video.Wait {
	return s.videos.Waits(r.Context(), []video.View{*v})[0]
}

// addWait adds an unfinished video's queue position and expected times to its API form.
func addWait(out *client.Video, v *video.View, w video.Wait) {
	out.QueuePosition = w.Position
	out.ExpectedStart = w.Start / 1000
	out.ExpectedEnd = w.End / 1000
	out.ExpectedReady = w.Ready() / 1000
	out.Reason = cmp.Or(out.Reason, string(w.Cause))
	out.GPUs = cmp.Or(w.GPUs, out.GPUs)
	out.DeadlineAt = v.Expiry() / 1000
	out.DeadlineAtRisk = w.AtRisk
}

// Validation summarizes validation for the console.
func (s *API) Validation() video.ValidationStatus { return s.videos.Validation() }
