package command

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/gangd/client"
)

// attemptTable shows the attempts that have ended, where there is more to say
// of them than that the only one went well: of each the member whose log is to
// be read first.
func (t *terminal) attemptTable(g client.Gang) string {
	if len(g.Attempts) == 0 || len(g.Attempts) == 1 && g.Attempts[0].Why == "" {
		return ""
	}
	rows := [][]string{{"Attempt", "Placed", "Duration", "Member", "Node", "Allocation", "Stopped for", "Outcome"}}
	for _, a := range g.Attempts {
		row := []string{
			fmt.Sprint(a.N), millis(a.Decided).Format("2006-01-02 15:04:05 UTC"),
			duration(time.Duration(a.Ended-a.Decided) * time.Millisecond), "", "", "", a.For, a.Why,
		}
		if a.Why == "" {
			row[7] = "completed"
		}
		if len(a.Members) > 0 {
			m := a.Members[0]
			row[3], row[4], row[5] = fmt.Sprint(m.Member), m.NodeName, short(m.Allocation)
		}
		rows = append(rows, row)
	}
	return table(rows)
}

// logsText is the line to type for the log of the member that made a gang fail, or for
// Nomad's own words where its task never started; empty where there is neither.
func logsText(g client.Gang) string {
	a := g.EndedAttempt()
	if g.State != client.Failed || a == nil || a.Why == "" || len(a.Members) == 0 || a.Members[0].Allocation == "" {
		return ""
	}
	if g.Times.Admitted == 0 && g.Times.Started == 0 {
		return "nomad alloc status " + short(a.Members[0].Allocation)
	}
	return "gangd logs " + g.ID
}
