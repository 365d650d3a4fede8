package api

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
	"github.com/gangd/gangd/internal/video"
)

func (s *videoAgent) getOurVideo(t *testing.T) client.Video {
	t.Helper()
	v, _ := send[client.Video](t, s, "GET", "/v1/videos/"+string(s.ourVideo), "")
	return v
}

func expiresIn(d time.Duration) func(*video.View) {
	return func(v *video.View) { v.Expires = time.Now().Add(d).UnixMilli() }
}

func TestURLs_LeadToTheFirstAgent(t *testing.T) {
	s := newVideoAgent(t)
	s.setState(t, s.ourVideo, video.Succeeded, nil)
	for _, s.url = range []string{s.url, serveVideos(t, s.fakeVideos, s.gate, s.url)} {
		v := s.getOurVideo(t)
		if len(v.URLs) != 2 || v.URLs["thumbnail"] != s.url+v.Links["thumbnail"] || !strings.Contains(v.Links["video"], fmt.Sprint("expires=", v.URLsExpireAt)) {
			t.Errorf("through %s: URLs %v expire at %d; want both to lead to that agent", s.url, v.URLs, v.URLsExpireAt)
		}
		if _, body := call(t, "GET", v.URLs["video"], "", ""); body != "a movie" {
			t.Errorf("downloaded %q", body)
		}
	}
	s.configure(video.Serving{PublicURL: "https://videos.example/api"})
	if v := s.getOurVideo(t); v.URLs["video"] != "https://videos.example/api"+v.Links["video"] {
		t.Errorf("URLs with public_url = %v, want that base", v.URLs)
	}
}

func TestBaseURL_TrustsOnlyAForwardingAgent(t *testing.T) {
	r := httptest.NewRequest("GET", "https://agent.example:4750/v1/videos", nil)
	r.Header.Set("X-Forwarded-Host", "first.example")
	r.Header.Set("X-Forwarded-Proto", "http")
	direct := baseURL(r)
	r.Header.Set(forwardedHeader, "1")
	if direct != "https://agent.example:4750" || baseURL(r) != "http://first.example" {
		t.Errorf("direct: %s; forwarded: %s", direct, baseURL(r))
	}
}

func TestURLs_PresignedLeadToS3(t *testing.T) {
	store, err := blob.Open(t.Context(), blobtest.NewS3(t).URL)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	file, err := store.PutContent(t.Context(), "results/g/", strings.NewReader("from S3"), ".mp4", "video/mp4")
	if err != nil {
		t.Fatal(err)
	}
	s := newVideoAgent(t)
	s.presign = store.Presign
	s.configure(video.Serving{PresignFor: 10 * time.Minute})
	s.setState(t, s.ourVideo, video.Succeeded, func(v *video.View) { v.Files.Video = file })

	before := time.Now().Unix()
	v := s.getOurVideo(t)
	if v.URLsExpireAt < before+599 || v.URLsExpireAt > time.Now().Unix()+600 || len(v.URLs) != 2 || !strings.HasPrefix(v.Links["video"], "/v1/videos/") {
		t.Errorf("URLs %v and links %v are valid for %d s, want 600", v.URLs, v.Links, v.URLsExpireAt-before)
	}
	if got, body := call(t, "GET", v.URLs["video"], "", "", "Range", "bytes=5-"); body != "S3" || got.Header.Get("Content-Type") != "video/mp4" {
		t.Errorf("downloaded %q, %v", body, got.Header)
	}
	s.setState(t, s.ourVideo, video.Succeeded, expiresIn(5*time.Minute))
	v = s.getOurVideo(t)
	if v.URLsExpireAt > *v.ExpiresAt || !strings.Contains(v.URLs["video"], "X-Amz-Expires=2") {
		t.Errorf("%s outlives the files", v.URLs["video"])
	}
}

func TestURLs_FallBackWhenPresigningFails(t *testing.T) {
	s := newVideoAgent(t)
	var attempts atomic.Int32
	s.presign = func(context.Context, gang.Artifact, string, time.Time) (string, time.Time, error) {
		attempts.Add(1)
		return "", time.Time{}, errors.New("no credentials")
	}
	s.configure(video.Serving{PresignFor: time.Hour})
	s.setState(t, s.ourVideo, video.Succeeded, nil)
	s.setState(t, s.theirVideo, video.Succeeded, func(v *video.View) { v.Tenant = "acme" })
	list, _ := send[client.VideoList](t, s, "GET", "/v1/videos", "")
	if len(list.Data) != 2 || attempts.Load() != 1 {
		t.Fatalf("%d presign attempts for %d videos, want 1 for 2", attempts.Load(), len(list.Data))
	}
	for _, v := range list.Data {
		if v.URLs["video"] != s.url+v.Links["video"] {
			t.Errorf("URLs = %v, want them to lead to the agent", v.URLs)
		}
	}
}

