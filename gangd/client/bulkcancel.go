package client

import (
	"context"
	"slices"
)

// MaxCancelIDs is the most IDs that one CancelRequest may contain.
const MaxCancelIDs = 1000

// CancelRequest lists gangs to cancel.
type CancelRequest struct {
	IDs []string `json:"ids" jsonschema:"Full IDs of 1 to 1000 gangs"`
}

// CancelResults has one result for each requested gang, in the same order.
type CancelResults struct {
	Results []CancelResult `json:"results" jsonschema:"One result for each requested gang, in the same order"`
}

// CancelResult has either a State, or a Code and an Error.
type CancelResult struct {
	ID    string `json:"id" jsonschema:"Gang ID"`
	State State  `json:"state,omitempty" jsonschema:"State after the cancellation"`
	Code  string `json:"code,omitempty" jsonschema:"Error code, if the gang is unknown or has already finished"`
	Error string `json:"error,omitempty" jsonschema:"Human-readable error, with code"`
}

// CancelMany cancels any number of gangs. It is idempotent but not atomic. If it fails, it returns the results so far
// along with the error, and further gangs may have been cancelled.
func (c *Client) CancelMany(ctx context.Context, ids ...string) (CancelResults, error) {
	all := CancelResults{Results: []CancelResult{}}
	for batch := range slices.Chunk(ids, MaxCancelIDs) {
		response, err := postIdempotent[CancelResults](ctx, c, "/v1/gangs/cancel", CancelRequest{batch})
		if err != nil {
			return all, err
		}
		all.Results = append(all.Results, response.Results...)
	}
	return all, nil
}
