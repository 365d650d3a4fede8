package client_test

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

// agentURL serves canned responses to the examples. The tests of internal/api and
// internal/command run the client against the real server.
var agentURL string

const result = "the result"

const events = `event: status
data: {"id":"sea-k3v9qd2m","state":"queued","code":"capacity"}

: ping

event: status
data: {"id":"sea-k3v9qd2m","state":"running"}

event: progress
data: {"step":10,"steps":20}

event: done
data: {"id":"sea-k3v9qd2m","state":"succeeded","artifact":{"sha256":"%x","bytes":%d}}

`

func TestMain(m *testing.M) {
	mux := http.NewServeMux()
	respond := func(pattern string, status int, body string) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		})
	}
	respond("POST /v1/gangs", http.StatusCreated, `{"gangs":[{"id":"sea-k3v9qd2m","state":"queued"}],"total":1}`)
	respond("GET /v1/gangs/sea-k3v9qd2m/events", http.StatusOK, fmt.Sprintf(events, sha256.Sum256([]byte(result)), len(result)))
	respond("GET /v1/gangs/sea-k3v9qd2m/artifact", http.StatusOK, result)
	respond("POST /v1/gangs/sea-k3v9qd2m/cancel", http.StatusConflict, `{"error":{"code":"already_ended","message":"sea-k3v9qd2m has already succeeded"}}`)
	respond("POST /v1/videos", http.StatusOK, `{"id":"video_1","status":"queued"}`)
	respond("GET /v1/videos/video_1/events", http.StatusOK, "event: done\ndata: "+`{"id":"video_1","status":"completed"}`+"\n\n")
	mux.HandleFunc("GET /v1/videos/video_1/content", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("ETag", fmt.Sprintf(`"%x"`, sha256.Sum256([]byte(result))))
		fmt.Fprint(w, result)
	})
	agent := httptest.NewServer(mux)
	defer agent.Close()
	agentURL = agent.URL
	m.Run()
}
