package e2e

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/sim/soak"
)

const (
	localSavesPort = 22000
	// Two gangs, of two members each, save two files of 4 MiB with a pause before each. The store is limited to 4 MB
	// per second.
	localSavesOptions = "--mib 4 --files model optimizer --file-seconds 0.3 --step-seconds 0.1"
	localSavesRate    = 4
	// savingTime is roughly the time from the signal until a save is complete, and uploadingTime is a little less
	// than its upload takes.
	savingTime, uploadingTime = 2 * time.Second, 7 * time.Second
	// recoveryTimeout includes the minute for which the leader waits for a silent node's part of a checkpoint.
	recoveryTimeout = 3 * time.Minute
)

// TestLocalSaves preempts two gangs repeatedly, with a slow store, and injects a fault at a random moment of each
// preemption. One gang can resume from its nodes' local files before its upload has ended, and the other cannot. Both
// must deliver the result of an undisturbed run.
func TestLocalSaves(t *testing.T) {
	waitInQueue(t)
	c := startCluster(t, clusterOptions{basePort: localSavesPort, clients: 3, agents: 3, vars: map[string]string{
		"nodes_per_leaf": "3", "protected": "1s", "lane_idle": "5m",
	}})
	throttleDirectory(t, strings.TrimPrefix(c.blobURL, "file://"), localSavesRate)
	c.registerShellTemplate("urgent", "exec sleep 3600", "")
	f := &saveFaults{testCluster: c, nodes: &trainingNodes{active: []string{"client-0", "client-1"}, spare: "client-2"}}
	c.setEligible([]string{f.nodes.spare}, false)

	undisturbed := c.startSaver("undisturbed", "per_rank", "")
	undisturbed.hurry()
	want := trainingCase{testCluster: c}.awaitOutput(undisturbed.id)
	f.perRank = c.startSaver("home", "per_rank", "")
	f.sharded = c.startSaver("sharded", "merged", "--sharded")
	f.awaitSettled()

	random := rand.New(rand.NewPCG(soak.Seed(t), 0))
	for _, round := range saveFaultRounds {
		// Draw outside the subtest, so that the values do not depend on which rounds are selected.
		moment := random.Float64()
		member := random.IntN(2)
		if !t.Run(round.name, func(t *testing.T) { f.with(t).runRound(round, moment, member) }) {
			return
		}
	}
	for _, g := range f.savers() {
		g.hurry()
		got := trainingCase{testCluster: c}.awaitOutput(g.id)
		for _, name := range []string{"result-0", "result-1"} {
			if got(name) != want(name) {
				t.Errorf("%s of %s is %s, want %s as in the undisturbed run", name, g.id, got(name), want(name))
			}
		}
	}
}

// saveFaultRound is one preemption, with one fault.
type saveFaultRound struct {
	name string
	// await waits for a phase of the preemption, and then until the given fraction of it has passed.
	await func(f *saveFaults, moment float64)
	// inject injects the fault into one of the gangs' nodes. It must end the preemptor.
	inject func(f *saveFaults, node string)
	// mayLoseSave permits the gangs to resume from their previous checkpoints.
	mayLoseSave bool
}

var saveFaultRounds = []saveFaultRound{
	{"no fault", (*saveFaults).atUploadStart, (*saveFaults).resumeUndisturbed, false},
	{"a second preemption during the upload", (*saveFaults).atUploadStart, (*saveFaults).preemptAgain, false},
	{"a pause and a download during the upload", (*saveFaults).duringUpload, (*saveFaults).pauseAndDownload, false},
	{"a drain during the upload", (*saveFaults).atUploadStart, (*saveFaults).drainNode, false},
	{"the driver dies during the save", (*saveFaults).duringSave, (*saveFaults).crashDriver, true},
	{"the driver dies during the upload", (*saveFaults).duringUpload, (*saveFaults).crashDriver, false},
	{"the keepers die during the save", (*saveFaults).duringSave, (*saveFaults).crashKeepers, true},
	{"the keepers die during the upload", (*saveFaults).duringUpload, (*saveFaults).crashKeepers, false},
	{"the leader dies during the save", (*saveFaults).duringSave, (*saveFaults).crashLeader, true},
	{"the leader dies during the upload", (*saveFaults).duringUpload, (*saveFaults).crashLeader, false},
	{"a node reboots during the save", (*saveFaults).duringSave, (*saveFaults).rebootNode, true},
	{"a node reboots during the upload", (*saveFaults).duringUpload, (*saveFaults).rebootNode, true},
	{"a node is lost during the upload", (*saveFaults).duringUpload, (*saveFaults).replaceNode, true},
}

