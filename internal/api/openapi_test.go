package api

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/api/rest"
)

func serverWithAllRoutes() (*Server, error) {
	return New(Options{Arrays: new(acmeArrays), Scheduler: &fakeScheduler{}, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger(), Videos: newFakeVideos(), Webhooks: newFakeVideos(), Models: struct{ ModelRegistry }{}, Page: http.NotFoundHandler()})
}

// servedDocument is the OpenAPI document of a server with all routes, as clients parse it.
var servedDocument = sync.OnceValues(func() (*openapi3.T, error) {
	s, err := serverWithAllRoutes()
	if err != nil {
		return nil, err
	}
	openapi3filter.RegisterBodyDecoder("text/event-stream", openapi3filter.PlainBodyDecoder)
	text, err := s.document()
	if err != nil {
		return nil, err
	}
	doc, err := openapi3.NewLoader().LoadFromData(text)
	if err != nil {
		return nil, err
	}
	for _, schema := range doc.Components.Schemas {
		schema.Value.AdditionalProperties.Has = new(bool) // the served document allows unknown fields, but this release must not send any
	}
	return doc, nil
})

func TestDocument_IsValidOpenAPI(t *testing.T) {
	url := serve(t, &fakeScheduler{}, nil).URL
	response, text := call(t, "GET", url+"/openapi.json", "", "")
	doc, err := openapi3.NewLoader().LoadFromData([]byte(text))
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatal(response.Status, err)
	}
	if err := doc.Validate(t.Context()); err != nil || doc.Paths.Value("/v1/videos") != nil {
		t.Errorf("the document without the video service is invalid or has video routes: %v", err)
	}
	doc, err = servedDocument()
	if err != nil {
		t.Fatal(err)
	}
	if err := doc.Validate(t.Context()); err != nil { // also rejects duplicate operation IDs
		t.Error(err)
	}
}

func TestDocument_RefusesARouteWithoutADescription(t *testing.T) {
	if _, err := buildDocument([]rest.Route{{Method: "GET", Path: "/v1/dreams", Serve: noSuchPath, Access: rest.Tenants}}); err == nil || !strings.Contains(err.Error(), "GET /v1/dreams") {
		t.Error(err)
	}
}

// operationOf returns the document's operation for a request, or nil if there is no such route.
func operationOf(doc *openapi3.T, r *http.Request) (path string, o *openapi3.Operation) {
	mux := http.NewServeMux()
	for path, item := range doc.Paths.Map() {
		for method := range item.Operations() {
			mux.Handle(method+" "+path, http.NotFoundHandler())
		}
	}
	_, pattern := mux.Handler(r)
	method, path, ok := strings.Cut(pattern, " ")
	if !ok || method != r.Method {
		return "", nil
	}
	return path, doc.Paths.Value(path).GetOperation(method)
}

// checkAgainstDocument validates a response against the OpenAPI document. If the request succeeded, it validates the
// request too.
func checkAgainstDocument(t *testing.T, response *http.Response, sent string, body []byte) {
	t.Helper()
	doc, err := servedDocument()
	if err != nil {
		t.Fatal(err)
	}
	r := response.Request.Clone(t.Context())
	path, o := operationOf(doc, r)
	if o == nil {
		return
	}
	in := &openapi3filter.RequestValidationInput{
		Request: r, Route: &routers.Route{Spec: doc, Path: path, PathItem: doc.Paths.Value(path), Method: r.Method, Operation: o}, PathParams: map[string]string{},
		Options: &openapi3filter.Options{IncludeResponseStatus: true, AuthenticationFunc: openapi3filter.NoopAuthenticationFunc},
	}
	for i, segment := range strings.Split(path, "/") {
		if m := pathParameterPattern.FindStringSubmatch(segment); m != nil {
			in.PathParams[m[1]] = strings.Split(r.URL.EscapedPath(), "/")[i]
		}
	}
	out := &openapi3filter.ResponseValidationInput{RequestValidationInput: in, Status: response.StatusCode, Header: response.Header, Options: in.Options}
	out.SetBodyBytes(body)
	if err := openapi3filter.ValidateResponse(t.Context(), out); err != nil {
		t.Errorf("the response to %s %s does not match the OpenAPI document: %v", r.Method, r.URL.Path, err)
	}
	if response.StatusCode >= http.StatusMultipleChoices || sent != "" && r.Header.Get("Content-Type") != "application/json" {
		return
	}
	r.Body = io.NopCloser(strings.NewReader(sent))
	if err := openapi3filter.ValidateRequest(t.Context(), in); err != nil {
		t.Errorf("%s %s succeeded, although the OpenAPI document forbids the request: %v", r.Method, r.URL.Path, err)
	}
}

// checkEventAgainstDocument validates an event's data against a schema of the OpenAPI document.
func checkEventAgainstDocument(t *testing.T, schema, data string) {
	t.Helper()
	doc, err := servedDocument()
	if err != nil {
		t.Fatal(err)
	}
	var value any
	if err := json.Unmarshal([]byte(data), &value); err != nil {
		t.Fatal(err)
	}
	if err := doc.Components.Schemas[schema].Value.VisitJSON(value, openapi3.EnableJSONSchema2020()); err != nil {
		t.Errorf("the data does not match the schema %s: %v", schema, err)
	}
}
