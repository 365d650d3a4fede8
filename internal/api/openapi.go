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
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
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
	"POST /v1/videos":                          {"createVideo", "Ask for a video", form{VideoRequest{}}, answers{200: Video{}}, "Idempotency-Key", fails{400, 413, 415, 422}},
	"GET /v1/videos":                           {"listVideos", "List videos, the newest first", nil, answers{200: VideoList{}}, "after limit order tenant", fails{400}},
	"GET /v1/videos/{id}":                      {"getVideo", "Say how a video stands", nil, answers{200: Video{}}, "", fails{404}},
	"DELETE /v1/videos/{id}":                   {"deleteVideo", "Remove a video and its files; one that is not done is cancelled", nil, answers{200: Deleted{}}, "", fails{404}},
	"POST /v1/videos/{id}/cancel":              {"cancelVideo", "Cancel a video: 202, and 200 when that was done before", nil, answers{200: Video{}, 202: Video{}}, "", fails{404, 409}},
	"POST /v1/videos/{id}/remix":               {"remixVideo", "Make a video again with another prompt", form{RemixRequest{}}, answers{200: Video{}}, "Idempotency-Key", fails{400, 404, 409, 413, 415, 422}},
	"GET /v1/videos/{id}/content":              {"getVideoContent", "Download a video, its thumbnail or its spritesheet, or a part of it", nil, answers{200: videoFile, 206: videoFile, 304: nil, 416: nil}, "variant expires signature Range", fails{404}},
	"GET /v1/videos/{id}/events":               {"followVideo", "Follow a video: events status, progress and done", nil, answers{200: events{Video{}}, 204: nil}, "Last-Event-ID", fails{404}},
	"POST /v1/videos/estimate":                 {"estimateVideo", "Say what a video would take and cost", form{VideoRequest{}}, answers{200: Estimate{}}, "", fails{400, 413, 415}},
	"GET /v1/usage":                            {"getUsage", "Say what was used, by day", nil, answers{200: Usage{}}, "tenant", fails{400}},
	"GET /v1/models":                           {"listModels", "List models, and what can be asked of them", nil, answers{200: ModelList{}}, "", nil},
	"GET /v1/models/{id}":                      {"getModel", "Say what can be asked of a model, or of what an alias stands for", nil, answers{200: Model{}}, "", fails{404}},
	"GET /v1/webhooks":                         {"listWebhooks", "List webhooks", nil, answers{200: client.WebhookList{}}, "", nil},
	"POST /v1/webhooks":                        {"createWebhook", "Register a webhook; the answer alone has its secret", client.WebhookRequest{}, answers{200: client.Webhook{}}, "", fails{400, 413}},
	"DELETE /v1/webhooks/{id}":                 {"deleteWebhook", "Remove a webhook, and what waits for it", nil, answers{200: Deleted{}}, "", fails{404}},
	"POST /v1/webhooks/{id}/rotate":            {"rotateWebhook", "Give a webhook a new secret; the old one signs too until the next time", nil, answers{200: client.Webhook{}}, "", fails{404}},
	"GET /v1/webhooks/secret":                  {"getWebhookSecret", "Tell the secret that signs events for the webhook_url of requests", nil, answers{200: WebhookSecret{}}, "tenant", fails{400}},
	"GET /v1/webhooks/deliveries":              {"listDeliveries", "List what was sent to webhooks, and what is to be", nil, answers{200: client.DeliveryList{}}, "", nil},
	"POST /v1/webhooks/deliveries/{id}/resend": {"resendDelivery", "Send an event again", nil, answers{202: Resent{}}, "", fails{404, 409}},

	"POST /v1/gangs":               {"submitGangs", "Submit gangs, all of the body or none", client.GangRequest{}, answers{201: client.Gangs{}}, "", fails{400, 413, 415, 422}},
	"GET /v1/gangs":                {"listGangs", "List gangs in queue order", nil, answers{200: client.Gangs{}}, "state tenant prefix most", fails{400}},
	"GET /v1/gangs/{id}":           {"getGang", "Say how a gang stands", nil, answers{200: client.Gang{}}, "", fails{400, 404}},
	"POST /v1/gangs/{id}/cancel":   {"cancelGang", "Cancel a gang: 202, and 200 when that was done before", nil, answers{200: client.Gang{}, 202: client.Gang{}}, "", fails{400, 404, 409}},
	"GET /v1/gangs/{id}/explain":   {"explainGang", "Say what is to be expected of a gang", nil, answers{200: client.Explanation{}}, "", fails{400, 404}},
	"POST /v1/gangs/{id}/hold":     {"holdGang", "Keep a gang that waits from starting", nil, answers{200: client.Gang{}}, "", fails{400, 404, 409}},
	"POST /v1/gangs/{id}/release":  {"releaseGang", "Let a gang start that was held", nil, answers{200: client.Gang{}}, "", fails{400, 404, 409}},
	"POST /v1/gangs/{id}/reorder":  {"reorderGang", "Move a gang among those of its tenant and tier that wait", client.Reorder{}, answers{200: client.Gang{}}, "", fails{400, 404, 409, 422}},
	"GET /v1/gangs/{id}/events":    {"followGang", "Follow a gang: events status, progress and done", nil, answers{200: events{client.Gang{}}}, "Last-Event-ID", fails{400, 404}},
	"GET /v1/gangs/{id}/artifact":  {"getArtifact", "Download the result of a gang, or a part of it", nil, answers{200: anyFile, 206: anyFile, 304: nil, 416: nil}, "member Range", fails{400, 404}},
	"GET /v1/gangs/{id}/thumbnail": {"getThumbnail", "Download a picture of the result", nil, answers{200: anyFile, 206: anyFile, 304: nil, 416: nil}, "Range", fails{400, 404}},
	"GET /v1/shares":               {"getShares", "Say what tenants and tiers have, want and are entitled to", nil, answers{200: client.Shares{}}, "", nil},

	"GET /v1/cluster":               {"getCluster", "List nodes and their GPUs", nil, answers{200: client.Cluster{}}, "node", nil},
	"GET /v1/maintenance":           {"listWindows", "List maintenance windows", nil, answers{200: client.Maintenance{}}, "", nil},
	"PUT /v1/maintenance/{name}":    {"planWindow", "Plan a maintenance window, or change one", client.Window{}, answers{200: client.Maintenance{}}, "", fails{400, 422}},
	"DELETE /v1/maintenance/{name}": {"callWindowOff", "Call a maintenance window off", nil, answers{200: client.Maintenance{}}, "", fails{404}},
	"GET /v1/quarantine":            {"listQuarantine", "List the GPUs that nobody is to have", nil, answers{200: client.Quarantine{}}, "", nil},
	"DELETE /v1/quarantine/{gpu}":   {"endQuarantine", "Give a GPU free again, by its UUID or the beginning of that", nil, answers{200: client.Quarantine{}}, "", fails{404, 422}},
	"GET /v1/tokens":                {"listTokens", "List who may do what", nil, answers{200: client.Tokens{}}, "", nil},
	"POST /v1/tokens":               {"createToken", "Make a token; the answer alone has its secret", client.TokenRequest{}, answers{201: client.CreatedToken{}}, "", fails{400, 422}},
	"DELETE /v1/tokens/{id}":        {"revokeToken", "Revoke a token", nil, answers{200: client.Tokens{}}, "", fails{404}},
	"GET /v1/doctor":                {"examine", "Say what is wrong, and what to do", nil, answers{200: client.Report{}}, "", nil},
	"POST /v1/doctor":               {"mend", "Mend what can be mended without harm", nil, answers{200: client.Report{}}, "", nil},
	"GET /healthz":                  {"getHealth", "Say that this agent lives", nil, answers{200: Health{}}, "", nil},
	"GET /readyz":                   {"getReadiness", "Say whether this agent leads, or knows who does", nil, answers{200: client.Readiness{}}, "", fails{503}},
	"GET /metrics":                  {"getMetrics", "Metrics for Prometheus", nil, answers{200: file{"text/plain"}}, "", nil},
	"GET /ui/":                      {"getPage", "The page for people", nil, answers{200: file{"text/html"}}, "", nil},
	"GET /openapi.json":             {"getDocument", "This document", nil, answers{200: file{"application/json"}}, "", nil},
}

