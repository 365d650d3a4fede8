package savedir

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/saves"
	"github.com/gangd/gangd/internal/store/checkpoint"
	"github.com/gangd/gangd/plugins/driver/process"
)

// verdict returns the leader's evaluation of the directories: "idle" if nothing new was saved, "whole" if the save is
// complete, "quiet" with the time without writes after which it counts as complete, or else the reason why it is
// incomplete.
func (g *testGang) verdict() string { return g.verdictFor(saves.Periodic) }

func (g *testGang) verdictFor(occasion saves.Occasion) string {
	var reports []saves.Report
	idle := true
	waiting := ""
	for _, n := range g.nodes {
		s := n.Status(Query{Exited: func(*Dir) bool { return false }})
		reports = append(reports, *saves.Decode(s.Evidence))
		idle = idle && s.Idle
		waiting = cmp.Or(waiting, s.Waiting)
	}
	switch v := saves.Judge(reports, occasion, g.newest.Step > 0); {
	case idle:
		return "idle"
	case waiting != "" || v.Incomplete != "":
		return cmp.Or(waiting, v.Incomplete)
	case v.Quiet > 0:
		return fmt.Sprint("quiet ", v.Quiet.Round(time.Second))
	}
	return "whole"
}

// runScript runs a script of words:
//
//	name     write the file on node 0
//	1:name   write the file on node 1
//	-name    delete the file
//	=name    write the file, always with the same content
//	old@new  rename the file
//	~name    hold the file open for half a minute
//	,        pause for 2 s
//	;        pause for a minute
//	|        commit a checkpoint
//	>        commit a checkpoint, and resume from it
//	!        signal the program
func (g *testGang) runScript(script string) {
	for word := range strings.FieldsSeq(script + " ,") {
		name, second := strings.CutPrefix(word, "1:")
		switch rank := map[bool]int{true: 2}[second]; {
		case word == "," || word == ";":
			g.settle()
			if word == ";" {
				g.now = g.now.Add(time.Minute)
			}
			g.awaitLaterFileTime()
		case word == "!":
			g.begin(2)
		case word == "|" || word == ">":
			g.save(0)
			if word == ">" {
				must(g, g.start(len(g.nodes), g.nodes[0].Ranks))
			}
			g.begin(0)
			g.now = g.now.Add(time.Minute)
		case name[0] == '=':
			must(g, os.WriteFile(g.path(rank, name[1:]), []byte(name), 0o644))
		case name[0] == '~':
			info, err := os.Stat(g.path(rank, name[1:]))
			must(g, err)
			for range 30 {
				g.now = g.now.Add(time.Second)
				_, err := g.nodes[0].Scan(g.now, func(id process.FileID) bool { return id == versionOf(info).file })
				must(g, err)
			}
		case strings.Contains(name, "@"):
			from, to, _ := strings.Cut(name, "@")
			must(g, os.Chtimes(g.path(rank, from), time.Time{}, time.Now().Add(-time.Hour))) // file times do not follow g.now
			must(g, os.Rename(g.path(rank, from), g.path(rank, to)))
		case name[0] == '-':
			g.remove(rank, name[1:])
		default:
			g.write(rank, name)
		}
	}
}

// awaitLaterFileTime waits until a new write gets a later time than all earlier ones. File times
// come from a clock that advances with timer ticks, and a busy machine can delay those.
func (g *testGang) awaitLaterFileTime() {
	for now := time.Now(); ; time.Sleep(time.Millisecond) {
		var coarse unix.Timespec
		must(g, unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &coarse))
		if coarse.Nano() > now.UnixNano() {
			return
		}
	}
}

