package client

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
)

// Submit submits gangs atomically, and returns them in the same order once they
// are durable, with each array replaced by its elements.
// Each call has its own idempotency key, and is retried across a failover.
func (c *Client) Submit(ctx context.Context, gangs ...GangRequest) (Gangs, error) {
	body, err := json.Marshal(gangs)
	if err != nil {
		return Gangs{}, fmt.Errorf("encode gangs: %w", err)
	}
	return c.submit(ctx, request{method: http.MethodPost, path: "/v1/gangs", contentType: "application/json", body: body})
}

// SubmitFile is like Submit for the contents of a gang file in HCL or JSON.
func (c *Client) SubmitFile(ctx context.Context, src []byte) (Gangs, error) {
	return c.submit(ctx, fileRequest("/v1/gangs", src))
}

func fileRequest(path string, src []byte) request {
	req := request{method: http.MethodPost, path: path, contentType: "application/hcl", body: src}
	if start := bytes.TrimSpace(src); len(start) > 0 && (start[0] == '{' || start[0] == '[') {
		req.contentType = "application/json"
	}
	return req
}
