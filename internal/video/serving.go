package video

import "time"

// AnyOrigin, in Serving.Origins, allows every web page.
const AnyOrigin = "*"

// Serving configures how clients reach the video API and its files.
type Serving struct {
	// Origins are the web origins that CORS allows. If empty, CORS is disabled.
	Origins []string
	// PublicURL is the base of absolute URLs, without a trailing slash. If empty, the base is derived from each request.
	PublicURL string
	// PresignFor is the lifetime of presigned URLs, which point to the blob store. If 0, URLs point to an agent.
	PresignFor time.Duration
}

// FilesExpired reports whether the retention of a video's files has ended, even if they are still stored.
func (r *Record) FilesExpired(now time.Time) bool {
	return r.Expires != 0 && !now.Before(r.filesEnd())
}

// ServedUntil returns now+lifetime in whole seconds, or the expiry of the files if that is earlier.
func (r *Record) ServedUntil(now time.Time, lifetime time.Duration) time.Time {
	until := time.Unix(now.Add(lifetime).Unix(), 0)
	if r.Expires != 0 && r.filesEnd().Before(until) {
		return r.filesEnd()
	}
	return until
}

// filesEnd is Expires in whole seconds, as clients see it.
func (r *Record) filesEnd() time.Time { return time.Unix(r.Expires/1000, 0) }
