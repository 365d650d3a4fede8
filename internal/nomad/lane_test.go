package nomad

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/gang"
)

// sleepScript returns a script that writes its environment to envFile and then sleeps.
func sleepScript(t *testing.T) (script, envFile string) {
	envFile = filepath.Join(t.TempDir(), "env")
	return fmt.Sprintf("env > %[1]s.part && mv %[1]s.part %[1]s && exec sleep 600", envFile), envFile
}

func TestLane_OpenAndPurgeAreIdempotent(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	script, envFile := sleepScript(t)
	register(t, c, newTemplate("lives", script))
	req := LaneRequest{Lane: "lane0lives", Template: "lives", Node: onlyNode(t, c).ID, UUIDs: []string{gpus[2], gpus[1]}}
	opened := openLane(t, c, req)
	if opened.Existed || opened.TemplateVersion == 0 || !strings.HasPrefix(opened.Child, opened.Job+childSeparator) {
		t.Errorf("OpenLane = %+v, want a new lane with a template version and a child", opened)
	}
	again := openLane(t, c, req)
	if !again.Existed || again.Child != opened.Child || again.TemplateVersion != opened.TemplateVersion {
		t.Errorf("second OpenLane = %+v, want the existing lane %+v", again, opened)
	}
	eventually(t, "the lane runs", func() bool {
		l := findLane(t, c, opened.Job)
		return !l.Gone && len(l.Children) == 1 && l.Children[0].Allocation != nil && l.Children[0].Allocation.ClientStatus == api.AllocClientStatusRunning
	})
	a := findLane(t, c, opened.Job).Children[0].Allocation
	if a.Lane != req.Lane || a.Node != req.Node || a.Job != opened.Job || a.Child != opened.Child || a.Ended() {
		t.Errorf("got allocation %+v, want a live one of the opened lane", a)
	}
	env := readFile(t, envFile)
	for want, present := range map[string]bool{
		"GPU_1=reserved": true, "GPU_2=reserved": true, "GPU_0=reserved": false, "GPU_3=reserved": false,
		"NOMAD_META_gangd_lane=lane0lives": true,
	} {
		if strings.Contains(env, want+"\n") != present {
			t.Errorf("%s in the task's environment: want present = %v", want, present)
		}
	}

	for range 2 {
		if err := c.PurgeLane(t.Context(), opened.Job); err != nil {
			t.Fatal(err)
		}
	}
	if l := findLane(t, c, opened.Job); l.Job != "" {
		t.Errorf("the lane is still listed after the purge: %+v", l)
	}
	// The allocation remains in Nomad, so that operators can read its log.
	ended := func() bool {
		info, _, err := c.api.Allocations().Info(a.ID, nil)
		return err == nil && info.ClientStatus == ClientComplete
	}
	eventually(t, "the lane's allocation has ended", ended)

	// A deposed leader may still try to open the lane.
	if late, err := c.OpenLane(t.Context(), req); err == nil || !strings.Contains(err.Error(), "already stopped") {
		t.Errorf("OpenLane of a closed lane = %+v, %v; want an \"already stopped\" error", late, err)
	}
	if l := findLane(t, c, opened.Job); l.Job != "" || !ended() {
		t.Errorf("the late OpenLane revived the lane: %+v", l)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	var content []byte
	eventually(t, path+" exists", func() bool {
		var err error
		content, err = os.ReadFile(path)
		return err == nil
	})
	return string(content)
}

// Each case interrupts OpenLane after a different step, and the next call must complete the lane.
func TestOpenLane_CompletesInterruptedCall(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	register(t, c, newTemplate("begun", "exec sleep 600"))
	req := LaneRequest{Lane: "lane0begun", Template: "begun", Node: onlyNode(t, c).ID, UUIDs: gpus[:1]}

	t.Run("registered", func(t *testing.T) {
		job, err := c.readTemplate(t.Context(), req.Template, 0)
		if err != nil {
			t.Fatal(err)
		}
		parent, err := pinTemplate(job, req)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := c.api.Jobs().Register(parent, nil); err != nil {
			t.Fatal(err)
		}
		if l := findLane(t, c, *parent.ID); l.Job == "" || l.Gone {
			t.Errorf("before the dispatch, got lane %+v, want it listed and not gone", l)
		}
		opened := openLane(t, c, req)
		if !opened.Existed || opened.Child == "" {
			t.Errorf("OpenLane = %+v, want the existing parent and a child", opened)
		}
	})
	t.Run("dispatched and never evaluated", func(t *testing.T) {
		req.Lane = "lane1begun"
		child := dispatchWithoutEvaluation(t, c, req)
		opened := openLane(t, c, req)
		if opened.Child != child {
			t.Errorf("opened %+v, want child %s", opened, child)
		}
		eventually(t, "the lane is placed", func() bool {
			l := findLane(t, c, opened.Job)
			return len(l.Children) == 1 && l.Children[0].Allocation != nil
		})
	})
	t.Run("stopped meanwhile", func(t *testing.T) {
		req.Lane = "lane2begun"
		opened := openLane(t, c, req)
		if _, _, err := c.api.Jobs().Deregister(opened.Job, false, nil); err != nil {
			t.Fatal(err)
		}
		if _, err := c.OpenLane(t.Context(), req); err == nil {
			t.Error("a lane that was stopped opened again")
		}
	})
}

// dispatchWithoutEvaluation simulates a server that crashes between writing a child and its evaluation. It deletes
// the evaluation before Nomad processes it.
func dispatchWithoutEvaluation(t *testing.T, c *Client, req LaneRequest) (child string) {
	t.Helper()
	pauseBroker(t, c, true)
	defer pauseBroker(t, c, false)
	opened := openLane(t, c, req)
	evaluations, _, err := c.api.Jobs().Evaluations(opened.Child, nil)
	if err != nil || len(evaluations) != 1 {
		t.Fatalf("got %d evaluations and error %v, want one evaluation", len(evaluations), err)
	}
	if _, err := c.api.Evaluations().Delete([]string{evaluations[0].ID}, nil); err != nil {
		t.Fatal(err)
	}
	return opened.Child
}

func pauseBroker(t *testing.T, c *Client, paused bool) {
	t.Helper()
	config, _, err := c.api.Operator().SchedulerGetConfiguration(nil)
	if err != nil {
		t.Fatal(err)
	}
	config.SchedulerConfig.PauseEvalBroker = paused
	if _, _, err := c.api.Operator().SchedulerSetConfiguration(config.SchedulerConfig, nil); err != nil {
		t.Fatal(err)
	}
}

func TestOpenLane_Concurrent(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	register(t, c, newTemplate("many", "exec sleep 600"))
	node := onlyNode(t, c).ID
	const lanes = 24
	var jobs [lanes]string
	var wg sync.WaitGroup
	for i := range lanes {
		wg.Go(func() {
			req := LaneRequest{Lane: gang.LaneID(fmt.Sprintf("lane%02dmany", i)), Template: "many", Node: node, UUIDs: gpus[i%len(gpus):][:1]}
			// Open the lane twice, as two leaders might.
			for range 2 {
				opened, err := c.OpenLane(t.Context(), req)
				if err != nil {
					t.Error(err)
				}
				jobs[i] = opened.Job
			}
		})
	}
	wg.Wait()
	for _, job := range jobs {
		if l := findLane(t, c, job); l.Gone || len(l.Children) != 1 {
			t.Errorf("got lane %+v, want a live lane with one child", l)
		}
		wg.Go(func() {
			if err := c.PurgeLane(t.Context(), job); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	left, _, err := c.listLanes(t.Context())
	if err != nil || len(left) != 0 {
		t.Errorf("after the purge, got lanes %+v and error %v, want none", left, err)
	}
}

func TestTemplate_ReadsAndValidates(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	job := newTemplate("readable", "true")
	job.Meta = map[string]string{MetaEstimate: "90s"}
	config := job.TaskGroups[0].Tasks[0].Config
	config["ready_timeout"] = "20m"
	config["env"] = []map[string]any{{"A": 1}}
	register(t, c, job)
	first, err := c.Template(t.Context(), "readable")
	if err != nil || first.Estimate.Seconds() != 90 || first.ReadyTimeout.Minutes() != 20 || first.Version == 0 {
		t.Fatalf("Template = %+v, %v; want a version, an estimate of 90s and a ready timeout of 20m", first, err)
	}
	job.Priority = new(60)
	register(t, c, job)
	if second, err := c.Template(t.Context(), "readable"); err != nil || second.Version <= first.Version {
		t.Errorf("after a change, Template = %+v, %v; want a higher version", second, err)
	}

	bad := newTemplate("bad", "true")
	bad.TaskGroups[0].RestartPolicy = nil // Nomad fills in its default
	register(t, c, bad)
	var templateErr *TemplateError
	if _, err := c.OpenLane(t.Context(), LaneRequest{Lane: "l", Template: "bad", Node: "n", UUIDs: gpus}); !errors.As(err, &templateErr) {
		t.Errorf("a template that restarts: got %v, want a TemplateError", err)
	}
	mistyped := newTemplate("mistyped", "true")
	mistyped.TaskGroups[0].Tasks[0].Config["comand"] = "sh"
	register(t, c, mistyped)
	if _, err := c.Template(t.Context(), "mistyped"); !errors.As(err, &templateErr) || !strings.Contains(err.Error(), "config: comand: ") {
		t.Errorf("a template with a typo: got %v, want a TemplateError that names it", err)
	}
	if _, err := c.Template(t.Context(), "absent"); !errors.Is(err, ErrNoTemplate) {
		t.Errorf("an absent template: got %v, want ErrNoTemplate", err)
	}
	if _, _, err := c.api.Jobs().Deregister("readable", false, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Template(t.Context(), "readable"); !errors.Is(err, ErrNoTemplate) {
		t.Errorf("a stopped template: got %v, want ErrNoTemplate", err)
	}
}

// All lanes of a gang use the same version of its template, even if the operator changes the template between two of them.
func TestOpenLane_UsesRequestedTemplateVersion(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	job := newTemplate("versions", "exec sleep 600")
	change := func(priority int) uint64 { // any change creates a version
		job.Priority = new(priority)
		if _, _, err := c.api.Jobs().Register(job, nil); err != nil {
			t.Fatal(err)
		}
		info, _, err := c.api.Jobs().Info("versions", nil)
		if err != nil {
			t.Fatal(err)
		}
		return *info.JobModifyIndex
	}
	register(t, c, job)
	first := change(51)
	req := LaneRequest{Lane: "lane0versions", Template: "versions", TemplateVersion: first, Node: "no-such-node", UUIDs: gpus[:1]}
	openAt := func(lane gang.LaneID, version uint64) error {
		o := req
		o.Lane = lane
		o.TemplateVersion = version
		opened, err := c.OpenLane(t.Context(), o)
		if err == nil {
			t.Cleanup(func() { c.PurgeLane(context.Background(), opened.Job) })
		}
		return err
	}

	job.Meta = map[string]string{"colour": "red"}
	job.TaskGroups[0].RestartPolicy.Attempts = new(3) // makes the template invalid
	second := change(52)
	opened := openLane(t, c, req)
	parent, _, err := c.readJob(t.Context(), opened.Job)
	if err != nil || opened.TemplateVersion != first || parent.Meta["colour"] != "" {
		t.Errorf("opened %+v with meta %v and error %v, want the first version", opened, parent.Meta, err)
	}
	var templateErr *TemplateError
	if err := openAt("lane1versions", second); !errors.As(err, &templateErr) {
		t.Errorf("an invalid version: got %v, want a TemplateError", err)
	}
	job.TaskGroups[0].RestartPolicy.Attempts = new(0)
	third := change(53)
	if opened := openLane(t, c, LaneRequest{Lane: "lane2versions", Template: "versions", Node: req.Node, UUIDs: gpus[:1]}); opened.TemplateVersion != third {
		t.Errorf("the newest version is %d, but OpenLane = %+v", third, opened)
	}

	stopped := uint64(0)
	if _, _, err := c.api.Jobs().Deregister("versions", false, nil); err != nil {
		t.Fatal(err)
	}
	if info, _, err := c.api.Jobs().Info("versions", nil); err == nil {
		stopped = *info.JobModifyIndex
	}
	if err := openAt("lane3versions", third); !errors.Is(err, ErrNoTemplate) {
		t.Errorf("a version of a stopped template: got %v, want ErrNoTemplate", err)
	}
	for i := range 6 { // Nomad keeps six versions
		change(60 + i)
		if err := openAt("lane3versions", stopped); !errors.Is(err, ErrTemplateVersion) || errors.Is(err, ErrNoTemplate) {
			t.Errorf("the version that stopped the job: got %v, want ErrTemplateVersion", err)
		}
	}
	if err := openAt("lane4versions", first); !errors.Is(err, ErrTemplateVersion) {
		t.Errorf("a version that Nomad no longer retains: got %v, want ErrTemplateVersion", err)
	}
	if again, err := c.OpenLane(t.Context(), req); err != nil || again.Child != opened.Child || again.TemplateVersion != first {
		t.Errorf("reopening a lane of a dropped version: got %+v, %v; want the existing lane", again, err)
	}
}

// configureScheduler returns a function that sets Nomad's scheduler configuration until the end of the test.
func configureScheduler(t *testing.T, c *Client) func(api.SchedulerConfiguration) {
	t.Helper()
	before, _, err := c.api.Operator().SchedulerGetConfiguration(nil)
	if err != nil {
		t.Fatal(err)
	}
	set := func(config api.SchedulerConfiguration) {
		if _, _, err := c.api.Operator().SchedulerSetConfiguration(&config, nil); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { set(*before.SchedulerConfig) })
	return set
}

func TestCheckScheduler_WarnsOfHarmfulSettings(t *testing.T) {
	c := openClient(t, nomadAgent(t))
	write := configureScheduler(t, c)
	set := func(config api.SchedulerConfiguration) []string {
		write(config)
		warnings, err := c.CheckScheduler(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return warnings
	}
	if w := set(api.SchedulerConfiguration{}); len(w) != 0 {
		t.Errorf("a good configuration: got warnings %q, want none", w)
	}
	w := set(api.SchedulerConfiguration{PreemptionConfig: api.PreemptionConfig{BatchSchedulerEnabled: true, SystemSchedulerEnabled: true}})
	if len(w) != 2 || !strings.Contains(w[0], "batch jobs preempt: those of priority 60 or more") || !strings.Contains(w[0], "lanes may stop other jobs of priority 40 or less") ||
		!strings.Contains(w[1], "system jobs preempt: those of priority 60 or more") || strings.Contains(w[1], "40") {
		t.Errorf("preemption enabled: got warnings %q, want one for batch and one for system jobs", w)
	}
	if w := set(api.SchedulerConfiguration{RejectJobRegistration: true, PauseEvalBroker: true}); len(w) != 2 {
		t.Errorf("registration rejected and broker paused: got warnings %q, want two", w)
	}
}
