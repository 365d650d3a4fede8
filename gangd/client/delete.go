package client

import (
	"context"
	"slices"
)

// MaxDeleteIDs is the most IDs that one DeleteRequest may contain.
const MaxDeleteIDs = 100

// DeleteRequest lists gangs to delete.
type DeleteRequest struct {
	IDs []string `json:"ids" jsonschema:"Full IDs of 1 to 100 finished gangs"`
}

// DeleteResults has one result for each requested gang, in the same order.
type DeleteResults struct {
	Results []DeleteResult `json:"results" jsonschema:"One result for each requested gang, in the same order"`
}

// DeleteResult is either Deleted, or has a Code and an Error.
type DeleteResult struct {
	ID      string `json:"id" jsonschema:"Gang ID"`
	Deleted bool   `json:"deleted" jsonschema:"Whether this request has deleted the gang"`
	Code    string `json:"code,omitempty" jsonschema:"not_found if the gang is unknown or already deleted; not_completed if it, its array or a dependant is active; refused for a video's gang"`
	Error   string `json:"error,omitempty" jsonschema:"Human-readable error, with code"`
}

// Delete deletes any number of finished gangs, with their logs, output, checkpoints and uploads. It is idempotent but
// not atomic. If it fails, it returns the results so far along with the error, and further gangs may have been
// deleted.
func (c *Client) Delete(ctx context.Context, ids ...string) (DeleteResults, error) {
	all := DeleteResults{Results: []DeleteResult{}}
	for batch := range slices.Chunk(ids, MaxDeleteIDs) {
		response, err := postIdempotent[DeleteResults](ctx, c, "/v1/gangs/delete", DeleteRequest{batch})
		if err != nil {
			return all, err
		}
		all.Results = append(all.Results, response.Results...)
	}
	return all, nil
}
