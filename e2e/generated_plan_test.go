package e2e

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
)

// runPlan is one generated case. testdata/generated/program.py reads the fields that have a JSON name.
type runPlan struct {
	Members []memberPlan `json:"members"`
	// Codes holds the main member's exit code for each attempt. Further attempts use the last code.
	Codes   []int       `json:"codes"`
	Handler saveHandler `json:"handler"`

	nomadJob bool
	project  bool
	// every is the checkpoint block's attribute of that name. It is empty if the gang has no such block.
	every   string
	retries int
	stop    stopKind
	timing  stopTiming
	// nodes has one node for each member.
	nodes []string
}

type memberPlan struct {
	Role memberRole `json:"role"`
	// DelayMillis is the time between the member's last file and its exit.
	DelayMillis int `json:"delay_ms"`
	// Entries holds a list for each attempt. Further attempts use the last list.
	Entries [][]entryPlan `json:"entries"`
}

// entryPlan is a file, a link to a file, or an empty directory.
type entryPlan struct {
	Kind  string `json:"kind"`
	Place string `json:"place"`
	Name  string `json:"name"`
	Bytes int    `json:"bytes"`
	// Late entries are written just before the exit.
	Late bool `json:"late"`
	// Target is the place of the file that a link points to.
	Target   string `json:"target"`
	Relative bool   `json:"relative"`
}

// memberRole determines when a member exits. The test opens a gate to let an attempt end.
type memberRole string

const (
	mainMember      memberRole = "main"      // exits at the gate, with the attempt's code
	peerMember      memberRole = "peer"      // exits at the gate, with 0
	earlyMember     memberRole = "early"     // exits with 0 without waiting for the gate
	dependentMember memberRole = "dependent" // exits like a peer, but never if the main member fails
)

// saveHandler is a program's response to the checkpoint signal.
type saveHandler string

const (
	noHandler         saveHandler = ""
	savesAndContinues saveHandler = "continues"
	savesAndExits     saveHandler = "exits"
)

type stopKind string

const (
	noStop      stopKind = ""
	stopCancel  stopKind = "cancel"
	stopPause   stopKind = "pause"
	stopPreempt stopKind = "preempt"
	stopMaxRun  stopKind = "max_run"
)

type stopTiming string

const (
	whileRunning stopTiming = "while it runs"
	aroundExit   stopTiming = "around its exit"
	afterExit    stopTiming = "just after its exit"
)

const (
	checkpointPlace = "checkpoint"
	everySecond     = "1s"
	generatedGPUs   = 8 // GPUs on each node
)

var (
	// One gang preempts everything on victimNodes, so the other cases run on otherNodes.
	victimNodes = []string{"client-0", "client-1"}
	otherNodes  = []string{"client-2", "client-3", "client-4"}

	keptPlaces    = []string{"output", checkpointPlace, "start", "home"}
	scratchPlaces = []string{"cache", "temp"}

	// The lists are short, so that names repeat across places, members and attempts.
	fileNames = []string{
		"model.pt", "best.pt", "metrics.csv", "uv.lock", "secrets/x", "x.partial/y", "save.tmp", "train.log",
		"runs/1/deep/er/weights.bin", "runs/1/.hidden", "a b/ü $x.txt", "-rf", "checkpoint/last.ckpt",
	}
	directoryNames = []string{"empty", "runs/1/empty", "x.partial/empty", "nothing/at/all"}

	failureCodes = []int{1, 7, 128 + int(syscall.SIGABRT), 128 + int(syscall.SIGSEGV), 128 + int(syscall.SIGKILL)}
)

// planner generates the random cases of one batch, so that they all fit on the cluster at once.
type planner struct {
	*rand.Rand
	usedGPUs map[string]int
}

func planBatch(seed uint64, batch, size int) []runPlan {
	gen := planner{rand.New(rand.NewPCG(seed, uint64(batch))), make(map[string]int)}
	free := generatedGPUs * (len(victimNodes) + len(otherNodes))
	var plans []runPlan
	for len(plans) < size {
		p := gen.plan()
		casesAfter := size - len(plans) - 1
		if free-len(p.Members) >= casesAfter && gen.place(&p) {
			free -= len(p.Members)
			plans = append(plans, p)
		}
	}
	return plans
}

func oneOf[T any](gen planner, values ...T) T { return values[gen.IntN(len(values))] }

