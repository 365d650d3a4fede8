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
	"github.com/gangd/gangd/internal/api/rest"
	"github.com/gangd/gangd/internal/api/videoapi"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video"
)

// parameters describes the query and header parameters. It is keyed by the names that Route.Params uses.
var parameters = map[string]object{
	"after":           queryParameter("after", "Pagination cursor: the last ID of the previous page", object{"type": "string"}),
	"limit":           queryParameter("limit", "Page size", object{"type": "integer", "minimum": 1, "maximum": videoapi.MaxPage, "default": videoapi.DefaultPage}),
	"order":           queryParameter("order", "Sort order by creation time", object{"type": "string", "enum": []string{"asc", "desc"}, "default": "desc"}),
	"member":          queryParameter("member", "Download the output directory of this member", object{"type": "integer", "minimum": 0}),
	"key":             {"name": "key", "in": "query", "required": true, "description": "A key from the list of files or parts", "schema": object{"type": "string"}},
	"phase":           queryParameter("phase", "Filter by group of states", object{"type": "string", "enum": []string{"placed", "pending", "finished", "restarted"}}),
	"files":           queryParameter("files", "What to download", object{"type": "string", "enum": []string{"output", "checkpoint", "project"}, "default": "output"}),
	"search":          queryParameter("search", "A state, or part of an ID, template, model or label", object{"type": "string"}),
	"page":            queryParameter("page", "Page number", object{"type": "integer", "minimum": 1}),
	"variant":         queryParameter("variant", "File to download. Only operators can download unpublished, the output of a video that failed validation", object{"type": "string", "enum": []string{"video", "thumbnail", "spritesheet", "unpublished"}, "default": "video"}),
	"expires":         queryParameter("expires", "Expiry of a signed URL in Unix seconds", object{"type": "integer", "format": "int64"}),
	"signature":       queryParameter("signature", "Signature of a signed URL; replaces the bearer token", object{"type": "string"}),
	"state":           {"name": "state", "in": "query", "description": "Filter by comma-separated states", "explode": false, "schema": object{"type": "array", "items": object{"type": "string", "enum": stateFilterNames()}}},
	"tier":            queryParameter("tier", "Filter by tier", object{"type": "string"}),
	"template":        queryParameter("template", "Filter by template", object{"type": "string"}),
	"model":           queryParameter("model", "Filter by model", object{"type": "string"}),
	"name":            queryParameter("name", "Filter by gang name", object{"type": "string"}),
	"submitter":       queryParameter("submitter", "Filter by the name, or else ID, of the submitting token", object{"type": "string"}),
	"user":            queryParameter("user", "Filter by the submitting user", object{"type": "string"}),
	"owner":           queryParameter("owner", "With me, list the gangs that have the request's token name and Gangd-User. With token, list those that have its token name and no user, by default in the token's default tenant", object{"type": "string", "enum": []string{client.OwnerMe, client.OwnerToken}}),
	"label":           queryParameter("label", "Filter by labels, each as KEY=VALUE; all must match", object{"type": "array", "items": object{"type": "string", "pattern": "="}}),
	"archived":        queryParameter("archived", "If false, list only the gangs in Consul: the active ones, and about the last 1,000 finished", object{"type": "boolean", "default": true}),
	"group":           queryParameter("group", "List each array as its first matching element, with array_counts", object{"type": "string", "enum": []string{"arrays"}}),
	"video_status":    queryParameter("status", "Filter by status", object{"type": "string", "enum": video.Statuses()}),
	"code":            queryParameter("code", "Filter by wait code", object{"type": "string"}),
	"array":           queryParameter("array", "Filter by array ID", object{"type": "string"}),
	"start":           queryParameter("start", "Start of the period; by default, the oldest gang", object{"type": "string", "format": "date-time"}),
	"from":            queryParameter("from", "First UTC date or month, such as 2026-03-14 or 2026-03", object{"type": "string", "pattern": datePattern}),
	"to":              queryParameter("to", "Last UTC date or month, inclusive", object{"type": "string", "pattern": datePattern}),
	"period":          queryParameter("period", "Length of each row's period", object{"type": "string", "enum": usagePeriods, "default": "month"}),
	"organization":    queryParameter("organization", "Only the tenants that are now in this organization", object{"type": "string"}),
	"by":              queryParameter("by", "Comma-separated columns to group by (organization, tenant, submitter, tier and model), or none", object{"type": "string", "default": "tenant,tier,model"}),
	"since_ms":        queryParameter("since_ms", "Accepted at or after this time, in Unix milliseconds", object{"type": "integer", "format": "int64"}),
	"until_ms":        queryParameter("until_ms", "Accepted before this time, in Unix milliseconds", object{"type": "integer", "format": "int64"}),
	"sort":            queryParameter("sort", "Sort order; by default that of the cursor, or else active. With newest and oldest, gangs never move between pages", object{"type": "string", "enum": ganginfo.ListOrders()}),
	"tenant":          queryParameter("tenant", "Tenant name. A tenant token can access only its own tenant", object{"type": "string"}),
	"prefix":          queryParameter("prefix", "Filter by ID prefix", object{"type": "string"}),
	"most":            queryParameter("limit", "Maximum number of results. A shorter page is the last only if it has no next", object{"type": "integer", "minimum": 1, "maximum": MaxListLimit, "default": DefaultListLimit}),
	"node":            queryParameter("node", "Filter by node ID or name", object{"type": "array", "items": object{"type": "string"}}),
	"attempt":         queryParameter("attempt", "Attempt number, starting at 1. Default: the latest, or all for /output", object{"type": "integer", "minimum": 1}),
	"rank":            queryParameter("rank", "Filter by rank", object{"type": "integer", "minimum": 0}),
	"tail":            queryParameter("tail", "Start at the attempt's last lines, this many. Ignored with a cursor", object{"type": "integer", "minimum": 0, "maximum": ganginfo.MaxLogTail}),
	"cursor":          queryParameter("cursor", "Continue from the cursor that the previous page returned", object{"type": "string"}),
	"command":         queryParameter("command", "The program, repeated for each argument", object{"type": "array", "items": object{"type": "string"}}),
	"exec_member":     queryParameter("member", "The member in whose lane the command runs", object{"type": "integer", "minimum": 0, "default": 0}),
	"port":            queryParameter("port", "The port in the member's lane. Required", object{"type": "integer", "minimum": 1, "maximum": 65535}),
	"forward_member":  queryParameter("member", "The member whose processes listen on the port", object{"type": "integer", "minimum": 0, "default": 0}),
	"tty":             queryParameter("tty", "Allocate a terminal", object{"type": "boolean"}),
	"term":            queryParameter("term", "The terminal's TERM", object{"type": "string"}),
	"rows":            queryParameter("rows", "The terminal's height", object{"type": "integer", "minimum": 0}),
	"columns":         queryParameter("columns", "The terminal's width", object{"type": "integer", "minimum": 0}),
	"Idempotency-Key": headerParameter("Idempotency-Key", "Client-chosen key of up to 255 bytes. For at least 24 hours, repeating a request with the same key returns the original gangs or video", object{"type": "string", "maxLength": rest.MaxKeyBytes}),
	"new_key":         headerParameter(client.NewKeyHeader, "Declares that no earlier request had this Idempotency-Key, so that the archive is not searched for it", object{"type": "boolean"}),
	"Gangd-User":      headerParameter(client.UserHeader, "The person who sends the request, such as LOGIN@HOST. It is not verified. It is cut to 300 characters, and unprintable ones become underscores", object{"type": "string"}),
	"Last-Event-ID":   headerParameter("Last-Event-ID", "Resume the stream after this event", object{"type": "string"}),
	"Range":           headerParameter("Range", "Byte range, such as bytes=0-1023", object{"type": "string"}),
}

