//go:build browser

package ui

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/api/console"
	"github.com/gangd/gangd/internal/ui/uitest"
)

// longID has the greatest length that an ID can have.
const longID = "finetune-wan22-lora-rank128-warmup-sweep-k3v9qd2m"

// restartedGangs returns the responses of a cluster with a gang that runs again, and a preempted one that waits.
func restartedGangs() map[string]any {
	summary := consoleResponses()["/v1/console/summary"].(api.ConsoleSummary)
	summary.Gangs = console.GangCounts{Placed: 1, Pending: 1, Restarted: 2, Reasons: map[string]int{}}
	return map[string]any{
		"/v1/console/summary": summary,
		"/v1/console/gangs": api.ConsoleGangs{Page: 1, PageSize: 50, Total: 2, Gangs: []api.ConsoleGang{{
			ID: "faulty", State: "running", Tenant: "film", Tier: "production", GPUs: 8, Attempt: 3, Step: 5, Steps: 9, Interrupted: 1,
			Reason: "last attempt ended: XID 79 on node-3",
		}, {
			ID: longID, State: "queued", Tenant: strings.Repeat("research-", 6), User: "someone@a-laptop-with-a-long-name", Tier: "background", GPUs: 1024,
			Since: 1, Position: 1000, Attempt: 1, Interrupted: 1, LastAttempt: "last attempt ended: preempted",
			Reason:      "needs 1024 GPUs; expected to start in 2h0m0s (a guess: a gang in its way has no estimate, or has exceeded it)",
			Description: client.Description{Command: "python", Args: []string{strings.Repeat("--option ", 50)}},
		}}},
	}
}

func rowOf(id string) string { return fmt.Sprintf("tr[data-key=%q]", id) }

func TestConsole_ShowsPreemptionsAndRestarts(t *testing.T) {
	_, do := openConsole(t, "", restartedGangs())
	showsBoth := chromedp.Steps(
		uitest.Shows(rowOf("faulty"), "attempt 3"), uitest.Shows(rowOf("faulty"), "last attempt ended: XID 79"),
		uitest.Shows(rowOf(longID), "for attempt 2"), uitest.Shows(rowOf(longID), "last attempt ended: preempted"))
	do(uitest.Shows("h2", "Preemptions and restarts"), showsBoth)
	do(uitest.Click("nav", "Gangs"), uitest.Shows("h1", "Gangs"), showsBoth, uitest.Shows(rowOf("faulty"), "5 / 9"), uitest.Shows(rowOf(longID), "(a guess: "))
}

func TestConsole_KeepsWholeRowsInView(t *testing.T) {
	_, do := openConsole(t, "/gangs", restartedGangs())
	for _, screen := range []uitest.Screen{uitest.Laptop, uitest.Phone} {
		do(uitest.On(screen), uitest.Shows(rowOf(longID), "Hold"), uitest.Shows(rowOf(longID), "Cancel"), uitest.FitsScreen())
	}
}

func TestConsole_SearchesInAnyLetterCase(t *testing.T) {
	history := client.Gangs{Gangs: []client.Gang{{ID: "train-1", State: client.Failed}}}
	_, do := openConsole(t, "/nodes?search=NODE-119", map[string]any{
		"/v1/gangs": client.Gangs{Gangs: []client.Gang{}},
		"/v1/gangs?state=finished&group=arrays&prefix=train&limit=50":   history,
		"/v1/gangs?state=finished&group=arrays&label=Run%3DA1&limit=50": history,
		"/v1/console/gangs?search=run%3Da1":                             restartedGangs()["/v1/console/gangs"],
	})
	do(uitest.Shows("tbody", "node-119"), uitest.Shows(".heading", "1 node"))
	do(uitest.Click("nav", "Gangs"), uitest.Shows("main", "No gangs"), uitest.Type("[type=search]", "Run=A1"), uitest.Shows("tbody", "faulty"))
	do(uitest.Click(".tabs", "History"), uitest.Shows("tbody", "train-1"))
	do(uitest.Type("[type=search]", "x"), uitest.Absent("tbody"), uitest.Type("[type=search]", "TRAIN"), uitest.Shows("tbody", "train-1"))
}

