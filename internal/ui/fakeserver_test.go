//go:build browser

package ui

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

// fakeServer implements gangd's /v1 video routes in memory. Its videos advance by one stage or step per tick.
type fakeServer struct {
	*httptest.Server
	tick           time.Duration
	mp4, thumbnail []byte

	mu                         sync.Mutex
	videos                     []*fakeVideo // oldest first
	keys                       map[string]*fakeVideo
	sentKeys                   []string                // the Idempotency-Key of each create request
	pauses                     bool                    // videos stop halfway until they are resumed
	unavailable                bool                    // connections are aborted
	frozen                     chan struct{}           // if set, requests get no response until it is closed
	tokens                     map[string]client.Token // keyed by secret; nil disables authentication
	refusals                   map[string]refusal      // keyed by method and path
	dropResponses              int                     // how many responses to create requests are still to be dropped
	signature                  int                     // the signature of valid links
	lists, streams, maxStreams int
	extraModels                []client.Model // listed first
	estimate                   func(request object) client.Estimate
}

type refusal struct {
	status         int
	message, param string
}

type object = map[string]any

// fakeVideo is a video that advances with time, or keeps the given fields if fixed is set.
type fakeVideo struct {
	id      string
	created time.Time
	fields  object
	fixed   bool
	ended   string // its final stage, if it was cancelled
	resumed bool   // exempt from fakeServer.pauses
}

const steps = 12

// at returns the video's API object at a time.
func (v *fakeVideo) at(now time.Time, tick time.Duration) object {
	out := object{"id": v.id, "object": "video", "created_at": v.created.Unix(), "status": "in_progress", "size": "1280x720", "seconds": "4",
		"model": "wan-2.2", "model_version": "2.2.1", "tier": "interactive", "gpus": 8, "attempt": 1}
	maps.Copy(out, v.fields)
	if v.fixed {
		return out
	}
	if v.ended != "" {
		out["status"] = "failed"
		out["stage"] = v.ended
		out["error"] = object{"code": v.ended, "message": v.ended}
		return out
	}
	ticks := int(now.Sub(v.created) / tick)
	switch {
	case ticks < 3:
		maps.Copy(out, object{"status": "queued", "stage": "queued", "queue_position": 3 - ticks, "reason": "waits for 8 GPUs of one node"})
	case ticks < 4:
		out["stage"] = "scheduled"
	case ticks < 4+steps:
		maps.Copy(out, object{"stage": "running", "step": ticks - 3, "steps": steps})
	case ticks < 5+steps:
		out["stage"] = "publishing"
	default:
		maps.Copy(out, object{"status": "completed", "stage": "succeeded", "gpu_seconds": 184.2, "cost": object{"amount": "0.1200", "currency": "USD"}})
	}
	return out
}

// object returns a video's current API object, with links to its files. The caller holds the lock.
func (s *fakeServer) object(v *fakeVideo) object {
	now := time.Now()
	if halfway := v.created.Add((3 + steps/2) * s.tick); s.pauses && !v.resumed && now.After(halfway) {
		now = halfway
	}
	out := v.at(now, s.tick)
	if out["stage"] == "succeeded" && out["expires_at"] == nil {
		content := fmt.Sprintf("/v1/videos/%s/content?signature=%d&variant=", v.id, s.signature)
		out["links"] = object{"video": content + "video", "thumbnail": content + "thumbnail"}
	}
	return out
}

