package api

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/video"
)

// setWait changes the wait of all videos, and wakes a stream.
func (s *fakeVideos) setWait(w video.Wait) {
	s.mu.Lock()
	s.wait = w
	s.mu.Unlock()
	select {
	case s.changed <- struct{}{}:
	default:
	}
}

func TestVideoWait_InEveryResponse(t *testing.T) {
	s := newVideoAgent(t)
	s.setState(t, s.ourVideo, video.Succeeded, nil)
	s.setWait(video.Wait{Cause: video.CauseGPUs, Position: 3, Start: 1_796_086_000_000, End: 1_796_086_050_000, AtRisk: true})
	const body = `{"prompt": "a boat", "deadline_seconds": 60}`
	created, _ := send[client.Video](t, s, "POST", "/v1/videos", body)
	remixed, _ := send[client.Video](t, s, "POST", "/v1/videos/"+string(s.ourVideo)+"/remix", `{"prompt": "a ship"}`)
	got, _ := send[client.Video](t, s, "GET", "/v1/videos/"+created.ID, "")
	estimate, _ := send[client.Video](t, s, "POST", "/v1/videos/estimate", `{"prompt": "a boat", "deadline_seconds": 60}`)
	before := s.waitCalls
	list, _ := send[client.VideoList](t, s, "GET", "/v1/videos", "")
	if len(list.Data) != 3 || s.waitCalls != before+1 || list.Data[2].QueuePosition != 0 {
		t.Fatalf("%d queries for %+v, want one query for the whole list", s.waitCalls-before, list)
	}
	for name, v := range map[string]client.Video{"create": created, "remix": remixed, "get": got, "estimate": estimate, "list": list.Data[1]} {
		if v.QueuePosition != 3 || v.ExpectedStart != 1_796_086_000 || v.ExpectedEnd != 1_796_086_050 || !v.DeadlineAtRisk ||
			v.Reason != "waiting for GPUs" || v.DeadlineAt == 0 && name != "remix" {
			t.Errorf("%s: the response lacks the wait: %+v", name, v)
		}
	}
	if created.DeadlineAt != created.CreatedAt+60 {
		t.Errorf("created at %d, deadline at %d; want 60 s later", created.CreatedAt, created.DeadlineAt)
	}
}

func TestVideoEvents_FollowTheWait(t *testing.T) {
	s := newVideoAgent(t)
	wait := video.Wait{Cause: video.CauseActiveLimit, Position: 6, Start: time.Now().Add(time.Hour).UnixMilli()}
	s.setWait(wait)
	_, next := s.follow(t, s.ourVideo, "")
	first := next()
	for name, change := range map[string]func(){
		"position": func() { wait.Position = 2 },
		"cause":    func() { wait.Cause = video.CauseQuota },
		"start":    func() { wait.Start -= 30 * 60_000 },
		"risk":     func() { wait.AtRisk = true },
	} {
		change()
		s.setWait(wait)
		e := next()
		v := client.Video{}
		if err := json.Unmarshal([]byte(e.data), &v); err != nil || e.kind != client.EventStatus || e.id != first.id ||
			v.QueuePosition != wait.Position || v.Reason != string(wait.Cause) || v.ExpectedStart != wait.Start/1000 || v.DeadlineAtRisk != wait.AtRisk {
			t.Errorf("event after a new %s = %+v, %v; want a status event with the new wait and the same ID", name, e, err)
		}
	}
}
