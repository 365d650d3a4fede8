package api

import (
	"cmp"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/console"
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// ConsoleGangs is a page of the console's gang table.
type ConsoleGangs struct {
	Gangs    []ConsoleGang `json:"gangs"`
	Page     int           `json:"page"`
	PageSize int           `json:"page_size"`
	Total    int           `json:"total"`
}

// ConsoleGang is a row of the console's gang table.
type ConsoleGang struct {
	ID          string `json:"id"`
	State       string `json:"state"`
	Tenant      string `json:"tenant"`
	Submitter   string `json:"submitter,omitempty"`
	User        string `json:"user,omitempty"`
	Tier        string `json:"tier"`
	Model       string `json:"model,omitempty"`
	GPUs        int    `json:"gpus"`
	Held        bool   `json:"held,omitempty"`
	Since       int64  `json:"since_ms" jsonschema:"When the gang was last queued, was placed, or ended, in Unix milliseconds"`
	Position    int    `json:"position,omitempty"`
	Attempt     int    `json:"attempt,omitempty"`
	Code        string `json:"code,omitempty"`
	Reason      string `json:"reason,omitempty" jsonschema:"The gang's status_description"`
	LastAttempt string `json:"last_attempt,omitempty" jsonschema:"Why the previous attempt ended, unless reason says that"`
	Interrupted int64  `json:"interrupted_ms,omitempty" jsonschema:"When the gang was last preempted or restarted, in Unix milliseconds"`
	Step        int    `json:"step,omitempty"`
	Steps       int    `json:"steps,omitempty"`

	Telemetry   *client.Telemetry   `json:"telemetry,omitempty"`
	IdleMillis  int64               `json:"idle_ms,omitempty"`
	Utilization *client.Utilization `json:"utilization,omitempty" jsonschema:"The mean of a gang that has ended"`

	client.Description
}

func listConsoleGangs(w http.ResponseWriter, r *http.Request, snapshot *console.Snapshot, tenant string) error {
	filter, err := parseConsoleFilter(r.URL.Query())
	if err != nil {
		return err
	}
	gangs, page, total := snapshot.Gangs(tenant, filter)
	rows := convertAll(gangs, func(summary *ganginfo.Summary) ConsoleGang {
		status := redacted(summary.Status(), func(id gang.ID) bool { return snapshot.IsHidden(id, tenant) })
		if rest.InfoOf(r).Caller.Role == auth.Viewer {
			status = withoutContent(status)
		}
		return consoleRow(GangView(status), summary)
	})
	rest.WriteJSON(w, http.StatusOK, ConsoleGangs{Gangs: rows, Page: page, PageSize: console.PageSize, Total: total})
	return nil
}

// consoleRow builds a row from g, which is what "gangd status" receives for the same caller.
func consoleRow(g client.Gang, summary *ganginfo.Summary) ConsoleGang {
	row := ConsoleGang{
		ID: g.ID, State: string(g.State), Tenant: g.Tenant, Submitter: g.Submitter, User: g.User, Tier: g.Tier, GPUs: g.GPUs, Held: g.Held,
		Position: g.Position, Attempt: g.Attempt, Code: string(g.Code), Reason: g.StatusDescription,
		Telemetry: g.Telemetry, IdleMillis: g.IdleMillis, Utilization: g.Utilization, Description: g.Description,
		Model: summary.Model, Since: summary.Since, Interrupted: summary.Interrupted, Step: summary.Step, Steps: summary.Steps,
	}
	if summary.Interrupted != 0 && !strings.HasSuffix(row.Reason, g.Why) {
		row.LastAttempt = ganginfo.LastAttemptText(&g)
	}
	return row
}

var consolePhases = map[string]console.Phase{
	"": console.AnyPhase, "placed": console.Placed, "pending": console.Pending, "finished": console.Finished, "restarted": console.Restarted,
}

func parseConsoleFilter(q url.Values) (console.Filter, error) {
	phase, known := consolePhases[q.Get("phase")]
	if !known {
		return console.Filter{}, rest.Invalid("phase", "phase must be one of placed, pending, finished, restarted")
	}
	page, err := strconv.Atoi(cmp.Or(q.Get("page"), "1"))
	if err != nil || page < 1 {
		return console.Filter{}, rest.Invalid("page", "page must be a positive integer")
	}
	return console.Filter{
		Phase: phase, Tenant: q.Get("tenant"), Tier: q.Get("tier"), Code: client.WaitCode(q.Get("code")), Search: strings.TrimSpace(q.Get("search")), Page: page,
	}, nil
}
