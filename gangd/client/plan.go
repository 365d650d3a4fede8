package client

import (
	"context"
	"net/http"
)

// Plan predicts what a submission would do if gangs ran for their estimates and no others
// arrived. Times are Unix milliseconds.
type Plan struct {
	At     int64         `json:"at" jsonschema:"Time of the cluster state that the plan starts from"`
	CutOff int64         `json:"cut_off,omitempty" jsonschema:"Set if the simulation hit its time limit: the time that it had reached"`
	Gangs  []PlannedGang `json:"gangs" jsonschema:"One prediction for each gang or array element"`
}

// PlannedGang is the prediction for one gang or array element.
type PlannedGang struct {
	Name      string         `json:"name" jsonschema:"NAME, or NAME[INDEX] in an array"`
	GPUs      int            `json:"gpus" jsonschema:"Number of GPUs"`
	Starts    int64          `json:"starts,omitempty" jsonschema:"When it would be placed; absent if unknown"`
	Ends      int64          `json:"ends,omitempty" jsonschema:"When it would end; absent if unknown"`
	Members   []MemberStatus `json:"members,omitempty" jsonschema:"Where it would run"`
	Warm      int            `json:"warm,omitempty" jsonschema:"Members that would find their model loaded"`
	Code      WaitCode       `json:"code,omitempty" jsonschema:"Why it would wait; absent if it would start at once"`
	Reason    string         `json:"reason,omitempty" jsonschema:"Why it would wait, as human-readable text"`
	Position  int            `json:"position,omitempty" jsonschema:"Initial place in the queue"`
	Victims   []Victim       `json:"victims,omitempty" jsonschema:"Gangs that it would preempt or shrink"`
	Downloads bool           `json:"downloads,omitempty" jsonschema:"Nodes must first fetch its weights or image, which starts does not include"`
}

// Victim is a gang that would be preempted, shrunk or moved.
type Victim struct {
	ID        string `json:"id,omitempty" jsonschema:"Hidden from other tenants"`
	Tenant    string `json:"tenant,omitempty" jsonschema:"Hidden from other tenants"`
	Tier      string `json:"tier" jsonschema:"Priority tier"`
	GPUs      int    `json:"gpus" jsonschema:"Number of GPUs"`
	ShrinksTo int    `json:"shrinks_to,omitempty" jsonschema:"GPUs that an elastic gang would keep"`
	Moves     bool   `json:"moves,omitempty" jsonschema:"It would continue on other GPUs"`
	Mode      string `json:"mode" jsonschema:"graceful (with a checkpoint) or hard"`
	At        int64  `json:"at" jsonschema:"When it would be stopped, in Unix milliseconds"`
}

const planPath = "/v1/gangs/plan"

// Plan checks gangs as Submit does, and predicts their start without submitting them.
func (c *Client) Plan(ctx context.Context, gangs ...GangRequest) (Plan, error) {
	return call[Plan](ctx, c, http.MethodPost, planPath, gangs)
}

// PlanFile is like Plan for the contents of a gang file in HCL or JSON.
func (c *Client) PlanFile(ctx context.Context, src []byte) (Plan, error) {
	return fetch[Plan](ctx, c, fileRequest(planPath, src))
}
