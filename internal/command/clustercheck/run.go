package clustercheck

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/command/internal/display"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/retry"
)

const (
	maxConcurrentGangs = 128
	// checkStoreWait is how long a gang may wait for the blob store, or fail to save, before that is a finding.
	checkStoreWait = 30 * time.Second
	// checkPlacedLimit limits the time that a gang stays placed. Unlike max_run, it includes starting, which may
	// download an image, and stopping.
	checkPlacedLimit = 3 * check.MaxRun
	// checkRetain keeps a checkpoint until the gang that resumes from it is submitted.
	checkRetain = 5 * time.Minute
	// checkQuietWait is how long a gang is queued before its wait reason is printed.
	checkQuietWait     = 3 * time.Second
	checkCancelTimeout = 15 * time.Second
	maxCheckResult     = 1 << 20
)

// checkRun runs the gangs of a check.
type checkRun struct {
	checkOptions
	terminal *terminal.Terminal
	client   *client.Client

	inventory []check.Host

	mu   sync.Mutex // guards plan and the terminal
	plan *check.Plan
}

// logf reports progress on stderr.
func (r *checkRun) logf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fmt.Fprintln(r.terminal.Err, display.Clean(fmt.Sprintf(format, args...)))
}

// prepare selects the nodes, and creates the plan.
func (r *checkRun) prepare(ctx context.Context) error {
	cluster, err := r.client.Cluster(ctx)
	if err != nil {
		return err
	}
	selected, named, err := selectNodes(cluster, r.checkOptions)
	if err != nil {
		return err
	}
	nodes, skipped := nodesToCheck(selected, named)
	r.inventory = hostInventory(selected)
	r.plan = check.NewPlan(nodes, skipped)
	for _, s := range skipped {
		r.logf("Skipped on %s: %s", s.Node, s.Reason)
	}
	if len(nodes) == 0 {
		return errors.New(`no node is ready to be checked; run "gangd nodes" and "gangd doctor"`)
	}
	return nil
}

// runAll runs the plan to its end. An error, such as a missing template, ends the whole check.
func (r *checkRun) runAll(ctx context.Context) error {
	for tests := r.plan.Next(); len(tests) > 0; tests = r.plan.Next() {
		r.logf("==> %s", describeTests(tests))
		group, ctx := errgroup.WithContext(ctx)
		group.SetLimit(maxConcurrentGangs)
		for _, test := range tests {
			group.Go(func() error { return r.runTest(ctx, test, "") })
		}
		if err := group.Wait(); err != nil {
			return err
		}
	}
	return nil
}

func describeTests(tests []check.Test) string {
	names := make(map[check.Kind][]string)
	for _, test := range tests {
		names[test.Kind] = append(names[test.Kind], strings.Join(test.Nodes, "+"))
	}
	var parts []string
	for _, kind := range []struct {
		check.Kind
		text string
	}{{check.NodeTest, "GPUs of "}, {check.SaveTest, "checkpoint and resume on "}, {check.PairTest, "network of "}} {
		if len(names[kind.Kind]) > 0 {
			parts = append(parts, kind.text+abbreviateNames(names[kind.Kind]))
		}
	}
	return "Testing " + strings.Join(parts, "; ")
}

// runTest runs one test and records its outcome. After a save test has succeeded, it also runs the test that resumes
// from the checkpoint.
func (r *checkRun) runTest(ctx context.Context, test check.Test, resumeFrom string) error {
	outcome, err := r.runGang(ctx, test, resumeFrom)
	if err != nil {
		return err
	}
	if outcome.Failure != nil {
		outcome.Failure.Message = redact(outcome.Failure.Message)
	}
	r.mu.Lock()
	r.plan.Record(test, outcome)
	r.mu.Unlock()
	if test.Kind != check.SaveTest || outcome.Failure != nil {
		return nil
	}
	test.Kind = check.ResumeTest
	return r.runTest(ctx, test, outcome.Gang)
}

