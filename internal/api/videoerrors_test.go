package api

import (
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

const internalCause = "rank 0 on dgx-07 cannot open /var/lib/gangd/lanes/3"

func TestVideoError_CauseIsOnlyForOperators(t *testing.T) {
	s := newVideoAgent(t)
	s.setState(t, s.ourVideo, video.Failed, func(v *video.View) { v.Failure = &video.Failure{Code: video.CodeGeneration, Message: internalCause} })
	const public = `"error":{"code":"generation_failed","message":"the model failed to generate the video"`
	const withCause = public + `,"cause":"` + internalCause + `"}`
	open := serveVideos(t, s.fakeVideos, nil, "")
	for _, path := range []string{"/v1/videos", "/v1/videos/" + string(s.ourVideo), "/v1/videos/" + string(s.ourVideo) + "/events"} {
		if _, body := s.call(t, s.acme, "GET", path, ""); !strings.Contains(body, public+"}") || strings.Contains(body, "dgx-07") {
			t.Errorf("%s for the tenant: %s, want only the public message", path, body)
		}
		if _, body := s.call(t, s.operator, "GET", path, ""); !strings.Contains(body, withCause) {
			t.Errorf("%s for an operator: %s, want the cause", path, body)
		}
		if _, body := call(t, "GET", open+path, "", ""); !strings.Contains(body, withCause) {
			t.Errorf("%s without authentication: %s, want the cause", path, body)
		}
	}
}

func TestVideoError_CauseDoesNotRepeatTheMessage(t *testing.T) {
	s := newVideoAgent(t)
	s.setState(t, s.ourVideo, video.Cancelled, func(v *video.View) {
		v.Failure = &video.Failure{Code: video.CodeCancelled, Message: "the video was cancelled"}
	})
	if _, body := s.call(t, s.operator, "GET", "/v1/videos/"+string(s.ourVideo), ""); !strings.Contains(body, `"message":"the video was cancelled"}`) {
		t.Error(body)
	}
}

func TestServerError_DetailIsOnlyForOperators(t *testing.T) {
	s := newVideoAgent(t)
	for _, kind := range []error{gang.ErrNotNow, gang.ErrNotLeading, gang.ErrOutcomeUnknown, gang.ErrOverloaded} {
		s.fakeVideos.fail = fmt.Errorf("%s: %w", internalCause, kind)
		create := func(token string) (int, client.ErrorDetail) {
			got, body := call(t, "POST", s.url+"/v1/videos", "application/json", `{"prompt": "a boat"}`, "Authorization", "Bearer "+token)
			return got.StatusCode, decodeError(t, body)
		}
		status, tenant := create(s.acme)
		want, operator := create(s.operator)
		if status != want || tenant.Code != operator.Code || strings.Contains(tenant.Message, "dgx-07") || !strings.Contains(operator.Message, "dgx-07") {
			t.Errorf("%v: the tenant got %d %+v, an operator %d %+v; want the same code, and details only for the operator", kind, status, tenant, want, operator)
		}
	}
	s.fakeVideos.fail = errors.New(internalCause)
	if body, _ := send[client.ErrorBody](t, s, "POST", "/v1/videos", `{"prompt": "a boat"}`); body.Error.Message != "internal server error" {
		t.Errorf("response = %+v, want the generic internal error", body)
	}
}

func TestServerError_HidesTheLeadersAddress(t *testing.T) {
	s := newVideoAgent(t)
	s.setState(t, s.ourVideo, video.Succeeded, nil)
	link := s.getOurVideo(t).Links["video"]
	leader := httptest.NewServer(nil)
	leader.Close()
	s.url = serveVideos(t, s.fakeVideos, s.gate, leader.URL)
	for _, c := range []struct {
		token, path string
		shown       bool
	}{{s.acme, "/v1/videos", false}, {s.acme, "/v1/webhooks", false}, {"", link, false}, {s.operator, "/v1/videos", true}} {
		if status, body := s.call(t, c.token, "GET", c.path, ""); status != 503 || strings.Contains(body, "127.0.0.1") != c.shown {
			t.Errorf("%s: %d %s, want 503 with the leader's address only for an operator", c.path, status, body)
		}
	}
}

func TestDeliveries_ShowTheirURL(t *testing.T) {
	s := newVideoAgent(t)
	send[client.Webhook](t, s, "POST", "/v1/webhooks", `{"url": "`+hookURL+`"}`)
	if list, _ := send[client.DeliveryList](t, s, "GET", "/v1/webhooks/deliveries", ""); len(list.Data) != 1 || list.Data[0].URL != hookURL {
		t.Errorf("deliveries = %+v, want one with the webhook's URL", list)
	}
}