// twoNodeRun returns the responses of the gang "run", which has one process on each of two nodes, and the first page of its log.
func twoNodeRun(log client.LogPage) map[string]any {
	return map[string]any{
		"/v1/gangs/run/explain": client.Gang{
			ID: "run", State: client.Running, GPUs: 16, PerNode: 8, Attempt: 2, Attempts: []client.Attempt{{N: 1, Why: "preempted", Cause: "preempted"}},
			Spec: &client.Spec{Overrides: &client.Overrides{Processes: "node"}},
		},
		"/v1/gangs/run/logs?tail=2001": log,
		"/v1/gangs/run/logs":           client.LogPage{Lines: []client.LogLine{}, Cursor: "idle"},
	}
}

func logLines(attempt int, texts ...string) (lines []client.LogLine) {
	for _, text := range texts {
		lines = append(lines, client.LogLine{Attempt: attempt, Kind: client.LogStdout, Text: text})
	}
	return lines
}

// showsLog waits until the log's last lines have exactly these texts.
func showsLog(texts ...string) uitest.Action {
	const shown = `[...document.querySelectorAll(".log > div")].map((line) => (line.querySelector("bdi") ?? line).textContent)`
	return uitest.Until(fmt.Sprintf(`%s.slice(-%d).join("|") === %q`, shown, len(texts), strings.Join(texts, "|")))
}

func TestConsoleLog_ShowsTextWithoutTerminalCodes(t *testing.T) {
	responses := twoNodeRun(client.LogPage{Cursor: "idle", Lines: logLines(1,
		"\x1b[1;31mred\x1b[0m", "\x1b[38:5:208morange\x1b(B\x1b[m", "\x1b[?25l\x1b[2Kbar\r", "\x1b]8;;https://example.com\x1b\\link\x1b]8;;\x07")})
	responses["/v1/gangs/run/explain"] = client.Gang{ID: "run", State: client.Failed, GPUs: 1, PerNode: 1, Attempt: 1, Attempts: []client.Attempt{{N: 1}}, StatusDescription: "rank 0: \x1b[31mError\x1b[0m!"}
	responses["/v1/gangs/run/failure"] = client.RankFailure{Attempt: 1, Traceback: []string{"Traceback", "\x1b[35mValueError\x1b[0m: nan"}}
	_, do := openConsole(t, "/gangs/run", responses)
	do(showsLog("red", "orange", "bar", "link"), uitest.Shows(".notice", "rank 0: Error!"), uitest.Shows("[data-key='Last failure']", "ValueError: nan"))
}

func TestConsoleLog_DividesAttempts(t *testing.T) {
	f, do := openConsole(t, "/gangs/run", twoNodeRun(client.LogPage{Cursor: "first", Lines: logLines(1, "one"), Unfinished: logLines(1, "50%")}))
	do(showsLog("one", "50%"))
	f.set("/v1/gangs/run/logs?cursor=idle&tail=2001", client.LogPage{Lines: logLines(2, "two"), Complete: true})
	do(showsLog("one", "50%", "Attempt 2 · attempt 1 ended: preempted", "two"))
}

func TestConsoleLog_OffersTheRanksThatExist(t *testing.T) {
	offers := func(ranks string) uitest.Action {
		return uitest.Until(fmt.Sprintf(`[...document.querySelectorAll("[name=rank] option")].map((o) => o.value).join(" ").trim() === %q`, ranks))
	}
	long := client.LogPage{Cursor: "idle", Lines: logLines(2, make([]string, 2001)...)}
	_, do := openConsole(t, "/gangs/run", twoNodeRun(long))
	do(uitest.Shows("[data-key=Logs]", "the last 2,000 lines"), offers("0 1"))

	perGPU := twoNodeRun(long)
	perGPU["/v1/gangs/run/explain"] = client.Gang{ID: "run", State: client.Running, GPUs: 4, PerNode: 2, Attempt: 2}
	_, do = openConsole(t, "/gangs/run", perGPU)
	do(offers("0 1 2 3"))
}

// The fake has no first page for a request without tail, and a burst of output that never ends.
func TestConsoleLog_StartsAtTheEndAndReturnsThereAfterABurst(t *testing.T) {
	f, do := openConsole(t, "/gangs/run", twoNodeRun(client.LogPage{Cursor: "idle", Lines: logLines(1, "the end")}))
	do(showsLog("the end"))
	f.set("/v1/gangs/run/logs?tail=2001", client.LogPage{Cursor: "after", Lines: logLines(1, "the new end"), Complete: true})
	f.set("/v1/gangs/run/logs?cursor=idle&tail=2001", client.LogPage{Cursor: "idle", More: true, Lines: logLines(1, make([]string, 5000)...)})
	do(showsLog("the new end"), uitest.Until(`document.querySelector(".log").children.length === 1`))
}

