package videoapi

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

const (
	// signedURLLifetime is how long a signed URL is valid, and how long a client may cache a file.
	signedURLLifetime = time.Hour
	// Presigning needs no network call unless the store's credentials need renewal. After a failure or a timeout,
	// presigning is skipped for presignPause, so that a list does not wait once for each video.
	presignTimeout = time.Second
	presignPause   = 10 * time.Second
)

// IsSignedURL reports whether a request comes with a signature instead of a token.
func IsSignedURL(r *http.Request) bool {
	return strings.HasSuffix(r.URL.Path, "/content") && r.URL.Query().Has("signature")
}

// addLinks sets the links and URLs of a completed video. URLs lead to an agent unless they can be presigned.
func (s *API) addLinks(r *http.Request, v *video.View, out *client.Video) {
	now := time.Now()
	if v.Files == nil || v.FilesExpired(now) {
		return
	}
	serving := s.videos.Serving()
	expires := v.ServedUntil(now, signedURLLifetime)
	base := cmp.Or(serving.PublicURL, rest.InfoOf(r).BaseURL)
	links, urls := make(map[string]string), make(map[string]string)
	for variant := range variants(v.Files) {
		signature, err := s.videos.SignLink(v.ID, variant, expires.Unix())
		if err != nil {
			return // this agent has lost leadership
		}
		q := url.Values{"variant": {variant}, "expires": {strconv.FormatInt(expires.Unix(), 10)}, "signature": {signature}}
		links[variant] = "/v1/videos/" + string(v.ID) + "/content?" + q.Encode()
		urls[variant] = base + links[variant]
	}
	if serving.PresignFor > 0 {
		if presigned, until := s.presign(r.Context(), v, v.ServedUntil(now, serving.PresignFor)); presigned != nil {
			urls = presigned
			expires = until
		}
	}
	out.Links = links
	out.URLs = urls
	out.URLsExpireAt = expires.Unix()
}

// presign returns blob store URLs for all files and their earliest expiry, or nil.
func (s *API) presign(ctx context.Context, v *video.View, until time.Time) (urls map[string]string, expires time.Time) {
	if time.Until(until) < presignTimeout+time.Second || time.Now().UnixMilli() < s.presignResumesAt.Load() {
		return nil, expires
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), presignTimeout) // a client's disconnect must not count as a failure, which would pause presigning
	defer cancel()
	urls = make(map[string]string)
	expires = until
	for variant, a := range variants(v.Files) {
		signed, end, err := s.videos.Presign(ctx, *a, string(v.ID)+path.Ext(a.Key), until)
		if err != nil {
			s.presignResumesAt.Store(time.Now().Add(presignPause).UnixMilli())
			s.log.Warn("failed to presign a URL; serving files through the agents meanwhile", "pause", presignPause, "error", err)
			return nil, expires
		}
		urls[variant] = signed
		if end.Before(expires) {
			expires = end
		}
	}
	return urls, expires
}

// variants returns the files that a video has, keyed by the names that clients use.
func variants(f *video.Files) map[string]*gang.Artifact {
	all := map[string]*gang.Artifact{"video": &f.Video, "thumbnail": f.Thumbnail, "spritesheet": f.Spritesheet}
	maps.DeleteFunc(all, func(_ string, a *gang.Artifact) bool { return a == nil })
	return all
}