func newFakeServer(t *testing.T, tick time.Duration) *fakeServer {
	s := &fakeServer{tick: tick, keys: make(map[string]*fakeVideo), refusals: make(map[string]refusal)}
	s.mp4, s.thumbnail = sampleVideo(t)
	s.estimate = func(object) client.Estimate {
		return client.Estimate{RunSeconds: 155.1, GPUs: 8, GPUSeconds: 1240.8, Cost: client.Amount{Amount: "0.1200", Currency: "USD"}}
	}
	mux := http.NewServeMux()
	mux.Handle("/ui/", Handler())
	mux.HandleFunc("GET /v1/console/identity", func(w http.ResponseWriter, r *http.Request) {
		s.locked(func() { respond(w, 200, s.caller(r)) })
	})
	mux.HandleFunc("GET /v1/console/summary", func(w http.ResponseWriter, r *http.Request) {
		respond(w, 200, consoleResponses()[r.URL.Path])
	})
	mux.HandleFunc("GET /v1/models", s.models)
	mux.HandleFunc("POST /v1/videos/estimate", func(w http.ResponseWriter, r *http.Request) {
		request := requestFields(r)
		s.locked(func() { respond(w, 200, s.estimate(request)) })
	})
	mux.HandleFunc("GET /v1/videos", s.list)
	mux.HandleFunc("POST /v1/videos", s.create)
	mux.HandleFunc("POST /v1/videos/{id}/remix", s.create)
	mux.HandleFunc("GET /v1/videos/{id}", s.withVideo(func(v *fakeVideo) {}))
	mux.HandleFunc("POST /v1/videos/{id}/cancel", s.withVideo(func(v *fakeVideo) { v.ended = "cancelled" }))
	mux.HandleFunc("DELETE /v1/videos/{id}", s.withVideo(func(v *fakeVideo) {
		s.videos = slices.DeleteFunc(s.videos, func(other *fakeVideo) bool { return other == v })
	}))
	mux.HandleFunc("GET /v1/videos/{id}/events", s.events)
	mux.HandleFunc("GET /v1/videos/{id}/content", func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		signature := strconv.Itoa(s.signature)
		exists := slices.ContainsFunc(s.videos, func(v *fakeVideo) bool { return v.id == r.PathValue("id") })
		s.mu.Unlock()
		if r.URL.Query().Has("signature") && r.FormValue("signature") != signature {
			refuse(w, refusal{403, "this link has run out", ""})
			return
		}
		if !exists {
			refuse(w, refusal{404, "there is no such video", ""})
			return
		}
		w.Header().Set("Content-Disposition", "inline; filename="+r.PathValue("id")+".mp4")
		name := "a.mp4"
		content := s.mp4
		if r.FormValue("variant") == "thumbnail" {
			name = "a.jpg"
			content = s.thumbnail
		}
		http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
	})
	s.Server = httptest.NewServer(s.guard(mux))
	t.Cleanup(func() { s.CloseClientConnections(); s.Close() })
	return s
}