// saver is a gang that runs a fakeTrainer on two nodes.
type saver struct {
	fakeTrainer
	id gang.ID
}

func (c *testCluster) startSaver(name, layout, options string) saver {
	trainer := newFakeTrainer(c.t, filepath.Dir(c.dir))
	c.registerShellTemplate(name, "exec "+trainer.command(localSavesOptions+" "+options), "")
	attributes := fmt.Sprintf("lost_after = \"10s\"\ninfra_retries = 20\ncheckpoint {\nevery = \"1h\"\nlayout = %q\n}", layout)
	return saver{trainer, c.submitTraining(name, 2, "background", attributes)}
}

// trainingNodes names the two nodes that are eligible for gangs, and the one that is not.
type trainingNodes struct {
	active []string
	spare  string
}

// saveFaults is the cluster of TestLocalSaves.
type saveFaults struct {
	*testCluster
	nodes *trainingNodes
	// perRank needs only the local files on each node to resume, and sharded needs the files of both nodes.
	perRank, sharded saver
	// preemptor is the gang that last preempted them.
	preemptor gang.ID
	// attempts holds each gang's attempt number before this round's preemption.
	attempts map[gang.ID]int
}

func (f saveFaults) with(t *testing.T) *saveFaults {
	f.testCluster = f.testCluster.with(t)
	f.perRank.t = t
	f.sharded.t = t
	return &f
}

func (f *saveFaults) savers() []saver { return []saver{f.perRank, f.sharded} }

// runRound preempts both gangs, injects the fault, and checks from which step they resume.
func (f *saveFaults) runRound(round saveFaultRound, moment float64, member int) {
	f.attempts = make(map[gang.ID]int)
	previous := make(map[gang.ID]int)
	for _, g := range f.savers() {
		f.attempts[g.id] = g.last("start").Attempt
		previous[g.id] = g.last("start").Step
	}
	f.submitPreemptor()
	round.await(f, moment)
	round.inject(f, f.nodes.active[member])
	f.awaitSettled()

	for _, g := range f.savers() {
		resumed, saved := g.last("start").Step, g.last("saved").Step
		f.t.Logf("moment %.2f: %s saved step %d, and attempt %d resumed from %d", moment, g.id, saved, g.last("start").Attempt, resumed)
		if resumed < previous[g.id] || resumed != saved && !round.mayLoseSave {
			f.t.Errorf("%s resumed from step %d; it saved step %d, and had a checkpoint of step %d", g.id, resumed, saved, previous[g.id])
		}
	}
}

func (f *saveFaults) submitPreemptor() {
	f.preemptor = f.submitTraining("urgent", 16, "interactive", "")
}

// endPreemptor cancels the preemptor once it runs. An earlier cancel would call off a preemption that is still in progress.
func (f *saveFaults) endPreemptor() {
	f.awaitState(f.preemptor, recoveryTimeout, gang.Running)
	f.cancel(f.preemptor)
}

// awaitSettled waits until both gangs make progress in a new attempt, and have no upload pending.
func (f *saveFaults) awaitSettled() {
	for _, g := range f.savers() {
		f.awaitResumed(g)
		f.eventually(recoveryTimeout, fmt.Sprintf("the upload of %s ends", g.id), func() string {
			return missingUnless(!f.isUploading(g.id), "the gang still has a local save")
		})
		f.awaitResumed(g)
	}
}

func (f *saveFaults) awaitResumed(g saver) {
	f.eventually(recoveryTimeout, fmt.Sprintf("%s resumes", g.id), func() string {
		s := f.status(g.id)
		if mixtures := g.events("mixture"); len(mixtures) > 0 || s.State.Terminal() {
			f.t.Fatalf("%s; restores that mixed saves: %+v", describeGang(s), mixtures)
		}
		stepping := s.State == gang.Running && g.last("step").Attempt == s.Attempt
		return missingUnless(stepping && s.Attempt > f.attempts[g.id], "%s", describeGang(s))
	})
}

func (f *saveFaults) duringSave(moment float64) {
	f.eventually(waitTimeout, "the signal arrives", func() string {
		return missingUnless(f.perRank.last("saving").Attempt == f.attempts[f.perRank.id], "no save has begun")
	})
	time.Sleep(time.Duration(moment * float64(savingTime)))
}

func (f *saveFaults) atUploadStart(float64) {
	for _, g := range f.savers() {
		f.eventually(waitTimeout, fmt.Sprintf("%s has a local save", g.id), func() string {
			return missingUnless(f.isUploading(g.id), "%s", describeGang(f.status(g.id)))
		})
	}
}

func (f *saveFaults) duringUpload(moment float64) {
	f.atUploadStart(0)
	time.Sleep(time.Duration(moment * float64(uploadingTime)))
}
