package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
)

// referenceResults are the files that the reference runner produces before any fault.
type referenceResults struct{ video, trial []byte }

func (u *unattended) undisturbedResults() referenceResults {
	ctx, cancel := context.WithTimeout(u.t.Context(), 2*waitTimeout)
	defer cancel()
	api := u.tenants[unattendedTenants[0]]

	video, err := api.CreateVideo(ctx, sameVideo(), "undisturbed")
	must(u.t, err)
	_, err = api.WaitVideo(ctx, video.ID)
	must(u.t, err)
	var videoFile bytes.Buffer
	must(u.t, api.DownloadVideo(ctx, video.ID, client.VariantVideo, &videoFile))

	accepted, err := api.SubmitFile(ctx, []byte(ddimTrial("", "")))
	must(u.t, err)
	trial, err := api.Wait(ctx, accepted.Gangs[0].ID)
	must(u.t, err)
	var trialFile bytes.Buffer
	must(u.t, api.DownloadArtifact(ctx, trial, &trialFile))
	return referenceResults{video: videoFile.Bytes(), trial: trialFile.Bytes()}
}

// verifyResults fetches each result as its tenant. It runs last, so that each result must have survived all later faults.
func (u *unattended) verifyResults(want referenceResults) {
	outcomes := make(map[workKind]map[client.State]int)
	restarted := 0
	resumed := 0
	for _, work := range u.work.list() {
		g, err := u.gangOf(work)
		if err != nil {
			u.t.Errorf("%s %s was accepted, and is lost: %v", work.kind, work.id, err)
			continue
		}
		if outcomes[work.kind] == nil {
			outcomes[work.kind] = make(map[client.State]int)
		}
		outcomes[work.kind][g.State]++
		if g.Attempt > 1 {
			restarted++
		}
		if g.Attempt > 1 && slices.ContainsFunc(g.Attempts, func(a client.Attempt) bool { return a.SavedStep > 0 }) {
			resumed++
		}
		if err := u.verifyOutcome(work, g, want); err != nil {
			u.t.Errorf("%s of %s, in attempt %d: %v", g.ID, work.tenant, g.Attempt, err)
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(outcomes)) {
		u.t.Logf("%s gangs by outcome: %v", kind, outcomes[kind])
	}
	u.t.Logf("%d gangs restarted, %d of them from a checkpoint", restarted, resumed)
}

// gangOf returns a submission's gang. For a video it first waits for the end, because moderation precedes its gang
// and validation follows it.
func (u *unattended) gangOf(work submission) (client.Gang, error) {
	ctx, cancel := context.WithTimeout(u.t.Context(), waitTimeout)
	defer cancel()
	api := u.tenants[work.tenant]
	if work.kind != videoWork {
		return api.Gang(ctx, work.id)
	}
	video, err := api.WaitVideo(ctx, work.id)
	if err != nil {
		return client.Gang{}, err
	}
	return api.Gang(ctx, video.Gang)
}

func (u *unattended) verifyOutcome(work submission, g client.Gang, want referenceResults) error {
	switch {
	case g.State == client.Cancelled && slices.Contains(u.faults.get().cancelled, g.ID):
		return nil
	case g.State == client.Failed && work.kind == divergingWork:
		return nil
	case g.State != client.Succeeded:
		return fmt.Errorf("the gang is %s: %s", g.State, g.Why)
	}
	switch work.kind {
	case videoWork:
		return u.verifyVideo(work, want.video)
	case divergingWork:
		return u.verifyTrial(g, want.trial)
	case sweepWork:
		return u.verifyOutput(work, map[string]int{"result": work.seed})
	}
	return u.verifyTraining(work)
}

func (u *unattended) verifyVideo(work submission, want []byte) error {
	var got bytes.Buffer
	if err := u.tenants[work.tenant].DownloadVideo(u.t.Context(), work.id, client.VariantVideo, &got); err != nil {
		return err
	}
	if !bytes.Equal(got.Bytes(), want) {
		return errors.New("the video differs from the undisturbed one")
	}
	return nil
}

func (u *unattended) verifyTrial(g client.Gang, want []byte) error {
	var got bytes.Buffer
	if err := u.tenants[g.Tenant].DownloadArtifact(u.t.Context(), g, &got); err != nil {
		return err
	}
	if !bytes.Equal(got.Bytes(), want) {
		return errors.New("the result differs from that of a trial without a NaN")
	}
	return nil
}

func (u *unattended) verifyTraining(work submission) error {
	results := make(map[string]int)
	var problems []error
	for rank := range trainingGPUs {
		result := trainingResult(work.seed, rank)
		results[fmt.Sprint("result-", rank)] = result
		if work.kind == mountTrainingWork {
			log := filepath.Join(u.mount.export, trainingLog(work.seed, strconv.Itoa(rank)))
			problems = append(problems, endsWithNumber(log, result))
		}
	}
	return errors.Join(append(problems, u.verifyOutput(work, results))...)
}

// verifyOutput downloads a gang's output, and checks the number in each of some files.
func (u *unattended) verifyOutput(work submission, want map[string]int) error {
	tenant := *u.testCluster
	tenant.env = append(slices.Clone(u.env), "GANGD_TOKEN_FILE="+u.tokenFile(work.tenant))
	dir := filepath.Join(u.t.TempDir(), "output")
	if _, err := tenant.tryRun("gangd", "download", work.id, dir); err != nil {
		return err
	}
	var problems []error
	for name, number := range want {
		problems = append(problems, endsWithNumber(filepath.Join(dir, name), number))
	}
	return errors.Join(problems...)
}

func endsWithNumber(path string, want int) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	if got := lines[len(lines)-1]; got != strconv.Itoa(want) {
		return fmt.Errorf("%s ends with %q, want %d", filepath.Base(path), got, want)
	}
	return nil
}
