package command

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/commandtest"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/command/internal/lookup"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

var (
	callerOwner = gang.Owner{User: testUser}
	otherOwner  = gang.Owner{User: "second@laptop"}
)

// add submits a gang after all others, and archives it if it has finished. An ID such as grid-0-00000001 is an array's element.
func (sched *archiveScheduler) add(t *testing.T, id gang.ID, state gang.State, tenant string, owner gang.Owner) {
	t.Helper()
	g := ganginfo.Status{
		Record: gang.Record{ID: id, State: state, Accepted: commandtest.MillisAfter(0), Tenant: tenant, Tier: "production", GPUs: 1},
		Spec:   &gang.Spec{Derived: gang.Derived{Submitter: owner.Token, User: owner.User}},
	}
	g.Seq = uint64(commandtest.Epoch.UnixMicro()) + uint64(len(sched.gangs)+len(sched.archived.gangs))
	if strings.Contains(string(id), "-0-") {
		g.Array = &gang.ArrayElement{ID: gang.ID(strings.Replace(string(id), "-0-", "-", 1)), Size: 1}
	}
	if !state.Terminal() {
		sched.gangs = append(sched.gangs, g)
		return
	}
	sched.archived.gangs = append(sched.archived.gangs, g)
	if err := sched.archive.Keep(t.Context(), g); err != nil {
		t.Fatal(err)
	}
}

func (s session) runLine(t *testing.T, line string) (code int, out, errOut string) {
	s.args = strings.Fields(line)
	return runCLI(t.Context(), s)
}

func TestLookup_RefusesTheGangsOfOthers(t *testing.T) {
	sched, s := startAgentWithArchive(t)
	sched.add(t, "colleague-00000011", gang.Queued, "default", otherOwner)
	sched.add(t, "archived-00000012", gang.Succeeded, "default", otherOwner)
	sched.add(t, "grid-0-00000013", gang.Failed, "default", otherOwner)
	sched.add(t, "host-00000014", gang.Running, "default", gang.Owner{User: "first@login"})
	sched.add(t, "token-00000015", gang.Running, "default", gang.Owner{Token: "ci", User: testUser})
	sched.add(t, "nomad-00000016", gang.Running, "default", gang.Owner{Token: "nomad-job:gangs"})
	sched.add(t, "curl-00000017", gang.Running, "other", gang.Owner{})
	sched.add(t, "legacy-00000018", gang.Succeeded, "default", gang.Owner{})
	sched.add(t, "legacy-00000019", gang.Running, "default", gang.Owner{})
	sched.add(t, "colleague-too-00000020", gang.Queued, "default", callerOwner)
	path := filepath.Join(t.TempDir(), "out")
	for _, command := range []string{
		"cancel %s", "cancel -save %s", "cancel train-big %s", "pause %s", "hold %s", "release %s", "update -tier background %s",
		"reorder -first %s", "rerun %s", "exec %s -- true", "forward %s 6006",
		"download %s " + path, "download -checkpoint %s " + path, "delete %s",
	} {
		for arg, id := range map[string]string{
			"colleague": "colleague-00000011", "archived": "archived-00000012", "grid": "grid-00000013", "host": "host-00000014",
			"token": "token-00000015", "nomad": "nomad-00000016", "curl": "curl-00000017", "legacy": "legacy-00000019",
			"colleague-0000": "colleague-00000011", "arch": "archived-00000012", "grid-0": "grid-00000013",
		} {
			if isPrefix := gang.ID(id).Name() != arg; isPrefix && command == "delete %s" {
				continue // delete accepts no prefixes
			}
			line := fmt.Sprintf(command, arg)
			code, out, errOut := s.runLine(t, line)
			if code == exit.OK || out != "" || !strings.Contains(errOut, "give its full ID, such as "+id) {
				t.Errorf("%s: exit %d\n%s%s", line, code, out, errOut)
			}
		}
	}
}

func TestLookup_FindsOwnGangBehindManyOfOthers(t *testing.T) {
	sched, s := startAgentWithArchive(t)
	sched.add(t, "busy-00000011", gang.Failed, "other", callerOwner)
	for i := range 10 * lookup.MaxCandidates {
		state := []gang.State{gang.Succeeded, gang.Queued}[i%2]
		sched.add(t, gang.ID(fmt.Sprintf("busy-1%07d", i)), state, "other", otherOwner)
	}
	for _, line := range []string{
		"status busy", "status bus", "wait busy", "cancel -dry-run busy", "cancel -dry-run bus", "delete -dry-run busy",
		"delete -dry-run -mine -name busy", "download busy " + filepath.Join(t.TempDir(), "out"),
	} {
		_, out, errOut := s.runLine(t, line)
		if output := out + errOut; !strings.Contains(output, "busy-00000011") || strings.Contains(output, "busy-1") {
			t.Errorf("%s:\n%s", line, output)
		}
	}
}

func TestLookup_Owners(t *testing.T) {
	sched, s := startAgentWithArchive(t)
	sched.add(t, "train-00000011", gang.Running, "other", gang.Owner{Token: "team", User: "second@login"})
	sched.add(t, "tune-00000012", gang.Succeeded, "default", otherOwner)
	sched.add(t, "tune-00000013", gang.Queued, "default", gang.Owner{})
	sched.add(t, "solo-00000014", gang.Queued, "default", gang.Owner{})
	sched.add(t, "grid-0-00000015", gang.Failed, "default", otherOwner)
	sched.add(t, "moved-00000016", gang.Succeeded, "default", callerOwner)
	sched.add(t, "moved-00000017", gang.Succeeded, "default", gang.Owner{User: "first@login"})
	sched.add(t, "moved-00000018", gang.Succeeded, "default", otherOwner)
	compareSession(t, "owners", s, "wait moved", "status -submitter team",
		"cancel train", "cancel train-00000011", "cancel tune", "cancel solo", "cancel sol", "delete solo", "wait grid", "wait gri",
		"status train-00000011", "status -state active", "status -mine -state active", "cancel -dry-run -user second@login")

	sched.archiveDown = true
	compareSession(t, "owners-outage", s, "cancel train", "cancel solo", "delete train")
}

func TestCompletion_OffersOtherUsersGangsOnlyToReadOnlyCommands(t *testing.T) {
	sched, s := startAgentWithArchive(t)
	sched.add(t, "eval-00000011", gang.Running, "default", otherOwner)
	sched.add(t, "tune-00000012", gang.Running, "default", otherOwner)
	for line, want := range map[string]string{
		"cancel ev": "eval-00000001", "logs ev": "eval-00000001", "cancel tu": "", "download tu": "", "logs tu": "tune-00000012",
	} {
		if got := strings.Join(completions(t, s.address, line), " "); got != want {
			t.Errorf("%q: got %q, want %q", line, got, want)
		}
	}
}
