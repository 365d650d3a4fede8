package e2e

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

// faultKind is a kind of fault of TestUnattended.
type faultKind string

const (
	nodeDeath      faultKind = "node dies"
	nodeReturn     faultKind = "node returns"
	userCancel     faultKind = "cancel"
	hungMount      faultKind = "hung mount"
	divergingSweep faultKind = "diverging sweep"
	leaderDeath    faultKind = "leader dies"
)

const (
	// faultOffset is the time within its minute at which a fault is injected, so that gangs are running before the first.
	faultOffset = 20 * time.Second
	// mountHangDuration is long enough for the next fault to occur while the mount is still hung.
	mountHangDuration = 90 * time.Second
	// agentRestartsAfter is how long a killed agent stays down.
	agentRestartsAfter = 30 * time.Second
)

// faultSchedule returns one fault for each minute. Each kind occurs once in every six minutes. A node stays dead for
// at least three minutes, which exceeds the production tier's lost_after.
func faultSchedule(minutes int, random *rand.Rand) (schedule []faultKind) {
	for len(schedule) < minutes {
		round := []faultKind{userCancel, hungMount, divergingSweep, leaderDeath}
		random.Shuffle(len(round), func(i, j int) { round[i], round[j] = round[j], round[i] })
		dies := random.IntN(3)
		returns := dies + 3 + random.IntN(3-dies)
		round = slices.Insert(round, dies, nodeDeath)
		round = slices.Insert(round, returns, nodeReturn)
		schedule = append(schedule, round...)
	}
	return schedule[:minutes]
}

// faultFacts records what the test has done to the cluster so far.
type faultFacts struct {
	// deadNode names the node whose power was cut, until it has returned and Nomad has ended its old allocations.
	deadNode string
	// hangs counts the hung mount faults in progress.
	hangs        int
	leaderKilled time.Time
	// cancelled lists the cancelled gangs, and diverged lists the tenants whose sweeps have diverged.
	cancelled, diverged []string
}

// faultState shares the facts with the goroutine that watches the waits.
type faultState struct {
	mu    sync.Mutex
	facts faultFacts
}

func (s *faultState) update(change func(*faultFacts)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.facts)
}

// get returns a copy of the facts. Sharing their slices is safe, because they are only appended to.
func (s *faultState) get() faultFacts {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.facts
}

// timedStep is the beginning or the end of a fault.
type timedStep struct {
	at time.Duration
	do func()
}

// injectFaults returns once the minutes have passed, and the mount and all agents are back. A node may stay dead.
func (u *unattended) injectFaults(minutes int, random *rand.Rand) map[faultKind]int {
	injected := make(map[faultKind]int)
	var steps []timedStep
	for minute, kind := range faultSchedule(minutes, random) {
		injected[kind]++
		steps = append(steps, u.stepsOf(kind, time.Duration(minute)*time.Minute+faultOffset, random)...)
	}
	slices.SortStableFunc(steps, func(a, b timedStep) int { return cmp.Compare(a.at, b.at) })
	began := time.Now()
	for _, step := range steps {
		time.Sleep(time.Until(began.Add(step.at)))
		step.do()
	}
	time.Sleep(time.Until(began.Add(time.Duration(minutes) * time.Minute)))
	return injected
}

// stepsOf returns the steps of a fault. It makes its random choices up front, so that they do not depend on how the run goes.
func (u *unattended) stepsOf(kind faultKind, at time.Duration, random *rand.Rand) []timedStep {
	choice := random.IntN(1 << 16)
	switch kind {
	case nodeDeath:
		return []timedStep{{at, func() { u.cutPower(choice) }}}
	case nodeReturn:
		return []timedStep{{at, u.bootDeadNode}}
	case userCancel:
		return []timedStep{{at, func() { u.cancelTraining(choice) }}}
	case hungMount:
		return []timedStep{{at, u.hangMount}, {at + mountHangDuration, u.resumeMount}}
	case divergingSweep:
		return []timedStep{{at, func() { u.submitDivergingSweep(choice) }}}
	}
	var killed string
	return []timedStep{
		{at, func() { killed = u.killLeader() }},
		{at + agentRestartsAfter, func() { u.controlAgent("start", killed) }},
	}
}