// locked runs f with the server's mutex held.
func (s *fakeServer) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// caller returns the request's token, which has no role if it is unknown. The caller holds the lock.
func (s *fakeServer) caller(r *http.Request) client.Token {
	if s.tokens == nil {
		return client.Token{Role: client.RoleOperator}
	}
	return s.tokens[strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")]
}

// guard aborts the connection, requires a token or refuses the request, as the test has configured.
func (s *fakeServer) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		unavailable := s.unavailable
		frozen := s.frozen
		caller := s.caller(r)
		refused := s.refusals[r.Method+" "+r.URL.Path]
		s.mu.Unlock()
		if frozen != nil {
			<-frozen
		}
		page := strings.HasPrefix(r.URL.Path, "/ui/") || strings.HasSuffix(r.URL.Path, "/content")
		switch {
		case unavailable:
			panic(http.ErrAbortHandler)
		case !page && caller.Role == "":
			refuse(w, refusal{401, "this token is unknown", ""})
		case caller.Scope == client.ScopeVideos && r.URL.Path == "/v1/console/summary":
			refuse(w, refusal{403, "permission denied", ""})
		case refused.status != 0:
			refuse(w, refused)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func respond(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(body)
}

func refuse(w http.ResponseWriter, r refusal) {
	respond(w, r.status, object{"error": object{"message": r.message, "param": r.param, "type": "invalid_request_error"}})
}

func (s *fakeServer) models(w http.ResponseWriter, r *http.Request) {
	var models []any
	s.locked(func() {
		for _, m := range s.extraModels {
			models = append(models, m)
		}
	})
	respond(w, 200, object{"data": append(models,
		object{"id": "wan-2.2", "description": "Calm camera, natural light", "sizes": []string{"1280x720", "832x480"}, "seconds": []string{"4", "8"},
			"tiers": []string{"interactive", "production"}, "max_prompt_bytes": 4096, "takes_image": true},
		object{"id": "hunyuan-1.5", "description": "People and faces", "sizes": []string{"1280x720"}, "seconds": []string{"5"},
			"tiers": []string{"production"}, "max_prompt_bytes": 200},
	)})
}

func (s *fakeServer) list(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lists++
	limit, _ := strconv.Atoi(r.FormValue("limit"))
	var found []object
	pastCursor := r.FormValue("after") == ""
	for _, v := range slices.Backward(s.videos) {
		if tenant := s.caller(r).Tenant; pastCursor && (tenant == "" || v.fields["tenant"] == tenant) {
			found = append(found, s.object(v))
		}
		pastCursor = pastCursor || v.id == r.FormValue("after")
	}
	respond(w, 200, object{"data": append([]object{}, found[:min(limit, len(found))]...), "has_more": len(found) > limit})
}

// requestFields reads JSON or a form. A file is represented by its name.
func requestFields(r *http.Request) object {
	fields := object{}
	if r.Header.Get("Content-Type") == "application/json" {
		json.NewDecoder(r.Body).Decode(&fields)
	} else if err := r.ParseMultipartForm(1 << 20); err == nil {
		for name := range r.MultipartForm.Value {
			fields[name] = r.FormValue(name)
		}
		for name, files := range r.MultipartForm.File {
			fields[name] = files[0].Filename
		}
	}
	return fields
}

func (s *fakeServer) create(w http.ResponseWriter, r *http.Request) {
	fields := requestFields(r)
	s.mu.Lock()
	defer s.mu.Unlock()
	key := r.Header.Get("Idempotency-Key")
	s.sentKeys = append(s.sentKeys, key)
	if tenant := s.caller(r).Tenant; tenant != "" {
		fields["tenant"] = tenant
	}
	if s.keys[key] == nil {
		s.keys[key] = s.add(fields)
	}
	if s.dropResponses > 0 {
		s.dropResponses--
		panic(http.ErrAbortHandler)
	}
	respond(w, 200, s.object(s.keys[key]))
}

// add creates a video that starts now. The caller holds the lock.
func (s *fakeServer) add(fields object) *fakeVideo {
	v := &fakeVideo{id: fmt.Sprintf("video_%04d", len(s.videos)), created: time.Now(), fields: fields}
	s.videos = append(s.videos, v)
	return v
}

// withVideo returns a handler that calls do with the video named in the path, and responds with that video.
func (s *fakeServer) withVideo(do func(*fakeVideo)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		s.mu.Lock()
		defer s.mu.Unlock()
		i := slices.IndexFunc(s.videos, func(v *fakeVideo) bool { return v.id == r.PathValue("id") })
		if i < 0 {
			refuse(w, refusal{404, "there is no such video", ""})
			return
		}
		v := s.videos[i]
		do(v)
		respond(w, 200, s.object(v))
	}
}

func (s *fakeServer) events(w http.ResponseWriter, r *http.Request) {
	s.locked(func() { s.streams++; s.maxStreams = max(s.maxStreams, s.streams) })
	defer s.locked(func() { s.streams-- })
	w.Header().Set("Content-Type", "text/event-stream")
	ticker := time.NewTicker(s.tick)
	defer ticker.Stop()
	for id, _ := strconv.Atoi(r.Header.Get("Last-Event-ID")); ; {
		now := httptest.NewRecorder()
		s.withVideo(func(*fakeVideo) {})(now, r)
		id++
		ended := !strings.Contains(now.Body.String(), `"in_progress"`) && !strings.Contains(now.Body.String(), `"queued"`)
		name := map[bool]string{true: "done", false: "progress"}[ended]
		fmt.Fprintf(w, ": ping\n\nevent: %s\nid: %d\ndata: %s\n\n", name, id, bytes.TrimSpace(now.Body.Bytes()))
		http.NewResponseController(w).Flush()
		if ended {
			return
		}
		select {
		case <-ticker.C:
		case <-r.Context().Done():
			return
		}
	}
}

// sampleVideo returns a short MP4 and its first frame, which it generates once.
var sampleVideo = func() func(*testing.T) (footage, still []byte) {
	var once sync.Once
	var footage, still []byte
	return func(t *testing.T) ([]byte, []byte) {
		t.Helper()
		once.Do(func() {
			dir := t.TempDir()
			mp4, jpg := filepath.Join(dir, "a.mp4"), filepath.Join(dir, "a.jpg")
			out, err := exec.Command("ffmpeg", "-v", "error", "-f", "lavfi",
				"-i", "gradients=s=640x360:d=4:r=12:c0=0x0b2b3a:c1=0xd98b4a:c2=0x2f5d62:c3=0xf2d6a2:n=4:speed=0.03:seed=7",
				"-pix_fmt", "yuv420p", "-movflags", "+faststart", mp4, "-frames:v", "1", jpg).CombinedOutput()
			if err != nil {
				t.Fatalf("generate the sample video: %v: %s", err, out)
			}
			footage, _ = os.ReadFile(mp4)
			still, _ = os.ReadFile(jpg)
		})
		return footage, still
	}
}()