func TestConsole_DownloadsAnyOutput(t *testing.T) {
	const route = "/v1/console/gangs/run/download"
	responses := twoNodeRun(client.LogPage{Lines: []client.LogLine{}, Complete: true})
	responses["/v1/gangs/run/explain"] = client.Gang{
		ID: "run", State: client.Failed, GPUs: 16, PerNode: 8, Attempt: 2, Attempts: []client.Attempt{{N: 2}}, Checkpoints: []client.SavedCheckpoint{{Step: 1}},
		Spec: &client.Spec{Overrides: &client.Overrides{Project: []client.Artifact{{Bytes: 2048}}}},
	}
	responses["/v1/gangs/run/checkpoint"] = client.CheckpointFiles{}
	responses["/v1/gangs/run/output"] = client.OutputListing{Attempts: []int{2, 1}, Warnings: []string{"member 1: its node was lost"}, Parts: []client.OutputPart{
		{Attempt: 2, Bytes: 100 << 30}, {Attempt: 2, Member: 1, Bytes: 100 << 30}, {Attempt: 1, Bytes: 1 << 30},
	}}
	responses[route] = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Disposition", "attachment; filename=run.tar")
		fmt.Fprintf(w, "%s, token %s, from %s, %s", r.URL.RawQuery, r.PostFormValue("token"), r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Mode"))
	})
	f, do := openConsole(t, "/gangs/run", responses)
	do(uitest.Shows("[data-key='Partial output']", "up to 201 GiB, 2 members, 2 attempts"), uitest.Shows("[data-key=Files]", "its node was lost"))
	for row, query := range map[string]string{"Partial output": "", "Attempt 1": "attempt=1", "Checkpoint": "files=checkpoint", "Project": "files=project"} {
		dir := t.TempDir()
		do(uitest.DownloadTo(dir), uitest.Click(fmt.Sprintf("[data-key=%q]", row), "Download"))
		// A navigation is streamed by the browser, whereas a script's request would pass through the page.
		if got, want := awaitFile(t, filepath.Join(dir, "run.tar")), query+", token secret, from "+f.URL+", navigate"; got != want {
			t.Errorf("%s: the request had %q, want %q", row, got, want)
		}
	}
	f.set(route, respondWithError(http.StatusTooManyRequests, "too many downloads"))
	do(uitest.Click("[data-key=Project]", "Download"), uitest.Shows("#toast", "Download failed: too many downloads"), uitest.Shows("h1", "run"))
}

// awaitFile returns the content of a download once it is complete.
func awaitFile(t *testing.T, path string) string {
	t.Helper()
	for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(20 * time.Millisecond) {
		content, err := os.ReadFile(path)
		if len(content) > 0 {
			return string(content)
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s was not downloaded: %v", path, err)
		}
	}
}

func TestConsole_LeavesNoDialogOverAnotherPage(t *testing.T) {
	f, do := openConsole(t, "/shares", restartedGangs())
	openDialog := chromedp.Steps(uitest.Click("nav", "Gangs"), uitest.Click(rowOf("faulty"), "Cancel"), uitest.Shows("dialog", "faulty"))
	do(openDialog, script(`history.back()`), uitest.Shows("h1", "Shares"), uitest.Absent("dialog"))

	// The token is revoked while the dialog waits for its response, which arrives after the sign-in form.
	signedOut := make(chan struct{})
	f.set("/v1/gangs/faulty/cancel", http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		f.failWith(http.StatusUnauthorized)
		select {
		case <-signedOut:
		case <-r.Context().Done():
		}
	}))
	do(openDialog, uitest.Type("dialog [type=submit]", kb.Enter), uitest.Shows(".sign-in", "revoked"), uitest.Absent("dialog"))
	close(signedOut)
	do(uitest.Until(`performance.getEntriesByType("resource").some((request) => request.name.endsWith("/cancel"))`),
		uitest.Type("#secret", "another"), uitest.Shows(".sign-in", "revoked"), uitest.Until(`!document.body.innerText.includes("faulty")`))
}