func (r *checkRun) request(test check.Test, resumeFrom string) client.GangRequest {
	req := client.GangRequest{
		Name: "check-" + string(test.Kind), Template: r.template, Tenant: r.tenant, Tier: r.tier,
		Nodes: test.Nodes, GPU: test.Model, GPUs: len(test.Nodes) * test.GPUsPerNode, GPUsPerNode: test.GPUsPerNode,
		Estimate: client.Duration(check.Estimate), MaxRun: client.Duration(check.MaxRun), InfraRetries: new(0),
		Reuse: "tenant", Params: map[string]any{"test": test.Kind},
	}
	switch test.Kind {
	case check.NodeTest:
		// A warm lane of an earlier check would still have the PyTorch that the user has since replaced.
		req.Reuse = "never"
	case check.SaveTest:
		req.Checkpoint = &client.CheckpointRequest{Retain: new(client.Duration(checkRetain))}
	case check.ResumeTest:
		req.Checkpoint = &client.CheckpointRequest{Retain: new(client.Duration), ResumeFrom: resumeFrom}
	}
	return req
}

func (r *checkRun) runGang(ctx context.Context, test check.Test, resumeFrom string) (check.Outcome, error) {
	if ctx.Err() != nil {
		return check.Outcome{}, ctx.Err()
	}
	// Ctrl-C must not interrupt this, or the gang could be accepted without being cancelled.
	submitting, cancel := context.WithTimeout(context.WithoutCancel(ctx), client.DefaultRetryTimeout)
	accepted, err := r.client.Submit(submitting, r.request(test, resumeFrom))
	cancel()
	if err != nil {
		return r.classifyRefusal(err)
	}
	g, failure, err := r.awaitVerdict(ctx, test, accepted.Gangs[0])
	if !g.State.Terminal() {
		r.cancel(ctx, g.ID, err == nil && failure == nil)
	}
	outcome := check.Outcome{Gang: g.ID, Failure: failure}
	if err == nil && g.State == client.Succeeded {
		outcome.Result, outcome.Failure = r.downloadResult(ctx, g)
	}
	return outcome, cmp.Or(err, ctx.Err())
}

// classifyRefusal turns a refusal that concerns only this test's nodes into a finding. It returns an error for a
// refusal that every gang of the check would get.
func (r *checkRun) classifyRefusal(err error) (check.Outcome, error) {
	refusal, ok := errors.AsType[*client.Error](err)
	if !ok || refusal.Code != client.CodeRefused {
		return check.Outcome{}, err
	}
	param := cmp.Or(refusal.Param, new(""))
	switch {
	case refusal.Refusal == "unschedulable" || *param == "nodes" || *param == "resume_from":
		return check.Outcome{Failure: &check.Failure{Test: check.TestNotRun, Message: refusal.Message}}, nil
	case refusal.Refusal == "not_allowed":
		return check.Outcome{}, fmt.Errorf("%w\nAllow the check in the agents' configuration, and reload them:\n  tenant %q {\n    templates = [%q]\n    tiers     = [%q]\n  }",
			err, r.tenant, r.template, r.tier)
	case *param == "template":
		return check.Outcome{}, fmt.Errorf("%w\nRegister the template with a Python that has PyTorch on the nodes, or add -var image=REFERENCE:\n  %s", err, check.Register)
	}
	return check.Outcome{}, fmt.Errorf("%w\nThe check's gangs have -tenant %s and -tier %s", err, r.tenant, r.tier)
}