// place assigns the least used nodes to a case, and reports whether enough nodes have free GPUs.
func (gen planner) place(p *runPlan) bool {
	nodes := slices.Clone(otherNodes)
	if p.stop == stopPreempt {
		nodes = slices.Clone(victimNodes)
	}
	nodes = slices.DeleteFunc(nodes, func(node string) bool { return gen.usedGPUs[node] == generatedGPUs })
	if len(nodes) < len(p.Members) {
		return false
	}
	slices.SortStableFunc(nodes, func(a, b string) int { return cmp.Compare(gen.usedGPUs[a], gen.usedGPUs[b]) })
	p.nodes = nodes[:len(p.Members)]
	for _, node := range p.nodes {
		gen.usedGPUs[node]++
	}
	return true
}

func (gen planner) plan() runPlan {
	p := runPlan{
		Codes:    []int{oneOf(gen, 0, oneOf(gen, failureCodes...))},
		nomadJob: oneOf(gen, false, true),
		project:  oneOf(gen, false, true),
		every:    oneOf(gen, "", "", everySecond, "1h"),
		stop:     oneOf(gen, noStop, noStop, noStop, stopPreempt, stopPreempt, stopPreempt, stopPause, stopCancel, stopMaxRun),
		timing:   whileRunning,
	}
	switch p.every {
	case "":
	case everySecond:
		p.Handler = oneOf(gen, noHandler, savesAndContinues)
	default:
		p.Handler = oneOf(gen, noHandler, savesAndContinues, savesAndExits)
	}
	switch {
	case p.stop == stopPreempt || p.stop == stopPause:
		p.timing = oneOf(gen, whileRunning, aroundExit, afterExit)
	case p.stop == noStop && p.Codes[0] != 0:
		p.retries = gen.IntN(2)
	}
	// A new checkpoint resets the retry count, so with checkpoints the retry must succeed.
	if p.retries > 0 && (p.every != "" || gen.IntN(2) == 0) {
		p.Codes = append(p.Codes, 0)
	}

	for range oneOf(gen, 1, 1, 1, 2, 2, 3) {
		member := memberPlan{Role: oneOf(gen, peerMember, earlyMember, dependentMember)}
		if p.timing == aroundExit {
			member.DelayMillis = gen.IntN(500)
		}
		member.Entries = [][]entryPlan{gen.entries(p), gen.entries(p)}
		p.Members = append(p.Members, member)
	}
	p.Members[gen.IntN(len(p.Members))].Role = mainMember
	return p
}

// entries generates what one member writes in one attempt.
func (gen planner) entries(p runPlan) []entryPlan {
	var entries []entryPlan
	for count := 1 + gen.IntN(8); len(entries) < count; {
		e := gen.entry()
		isTaken := slices.ContainsFunc(entries, func(other entryPlan) bool { return other.Place == e.Place && other.Name == e.Name })
		// Such a job starts in its task directory, where secrets/ belongs to Nomad.
		isNomads := p.nomadJob && !p.project && e.Place == "start" && strings.HasPrefix(e.Name, "secrets/")
		if !isTaken && !isNomads {
			entries = append(entries, e)
		}
	}
	return entries
}

func (gen planner) entry() entryPlan {
	e := entryPlan{
		Kind:  oneOf(gen, "file", "file", "file", "file", "link", "directory"),
		Place: oneOf(gen, keptPlaces...),
		Name:  oneOf(gen, fileNames...),
		Bytes: gen.IntN(4096),
		Late:  gen.IntN(3) == 0,
	}
	switch e.Kind {
	case "directory":
		e.Name = oneOf(gen, directoryNames...)
	case "link":
		e.Target = oneOf(gen, slices.Concat(keptPlaces, scratchPlaces)...)
		e.Relative = oneOf(gen, false, true)
	}
	if gen.IntN(25) == 0 {
		e.Bytes = 2<<20 + gen.IntN(6<<20)
	}
	return e
}

func (p runPlan) String() string {
	var roles []memberRole
	for _, m := range p.Members {
		roles = append(roles, m.Role)
	}
	text := fmt.Sprintf("members %v, exit codes %v, retries %d, Nomad job %t, project %t, checkpoint every %q, handler %q",
		roles, p.Codes, p.retries, p.nomadJob, p.project, p.every, p.Handler)
	if p.stop != noStop {
		text += fmt.Sprintf(", %s %s", p.stop, p.timing)
	}
	return text
}
