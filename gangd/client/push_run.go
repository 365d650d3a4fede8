package client

import (
	"context"
	"net/http"
	"time"
)

// runPushInterval is the shortest time between two requests for a push from a run.
const runPushInterval = time.Second

// RunPushRequest selects the files of a gang that become a version.
type RunPushRequest struct {
	Gang    string   `json:"gang" jsonschema:"Full ID of the gang"`
	Path    string   `json:"path,omitempty" jsonschema:"Directory or file of the output; checkpoint is the newest checkpoint. Default: the whole output"`
	Partial bool     `json:"partial,omitempty" jsonschema:"Accept output that is incomplete, or from a gang that did not succeed"`
	Include []string `json:"include,omitempty" jsonschema:"Files to push even if they are credentials, relative to path"`
	Repair  bool     `json:"repair,omitempty" jsonschema:"Also replace the pieces that the registry already has"`
}

// RunPush is the progress or the result of a push from a run.
type RunPush struct {
	Version    *ModelVersion `json:"version,omitempty" jsonschema:"The version; absent until the push is complete"`
	Waiting    string        `json:"waiting,omitempty" jsonschema:"Why the push has not started"`
	Bytes      int64         `json:"bytes" jsonschema:"Bytes read so far"`
	TotalBytes int64         `json:"total_bytes" jsonschema:"Bytes to copy; 0 while the files are being listed and compared"`
	Warnings   []string      `json:"warnings,omitempty" jsonschema:"What the version lacks, or holds unexpectedly"`
}

// VersionRun is the gang whose files a version was pushed from. The gang may have been deleted since.
type VersionRun struct {
	Gang     string `json:"gang" jsonschema:"ID of the gang"`
	Tenant   string `json:"tenant" jsonschema:"Its tenant"`
	Path     string `json:"path,omitempty" jsonschema:"The pushed directory or file; absent for the whole output"`
	Commit   string `json:"commit,omitempty" jsonschema:"Git commit of the gang's project"`
	Modified bool   `json:"modified,omitempty" jsonschema:"The project differed from the commit"`
	Saved    int64  `json:"saved_ms,omitempty" jsonschema:"For a checkpoint: when it was saved, in Unix milliseconds"`
	Partial  bool   `json:"partial,omitempty" jsonschema:"Output that may be incomplete was accepted"`
}

// PushModelFromRun stores a gang's output or checkpoint as a version of a model. The leader copies the files within the
// blob store. The call waits for that, also across a failover, and calls progress about once a second unless it is nil.
// The result has a Version. Calling it again continues an interrupted push.
func (c *Client) PushModelFromRun(ctx context.Context, name string, req RunPushRequest, progress func(RunPush)) (RunPush, error) {
	post, err := jsonRequest(http.MethodPost, registryPath(name)+"/push", req)
	if err != nil {
		return RunPush{}, err
	}
	for {
		next := time.After(runPushInterval)
		push, err := fetchThroughOutage[RunPush](ctx, c, post)
		if err != nil || push.Version != nil {
			return push, err
		}
		if progress != nil {
			progress(push)
		}
		select {
		case <-next:
		case <-ctx.Done():
			return push, ctx.Err()
		}
	}
}
