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
	s.setState(t, s.mine, video.Failed, func(v *video.View) { v.Failure = &video.Failure{Code: video.CodeGeneration, Message: internalCause} })
	const public = `"error":{"code":"generation_failed","message":"the model failed to generate the video"`
	const withCause = public + `,"cause":"` + internalCause + `"}`
	open := serveVideos(t, s.videos, nil, "")
	for _, path := range []string{"/v1/videos", "/v1/videos/" + string(s.mine), "/v1/videos/" + string(s.mine) + "/events"} {
		if _, body := s.call(t, s.acme, "GET", path, ""); !strings.Contains(body, public+"}") || strings.Contains(body, "dgx-07") {
			t.Errorf("%s for the tenant: %s", path, body)
		}
		if _, body := s.call(t, s.operator, "GET", path, ""); !strings.Contains(body, withCause) {
			t.Errorf("%s for an operator: %s", path, body)
		}
		if _, body := call(t, "GET", open+path, "", ""); !strings.Contains(body, withCause) {
			t.Errorf("%s without authentication: %s", path, body)
		}
	}
}

func TestVideoError_CauseDoesNotRepeatTheMessage(t *testing.T) {
	s := newVideoAgent(t)
	s.setState(t, s.mine, video.Cancelled, func(v *video.View) {
		v.Failure = &video.Failure{Code: video.CodeCancelled, Message: "the video was cancelled"}
	})
	if _, body := s.call(t, s.operator, "GET", "/v1/videos/"+string(s.mine), ""); !strings.Contains(body, `"message":"the video was cancelled"}`) {
		t.Error(body)
	}
}

func TestServerError_DetailIsOnlyForOperators(t *testing.T) {
	s := newVideoAgent(t)
	for _, kind := range []error{gang.ErrNotNow, gang.ErrNotLeading, gang.ErrOutcomeUnknown, gang.ErrOverloaded} {
		s.videos.fail = fmt.Errorf("%s: %w", internalCause, kind)
		create := func(token string) (int, client.ErrorDetail) {
			got, body := call(t, "POST", s.url+"/v1/videos", "application/json", `{"prompt": "a boat"}`, "Authorization", "Bearer "+token)
			return got.StatusCode, detail(t, body)
		}
		status, tenant := create(s.acme)
		want, operator := create(s.operator)
		if status != want || tenant.Code != operator.Code || strings.Contains(tenant.Message, "dgx-07") || !strings.Contains(operator.Message, "dgx-07") {
			t.Errorf("%v: the tenant got %d %+v, an operator %d %+v", kind, status, tenant, want, operator)
		}
	}
	s.videos.fail = errors.New(internalCause)
	if body, _ := send[client.ErrorBody](t, s, "POST", "/v1/videos", `{"prompt": "a boat"}`); body.Error.Message != "internal server error" {
		t.Errorf("%+v", body)
	}
}

func TestServerError_HidesTheLeadersAddress(t *testing.T) {
	s := newVideoAgent(t)
	s.setState(t, s.mine, video.Succeeded, nil)
	link := s.retrieve(t).Links["video"]
	leader := httptest.NewServer(nil)
	leader.Close()
	s.url = serveVideos(t, s.videos, s.gate, leader.URL)
	for _, c := range []struct {
		token, path string
		shown       bool
	}{{s.acme, "/v1/videos", false}, {s.acme, "/v1/webhooks", false}, {"", link, false}, {s.operator, "/v1/videos", true}} {
		if status, body := s.call(t, c.token, "GET", c.path, ""); status != 503 || strings.Contains(body, "127.0.0.1") != c.shown {
			t.Errorf("%s: %d %s", c.path, status, body)
		}
	}
}

func TestDeliveries_ShowTheirURL(t *testing.T) {
	s := newVideoAgent(t)
	send[client.Webhook](t, s, "POST", "/v1/webhooks", `{"url": "`+hook+`"}`)
	if list, _ := send[client.DeliveryList](t, s, "GET", "/v1/webhooks/deliveries", ""); len(list.Data) != 1 || list.Data[0].URL != hook {
		t.Errorf("%+v", list)
	}
}
