package video

import "slices"

// Upgrade converts a stored record of any release to the current form. Decode and the archive call it, so that no
// other code sees an old form. It leaves a current record unchanged.
func (r *Record) Upgrade() {
	// Releases up to 0.2 stored no frame rate, and did not pad the frame count.
	if p := &r.Plan; p.FPS == 0 && p.Seconds > 0 {
		p.FPS = p.Frames / p.Seconds
	}
}

// FramesClassified reports whether a classifier saw the video's frames.
//
// Releases up to 0.3 stored only the classifier's scores. Upgrade cannot convert such a verdict, because the number
// of frames is unknown.
func (r *Record) FramesClassified() bool {
	return slices.ContainsFunc(r.Verdicts, func(v Verdict) bool {
		onlyScores := v.SHA256 == "" && len(v.Scores) > 0
		return v.Stage == "output" && (v.Frames > 0 || onlyScores)
	})
}
