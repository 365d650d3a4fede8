package api

import (
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/gangd/gangd/internal/api/rest"
)

// documentFor returns the OpenAPI document. It includes the current video models only if the caller may list them.
func (s *Server) documentFor(r *http.Request) ([]byte, error) {
	base, err := s.document()
	if err != nil || s.videos == nil || s.authorize(r, rest.VideoViewersAndTenants, new(rest.RequestInfo)) != nil {
		return base, err
	}
	var doc map[string]json.RawMessage
	var components map[string]map[string]any
	if err := json.Unmarshal(base, &doc); err != nil {
		return nil, fmt.Errorf("read OpenAPI document: %w", err)
	}
	if err := json.Unmarshal(doc["components"], &components); err != nil {
		return nil, fmt.Errorf("read OpenAPI components: %w", err)
	}
	for name, schema := range s.videos.ModelSchemas() {
		components["schemas"][name] = schema
	}
	doc["components"], err = json.Marshal(components)
	if err != nil {
		return nil, fmt.Errorf("encode OpenAPI components: %w", err)
	}
	return rest.Encode(doc)
}
