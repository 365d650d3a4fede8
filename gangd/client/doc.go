// Package client is the Go client for gangd's HTTP API, and defines the API's
// request and response types. The server uses the same types. The package imports no server code.
//
// It covers gangs, cluster operations, tokens, videos and webhooks.
//
// A request that the agent rejects returns an [*Error]; branch on its code, not
// on its message. Timestamps are Unix milliseconds unless a field says otherwise.
// The jsonschema tags document the fields, both here and in /openapi.json.
package client
