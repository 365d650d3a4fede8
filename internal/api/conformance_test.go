package api

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/gangd/gangd/internal/api/rest"
)

func serveAllRoutes(t *testing.T) (s *Server, urlOf func(path string) string) {
	s, err := serverWithAllRoutes()
	if err != nil {
		t.Fatal(err)
	}
	ts := httptest.NewServer(s.Handler())
	t.Cleanup(ts.Close)
	return s, func(path string) string { return ts.URL + pathParameterPattern.ReplaceAllString(path, "sea-k3v9qd2m") }
}

func TestRouter_RefusesMalformedQuery(t *testing.T) {
	s, urlOf := serveAllRoutes(t)
	for _, rt := range s.routeTable {
		if rt.Params == "" {
			continue
		}
		for _, query := range []string{"?label=share=50%", "?tenant=a;tier=b"} {
			if response, text := call(t, rt.Method, urlOf(rt.Path)+query, "", ""); response.StatusCode != http.StatusBadRequest || !strings.Contains(text, "query string") {
				t.Errorf("%s%s: %s %s, want 400 for the query string", rt.ID, query, response.Status, text)
			}
		}
	}
}

func TestRouter_UncommonMethodsGet405(t *testing.T) {
	_, urlOf := serveAllRoutes(t)
	for _, method := range []string{"TRACE", "QUERY"} {
		if response, _ := call(t, method, urlOf("/v1/shares"), "", ""); response.StatusCode != http.StatusMethodNotAllowed {
			t.Errorf("%s: %s, want 405", method, response.Status)
		}
	}
}

func TestJSONBody_IsOneValue(t *testing.T) {
	_, urlOf := serveAllRoutes(t)
	for path, body := range map[string]string{"/v1/gangs/cancel": `{"ids": ["sea-k3v9qd2m"]}`, "/v1/videos": `{"prompt": "a boat"}`} {
		for _, extra := range []string{"\n" + body, `, "seconds": 8}`, "}"} {
			if response, text := call(t, "POST", urlOf(path), "application/json", body+extra); response.StatusCode != http.StatusBadRequest {
				t.Errorf("%s: %s %s, want 400", body+extra, response.Status, text)
			}
		}
	}
	if err := rest.ReadJSON(httptest.NewRequest("POST", "/", strings.NewReader("{} \r\n")), &struct{}{}, "{}"); err != nil {
		t.Errorf("ReadJSON with trailing white space = %v, want nil", err)
	}
}

func TestDocument_ForbidsWhatHandlersRefuse(t *testing.T) {
	s, urlOf := serveAllRoutes(t)
	text, err := s.document()
	if err != nil {
		t.Fatal(err)
	}
	doc, err := openapi3.NewLoader().LoadFromData(text)
	if err != nil {
		t.Fatal(err)
	}
	const valid = `{"name": "sea", "template": "ddim", "gpus": 1, `
	for path, bodies := range map[string][]string{
		"/v1/gangs": {`[]`, valid + `"gups": 1}`, valid + `"array": ""}`, valid + `"max_run": "soon"}`, valid + `"memory": "64"}`,
			valid + `"infra_retries": 101}`, valid + `"checkpoint": {"keep": ""}}`, valid + `"checkpoint": {"evry": "1m"}}`,
			valid + `"checkpoint": {"marker": ""}}`, valid + `"checkpoint": {"resume_from": ""}}`},
		"/v1/gangs/cancel": {`{"ids": []}`, `{"ids": ["sea"]}`},
		"/v1/tokens":       {`{"role": "viewer", "ttl_ms": -1}`, `{"role": "viewer", "ttl": 1}`},
	} {
		for _, body := range bodies {
			var value any
			if err := json.Unmarshal([]byte(body), &value); err != nil {
				t.Fatal(err)
			}
			err := doc.Paths.Value(path).Post.RequestBody.Value.Content["application/json"].Schema.Value.VisitJSON(value)
			if response, _ := call(t, "POST", urlOf(path), "application/json", body); response.StatusCode != http.StatusBadRequest || err == nil {
				t.Errorf("%s: handler status = %s, schema error = %v; want both to refuse it", body, response.Status, err)
			}
		}
	}
	for _, name := range []string{"Status", "Topology", "VideoRequest", "ErrorBody"} {
		if doc.Components.Schemas[name].Value.AdditionalProperties.Has != nil {
			t.Errorf("%s must allow unknown fields", name)
		}
	}
}

func TestPlanWindow_ErrorNamesMissingStartTime(t *testing.T) {
	_, urlOf := serveAllRoutes(t)
	if _, text := call(t, "PUT", urlOf("/v1/maintenance/night"), "application/json", `{"until_ms": 2}`); !strings.Contains(text, `"param":"from_ms"`) {
		t.Error(text)
	}
}