func queryParameter(name, description string, schema object) object {
	return object{"name": name, "in": "query", "description": description, "schema": schema}
}

func headerParameter(name, description string, schema object) object {
	return object{"name": name, "in": "header", "description": description, "schema": schema}
}

// responseHeaders describes the response headers. The constants below list their names: for all responses, for video
// responses, for a new video, and for errors.
var responseHeaders = map[string]object{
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
	commonHeaders   = "X-Request-Id"
	videoHeaders    = " Openai-Poll-After-Ms"
	newVideoHeaders = " Location Idempotent-Replayed X-Ratelimit-Limit-Requests X-Ratelimit-Remaining-Requests X-Ratelimit-Reset-Requests"
	errorHeaders    = " Retry-After X-Should-Retry"
)

// errorDescriptions explains the HTTP statuses of errors. 5XX stands for all server errors.
var errorDescriptions = map[string]string{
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

// object is a JSON object.
type object = map[string]any

func reference(kind, name string) object {
	return object{"$ref": "#/components/" + kind + "/" + name}
}

// references returns references to the components with the given space-separated names, both as a list and keyed by name.
func references(kind, names string) (list []object, byName object) {
	byName = make(object)
	for _, name := range strings.Fields(names) {
		list = append(list, reference(kind, name))
		byName[name] = reference(kind, name)
	}
	return list, byName
}

// buildDocument returns the OpenAPI 3.1 document that describes the routes.
func buildDocument(routes []rest.Route) ([]byte, error) {
	types := newSchemas()
	types.forbidUnknownRequestFields(routes)
	paths := make(map[string]object)
	for _, rt := range routes {
		if rt.ID == "" || rt.Summary == "" {
			return nil, fmt.Errorf("describe %s %s: the route needs an ID and a summary", rt.Method, rt.Path)
		}
		if paths[rt.Path] == nil {
			paths[rt.Path] = make(object)
		}
		paths[rt.Path][strings.ToLower(rt.Method)] = describeRoute(rt, types)
	}
	errorResponses := make(object)
	for status, text := range errorDescriptions {
		_, headerRefs := references("headers", commonHeaders+errorHeaders)
		errorResponses[status] = object{"description": text, "headers": headerRefs, "content": types.jsonContent(client.ErrorBody{})}
	}
	if types.err != nil {
		return nil, fmt.Errorf("generate OpenAPI document: %w", types.err)
	}
	return rest.Encode(object{
		"openapi": "3.1.0",
		"info": object{
			"title": "gangd", "version": "1",
			"description": overview,
			"license":     object{"name": "MPL-2.0", "identifier": "MPL-2.0"},
		},
		"servers": []object{{"url": "/"}},
		"tags": []object{
			{"name": "videos", "description": "Create, monitor and download videos"},
			{"name": "models", "description": "Available video models"},
			{"name": "webhooks", "description": "Notifications about gangs and videos"},
			{"name": "gangs", "description": "Gang-scheduled GPU workloads"},
			{"name": "arrays", "description": "Arrays of gangs"},
			{"name": "registry", "description": "Model weights, container images and rollouts"},
			{"name": "operators", "description": "Cluster administration and agent health"},
		},
		"paths": paths,
		"components": object{
			"schemas": types.components, "parameters": parameters, "headers": responseHeaders, "responses": errorResponses,
			"securitySchemes": object{
				"bearer": object{"type": "http", "scheme": "bearer", "description": "A token created by an operator. Not required if authentication is disabled"},
				"link":   object{"type": "apiKey", "in": "query", "name": "signature", "description": "A signed URL from a video's links"},
			},
		},
	})
}

var pathParameterPattern = regexp.MustCompile(`\{(\w+)\}`)

// describeRoute returns the OpenAPI operation of a route.
func describeRoute(rt rest.Route, types *schemas) object {
	params, _ := references("parameters", rt.Params)
	for _, m := range pathParameterPattern.FindAllStringSubmatch(rt.Path, -1) {
		schema := object{"type": "string"}
		if strings.HasPrefix(rt.Path, "/v1/gangs/") || strings.HasPrefix(rt.Path, "/v1/arrays/") {
			schema["pattern"] = idPattern
		}
		params = append(params, object{"name": m[1], "in": "path", "required": true, "schema": schema})
	}
	responses := make(object)
	for status, body := range rt.Responses {
		responses[strconv.Itoa(status)] = describeResponse(rt, status, body, types)
	}
	security := []object{}
	if rt.Access != rest.Public {
		security = append(security, object{"bearer": []string{}})
		rt.Errors = append([]int{401, 403, 429}, rt.Errors...)
		responses["5XX"] = reference("responses", "5XX")
	}
	if rt.Access == rest.TenantsOrSignedURL {
		security = append(security, object{"link": []string{}})
	}
	for _, status := range rt.Errors {
		name := strconv.Itoa(status)
		if status >= http.StatusInternalServerError {
			name = "5XX"
		}
		responses[strconv.Itoa(status)] = reference("responses", name)
	}
	out := object{"operationId": rt.ID, "summary": rt.Summary, "tags": []string{tagOf(rt)}, "responses": responses, "security": security}
	if details := routeDetails[rt.ID]; details != "" {
		out["description"] = details
	}
	if len(params) > 0 {
		out["parameters"] = params
	}
	if rt.Request != nil {
		optional := rt.ID == "rerunGang" || rt.ID == "createUpload"
		out["requestBody"] = object{"required": !optional, "content": types.content(rt.Request)}
		if body := types.components[schemaName(reflect.TypeOf(rt.Request))]; body != nil { // a field that is also in the path is optional
			body.Required = slices.DeleteFunc(body.Required, func(name string) bool { return strings.Contains(rt.Path, "{"+name+"}") })
		}
	}
	return out
}

func describeResponse(rt rest.Route, status int, body any, types *schemas) object {
	names := commonHeaders
	if _, ok := body.(client.Video); ok {
		names += videoHeaders
	}
	if strings.Contains(rt.Params, "Idempotency-Key") {
		names += newVideoHeaders
	}
	_, headerRefs := references("headers", names)
	out := object{"description": http.StatusText(status), "headers": headerRefs}
	if body != nil {
		out["content"] = types.content(body)
	}
	return out
}

// tagOf returns the OpenAPI tag under which a route is listed.
func tagOf(rt rest.Route) string {
	switch segments := strings.Split(rt.Path, "/"); {
	case strings.HasPrefix(rt.Path, registryPath):
		return "registry"
	case rt.Access == rest.Operators || rt.Access == rest.Viewers || rt.Access == rest.Public:
		return "operators"
	case rt.Path == "/v1/usage":
		return "videos"
	case segments[2] == "shares", segments[2] == "usage", segments[2] == "uploads":
		return "gangs"
	default:
		return segments[2]
	}
}

func (s *Server) getDocument(w http.ResponseWriter, r *http.Request) error {
	doc, err := s.documentFor(r)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Add("Vary", "Authorization")
	_, _ = w.Write(doc)
	return nil
}

// enumerations lists the values of string types, for the OpenAPI document.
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