func TestStatus_InferredSaves(t *testing.T) {
	for name, c := range map[string]struct{ script, want string }{
		"nothing yet":                                      {"", "idle"},
		"only logs":                                        {"train.log runs/events.out.tfevents.1 logs/version_0/metrics.csv wandb/run/x a.lock", "idle"},
		"nothing since the checkpoint":                     {"c-1/a |", "idle"},
		"nothing since the resume":                         {"c-1/a c-1/b >", "idle"},
		"first save":                                       {"model", "quiet 10s"},
		"first save of a slow program":                     {"; ; ; ; ; ; ; ; ; ; model", "quiet 1m0s"},
		"same files again":                                 {"model , optim ; model , optim", "whole"},
		"between two files":                                {"model , optim | model , optim | model ; ; ;", "model of rank 0 is from save 3, but optim of rank 0 is from save 2"},
		"after a resume":                                   {"c-9/a c-9/b > c-10/a", "c-9/b of rank 0 is from save 1"},
		"a node lags":                                      {"s0 , 1:s1 ; s0 , 1:s1 ; s0", "s1 of rank 2 is from save 2"},
		"a node has stopped saving":                        {"s0 1:s1 ; s0 ; s0 ; s0", "s1 of rank 2 is from save 1"},
		"a torn first save":                                {"model | optim ; ; model", "optim of rank 0 is from save 1"},
		"an extra save on one node":                        {"s0 1:s1 ; s0 ; s0 , 1:s1", "whole"},
		"a node lags after an extra save":                  {"s0 1:s1 ; s0 ; s0 1:s1 ; s0 1:s1 ; 1:s1", "s0 of rank 0"},
		"two saves in a row":                               {"model , optim ; model , optim model", "optim of rank 0 is from save 2"},
		"two saves in one burst":                           {"step-1 step-2 last", "quiet 10s"},
		"empty folder":                                     {"c-1/a ; c-2/", "c-1/a of rank 0 is from save 1"},
		"a worker's file is missing":                       {"c-1/rng0 c-1/rng1 ; c-2/rng0", "only 1 of 2 files"},
		"a slow worker":                                    {"s0 s1 ; s0 ; s1", "quiet 10s"},
		"a slow worker or another worker's extra save":     {"s0 , s1 ; s0 , s1 ; s1 ; s0", "quiet 10s"},
		"a worker that is always slow":                     {"s0 s1 ; s0 ; s1 ; s0 ; s1", "whole"},
		"deleted before any snapshot":                      {"a b ; a b ; -b", "b has been deleted"},
		"a flag during each save":                          {"flag a , -flag ; flag a , -flag", "whole"},
		"parts with long pauses":                           {"f1 ; f2 ; ; f1", "only 1 of 2 files"},
		"numbered files":                                   {"m-10 o-10 ; m-20 o-20 ; m-30", "o-20 of rank 0 is from save 2"},
		"frequent numbered files":                          {"m1 , m2 , m3 , m4 , m5 , m6 , m7 , m8 , m9 , m10", "whole"},
		"folders with random names":                        {"5f3ac9e1/a 5f3ac9e1/b ; b07d44fa/a", "5f3ac9e1/b"},
		"deleted before it is written":                     {"a b | a b ; -b", "b has been deleted"},
		"best is first skipped":                            {"model best ; model best ; model", "best of rank 0 is from save 2"},
		"best is skipped again":                            {"model best ; model best ; model ; model", "quiet 10s"},
		"best returns":                                     {"model best ; model best ; model ; model best", "whole"},
		"setup file":                                       {"config ; model ; model", "quiet 10s"},
		"setup file before a signal":                       {"config ! model | ! model", "whole"},
		"a rare file without its peer":                     {"m best cfg ; m ; m ; m best ; m", "quiet 10s"},
		"samples between saves":                            {"i1 ; i2 m o ; i3 ; i4 m o ; i5 ; i6 m", "o of rank 0 is from save 2"},
		"an extra save of one worker":                      {"s0 , s1 ; s0 , s1 ; s1 ; s0 , s1", "whole"},
		"a slow worker after an extra save":                {"s0 , s1 ; s0 , s1 ; s1 ; s0 , s1 ; s0", "only 1 of 2"},
		"rotated backups":                                  {"c ; c.1 c ; c.2 , c.1 c ; c.3 , c.2 , c.1 c ; c.3 , c.2 , c.1 c", "whole"},
		"two kinds of best":                                {"m best1 best5 ; m best5 ; m best1 best5 ; m best1 best5", "whole"},
		"setup file on all nodes":                          {"=cfg 1:=args 1:=cfg ; model =cfg ; model =cfg", "quiet 10s"},
		"setup file on all nodes after a resume":           {"=cfg 1:=cfg ; model =cfg ; model =cfg > model =cfg", "quiet 10s"},
		"a stalled node, same name":                        {"s 1:s ; s best ; s best", "s of rank 2 is from save 1"},
		"after two numbered files in one save":             {"m10 ; m20 m21 ; m30 ; m40 ; m50", "whole"},
		"signaled saves alternate between two files":       {"! ck0 | ! ck1 | ! ck0", "whole"},
		"folder after a smaller one":                       {"c-0/m ; c-1/m c-1/o ; c-2/m", "c-1/o of rank 0"},
		"a signal in a first save":                         {"c-1/s0 , ! c-1/s1 ; c-2/s0", "only 1 of 2"},
		"a slow worker after a resume":                     {"s0 s1 s2 ; s0 s1 s2 > s0 ; s1", "only 2 of 3"},
		"a slow numbered worker":                           {"m1-0 m1-1 m1-2 ; m2-0 m2-1 m2-2 ; m3-0 ; m3-1", "only 2 of 3"},
		"a stalled node beside best":                       {"s0 1:s1 ; s0 best ; s0 best", "s1 of rank 2"},
		"best is the first file of the next signaled save": {"! best m | ! m | ! m ! best", "quiet 10s"},
		"two saves after one signal":                       {"! m best | ! m | ! m , m", "quiet 10s"},
		"best before the first signal":                     {"m , best ; ! m | ! m", "quiet 10s"},
		"a constant number in a name":                      {"gpt2-1 o-1 ; gpt2-2 o-2 gpt2-3 o-3 ; gpt2-4 o-4 ; gpt2-5 o-5 ; gpt2-6 o-6 ; gpt2-7", "o-6 of rank 0"},
		"a frozen shard":                                   {"=s0 m 1:s1 ; =s0 m ; =s0 m", "s1 of rank 2"},
		"setup file deleted first":                         {"=cfg 1:=cfg , 1:=cfg ; -cfg , m =cfg ; -cfg , m =cfg ; -cfg , m =cfg", "quiet 10s"},
		"setup file with a version in its name":            {"=v2.5-cfg 1:=v2.5-cfg ; m =v2.5-cfg ; m =v2.5-cfg", "quiet 10s"},
		"a file with another name":                         {"model red ; model blue", "quiet 10s"},
		"a file with another name after a short time":      {"model red , model blue", "quiet 10s"},
		"temporary file":                                   {"a ; a b.tmp", "quiet 10s"},
		"metadata is missing":                              {"s/__0_0.distcp s/.metadata.tmp", "s/.metadata has not"},
		"renamed on another node":                          {"s1/0.distcp s1/.metadata 1:s1.tmp/1.distcp", "checkpoint_dir"},
	} {
		g := newGang(t, withLayout(gang.LayoutMerged), 2, 2)
		g.runScript(c.script)
		if !strings.Contains(g.verdict(), c.want) {
			t.Errorf("%s: got %q, want %q", name, g.verdict(), c.want)
		}
	}
}