func TestContent_URLsAndCacheExpireWithTheFiles(t *testing.T) {
	s := newVideoAgent(t)
	s.setState(t, s.ourVideo, video.Succeeded, expiresIn(10*time.Minute))
	v := s.getOurVideo(t)
	if v.URLsExpireAt != *v.ExpiresAt || !strings.Contains(v.Links["video"], fmt.Sprint("expires=", *v.ExpiresAt)) {
		t.Errorf("the files expire at %d, but the links are %v", *v.ExpiresAt, v.Links)
	}
	got, _ := call(t, "GET", v.URLs["video"], "", "")
	if maxAge, _ := strconv.Atoi(strings.TrimPrefix(got.Header.Get("Cache-Control"), "private, max-age=")); maxAge < 1 || maxAge >= 600 {
		t.Errorf("Cache-Control = %s, want a max-age below the files' 600 s", got.Header.Get("Cache-Control"))
	}
}

func TestContent_ExpiredFilesAreNotServed(t *testing.T) {
	s := newVideoAgent(t)
	s.setState(t, s.ourVideo, video.Succeeded, nil)
	content := "/v1/videos/" + string(s.ourVideo) + "/content"
	valid := s.getOurVideo(t).Links["video"]
	expiredURL := content + "?expires=1&signature=" + video.SignLink(sealKey, s.ourVideo, "video", 1)
	for name, files := range map[string]*video.Files{"stored": {Video: gang.Artifact{Key: "v"}}, "removed": nil} {
		s.setState(t, s.ourVideo, video.Succeeded, func(v *video.View) {
			v.Expires = time.Now().UnixMilli()
			v.Files = files
		})
		if v := s.getOurVideo(t); v.Status != client.VideoCompleted || v.Links != nil || v.URLs != nil || v.URLsExpireAt != 0 {
			t.Errorf("%s: %+v, want a completed video without links", name, v)
		}
		for path, token := range map[string]string{content: s.acme, content + "?variant=thumbnail": s.acme, valid: "", expiredURL: ""} {
			if status, body := s.call(t, token, "GET", path, ""); status != 404 || decodeError(t, body).Code != client.CodeExpired {
				t.Errorf("%s, %s: %d %s, want 404 expired", name, path, status, body)
			}
		}
	}
	if status, _ := s.call(t, "", "GET", content+"?expires=1&signature=wrong", ""); status != 403 {
		t.Errorf("with a wrong signature: %d, want 403", status)
	}
}

func TestContent_LostFileIsReportedAsMissing(t *testing.T) {
	s := newVideoAgent(t)
	s.setState(t, s.ourVideo, video.Succeeded, func(v *video.View) {
		v.Expires = time.Now().Add(time.Hour).UnixMilli()
		v.Request.Image = &gang.Artifact{Key: "lost"}
		v.Files.Video.Key = "lost"
	})
	for _, r := range [][3]string{{"GET", "/content", ""}, {"POST", "/remix", `{"prompt": "a ship"}`}} {
		body, got := send[client.ErrorBody](t, s, r[0], "/v1/videos/"+string(s.ourVideo)+r[1], r[2])
		if got.StatusCode != 404 || body.Error.Code != client.CodeExpired || !strings.Contains(body.Error.Message, "missing from the blob store") {
			t.Errorf("%s: %s %+v", r[1], got.Status, body)
		}
	}
}

func TestRemix_AfterTheFilesExpired(t *testing.T) {
	s := newVideoAgent(t)
	remix := "/v1/videos/" + string(s.ourVideo) + "/remix"
	s.setState(t, s.ourVideo, video.Succeeded, expiresIn(0))
	if v, got := send[client.Video](t, s, "POST", remix, `{"prompt": "a ship"}`); got.StatusCode != 200 || v.Prompt != "a ship" {
		t.Errorf("remix of a video without an image = %s, want 200", got.Status)
	}
	s.setState(t, s.ourVideo, video.Succeeded, func(v *video.View) { v.Request.Image = &gang.Artifact{Key: "i", ContentType: "image/png"} })
	if body, got := send[client.ErrorBody](t, s, "POST", remix, `{"prompt": "a ship"}`); got.StatusCode != 404 || body.Error.Code != client.CodeExpired {
		t.Errorf("remix with an expired image that is still stored = %s %+v, want 404 expired", got.Status, body)
	}
}
