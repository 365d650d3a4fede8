package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/coordinator"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/internal/store/blob/blobtest"
	"github.com/gangd/gangd/internal/video"
)

const nodeWithTwoPlugins = `{"ID": "n1", "Name": "n1", "Status": "ready", "NodeResources": {"Devices": [
	{"Vendor": "nvidia", "Type": "gpu", "Name": "H100", "Instances": [{"ID": "GPU-0"}]},
	{"Vendor": "nvidia", "Type": "gpu", "Name": "T4", "Instances": [{"ID": "GPU-9"}]},
	{"Vendor": "gangd", "Type": "gpu", "Name": "GPU-0", "Instances": [{"ID": "GPU-0"}]}]}}`

func TestDoctor_FindsDuplicateGPUsAndMissingTemplates(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/nodes":
			fmt.Fprint(w, `[{"ID": "n1"}]`)
		case "/v1/node/n1":
			fmt.Fprint(w, nodeWithTwoPlugins)
		case "/v1/jobs", "/v1/allocations", "/v1/evaluations":
			fmt.Fprint(w, `[]`)
		default:
			http.NotFound(w, r)
		}
	}))
	defer server.Close()
	cfg := &config.Agent{Nomad: config.Nomad{Address: server.URL}, Videos: new(config.Videos)}
	cfg.Videos.Catalog = video.Catalog{Models: []video.Model{{Name: "orphan-model", Template: "absent"}}}
	nomadClient, err := openNomad(cfg, nil)
	if err != nil {
		t.Fatal(err)
	}
	c := &checkup{cfg: cfg, nomad: nomadClient}
	c.checkNomad(t.Context(), nil)
	findings := doctor.Examine(c.facts)
	for name, want := range map[string]bool{"orphan-model": true, "nvidia/gpu/H100": true, "nvidia/gpu/T4": false} {
		if got := slices.ContainsFunc(findings, func(f client.Finding) bool { return strings.Contains(f.Problem, name) }); got != want {
			t.Errorf("%s reported: %t; findings: %+v", name, got, findings)
		}
	}
}

func TestCheckup_CancelledProbeLeavesNoObject(t *testing.T) {
	s3 := blobtest.NewS3(t)
	store, err := blob.Open(t.Context(), s3.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	written := make(chan string, 1)
	s3.Plan(http.MethodPut, func(server http.Handler, w http.ResponseWriter, r *http.Request) {
		server.ServeHTTP(w, r)
		written <- strings.TrimPrefix(r.URL.Path, "/"+blobtest.Bucket+"/")
		cancel()
	})
	if err := (&checkup{blobs: store}).probeBlobs(ctx); !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v, want a cancellation", err)
	}
	if object, err := store.Stat(t.Context(), <-written); !errors.Is(err, blob.ErrNotFound) {
		t.Errorf("got %+v, %v; want no object", object, err)
	}
}

func TestCheckup_ExpectsOnlyTheFilesOfPublishedVideos(t *testing.T) {
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	const id = "video-000000000000000000-00000000"
	for name, c := range map[string]struct {
		record  video.Record
		missing bool
	}{
		"published":      {video.Record{State: video.Succeeded}, true},
		"rejected":       {video.Record{State: video.Rejected}, false},
		"rendered again": {video.Record{State: video.Succeeded, Rollout: &video.Rollout{First: new(video.FirstRender)}}, false},
		"deleted":        {video.Record{State: video.Succeeded, Deleted: true}, false},
		"expired":        {video.Record{State: video.Succeeded, Expires: 1000}, false},
	} {
		c.record.ID, _ = video.FromGangID(id)
		checks := &checkup{blobs: store, getVideo: func(context.Context, video.ID) (video.View, error) { return video.View{Record: c.record}, nil }}
		checks.checkBlobs(t.Context(), &coordinator.Census{Results: map[gang.ID]gang.Artifact{id: {Key: "artifacts/absent.mp4"}}})
		if got := checks.facts.Blob; got.Err != nil || (got.Missing[id] != "") != c.missing {
			t.Errorf("%s: %+v, want missing: %t", name, got, c.missing)
		}
	}
}

func TestCheckup_ConfirmsOrphansWithSecondListing(t *testing.T) {
	jobOf := func(lane gang.LaneID) string { return gang.LaneJobID("ddim", "00000000", lane) }
	const installation gang.Installation = "aaaaaa"
	stray := installation.LaneID("stray", gang.Fence{}, 1, 0)
	closed := installation.LaneID("closed", gang.Fence{}, 1, 0)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `[{"ID": %q}]`, jobOf(stray))
	}))
	defer server.Close()
	nomadClient, err := openNomad(&config.Agent{Nomad: config.Nomad{Address: server.URL}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	c := &checkup{nomad: nomadClient, facts: doctor.Facts{
		IsLeader:  true,
		Ownership: doctor.Ownership{Installation: installation},
		Nomad:     doctor.Nomad{Jobs: map[gang.LaneID]string{stray: jobOf(stray), closed: jobOf(closed)}},
	}}
	c.confirmOrphans(t.Context())
	var orphans []string
	for _, f := range doctor.Examine(c.facts) {
		if f.Job != "" {
			orphans = append(orphans, f.Job)
		}
	}
	if want := []string{jobOf(stray)}; !slices.Equal(orphans, want) {
		t.Errorf("got %v, want %v", orphans, want)
	}

	server.Close()
	c.confirmOrphans(t.Context())
	if len(c.skippedChecks) != 1 || c.facts.Nomad.Err != nil || len(c.facts.UnrecordedLanes()) > 0 {
		t.Errorf("a failed second listing should only warn: %+v, %+v", c.skippedChecks, c.facts.Nomad)
	}
}
