package command

import (
	"context"
	"errors"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/store/archive"
	"github.com/gangd/gangd/internal/store/blob"
)

// archiveScheduler is a fakeScheduler with a real archive.
type archiveScheduler struct {
	*fakeScheduler
	archive     *archive.Archive
	archived    fakeScheduler
	archiveDown bool
}

func (sched *archiveScheduler) Gang(ctx context.Context, id gang.ID) (ganginfo.Status, error) {
	if g, err := sched.archived.Gang(ctx, id); err == nil {
		return g, nil
	}
	return sched.fakeScheduler.Gang(ctx, id)
}

func (sched *archiveScheduler) Gangs(_ context.Context, want ganginfo.Selection) ([]ganginfo.Status, int, error) {
	all := slices.DeleteFunc(slices.Clone(sched.gangs), func(g ganginfo.Status) bool {
		return !want.Matches(&g.Record) || !want.MatchesSpec(g.Spec) || want.After != nil && want.Order.Key(&g).Compare(*want.After) <= 0
	})
	slices.SortFunc(all, func(a, b ganginfo.Status) int { return want.Order.Key(&a).Compare(want.Order.Key(&b)) })
	return all[:min(len(all), want.Limit)], len(all), nil
}

func (sched *archiveScheduler) List(ctx context.Context, want ganginfo.Selection, until *ganginfo.Cursor) (ganginfo.ArchivePage, error) {
	if sched.archiveDown {
		return ganginfo.ArchivePage{}, errors.New("connection refused")
	}
	want.Limit = 1 // short pages, as a filter that matches few gangs produces
	return sched.archive.List(ctx, want, until)
}

func (*archiveScheduler) Replay(context.Context, []gang.Spec) ([]ganginfo.Status, error) {
	return nil, nil
}

func (sched *archiveScheduler) Array(_ context.Context, id gang.ID, _ string) ([]ganginfo.Status, error) {
	elements := slices.DeleteFunc(slices.Clone(sched.archived.gangs), func(g ganginfo.Status) bool { return g.Array == nil || g.Array.ID != id })
	if len(elements) == 0 {
		return nil, gang.ErrNotFound
	}
	return elements, nil
}

func (*archiveScheduler) ChangeArray(context.Context, gang.ID, gang.ArrayAction, gang.Actor) error {
	return nil
}

func startAgentWithArchive(t *testing.T) (*archiveScheduler, session) {
	store, err := blob.Open(t.Context(), "file://"+t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { store.Close() })
	sched := &archiveScheduler{fakeScheduler: new(fakeScheduler), archive: &archive.Archive{Store: store}}
	err = sched.archive.Indexer().Step(t.Context())
	for i, line := range []string{
		"eval-00000001 running", "train-00000001 failed", "train-00000002 succeeded", "eval-00000002 succeeded", "sweep-0-00000003 failed",
		"sweep-1-00000003 cancelled", "sweep-2-00000003 cancelled", "train-big-00000004 running", "twin-00000005 queued", "twin-00000006 queued",
		"train-00000001-00000007 queued",
	} {
		id, state, _ := strings.Cut(line, " ")
		g := ganginfo.Status{Spec: &gang.Spec{Derived: gang.Derived{User: testUser}}, Record: gang.Record{
			ID: gang.ID(id), State: gang.State(state), Seq: uint64(commandtest.Epoch.UnixMicro()) + uint64(i), Accepted: commandtest.MillisAfter(0), Tenant: "acme", Tier: "production", GPUs: 1,
		}}
		if strings.HasPrefix(id, "sweep") {
			g.Array = &gang.ArrayElement{ID: "sweep-00000003", Index: i - 4, Size: 3}
		} else if strings.HasPrefix(id, "eval") {
			g.Spec.Labels = map[string]string{"run": "a,b", "state": state}
		}
		if g.State.Terminal() {
			sched.archived.gangs = append(sched.archived.gangs, g)
			err = errors.Join(err, sched.archive.Keep(t.Context(), g))
		} else {
			sched.gangs = append(sched.gangs, g)
		}
	}
	s, apiErr := api.New(api.Options{Scheduler: sched, Arrays: sched, History: sched, Runs: sched, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger()})
	if err := errors.Join(err, apiErr); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(s.Handler())
	t.Cleanup(server.Close)
	return sched, session{address: server.URL}
}

func TestLookup_Names(t *testing.T) {
	_, s := startAgentWithArchive(t)
	compareSession(t, "names", s,
		"cancel train", "cancel train -dry-run", "wait train", "cancel eval", "wait eval", "cancel twin", "hold twin",
		"cancel train-b", "wait ev -timeout 10ms", "wait swe", "status sweep", "cancel train-00000001", "cancel nothing")
}

func TestStatus_ListsTheArchive(t *testing.T) {
	_, s := startAgentWithArchive(t)
	compareSession(t, "history", s,
		"status", "status -state finished -limit 2", "status -array sweep-00000003", "status -name sweep -quiet",
		"status -user first@laptop -label run=a,b", "status -label run=a,b -label state=succeeded -all", "status -label run")
}

func TestLookup_WithoutTheArchive(t *testing.T) {
	sched, s := startAgentWithArchive(t)
	sched.archiveDown = true
	compareSession(t, "history-outage", s, "status", "status -all -quiet", "cancel train-b", "cancel train-big", "wait sweep", "cancel -all -dry-run")
}
