package api

import (
	"fmt"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/console"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// operation is what the document at /openapi.json says of a route that its code does not say itself.
type operation struct {
	id, summary string
	// asks is a value of the type that the handler decodes, nil for no body. answers are by status
	// such that it encodes.
	asks    any
	answers answers
	// with names parameters beside those of the path. fails are the statuses of errors, beside those
	// that every route has.
	with  string
	fails fails
}

type (
	answers map[int]any
	fails   []int

	// Bodies that are not just JSON: a form too, a file of one of these media types, and
	// server-sent events with such data.
	form   struct{ of any }
	file   []string
	events struct{ of any }
)

// operations has a line for each route. New fails where one is missing.
var operations = map[string]operation{
	"POST /v1/videos":                          {"createVideo", "Create a video", form{client.VideoRequest{}}, answers{200: client.Video{}}, "Idempotency-Key", fails{400, 413, 415, 422}},
	"GET /v1/videos":                           {"listVideos", "List videos, newest first", nil, answers{200: client.VideoList{}}, "after limit order tenant video_status", fails{400}},
	"GET /v1/videos/{id}":                      {"getVideo", "Get a video", nil, answers{200: client.Video{}}, "", fails{404}},
	"DELETE /v1/videos/{id}":                   {"deleteVideo", "Delete a video and its files, cancelling it if necessary", nil, answers{200: Deleted{}}, "", fails{404}},
	"POST /v1/videos/{id}/cancel":              {"cancelVideo", "Cancel a video; returns 200 instead of 202 if it was already cancelled", nil, answers{200: client.Video{}, 202: client.Video{}}, "", fails{404, 409}},
	"POST /v1/videos/{id}/remix":               {"remixVideo", "Remix a video with a new prompt", form{client.RemixRequest{}}, answers{200: client.Video{}}, "Idempotency-Key", fails{400, 404, 409, 413, 415, 422}},
	"GET /v1/videos/{id}/content":              {"getVideoContent", "Download a video, thumbnail or spritesheet", nil, answers{200: videoFile, 206: videoFile, 304: nil, 416: nil}, "variant expires signature Range", fails{404}},
	"GET /v1/videos/{id}/events":               {"followVideo", "Stream a video's status, progress and done events", nil, answers{200: events{client.Video{}}, 204: nil}, "Last-Event-ID", fails{404}},
	"POST /v1/videos/estimate":                 {"estimateVideo", "Estimate the run time and cost of a video", form{client.VideoRequest{}}, answers{200: client.Estimate{}}, "", fails{400, 413, 415}},
	"GET /v1/usage":                            {"getUsage", "Get daily usage", nil, answers{200: client.Usage{}}, "tenant", fails{400}},
	"GET /v1/models":                           {"listModels", "List models and their capabilities", nil, answers{200: client.ModelList{}}, "", nil},
	"GET /v1/models/{id}":                      {"getModel", "Get a model by name or alias", nil, answers{200: client.Model{}}, "", fails{404}},
	"GET /v1/webhooks":                         {"listWebhooks", "List webhooks", nil, answers{200: client.WebhookList{}}, "", nil},
	"POST /v1/webhooks":                        {"createWebhook", "Create a webhook; its secret is returned only once", client.WebhookRequest{}, answers{200: client.Webhook{}}, "", fails{400, 413}},
	"DELETE /v1/webhooks/{id}":                 {"deleteWebhook", "Delete a webhook and its pending deliveries", nil, answers{200: Deleted{}}, "", fails{404}},
	"POST /v1/webhooks/{id}/rotate":            {"rotateWebhook", "Rotate a webhook's secret; the previous one stays valid until the next rotation", nil, answers{200: client.Webhook{}}, "", fails{404}},
	"GET /v1/webhooks/secret":                  {"getWebhookSecret", "Get the signing secret for per-request webhook_url events", nil, answers{200: client.WebhookSecret{}}, "tenant", fails{400}},
	"GET /v1/webhooks/deliveries":              {"listDeliveries", "List pending and recent webhook deliveries", nil, answers{200: client.DeliveryList{}}, "", nil},
	"POST /v1/webhooks/deliveries/{id}/resend": {"resendDelivery", "Resend a webhook delivery", nil, answers{202: Resent{}}, "", fails{404, 409}},

	"POST /v1/gangs":               {"submitGangs", "Submit one or more gangs atomically", client.GangRequest{}, answers{201: client.Gangs{}}, "Idempotency-Key new_key", fails{400, 409, 413, 415, 422}},
	"GET /v1/gangs":                {"listGangs", "List gangs, active ones first", nil, answers{200: client.Gangs{}}, listParameters, fails{400}},
	"POST /v1/gangs/cancel":        {"cancelGangs", "Cancel several gangs; safe to repeat after any error", client.CancelRequest{}, answers{200: client.CancelResults{}}, "", fails{400}},
	"GET /v1/gangs/{id}":           {"getGang", "Get a gang", nil, answers{200: client.Gang{}}, "", fails{400, 404}},
	"POST /v1/gangs/{id}/cancel":   {"cancelGang", "Cancel a gang; returns 200 instead of 202 if it was already cancelled", nil, answers{200: client.Gang{}, 202: client.Gang{}}, "", fails{400, 404, 409}},
	"GET /v1/gangs/{id}/explain":   {"explainGang", "Explain why a gang is pending and when it should start or end", nil, answers{200: client.Explanation{}}, "", fails{400, 404}},
	"PATCH /v1/gangs/{id}":         {"updateGang", "Change an unfinished gang's tier, max_run or estimate", client.UpdateRequest{}, answers{200: client.Gang{}}, "", fails{400, 404, 409, 422}},
	"POST /v1/gangs/{id}/rerun":    {"rerunGang", "Submit a finished gang again, under a new ID", client.RerunRequest{}, answers{201: client.Gangs{}}, "Idempotency-Key", fails{400, 404, 409, 422}},
	"POST /v1/gangs/{id}/hold":     {"holdGang", "Hold a pending gang", nil, answers{200: client.Gang{}}, "", fails{400, 404, 409}},
	"POST /v1/gangs/{id}/release":  {"releaseGang", "Release a held gang", nil, answers{200: client.Gang{}}, "", fails{400, 404, 409}},
	"POST /v1/gangs/{id}/reorder":  {"reorderGang", "Move a pending gang within its tenant and tier", client.Reorder{}, answers{200: client.Gang{}}, "", fails{400, 404, 409, 422}},
	"GET /v1/gangs/{id}/events":    {"followGang", "Stream a gang's status, progress and done events", nil, answers{200: events{client.Gang{}}}, "Last-Event-ID", fails{400, 404}},
	"GET /v1/gangs/{id}/artifact":  {"getArtifact", "Download a gang's artifact", nil, answers{200: anyFile, 206: anyFile, 304: nil, 416: nil}, "member Range", fails{400, 404}},
	"GET /v1/gangs/{id}/thumbnail": {"getThumbnail", "Download a gang's thumbnail", nil, answers{200: anyFile, 206: anyFile, 304: nil, 416: nil}, "Range", fails{400, 404}},
	"GET /v1/shares":               {"getShares", "Get GPU usage and fair share by tenant and tier", nil, answers{200: client.Shares{}}, "", nil},

	"GET /v1/arrays/{id}":          {"getArray", "Get a gang array with its elements", nil, answers{200: client.Array{}}, "", fails{400, 404}},
	"PATCH /v1/arrays/{id}":        {"updateArray", "Change the unfinished elements of an array", client.UpdateRequest{}, answers{200: client.Array{}}, "", fails{400, 404, 409, 422}},
	"POST /v1/arrays/{id}/cancel":  {"cancelArray", "Cancel the unfinished elements of an array", nil, answers{200: client.Array{}}, "", fails{400, 404}},
	"POST /v1/arrays/{id}/hold":    {"holdArray", "Hold the pending elements of an array", nil, answers{200: client.Array{}}, "", fails{400, 404}},
	"POST /v1/arrays/{id}/release": {"releaseArray", "Release the held elements of an array", nil, answers{200: client.Array{}}, "", fails{400, 404}},

	"GET /v1/registry/models":                              {"listRegistry", "List pushed models and converted images", nil, answers{200: client.Registry{}}, "", nil},
	"GET /v1/registry/models/{name}":                       {"getRegistryModel", "Get a model's versions, downloads and rollout", nil, answers{200: client.RegistryModel{}}, "", fails{404, 422}},
	"DELETE /v1/registry/models/{name}":                    {"removeModel", "Remove a model with all its versions", nil, answers{200: client.Registry{}}, "", fails{404, 409, 422}},
	"POST /v1/registry/models/{name}/versions":             {"publishVersion", "Create a version from uploaded pieces", client.Manifest{}, answers{201: client.ModelVersion{}}, "", fails{400, 409, 422}},
	"DELETE /v1/registry/models/{name}/versions/{version}": {"removeVersion", "Remove a version that is not in use", nil, answers{200: client.Registry{}}, "", fails{404, 409, 422}},
	"POST /v1/registry/models/{name}/prefetch":             {"prefetchModel", "Download a version to nodes", client.PrefetchRequest{}, answers{200: client.RegistryModel{}}, "", fails{400, 404, 422}},
	"PUT /v1/registry/models/{name}/rollout":               {"rollOutModel", "Start or adjust a rollout", client.RolloutRequest{}, answers{200: client.RegistryModel{}}, "", fails{400, 404, 422}},
	"POST /v1/registry/models/{name}/promote":              {"promoteModel", "Make a version current", client.PromoteRequest{}, answers{200: client.RegistryModel{}}, "", fails{400, 404, 422}},
	"POST /v1/registry/models/{name}/rollback":             {"rollBackModel", "End a rollout, or undo the last promotion", nil, answers{200: client.RegistryModel{}}, "", fails{404, 422}},
	"POST /v1/registry/images":                             {"pullImage", "Convert a container image; repeat while the error code is converting", client.PullRequest{}, answers{200: client.RegistryModel{}}, "", fails{400, 422}},
	"GET /v1/registry/pieces/{sha256}":                     {"getPiece", "Get the size of a stored piece", nil, answers{200: client.Piece{}}, "", fails{404}},
	"PUT /v1/registry/pieces/{sha256}":                     {"putPiece", "Upload a piece of up to 4 MiB", file{"application/octet-stream"}, answers{200: client.Piece{}}, "", fails{400, 413, 422}},

	"POST /v1/gangs/plan": {"planGangs", "Predict where and when gangs would start, without submitting them", client.GangRequest{}, answers{200: client.Plan{}}, "", fails{400, 413, 415, 422}},
	"GET /v1/usage/gpu":   {"getGPUUsage", "Report charged GPU time and cost", nil, answers{200: client.GPUUsage{}}, usageParameters, fails{400, 422}},
	"GET /v1/usage/trace": {"getTrace", "Stream finished gangs as JSON lines with id, accepted, gpus, run_ms, estimate_ms, tenant, tier and model", nil, answers{200: file{jsonLines}}, traceParameters, fails{400}},

	"GET /v1/gangs/{id}/logs":    {"getLogs", "Get a page of the output of a gang's ranks", nil, answers{200: client.LogPage{}}, "attempt rank cursor", fails{400, 404}},
	"GET /v1/gangs/{id}/failure": {"getFailure", "Get the traceback of the rank that failed first", nil, answers{200: client.RankFailure{}}, "attempt", fails{400, 404}},
	"GET /v1/gangs/{id}/exec":    {"execCommand", "Run a command in a member's lane, over a WebSocket", nil, answers{101: nil}, "command exec_member tty term rows columns", fails{400, 404, 409, 422}},
	"POST /v1/uploads":           {"createUpload", "Upload a file of up to 64 MiB for a gang's files attribute", file{"application/octet-stream"}, answers{201: client.Upload{}}, "", fails{400, 413}},

	"GET /v1/cluster":               {"getCluster", "List nodes and their GPUs", nil, answers{200: client.Cluster{}}, "node", nil},
	"GET /v1/maintenance":           {"listWindows", "List maintenance windows", nil, answers{200: client.Maintenance{}}, "", nil},
	"PUT /v1/maintenance/{name}":    {"planWindow", "Create or replace a maintenance window", client.Window{}, answers{200: client.Maintenance{}}, "", fails{400, 422}},
	"DELETE /v1/maintenance/{name}": {"callWindowOff", "Delete a maintenance window", nil, answers{200: client.Maintenance{}}, "", fails{404}},
	"GET /v1/pools":                 {"listPools", "List capacity pools and their wanted sizes", nil, answers{200: client.Pools{}}, "", nil},
	"GET /v1/quarantine":            {"listQuarantine", "List quarantined GPUs", nil, answers{200: client.Quarantine{}}, "", nil},
	"PUT /v1/quarantine/{gpu}":      {"startQuarantine", "Quarantine a GPU by UUID; a gang that is using it continues", client.QuarantineRequest{}, answers{200: client.Quarantine{}}, "", fails{400, 422}},
	"DELETE /v1/quarantine/{gpu}":   {"endQuarantine", "Release a quarantined GPU by UUID or UUID prefix", nil, answers{200: client.Quarantine{}}, "", fails{404, 422}},
	"GET /v1/tokens":                {"listTokens", "List tokens", nil, answers{200: client.Tokens{}}, "", nil},
	"POST /v1/tokens":               {"createToken", "Create a token; its secret is returned only once", client.TokenRequest{}, answers{201: client.CreatedToken{}}, "", fails{400, 422}},
	"DELETE /v1/tokens/{id}":        {"revokeToken", "Revoke a token", nil, answers{200: client.Tokens{}}, "", fails{404}},
	"GET /v1/doctor":                {"examine", "Run cluster diagnostics", nil, answers{200: client.Report{}}, "", nil},
	"POST /v1/doctor":               {"mend", "Run cluster diagnostics and apply safe repairs", nil, answers{200: client.Report{}}, "", nil},
	"GET /healthz":                  {"getHealth", "Liveness check", nil, answers{200: Health{}}, "", nil},
	"GET /readyz":                   {"getReadiness", "Readiness check: the agent is the leader or knows the leader", nil, answers{200: client.Readiness{}}, "", fails{503}},
	"GET /metrics":                  {"getMetrics", "Get Prometheus metrics", nil, answers{200: file{"text/plain"}}, "", nil},
	"GET /ui/":                      {"getPage", "Get the web UI", nil, answers{200: file{"text/html"}}, "", nil},
	"GET /openapi.json":             {"getDocument", "Get this OpenAPI document", nil, answers{200: file{"application/json"}}, "", nil},

	"GET /v1/console/summary":      {"getConsoleSummary", "Get cached totals for the console (unstable)", nil, answers{200: ConsoleSummary{}}, "", nil},
	"GET /v1/console/map":          {"getConsoleMap", "Get the cached GPU map for the console (unstable)", nil, answers{200: console.GPUMap{}}, "", nil},
	"GET /v1/console/gangs":        {"listConsoleGangs", "List cached gangs for the console (unstable)", nil, answers{200: ConsoleGangs{}}, "phase tenant tier code search page", fails{400}},
	"GET /v1/console/nodes/{name}": {"getConsoleNode", "Get a cached node for the console (unstable)", nil, answers{200: client.NodeStatus{}}, "", fails{404}},
}

var (
	videoFile = file{"video/mp4", "image/gif", "image/jpeg", "image/png", "image/webp"}
	anyFile   = file{"*/*"}
)

// parameters are by the names that operations give them.
var parameters = map[string]object{
	"after":           query("after", "Pagination cursor: the last ID of the previous page", object{"type": "string"}),
	"limit":           query("limit", "Page size", object{"type": "integer", "minimum": 1, "maximum": maxPage, "default": defaultPage}),
	"order":           query("order", "Sort order by creation time", object{"type": "string", "enum": []string{"asc", "desc"}, "default": "desc"}),
	"member":          query("member", "Download the output directory of this member", object{"type": "integer", "minimum": 0}),
	"phase":           query("phase", "Filter by group of states", object{"type": "string", "enum": []string{"placed", "pending", "finished"}}),
	"search":          query("search", "A state, or part of an ID, template or model", object{"type": "string"}),
	"page":            query("page", "Page number", object{"type": "integer", "minimum": 1}),
	"variant":         query("variant", "File to download", object{"type": "string", "enum": []string{"video", "thumbnail", "spritesheet"}, "default": "video"}),
	"expires":         query("expires", "Expiry of a signed URL in Unix seconds", object{"type": "integer", "format": "int64"}),
	"signature":       query("signature", "Signature of a signed URL; replaces the bearer token", object{"type": "string"}),
	"state":           {"name": "state", "in": "query", "description": "Filter by states", "explode": false, "schema": object{"type": "array", "items": object{"type": "string", "enum": stateFilterNames()}}},
	"tier":            query("tier", "Filter by tier", object{"type": "string"}),
	"template":        query("template", "Filter by template", object{"type": "string"}),
	"model":           query("model", "Filter by model", object{"type": "string"}),
	"name":            query("name", "Filter by gang name", object{"type": "string"}),
	"submitter":       query("submitter", "Filter by submitter", object{"type": "string"}),
	"label":           query("label", "Filter by labels, each as KEY=VALUE; all must match", object{"type": "array", "items": object{"type": "string"}}),
	"archived":        query("archived", "If false, list only the gangs in Consul", object{"type": "boolean", "default": true}),
	"group":           query("group", "List each array as one gang, with array_counts", object{"type": "string", "enum": []string{"arrays"}}),
	"video_status":    query("status", "Filter by status", object{"type": "string", "enum": video.Statuses()}),
	"code":            query("code", "Filter by wait code", object{"type": "string"}),
	"array":           query("array", "Filter by array ID", object{"type": "string"}),
	"from":            query("from", "First UTC date or month, such as 2026-03-14 or 2026-03", object{"type": "string"}),
	"to":              query("to", "Last UTC date or month, inclusive", object{"type": "string"}),
	"period":          query("period", "Length of each row's period", object{"type": "string", "enum": usagePeriods, "default": "month"}),
	"organization":    query("organization", "Only the tenants that are now in this organization", object{"type": "string"}),
	"by":              query("by", "Comma-separated columns to group by, or none", object{"type": "string", "default": "tenant,tier,model"}),
	"since_ms":        query("since_ms", "Accepted at or after this time, in Unix milliseconds", object{"type": "integer", "format": "int64"}),
	"until_ms":        query("until_ms", "Accepted before this time, in Unix milliseconds", object{"type": "integer", "format": "int64"}),
	"sort":            query("sort", "Default: that of the cursor, or else active. With newest and oldest, gangs never move between pages", object{"type": "string", "enum": gang.ListOrders()}),
	"tenant":          query("tenant", "Tenant name. A tenant token can access only its own tenant", object{"type": "string"}),
	"prefix":          query("prefix", "Filter by ID prefix", object{"type": "string"}),
	"most":            query("limit", "Maximum number of results. A shorter page is the last only if it has no next", object{"type": "integer", "minimum": 1, "maximum": MaxListLimit, "default": DefaultListLimit}),
	"node":            query("node", "Filter by node ID or name", object{"type": "array", "items": object{"type": "string"}}),
	"attempt":         query("attempt", "Default: the latest attempt", object{"type": "integer", "minimum": 1}),
	"rank":            query("rank", "Default: all ranks", object{"type": "integer", "minimum": 0}),
	"cursor":          query("cursor", "The cursor of the previous page", object{"type": "string"}),
	"command":         query("command", "The program, repeated for each argument", object{"type": "array", "items": object{"type": "string"}}),
	"exec_member":     query("member", "The member in whose lane the command runs", object{"type": "integer", "minimum": 0, "default": 0}),
	"tty":             query("tty", "Allocate a terminal", object{"type": "boolean"}),
	"term":            query("term", "The terminal's TERM", object{"type": "string"}),
	"rows":            query("rows", "The terminal's height", object{"type": "integer", "minimum": 0}),
	"columns":         query("columns", "The terminal's width", object{"type": "integer", "minimum": 0}),
	"Idempotency-Key": header("Idempotency-Key", "Client-chosen key. Repeating a request with the same key returns the original video while it is retained, and for at least 24 hours; or the original gangs for at least 24 hours", object{"type": "string", "maxLength": maxKeyBytes}),
	"new_key":         header(client.NewKeyHeader, "Declares that no earlier request had this Idempotency-Key, so that the archive is not searched for it", object{"type": "boolean"}),
	"Last-Event-ID":   header("Last-Event-ID", "Resume the stream after this event", object{"type": "string"}),
	"Range":           header("Range", "Byte range, such as bytes=0-1023", object{"type": "string"}),
}

func query(name, description string, schema object) object {
	return object{"name": name, "in": "query", "description": description, "schema": schema}
}

func header(name, description string, schema object) object {
	return object{"name": name, "in": "header", "description": description, "schema": schema}
}

// headers are those of answers: all, those that tell of a video, those that accept one, and errors.
var headers = map[string]object{
	"X-Request-Id":                   {"description": "Identifies the request in the agent's logs", "schema": object{"type": "string"}},
	"Openai-Poll-After-Ms":           {"description": "Suggested polling interval in milliseconds", "schema": object{"type": "integer"}},
	"Location":                       {"description": "Path of the created resource", "schema": object{"type": "string"}},
	"Idempotent-Replayed":            {"description": "true if the result was created by an earlier request", "schema": object{"type": "string"}},
	"X-Ratelimit-Limit-Requests":     {"description": "Rate limit in videos per minute", "schema": object{"type": "integer"}},
	"X-Ratelimit-Remaining-Requests": {"description": "Requests remaining under the rate limit", "schema": object{"type": "integer"}},
	"X-Ratelimit-Reset-Requests":     {"description": "Time until the rate limit fully resets, such as 6m0s", "schema": object{"type": "string"}},
	"Retry-After":                    {"description": "Seconds to wait before retrying; absent if retrying will not help", "schema": object{"type": "integer"}},
	"X-Should-Retry":                 {"description": "false if retrying will not help", "schema": object{"type": "string"}},
}

const (
	everyHeader  = "X-Request-Id"
	videoHeaders = " Openai-Poll-After-Ms"
	newHeaders   = " Location Idempotent-Replayed X-Ratelimit-Limit-Requests X-Ratelimit-Remaining-Requests X-Ratelimit-Reset-Requests"
	errorHeaders = " Retry-After X-Should-Retry"
)

// failures say what the statuses of errors mean. 5XX stands for all of them.
var failures = map[string]string{
	"400": "The request is malformed or has an invalid value; see error.param",
	"401": "The token is missing or invalid",
	"403": "Permission denied, or the signed URL has expired",
	"404": "Not found",
	"409": "The resource's current state does not allow the operation",
	"413": "The request body is too large",
	"415": "Unsupported Content-Type",
	"422": "The request is well-formed but was rejected, or the Idempotency-Key was used for a different request",
	"429": "A rate or concurrency limit was reached. Without Retry-After: the daily quota is exhausted",
	"5XX": "Server error. After 502 or 504 the request may have taken effect: check before retrying, or retry a submission with the same Idempotency-Key",
}

// object is one of JSON.
type object = map[string]any

func reference(kind, name string) object {
	return object{"$ref": "#/components/" + kind + "/" + name}
}

func references(kind, names string) (list []object, byName object) {
	byName = make(object)
	for _, name := range strings.Fields(names) {
		list = append(list, reference(kind, name))
		byName[name] = reference(kind, name)
	}
	return list, byName
}

// document describes routes in OpenAPI 3.1.
func document(routes []route) ([]byte, error) {
	types := newSchemas()
	paths := make(map[string]object)
	for _, rt := range routes {
		o, known := operations[rt.method+" "+rt.path]
		if !known {
			return nil, fmt.Errorf("describe %s %s: no entry in the operations table", rt.method, rt.path)
		}
		if paths[rt.path] == nil {
			paths[rt.path] = make(object)
		}
		paths[rt.path][strings.ToLower(rt.method)] = o.describe(rt, types)
	}
	failed := make(object)
	for status, text := range failures {
		_, with := references("headers", everyHeader+errorHeaders)
		failed[status] = object{"description": text, "headers": with, "content": types.json(client.ErrorBody{})}
	}
	if types.err != nil {
		return nil, fmt.Errorf("generate OpenAPI document: %w", types.err)
	}
	return encode(object{
		"openapi": "3.1.0",
		"info": object{
			"title": "gangd", "version": "1",
			"description": "GPU gang scheduling and video generation. The video endpoints are OpenAI-compatible: set the SDK's base URL to this server's address followed by /v1.",
			"license":     object{"name": "MPL-2.0", "identifier": "MPL-2.0"},
		},
		"servers": []object{{"url": "/"}},
		"tags": []object{
			{"name": "videos", "description": "Create, monitor and download videos"},
			{"name": "models", "description": "Available video models"},
			{"name": "webhooks", "description": "Video event notifications"},
			{"name": "gangs", "description": "Gang-scheduled GPU workloads"},
			{"name": "registry", "description": "Model weights, container images and rollouts"},
			{"name": "operators", "description": "Cluster administration and agent health"},
		},
		"paths": paths,
		"components": object{
			"schemas": types.made, "parameters": parameters, "headers": headers, "responses": failed,
			"securitySchemes": object{
				"bearer": object{"type": "http", "scheme": "bearer", "description": "A token created by an operator. Not required if authentication is disabled"},
				"link":   object{"type": "apiKey", "in": "query", "name": "signature", "description": "A signed URL from a video's links"},
			},
		},
	})
}

var inPath = regexp.MustCompile(`\{(\w+)\}`)

// describe makes the document's part of one route.
func (o operation) describe(rt route, types *schemas) object {
	with, _ := references("parameters", o.with)
	for _, m := range inPath.FindAllStringSubmatch(rt.path, -1) {
		with = append(with, object{"name": m[1], "in": "path", "required": true, "schema": object{"type": "string"}})
	}
	responses := make(object)
	for status, body := range o.answers {
		responses[strconv.Itoa(status)] = o.answer(status, body, types)
	}
	security := []object{}
	if rt.access != anybody {
		security = append(security, object{"bearer": []string{}})
		o.fails = append(fails{401, 403, 429}, o.fails...)
		responses["5XX"] = reference("responses", "5XX")
	}
	if rt.access == linked {
		security = append(security, object{"link": []string{}})
	}
	for _, status := range o.fails {
		name := strconv.Itoa(status)
		if status >= http.StatusInternalServerError {
			name = "5XX"
		}
		responses[strconv.Itoa(status)] = reference("responses", name)
	}
	out := object{"operationId": o.id, "summary": o.summary, "tags": []string{tagOf(rt)}, "responses": responses, "security": security}
	if len(with) > 0 {
		out["parameters"] = with
	}
	if o.asks != nil {
		out["requestBody"] = object{"required": true, "content": types.content(o.asks)}
		if body := types.made[schemaName(reflect.TypeOf(o.asks))]; body != nil { // it need not repeat the path
			body.Required = slices.DeleteFunc(body.Required, func(name string) bool { return strings.Contains(rt.path, "{"+name+"}") })
		}
	}
	return out
}

func (o operation) answer(status int, body any, types *schemas) object {
	names := everyHeader
	if _, is := body.(client.Video); is {
		names += videoHeaders
	}
	if strings.Contains(o.with, "Idempotency-Key") {
		names += newHeaders
	}
	_, with := references("headers", names)
	out := object{"description": http.StatusText(status), "headers": with}
	if body != nil {
		out["content"] = types.content(body)
	}
	return out
}

// tagOf is the chapter that a route belongs to.
func tagOf(rt route) string {
	switch part := strings.Split(rt.path, "/"); {
	case strings.HasPrefix(rt.path, registryPath):
		return "registry"
	case rt.access == operators || rt.access == viewers || rt.access == anybody:
		return "operators"
	case rt.path == "/v1/usage":
		return "videos"
	case part[2] == "shares", part[2] == "usage", part[2] == "uploads":
		return "gangs"
	default:
		return part[2]
	}
}

func (s *Server) describe(w http.ResponseWriter, _ *http.Request) error {
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(s.document)
	return nil
}

// Enumerations of strings that the document lists, by their types.
var enumerations = map[reflect.Type][]any{
	reflect.TypeFor[client.State]():       statesOf(gang.Transitions()),
	reflect.TypeFor[client.Role]():        {auth.Operator, auth.Viewer, auth.Tenant, auth.Node},
	reflect.TypeFor[client.VideoStatus](): {client.VideoQueued, client.VideoInProgress, client.VideoCompleted, client.VideoFailed},
}

func statesOf[S ~string](table gang.Table[S]) (out []any) {
	for _, row := range table {
		out = append(out, row.From)
	}
	return out
}
