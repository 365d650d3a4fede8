package agent

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/video"
	"github.com/gangd/gangd/internal/video/media"
	"github.com/gangd/gangd/internal/video/moderation"
)

func TestModerationSettings_ReportsIneffectiveOnes(t *testing.T) {
	classifier := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"results": [{"flagged": false, "category_scores": {"hate": 0, "sexual": 0.6},
			"category_applied_input_types": {"hate": [], "sexual": ["image"]}}]}`)
	}))
	defer classifier.Close()
	cfg := &config.Videos{
		Moderation: filepath.Join(t.TempDir(), "policy.hcl"),
		Classifier: &config.Classifier{URL: classifier.URL, Thresholds: map[string]float64{"hate": 0.5, "sexual": 0.5}},
	}
	if err := os.WriteFile(cfg.Moderation, []byte("# no rules\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	r, err := newReviewer(cfg, nil, hclog.New(&hclog.LoggerOptions{Output: &log}))
	if err != nil {
		t.Fatal(err)
	}
	frame := media.Sample{JPEG: []byte("jpeg")}
	if v, err := r.ReviewFrames(t.Context(), "", &moderation.Frames{Samples: []media.Sample{frame, frame}}); err != nil || !v.Flagged {
		t.Errorf("verdict for a score above its threshold = %+v, %v; want flagged", v, err)
	}
	if strings.Contains(log.String(), "no text model") {
		t.Errorf("reviewing frames logged a warning about the text model:\n%s", &log)
	}
	for _, prompt := range []string{"a boat", "a ship"} {
		if _, err := r.ReviewPrompt(t.Context(), "", prompt, nil); err != nil {
			t.Fatal(err)
		}
	}
	for text, want := range map[string]int{"no text model": 1, "has no rules": 1, "category=hate": 1, "sexual": 0} {
		if strings.Count(log.String(), text) != want {
			t.Errorf("want %q %d times in:\n%s", text, want, &log)
		}
	}
	if found := checkModeration(cfg); len(found) != 1 || !strings.Contains(found[0].Problem, "has no rules") {
		t.Errorf("findings = %+v, want exactly one about the problem", found)
	}
}

func TestDoctor_WarnsOfUnclassifiedFrames(t *testing.T) {
	const policy = "../video/moderation/testdata/policy.hcl" // has terms, an image list and a tenant
	unavailable := httptest.NewServer(http.NotFoundHandler())
	defer unavailable.Close()
	for name, c := range map[string]struct {
		videos *config.Videos
		warns  bool
	}{
		"no video service": {nil, false},
		"no moderation":    {&config.Videos{}, true},
		"only a policy":    {&config.Videos{Moderation: policy}, true},
		"a classifier":     {&config.Videos{Classifier: &config.Classifier{URL: unavailable.URL}}, false},
	} {
		report, err := Diagnose(t.Context(), &config.Agent{
			Name: "a", HTTP: config.HTTP{Advertise: "127.0.0.1:1"}, Link: config.Link{Advertise: "127.0.0.1:1"},
			Consul: config.Consul{Address: unavailable.URL, Prefix: "gangd"}, Nomad: config.Nomad{Address: unavailable.URL},
			Blob: config.Blob{URL: "file://" + t.TempDir()}, Videos: c.videos,
		}, "test", false)
		if err != nil {
			t.Fatal(err)
		}
		const problem = "frames are not classified"
		if strings.Contains(fmt.Sprint(report.Warnings), problem) != c.warns || strings.Contains(fmt.Sprint(report.Findings), problem) {
			t.Errorf("%s: want a warning: %t, and no such finding; got %+v", name, c.warns, report)
		}
	}
}

func TestDoctor_ReportsUnusableClassifierToken(t *testing.T) {
	path := filepath.Join(t.TempDir(), "missing")
	c := checkup{cfg: &config.Agent{Videos: &config.Videos{Classifier: &config.Classifier{TokenFile: path}}}}
	c.checkClassifier(t.Context())
	if len(c.classifierFindings) != 1 || !strings.Contains(c.classifierFindings[0].Problem, path) {
		t.Errorf("findings = %+v, want exactly one about the problem", c.classifierFindings)
	}
}

func TestDoctor_WarnsOfAClassifierOutage(t *testing.T) {
	var report client.Report
	checkValidation(&report, nil, nil, video.ValidationStatus{Outage: video.Outage{Cause: "connection refused"}})
	if len(report.Warnings) != 1 || !strings.Contains(report.Warnings[0].Problem, "connection refused") {
		t.Errorf("report = %+v, want one warning about the outage", report)
	}
}