var (
	videoFile = file{"video/mp4", "image/gif", "image/jpeg", "image/png", "image/webp"}
	anyFile   = file{"*/*"}
)

// parameters are by the names that operations give them.
var parameters = map[string]object{
	"after":           query("after", "the last ID of the page before", object{"type": "string"}),
	"limit":           query("limit", "how many a page has", object{"type": "integer", "minimum": 1, "maximum": maxPage, "default": defaultPage}),
	"order":           query("order", "by the time of the request", object{"type": "string", "enum": []string{"asc", "desc"}, "default": "desc"}),
	"member":          query("member", "Download the output directory of this member", object{"type": "integer", "minimum": 0}),
	"variant":         query("variant", "which file", object{"type": "string", "enum": []string{"video", "thumbnail", "spritesheet"}, "default": "video"}),
	"expires":         query("expires", "of a link: how long it is good, in Unix time", object{"type": "integer", "format": "int64"}),
	"signature":       query("signature", "of a link: it stands for a token", object{"type": "string"}),
	"state":           query("state", "those in this state", object{"type": "string", "enum": statesOf(gang.Transitions())}),
	"tenant":          query("tenant", "whose; for operators, a tenant has its own alone", object{"type": "string"}),
	"prefix":          query("prefix", "those whose ID begins so", object{"type": "string"}),
	"most":            query("limit", "how many are listed; total counts all", object{"type": "integer", "minimum": 1, "maximum": MaxListLimit, "default": DefaultListLimit}),
	"node":            query("node", "these nodes alone, by ID or name", object{"type": "array", "items": object{"type": "string"}}),
	"Idempotency-Key": header("Idempotency-Key", "a key of your choice: the same request under the same key makes no second video, for as long as the first one is kept, and for a day at least", object{"type": "string", "maxLength": maxKeyBytes}),
	"Last-Event-ID":   header("Last-Event-ID", "the last event that came, after which to go on", object{"type": "string"}),
	"Range":           header("Range", "the bytes that are wanted, such as bytes=0-1023", object{"type": "string"}),
}