func (u *unattended) logFault(format string, args ...any) {
	u.t.Helper()
	u.t.Logf("%s %s", time.Now().UTC().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

// runningTraining returns a training gang that runs on live nodes, so that a fault has a victim.
func (u *unattended) runningTraining(choice int) client.Gang {
	var running []client.Gang
	u.eventually(waitTimeout, "a training runs", func() string {
		active, err := u.activeGangs(u.t.Context())
		running = slices.DeleteFunc(active, func(g client.Gang) bool {
			return g.State != client.Running || !isKind(g, trainingWork) || hasMemberOn(g, u.faults.get().deadNode)
		})
		return missingUnless(len(running) > 0, "no training is running (error %v)", err)
	})
	return running[choice%len(running)]
}

// isKind matches by the prefix of the gang's name, so trainingWork includes mountTrainingWork.
func isKind(g client.Gang, kind workKind) bool { return strings.HasPrefix(g.ID, string(kind)+"-") }

func hasMemberOn(g client.Gang, node string) bool {
	return node != "" && slices.ContainsFunc(g.Lanes, func(m client.MemberStatus) bool { return m.NodeName == node })
}

func (u *unattended) cutPower(choice int) {
	node := u.runningTraining(choice).Lanes[0].NodeName
	u.logFault("%s loses power", node)
	u.faults.update(func(f *faultFacts) { f.deadNode = node })
	u.powerOff(node)
}

func (u *unattended) bootDeadNode() {
	node := u.faults.get().deadNode
	u.logFault("%s boots", node)
	booted := time.Now()
	u.powerOn(node)
	u.eventually(waitTimeout, "Nomad ends the old allocations of "+node, func() string { return u.allocationFromBefore(node, booted) })
	u.logFault("%s has returned", node)
	u.faults.update(func(f *faultFacts) { f.deadNode = "" })
}

// allocationFromBefore describes an allocation that still holds GPUs from before a node's boot. Nomad
// needs about 4 s to end those, because it waits for their log pipes, and no lane can open there meanwhile.
func (u *unattended) allocationFromBefore(node string, booted time.Time) string {
	allocations, _, err := u.nomad.Nodes().Allocations(u.node(node).ID, nil)
	must(u.t, err)
	for _, a := range allocations {
		if a.CreateTime < booted.UnixNano() && !a.ClientTerminalStatus() {
			return fmt.Sprintf("%s is %s", a.ID, a.ClientStatus)
		}
	}
	return ""
}

func (u *unattended) cancelTraining(choice int) {
	g := u.runningTraining(choice)
	u.logFault("%s cancels %s", g.Tenant, g.ID)
	u.faults.update(func(f *faultFacts) { f.cancelled = append(f.cancelled, g.ID) })
	_, err := u.tenants[g.Tenant].Cancel(u.t.Context(), g.ID)
	if err != nil && client.ErrorCode(err) != client.CodeEnded {
		u.t.Errorf("cancel %s: %v", g.ID, err)
	}
}

func (u *unattended) hangMount() {
	u.logFault("the mount hangs")
	u.faults.update(func(f *faultFacts) { f.hangs++ })
	u.mount.hang()
}

func (u *unattended) resumeMount() {
	u.faults.update(func(f *faultFacts) { f.hangs-- })
	if u.faults.get().hangs == 0 {
		u.logFault("the mount responds again")
		u.mount.resume()
	}
}

// submitDivergingSweep submits trials that get a NaN on one rank: three in their first attempt, and one in every attempt.
func (u *unattended) submitDivergingSweep(choice int) {
	tenant := unattendedTenants[choice%len(unattendedTenants)]
	u.logFault("a sweep of %s diverges", tenant)
	u.faults.update(func(f *faultFacts) {
		if !slices.Contains(f.diverged, tenant) {
			f.diverged = append(f.diverged, tenant)
		}
	})
	work := submission{kind: divergingWork, tenant: tenant}
	u.submitGangs(work, ddimTrial(`array = "0-2"`, "nan = { rank = 1, step = 2, attempt = 1 }"))
	u.submitGangs(work, ddimTrial("", "nan = { rank = 1, step = 2 }"))
}

// killLeader kills the leader, and returns its name.
func (u *unattended) killLeader() string {
	leader := -1
	u.eventually(waitTimeout, "an agent leads", func() string {
		ready, err := u.viewer.Ready(u.t.Context())
		for i := range unattendedAgents {
			if ready.Leader != "" && strings.HasSuffix(u.addressOf(i), ready.Leader) {
				leader = i
			}
		}
		return missingUnless(leader >= 0, "%+v, %v", ready, err)
	})
	name := fmt.Sprint("gangd-", leader)
	u.logFault("the leader %s dies", name)
	u.entry.index.Store(int32(leader+1) % unattendedAgents)
	u.faults.update(func(f *faultFacts) { f.leaderKilled = time.Now() })
	u.controlAgent("kill", name)
	return name
}