// awaitVerdict polls a gang until its test has a verdict. The gang may still be active then.
func (r *checkRun) awaitVerdict(ctx context.Context, test check.Test, g client.Gang) (client.Gang, *check.Failure, error) {
	var waited checkWaits
	var reported client.WaitCode
	last := r.terminal.Now()
	for pause := 50 * time.Millisecond; ; pause = min(pause*5/4, time.Second) {
		now := r.terminal.Now()
		waited.add(g, now.Sub(last))
		last = now
		if failure, done := waited.verdict(test, g, r.wait); done {
			return g, failure, nil
		}
		if g.Code != "" && g.Code != reported && waited.queued+waited.store > checkQuietWait {
			reported = g.Code
			r.logf("    %s is waiting for %s: %s", g.ID, strings.Join(test.Nodes, " and "), g.Reason)
		}
		if err := retry.Sleep(ctx, pause); err != nil {
			return g, nil, err
		}
		next, err := r.client.Gang(ctx, g.ID)
		if err != nil {
			return g, nil, err
		}
		g = next
	}
}

// checkWaits adds up the time that a gang was queued, was placed, and waited for the blob store.
type checkWaits struct{ queued, placed, store time.Duration }

func (w *checkWaits) add(g client.Gang, d time.Duration) {
	if g.State.Placed() {
		w.placed += d
	} else {
		w.queued += d
	}
	if g.Code == client.WaitBlobStore || g.CheckpointError != "" {
		w.store += d
	}
}

func (w *checkWaits) verdict(test check.Test, g client.Gang, wait time.Duration) (_ *check.Failure, done bool) {
	switch {
	case g.State == client.Succeeded, test.Kind == check.SaveTest && len(g.Checkpoints) > 0:
		return nil, true
	case g.State == client.Cancelled:
		return &check.Failure{Test: check.TestNotRun, Message: g.ID + " was cancelled"}, true
	case g.CheckpointError != "" && (g.State == client.Failed || w.store > checkStoreWait):
		return &check.Failure{Test: check.TestCheckpoint, Message: g.CheckpointError}, true
	case g.State == client.Failed:
		return check.GangFailure(g.ID, g.Why), true
	case w.store > checkStoreWait:
		return &check.Failure{Test: check.TestBlobStore, Message: g.Reason}, true
	case w.placed > checkPlacedLimit:
		return check.GangFailure(g.ID, fmt.Sprintf("still %s after %s", g.State, display.Duration(w.placed))), true
	case w.queued > wait:
		message := fmt.Sprintf("its gang was queued for %s (-wait): %s", wait, g.Reason)
		if g.Why != "" {
			message += "; its last attempt ended: " + g.Why
		}
		return &check.Failure{Test: check.TestNotRun, Message: message}, true
	}
	return nil, false
}

// cancel cancels a gang, even after Ctrl-C. With awaitEnd it waits for the gang to end, because only then can another
// gang resume from its checkpoint.
func (r *checkRun) cancel(ctx context.Context, id string, awaitEnd bool) {
	cancelling, stop := context.WithTimeout(context.WithoutCancel(ctx), checkCancelTimeout)
	defer stop()
	if _, err := r.client.Cancel(cancelling, id); err != nil && client.ErrorCode(err) != client.CodeEnded {
		r.logf(`Warning: cannot cancel %s: %v. Run "gangd cancel %[1]s".`, id, err)
	} else if ctx.Err() != nil {
		r.logf("Cancelled %s", id)
	}
	if awaitEnd {
		waiting, stop := context.WithTimeout(ctx, check.MaxRun)
		defer stop()
		_, _ = r.client.Wait(waiting, id) // if it fails, the resume is refused and says why
	}
}

// downloadResult downloads a gang's artifact, which tests the path from the node through the blob store to the agent.
func (r *checkRun) downloadResult(ctx context.Context, g client.Gang) ([]byte, *check.Failure) {
	if g.Artifact == nil || g.Artifact.Bytes > maxCheckResult {
		return nil, nil // the check's program did not write this; the plan reports the missing result
	}
	ctx, cancel := context.WithTimeout(ctx, checkStoreWait)
	defer cancel()
	var data bytes.Buffer
	if err := r.client.DownloadArtifact(ctx, g, &data); err != nil {
		return nil, &check.Failure{Test: check.TestBlobStore, Message: "the agent cannot read the result that the node stored: " + err.Error()}
	}
	return data.Bytes(), nil
}
