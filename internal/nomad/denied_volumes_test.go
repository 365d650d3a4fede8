package nomad

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/hashicorp/nomad/api"
)

func TestWrapVolumeDenial_DistinguishesTemplateFromGang(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request api.JobRegisterRequest
		_ = json.NewDecoder(r.Body).Decode(&request)
		for _, v := range request.Job.TaskGroups[0].Volumes {
			if v.Source == "denied" {
				http.Error(w, "Permission denied", http.StatusForbidden)
				return
			}
		}
		if !request.EnforceIndex || request.JobModifyIndex == 0 {
			t.Error("the request would store the job")
		}
		http.Error(w, api.RegisterEnforceIndexErrPrefix, http.StatusInternalServerError)
	}))
	defer server.Close()
	c := openClient(t, &agent{addr: server.URL})
	for _, tc := range []struct {
		template, gang string
		want           error
	}{
		{"denied", "", ErrVolumeDenied},
		{"denied", "allowed", ErrVolumeDenied},
		{"", "denied", ErrGangVolumeDenied},
		{"allowed", "denied", ErrGangVolumeDenied},
	} {
		group := &api.TaskGroup{Tasks: []*api.Task{{}}, Volumes: map[string]*api.VolumeRequest{}}
		for label, source := range map[string]string{"v": tc.template, labelPrefix + "v": tc.gang} {
			if source != "" {
				group.Volumes[label] = &api.VolumeRequest{Source: source}
			}
		}
		job := &api.Job{TaskGroups: []*api.TaskGroup{group}}
		if err := c.wrapVolumeDenial(t.Context(), job, c.registerLane(t.Context(), job)); !errors.Is(err, tc.want) {
			t.Errorf("template's volume %q, gang's volume %q: got the wrong error: %v", tc.template, tc.gang, err)
		}
	}
}