// For the last checkpoint of an attempt, a directory without recent writes is accepted, unless the ranks' files are
// from different saves.
func TestStatus_LastSave(t *testing.T) {
	for name, c := range map[string]struct{ script, want string }{
		"a file with another name":                               {"model red , model blue", "quiet 10s"},
		"a file with another name on both nodes":                 {"s red 1:s 1:red , s blue 1:s 1:blue", "quiet 10s"},
		"the old name is deleted":                                {"model red | model red | model blue , -red", "quiet 10s"},
		"a file is not saved again":                              {"model notes | model", "quiet 10s"},
		"best is skipped":                                        {"model best | model best | model", "quiet 10s"},
		"a file is not saved again on the other node":            {"s 1:s 1:notes | s 1:s", "quiet 10s"},
		"a folder with fewer files":                              {"c-1/a c-1/b | c-2/a", "quiet 10s"},
		"the first file is left out":                             {"notes , model | model", "quiet 10s"},
		"the last file may be stalled":                           {"model , optim | model", "quiet 2m2s"},
		"the last file may be stalled, but no checkpoint exists": {"model , , , optim ; model", "quiet 16s"},
		"first save of a slow program":                           {"; ; ; ; ; ; ; ; ; ; model", "quiet 10s"},
		"a node has not saved":                                   {"model 1:optim | model", "optim of rank 2 is from save 1"},
		"a node lacks its shard":                                 {"m o 1:m 1:o | m o 1:m", "o of rank 2 is from save 1"},
		"a node writes a new name but lacks its shard":           {"s 1:s | s 1:blue", "s of rank 2 is from save 1"},
		"a worker lacks its shard":                               {"s0 s1 | s0", "only 1 of 2"},
		"first signaled save":                                    {"! state", "quiet 4s"},
		"signaled save without best":                             {"! model best | ! model", "quiet 4s"},
		"signaled save of the same file":                         {"! state | ! state.tmp , state.tmp@state", "whole"},
		"after an uncommitted signaled save":                     {"! state , ! state.tmp , state.tmp@state", "whole"},
		"after a resume":                                         {"! state 1:state > ! state 1:state", "whole"},
		"nodes save in another order":                            {"! state , 1:state | ! 1:state , state", "whole"},
		"nodes save in another order after a resume":             {"! state , 1:state > ! 1:state , , state", "whole"},
		"only one node has saved so far":                         {"! state 1:state | ! state", "state of rank 2 is from save 1"},
	} {
		g := newGang(t, withLayout(gang.LayoutMerged), 2, 2)
		g.runScript(c.script)
		if got := g.verdictFor(saves.Urgent); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// A configuration file that every save rewrites unchanged is not a shard, even if it was restored before it was hashed.
func TestTrack_HashesAFileThatHasAPlaceholder(t *testing.T) {
	g := newGang(t, withLayout(gang.LayoutMerged), 1, 1)
	g.runScript("=cfg")
	file := checkpoint.File{Path: "cfg", Content: checkpoint.Content{SHA256: "unhashed", Bytes: int64(len("=cfg"))}}
	plan, err := g.nodes[0].Plan([]checkpoint.Tree{{Merged: true, Files: []checkpoint.File{file}}}, g.now)
	must(t, err)
	d, err := g.nodes[0].Track(0, g.dirs[0].files, plan, false)
	must(t, err)
	if want := fmt.Sprintf("%x", sha256.Sum256([]byte("=cfg"))); d.digests["cfg"] != want {
		t.Errorf("got the digest %q, want %q", d.digests["cfg"], want)
	}
}

func TestStatus_DeclaredSaves(t *testing.T) {
	for name, c := range map[string]struct{ marker, script, want string }{
		"no marker yet":                                       {"done", "a b ; a b", "has not been written"},
		"marker on every node":                                {".done", "a .done 1:b 1:.done", "whole"},
		"other nodes may still write the marker":              {"done", "a done", "quiet 10s"},
		"marker only on rank 0":                               {"done", "a 1:b done ; a 1:b done", "whole"},
		"other files in each save":                            {"c-*/ok", "c-1/a c-1/b c-1/ok ; c-2/z c-2/ok , -c-1", "whole"},
		"file written after the marker":                       {"done", "a done ; a", "a was written after"},
		"written after a resume":                              {"done", "a b done > a", "a was written after"},
		"written on another node":                             {"done", "1:b done ; 1:b", "rank 2 wrote b after"},
		"file deleted after the marker":                       {"done", "a b done ; -b", "b was deleted after"},
		"deleted on another node":                             {"done", "a 1:b done ; a 1:b done , , 1:-b", "rank 2 deleted b after"},
		"pruned on another node":                              {"done", "1:c-1/b 1:c-1/x done ; 1:c-2/b done ; 1:c-3/b done , , 1:-c-1 1:-c-2", "whole"},
		"a rank begins its next save":                         {"ok{rank}", "1:ok2 1:ok3 s0 ok0 ; s0 , s1 ok1", "s0 was written again"},
		"a rank begins its next save in a new folder":         {"ok{rank}", "1:c-1/ok2 1:c-1/ok3 c-1/s0 c-1/ok0 ; c-2/s0 , c-1/s1 c-1/ok1", "c-2/s0 was written again"},
		"a rank stays one save ahead":                         {"ok{rank}", "1:ok2 1:ok3 s0 ok0 ; s0 , s1 ok1 ; 1:ok2 1:ok3 ok0 ; s0 , s1 ok1", "s0 was written again"},
		"a rank that was ahead waits":                         {"ok{rank}", "1:ok2 1:ok3 s0 ok0 ; s0 , s1 ok1 ; 1:ok2 1:ok3 ok0 ; s1 ok1", "whole"},
		"a rank is a whole save behind":                       {"ok{rank}", "1:ok2 1:ok3 s0 ok0 ; 1:ok2 1:ok3 s0 ok0 , s1 ok1", "not every rank"},
		"a rank that was behind catches up":                   {"ok{rank}", "1:ok2 1:ok3 s0 ok0 ; 1:ok2 1:ok3 s0 ok0 , s1 ok1 ; s1 ok1", "whole"},
		"ranks mark different steps":                          {"ok{rank}", "c-1/ok0 ; c-2/ok1 1:c-2/ok2 1:c-2/ok3", "different steps"},
		"all ranks write one file":                            {"ok{rank}", "1:ok2 1:ok3 =cfg s0 ok0 ; =cfg s1 ok1", "whole"},
		"a folder for each rank":                              {"r{rank}/ok", "1:r2/ok 1:r3/ok r0/s r0/ok ; r1/s r1/ok", "whole"},
		"more workers than ranks":                             {"ok{rank}", "1:ok3 1:ok4 ok0 ok1 , ok2 ; 1:ok3 1:ok4 ok0 ok1", "only 2 of 3"},
		"files before the first save":                         {"ok{rank}", "s0 s1 ; 1:ok2 1:ok3 s0 ok0 , s1 ok1 ; 1:ok2 1:ok3 s0 ok0 , s1 , ok1", "whole"},
		"a renamed folder":                                    {"ok{rank}", "t-1/s0 t-1/ok0 , t-1/s1 t-1/ok1 t-1@c-1 1:c-1/ok2 1:c-1/ok3", "whole"},
		"a renamed folder with a labeled step":                {"ok{rank}", "t-step-1/ok0 , t-step-1/ok1 t-step-1@step-1 1:step-1/ok2 1:step-1/ok3", "whole"},
		"a renamed folder without a step":                     {"ok{rank}", "new/s0 new/ok0 , new/s1 new/ok1 new@last 1:last/ok2 1:last/ok3", "whole"},
		"a slow rank renames its file":                        {"ok{rank}", "1:ok2 1:ok3 s0 ok0 s_1_0.new , s_1_0.new@s_1_0 ok1", "whole"},
		"a constant in the folder":                            {"ok{rank}", "1:ok2 1:ok3 v1/s0 ok0 , -v1/s0 , v1/s1 ok1", "was deleted"},
		"a constant in the shard":                             {"ok{rank}", "1:ok2 1:ok3 s_1_0 ok1 , -s_1_0 , s_0_0 ok0", "was deleted"},
		"a rewrite after the marker, before a rename":         {"ok{rank}", "1:ok2 1:ok3 new/s0 new/ok0 , new/s0 , new/s1 new/ok1 new@last", "written again"},
		"a rewrite outside the renamed folder":                {"ok{rank}", "1:ok2 1:ok3 s0 new/ok0 , s0 , s1 new/ok1 new@last", "written again"},
		"a rotated folder":                                    {"ok{rank}", "1:ok2 1:ok3 last/s0 last/ok0 last/s1 last/ok1 ; 1:ok2 1:ok3 last@prev last/s0 last/ok0 last/s1 last/ok1", "whole"},
		"a first save of markers only":                        {"ok{rank}", "1:ok2 1:ok3 ok0 ok1 ; 1:ok2 1:ok3 s0 ok0 ok1", "whole"},
		"a slow rank renames two files":                       {"ok{rank}", "1:ok2 1:ok3 s0 ok0 s_1_0.new s_1_1.new , s_1_0.new@s_1_0 s_1_1.new@s_1_1 ok1", "whole"},
		"a late rename, then an immediate one":                {"ok{rank}", "1:ok2 1:ok3 n/s0 n/ok0 n/s1 n/ok1 , n@last ; 1:ok2 1:ok3 n/s0 n/ok0 , n/s1 n/ok1 -last n@last", "whole"},
		"a subfolder of both ranks":                           {"ok{rank}", "1:ok2 1:ok3 new/v0/a new/ok0 , new/v0/b new/ok1 new@last", "whole"},
		"a rewrite after the marker, in the scan of a rename": {"ok{rank}", "1:ok2 1:ok3 new/a new/ok0 , new/a new/b new/ok1 new@last", "written again"},
		"a replacement with a rename":                         {"ok{rank}", "1:ok2 1:ok3 new/a new/ok0 , new/a.tmp new/a.tmp@new/a new/b new/ok1 new@last", "written again"},
		"a rewrite after the marker, after a rename":          {"ok{rank}", "1:ok2 1:ok3 n/s0 n/ok0 n/s1 n/ok1 ; 1:ok2 1:ok3 n@last last/s0 last/ok0 , last/s0 , last/s1 last/ok1", "written again"},
		"a rank's folder is deleted":                          {"ok{rank}", "1:ok2 1:ok3 v1/r0/s ok0 , -v1/r0 , v1/r1/s ok1", "before every rank had written"},
		"an abandoned save":                                   {"ok{rank}", "c-1/ok0 ; c-2/ok0 c-2/ok1 1:c-2/ok2 1:c-2/ok3", "whole"},
		"a folder that is reused":                             {"ok{rank}", "c-1/ok0 c-1/ok1 1:c-1/ok2 1:c-1/ok3 ; c-1/ok0 c-1/ok1", "from save 1"},
		"nodes mark different steps":                          {"ok{rank}", "c-1/ok0 c-1/ok1 1:c-2/ok2 1:c-2/ok3", "different steps"},
		"a node lags after a resume":                          {"ok{rank}", "ok0 ok1 1:ok2 1:ok3 > ok0 ok1", "from save 0"},
		"a rank saves again while another's file is open":     {"ok{rank}", "1:ok2 1:ok3 s0 ok0 s1 ~s1 s0 ~s1 ok1", "s0 was written again"},
		"a rank marks twice while another's file is open":     {"ok{rank}", "1:ok2 1:ok3 , 1:ok2 1:ok3 s0 ok0 s1 ~s1 s0 ok0 ~s1 ok1 ; s1 ok1", "whole"},
		"a rank deletes its shard":                            {"ok{rank}", "1:ok2 1:ok3 s0 ok0 ; -s0 , s1 ok1", "s0 was deleted"},
		"backups are deleted":                                 {"done", "a 1:b done | a@a.bak a 1:b@b.bak 1:b done , , -a.bak 1:-b.bak", "whole"},
		"marker deleted":                                      {"done", "a done ; -done", "has been deleted"},
		"a node lags":                                         {"done", "done 1:done ; done", "from save 1"},
		"a rank lags":                                         {"ok{rank}", "ok0 ok1 1:ok2 ;", "not every rank"},
		"a node is a whole save behind":                       {"ok{rank}", "ok0 ok1 1:ok2 1:ok3 ; ok0 ok1 ; ok0 ok1 1:ok2 1:ok3", "from save 2"},
		"equal counts of other steps":                         {"ok{rank}", "c-0/ok0 c-0/ok1 ; c-1/ok0 c-1/ok1 1:c-1/ok2 1:c-1/ok3 ; 1:c-2/ok2 1:c-2/ok3", "c-1/ok1"},
		"every rank has written its marker":                   {"ok{rank}", "ok0 ok1 1:ok2 ; 1:ok3", "whole"},
	} {
		g := newGang(t, gang.CheckpointOptions{Layout: string(gang.LayoutMerged), Marker: c.marker}, 2, 2)
		g.runScript(c.script)
		if !strings.Contains(g.verdict(), c.want) {
			t.Errorf("%s: got %q, want %q", name, g.verdict(), c.want)
		}
	}
}

func TestStatus_MarkersOfALaunchersWorkers(t *testing.T) {
	for script, want := range map[string]string{"ok0": "quiet 10s", "ok0 , ok1": "whole", "ok0 ; ok0": "whole", "ok0 ok1 > ok0": "only 1 of 2"} {
		g := newGang(t, gang.CheckpointOptions{Layout: string(gang.LayoutMerged), Marker: "ok{rank}"}, 1, 1)
		g.runScript(script)
		g.nodes[0].GPUs = 2
		if !strings.Contains(g.verdict(), want) {
			t.Errorf("%s: got %q, want %q", script, g.verdict(), want)
		}
	}
}

func TestStatus_SharedDirNeedsTheMarkersOfAllNodes(t *testing.T) {
	g := newGang(t, gang.CheckpointOptions{Layout: string(gang.LayoutMerged), Marker: "ok{rank}"}, 2, 2)
	g.settings.SharedDir = t.TempDir()
	must(t, g.start(2, 2))
	g.dirs[2].files = g.dirs[0].files
	g.runScript("ok0 ok1")
	if !strings.Contains(g.verdict(), "not every rank") {
		t.Errorf("after one node: %s", g.verdict())
	}
	g.runScript("ok2 ok3")
	if g.verdict() != "whole" {
		t.Errorf("after both: %s", g.verdict())
	}
}

func TestStatus_UncommittedSaveIsCollectedAgain(t *testing.T) {
	g := newGang(t, withLayout(gang.LayoutMerged), 1, 1)
	g.write(0, "last.ckpt")
	g.begin(0)
	_, err := g.upload(g.snapshot(0))
	must(t, err)
	g.begin(0)
	if !g.dirs[0].Written() {
		t.Error("the save counts as collected, although another member may have failed")
	}
}

func TestBusy_UntilQuietAndClosed(t *testing.T) {
	g := newGang(t, gang.CheckpointOptions{}, 1, 1)
	g.write(0, "state")
	d := g.dirs[0]
	_, err := d.Scan(g.now)
	must(t, err)
	busy := func(after time.Duration, open bool) bool {
		return d.BusyReason(g.now.Add(after), func(process.FileID) bool { return open }) != ""
	}
	if recent, open, done := busy(time.Second/2, false), busy(time.Hour, true), busy(time.Second, false); !recent || !open || done {
		t.Errorf("busy: recent %t, open %t, done %t", recent, open, done)
	}
}

// A program that is frozen between two files must get the same verdict as one that was not.
func TestNode_SkipHidesAPauseWithinASave(t *testing.T) {
	for _, frozen := range []time.Duration{0, time.Hour} {
		g := newGang(t, gang.CheckpointOptions{}, 1, 1)
		n := g.nodes[0]
		g.runScript("m1 m2 ; m3 m4 ;")
		g.write(0, "m5")
		_, err := n.Scan(g.now, noneOpen)
		must(t, err)
		g.now = g.now.Add(frozen)
		n.SkipFrozenPeriod(frozen)
		if n.BusyReason(g.now, noneOpen) == "" {
			t.Errorf("after a pause of %v, half a save has settled", frozen)
		}
		g.runScript("m6")
		if s := n.summarize(); len(s) != 1 || s[0].Number != 3 || s[0].Stalled {
			t.Errorf("after a pause of %v, the saves are %+v, want three", frozen, s)
		}
	}
}