func query(name, description string, schema object) object {
	return object{"name": name, "in": "query", "description": description, "schema": schema}
}

func header(name, description string, schema object) object {
	return object{"name": name, "in": "header", "description": description, "schema": schema}
}

// headers are those of answers: all, those that tell of a video, those that accept one, and errors.
var headers = map[string]object{
	"X-Request-Id":                   {"description": "names the request in gangd's log", "schema": object{"type": "string"}},
	"Openai-Poll-After-Ms":           {"description": "when to ask again for a video that is not done", "schema": object{"type": "integer"}},
	"Location":                       {"description": "the path of what was made", "schema": object{"type": "string"}},
	"Idempotent-Replayed":            {"description": "true: the video was asked for before, and this is it", "schema": object{"type": "string"}},
	"X-Ratelimit-Limit-Requests":     {"description": "how many videos may be asked for a minute", "schema": object{"type": "integer"}},
	"X-Ratelimit-Remaining-Requests": {"description": "how many of them are left", "schema": object{"type": "integer"}},
	"X-Ratelimit-Reset-Requests":     {"description": "when all are there again, such as 6m0s", "schema": object{"type": "string"}},
	"Retry-After":                    {"description": "in seconds; without it a repetition is of no use", "schema": object{"type": "integer"}},
	"X-Should-Retry":                 {"description": "false: a repetition is of no use", "schema": object{"type": "string"}},
}

const (
	everyHeader  = "X-Request-Id"
	videoHeaders = " Openai-Poll-After-Ms"
	newHeaders   = " Location Idempotent-Replayed X-Ratelimit-Limit-Requests X-Ratelimit-Remaining-Requests X-Ratelimit-Reset-Requests"
	errorHeaders = " Retry-After X-Should-Retry"
)

// failures say what the statuses of errors mean. 5XX stands for all of them.
var failures = map[string]string{
	"400": "The request cannot be read, or asks for what there is not: error.param names the field",
	"401": "There is no token, or none that is valid",
	"403": "The token is not for that, or the link has expired",
	"404": "There is none",
	"409": "It is too late, or too early, for that",
	"413": "The body is too large",
	"415": "The Content-Type is none that is understood",
	"422": "It was understood, and is refused; for a video: the Idempotency-Key was used for another request",
	"429": "A limit is reached. Without Retry-After it is a day's budget",
	"5XX": "gangd cannot answer now. After 502 and 504 the request may have been carried out: look, or repeat it with the same Idempotency-Key",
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
			return nil, fmt.Errorf("describe %s %s: openapi.go has no line for it", rt.method, rt.path)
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
		return nil, fmt.Errorf("describe the routes: %w", types.err)
	}
	return encode(object{
		"openapi": "3.1.0",
		"info": object{
			"title": "gangd", "version": "1",
			"description": "Videos, and the gangs of GPUs that make them. Calls for videos are those of OpenAI's API: its clients work with this address followed by /v1.",
			"license":     object{"name": "MPL-2.0", "identifier": "MPL-2.0"},
		},
		"servers": []object{{"url": "/"}},
		"tags": []object{
			{"name": "videos", "description": "Ask for videos, follow and download them"},
			{"name": "models", "description": "What can be asked for"},
			{"name": "webhooks", "description": "Be told of videos"},
			{"name": "gangs", "description": "Any work that needs many GPUs at the same time"},
			{"name": "operators", "description": "The cluster, and the agents themselves"},
		},
		"paths": paths,
		"components": object{
			"schemas": types.made, "parameters": parameters, "headers": headers, "responses": failed,
			"securitySchemes": object{
				"bearer": object{"type": "http", "scheme": "bearer", "description": "A token that an operator makes. None is needed where the operator asks for none"},
				"link":   object{"type": "apiKey", "in": "query", "name": "signature", "description": "What the links of a video have"},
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
	if _, is := body.(Video); is {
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
	case rt.access == operators || rt.access == anybody:
		return "operators"
	case part[2] == "usage":
		return "videos"
	case part[2] == "shares":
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
	reflect.TypeFor[client.State](): statesOf(gang.Transitions()),
	reflect.TypeFor[client.Role]():  {auth.Operator, auth.Tenant, auth.Node},
	reflect.TypeFor[Status]():       {StatusQueued, StatusInProgress, StatusCompleted, StatusFailed},
}

func statesOf[S ~string](table gang.Table[S]) (out []any) {
	for _, row := range table {
		out = append(out, row.From)
	}
	return out
}
