package agent

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/nomad"
)

// checkRecorder fakes Nomad and the leader, and records their calls.
type checkRecorder struct {
	quarantine ganginfo.QuarantineStatus
	checks     map[string]nomad.GPUCheck
	calls      []string
}

func (r *checkRecorder) record(call string) error {
	r.calls = append(r.calls, call)
	return nil
}

func (r *checkRecorder) GPUChecks(context.Context) (map[string]nomad.GPUCheck, error) {
	return r.checks, nil
}

func (r *checkRecorder) StartGPUCheck(_ context.Context, name, _, _, _ string) error {
	return r.record("start " + name)
}

func (r *checkRecorder) PurgeGPUCheck(_ context.Context, name string) error {
	return r.record("purge " + name)
}

func (r *checkRecorder) Quarantines(context.Context) ([]ganginfo.QuarantineStatus, error) {
	return []ganginfo.QuarantineStatus{r.quarantine}, nil
}

func (r *checkRecorder) PassHealthCheck(_ context.Context, q gang.Quarantine) error {
	return r.record("release " + q.UUID)
}

func (r *checkRecorder) FailHealthCheck(_ context.Context, q gang.Quarantine) error {
	return r.record("confirm " + q.UUID)
}

func TestHealthCheckReconciliation(t *testing.T) {
	now := time.Now()
	type checks = map[string]nomad.GPUCheck
	for name, tc := range map[string]struct {
		lane   gang.LaneID
		manual bool
		checks checks
		want   string
	}{
		"new quarantine":     {want: "start GPU-a.2"},
		"hung processes":     {lane: "lane"},
		"manual":             {manual: true},
		"running":            {checks: checks{"GPU-a.2": {Submitted: now}}},
		"did not run":        {checks: checks{"GPU-a.2": {Submitted: now, Failure: "it was never placed"}}},
		"failed":             {checks: checks{"GPU-a.2": {Submitted: now, Failure: "exit code 1", Rejected: true}}, want: "confirm GPU-a"},
		"failed and overdue": {checks: checks{"GPU-a.2": {Submitted: now.Add(-time.Hour), Rejected: true}}, want: "confirm GPU-a, purge GPU-a.2"},
		"passed":             {checks: checks{"GPU-a.2": {Submitted: now, Passed: true}}, want: "release GPU-a"},
		"overdue":            {checks: checks{"GPU-a.2": {Submitted: now.Add(-time.Hour)}}, want: "purge GPU-a.2"},
		"passed the check of an earlier quarantine": {checks: checks{"GPU-a.1": {Submitted: now, Passed: true}}, want: "start GPU-a.2, purge GPU-a.1"},
	} {
		r := &checkRecorder{checks: tc.checks}
		r.quarantine = ganginfo.QuarantineStatus{Quarantine: gang.Quarantine{UUID: "GPU-a", Since: 2, Lane: tc.lane, Manual: tc.manual}, NodeID: "node"}
		err := healthChecker{config.HealthCheck{Template: "check", Interval: time.Hour}, r, r}.reconcile(t.Context(), now)
		if got := strings.Join(r.calls, ", "); err != nil || got != tc.want {
			t.Errorf("%s: calls %q, error %v; want %q", name, got, err, tc.want)
		}
	}
}
